//! The reference page in the docs, generated from the definitions: it says the same as `kubectl explain`.

use super::{ValidationRules, coreos_definition, definitions};
use serde_json::Value;
use std::fmt::Write;

const ABOUT: &str = "# Kubernetes CRD reference

The custom resources in `lifeboat.dev/v1alpha1` can only reference Secrets, stores and claims in their
own namespace. `kubectl get lifeboat` lists them, except for the two cluster-scoped kinds. See also the
[operator overview](../kubernetes/overview.md) and the
[CoreOS-compatible EtcdBackup](#etcdbackup-of-the-coreos-operator).

Generated from the doc comments in `crates/apps/operator/src/api` by
`UPDATE_DOCS=1 cargo test -p operator`.
";

/// A type that several kinds use, with a section of its own.
struct SharedPart {
    /// The name of the fields that have this type.
    field: &'static str,
    title: &'static str,
    about: &'static str,
}

const SHARED: [SharedPart; 3] = [
    SharedPart {
        field: "cluster",
        title: "Cluster",
        about: "The name and connection settings of an etcd cluster.",
    },
    SharedPart {
        field: "job",
        title: "Job options",
        about: "Options for the pods of backups, restores, drills and verification.",
    },
    SharedPart {
        field: "retention",
        title: "Retention",
        about: "A backup is kept if any rule keeps it. With no rules, all backups are kept.",
    },
];

/// Fields whose types are Kubernetes' own, with what to call these types.
const FOREIGN: [(&str, &str); 3] = [
    ("conditions", "`Condition` list"),
    ("resources", "`ResourceRequirements`"),
    ("tolerations", "`Toleration` list"),
];

/// Builds the whole page.
pub(super) fn build_page() -> String {
    let mut page = ReferencePage { text: ABOUT.to_owned(), ..ReferencePage::default() };
    for definition in definitions(ValidationRules::Structural) {
        page.add_kind(&definition);
    }
    let shared = std::mem::take(&mut page.shared);
    for part in SHARED {
        let (_, schema) = shared
            .iter()
            .find(|(name, _)| name == part.field)
            .expect("a kind has a field of every part that is shared");
        page.add_section("##", part.title, part.about, schema);
    }
    page.add_coreos_kind(&coreos_definition());
    page.text
}

/// A field whose nested fields are on the page.
struct ListedField {
    section: String,
    path: String,
    /// The `properties` and `required` of its schema.
    fields: [Value; 2],
}

#[derive(Default)]
struct ReferencePage {
    text: String,
    /// The schemas of shared parts that were found so far.
    shared: Vec<(String, Value)>,
    /// The specs of the kinds on the page.
    specs: Vec<(String, Value)>,
    /// The title of the current section.
    section: String,
    listed: Vec<ListedField>,
}

impl ReferencePage {
    fn add_kind(&mut self, definition: &Value) {
        let names = &definition["spec"]["names"];
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let (kind, about) = (text(&names["kind"]), text(&schema["description"]));
        let (plural, short) = (text(&names["plural"]), text(&names["shortNames"][0]));
        self.put(&format!("\n## {kind}\n\n{about} Resource: `{plural}` (`{short}`).\n"));
        let [mut spec, status] = ["spec", "status"].map(|part| schema["properties"][part].clone());
        let mut about = String::new();
        // A cluster-scoped kind has the fields of its namespaced one, which comes first.
        if let Some((base, fields)) =
            self.specs.iter().find(|(base, _)| kind == format!("Cluster{base}"))
        {
            let own = spec["properties"].as_object_mut().expect("a spec has fields");
            own.retain(|name, _| fields["properties"].get(name).is_none());
            about = format!("Also has the fields of {}.", section_link(&format!("{base} spec")));
        }
        self.add_section("###", &format!("{kind} spec"), &about, &spec);
        self.add_section("###", &format!("{kind} status"), "", &status);
        self.specs.push((kind.to_owned(), spec));
    }

    /// Adds the CoreOS operator's kind, which has the same name as one of ours.
    fn add_coreos_kind(&mut self, definition: &Value) {
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let (about, name) = (text(&schema["description"]), text(&definition["metadata"]["name"]));
        self.put(&format!(
            "\n## EtcdBackup of the CoreOS operator\n\n`etcd.database.coreos.com/v1beta2`. {about} Resource: `{name}`.\n"
        ));
        for part in ["spec", "status"] {
            self.add_section(
                "###",
                &format!("CoreOS EtcdBackup {part}"),
                "",
                &schema["properties"][part],
            );
        }
    }

    /// Adds a heading and a table of the fields in `schema`.
    fn add_section(&mut self, depth: &str, title: &str, about: &str, schema: &Value) {
        self.put(&format!("\n{depth} {title}\n\n"));
        self.section = title.to_owned();
        let rule = exactly_one(schema).unwrap_or_default();
        let about = format!("{about} {rule}");
        if !about.trim().is_empty() {
            self.put(&format!("{}\n\n", about.trim()));
        }
        self.put("| Field | Type | Description |\n| --- | --- | --- |\n");
        self.add_rows("", schema);
    }

    fn add_rows(&mut self, above: &str, schema: &Value) {
        let required = |name: &str| contains(&schema["required"], name);
        let properties = schema["properties"].as_object().into_iter().flatten();
        let mut properties: Vec<_> = properties.collect();
        properties.sort_by_key(|(name, _)| (!required(name), name.as_str()));
        for (name, property) in properties {
            let path = format!("{above}{name}");
            let mut about = text(&property["description"]).to_owned();
            if let Some(rule) =
                exactly_one(property).filter(|_| shared_part(name, property).is_none())
            {
                write!(about, " {rule}").expect("a string takes what is written");
            }
            let mut kind = type_name(name, property);
            if required(name) {
                kind += ", **required**";
            } else if let Some(default) = property.get("default") {
                write!(kind, ", default `{}`", plain_text(default)).expect("a string takes it");
            }
            let listed = self.find_listed(property);
            if let Some(place) = &listed {
                write!(about, " Same fields as {place}.").expect("a string takes it");
            }
            self.put(&format!("| `{path}` | {kind} | {} |\n", escape_pipes(&about)));
            if listed.is_none() {
                self.add_nested_rows(&path, name, property);
            }
        }
    }

    /// Where the page already lists the fields inside `property`.
    fn find_listed(&self, property: &Value) -> Option<String> {
        let fields = nested_fields(property)?;
        let ListedField { section, path, .. } =
            self.listed.iter().find(|listed| listed.fields == fields)?;
        Some(match *section == self.section {
            true => format!("`{path}`"),
            false => format!("`{path}` in {}", section_link(section)),
        })
    }

    /// Adds the fields inside a field, unless they have a section elsewhere.
    fn add_nested_rows(&mut self, path: &str, name: &str, property: &Value) {
        let ends = FOREIGN.iter().any(|(foreign, _)| *foreign == name);
        if shared_part(name, property).is_some() {
            self.shared.push((name.to_owned(), property.clone()));
        } else if property["properties"]["storeName"].is_object() && path != "spec" {
            // The template of a schedule has the spec of an EtcdBackup, which is described there.
        } else if !ends {
            if let Some(fields) = nested_fields(property) {
                let (section, path) = (self.section.clone(), path.to_owned());
                self.listed.push(ListedField { section, path, fields });
            }
            self.add_rows(&format!("{path}."), property);
            self.add_rows(&format!("{path}[]."), &property["items"]);
        }
    }

    fn put(&mut self, text: &str) {
        self.text += text;
    }
}

/// The `properties` and `required` of an object, or of the items of a list.
fn nested_fields(schema: &Value) -> Option<[Value; 2]> {
    let object = schema.get("items").unwrap_or(schema);
    Some([object.get("properties")?.clone(), object["required"].clone()])
}

fn section_link(title: &str) -> String {
    format!("[{title}](#{})", title.to_lowercase().replace(' ', "-"))
}

/// The shared part that a field has as its type. Some plain strings are named `cluster` too.
fn shared_part(name: &str, schema: &Value) -> Option<&'static SharedPart> {
    SHARED.iter().find(|part| part.field == name && schema["type"] == "object")
}

fn type_name(name: &str, schema: &Value) -> String {
    if let Some((_, kind)) = FOREIGN.iter().find(|(foreign, _)| *foreign == name) {
        return (*kind).to_owned();
    }
    if let Some(SharedPart { title, .. }) = shared_part(name, schema) {
        return section_link(title);
    }
    if let Some(values) = schema["enum"].as_array() {
        let values: Vec<_> =
            values.iter().map(|value| format!("`{}`", plain_text(value))).collect();
        return values.join(", ");
    }
    match text(&schema["type"]) {
        "string" if schema["format"] == "date-time" => "time".to_owned(),
        "string" => "string".to_owned(),
        "integer" => format!("integer{}", number_range(schema)),
        "number" => "number".to_owned(),
        "boolean" => "boolean".to_owned(),
        "array" if schema["items"]["type"] == "string" => "string list".to_owned(),
        "array" => "list".to_owned(),
        _ if schema["additionalProperties"].is_object() => "string map".to_owned(),
        _ if schema["properties"]["storeName"].is_object() => {
            "[EtcdBackup spec](#etcdbackup-spec)".to_owned()
        }
        _ => "object".to_owned(),
    }
}

fn number_range(schema: &Value) -> String {
    // The limits of the integer types themselves would only clutter the page.
    let limit = |name| match schema[name].as_i64() {
        Some(limit) if limit.abs() >= i32::MAX.into() => &Value::Null,
        _ => &schema[name],
    };
    match (limit("minimum"), limit("maximum")) {
        (Value::Null, _) => String::new(),
        (from, Value::Null) if *from == 0 => String::new(),
        (from, Value::Null) => format!(", at least {from}"),
        (from, to) => format!(", {from} to {to}"),
    }
}

/// The rule of a schema that allows exactly one of its fields.
fn exactly_one(schema: &Value) -> Option<String> {
    let fields: Vec<_> = schema["oneOf"]
        .as_array()?
        .iter()
        .map(|choice| format!("`{}`", text(&choice["required"][0])))
        .collect();
    let (last, others) = fields.split_last()?;
    Some(format!("Set exactly one of {} and {last}.", others.join(", ")))
}

fn contains(list: &Value, name: &str) -> bool {
    list.as_array().is_some_and(|list| list.iter().any(|entry| entry == name))
}

fn plain_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn escape_pipes(text: &str) -> String {
    text.replace('|', "\\|")
}
