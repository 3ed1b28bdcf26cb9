//! The reference page in the docs, generated from the definitions: it says the same as `kubectl explain`.

use super::{ValidationRules, coreos_definition, definitions};
use serde_json::Value;
use std::fmt::Write;

const ABOUT: &str = "# Kubernetes: reference of the kinds

`lifeboat.dev/v1alpha1`. All are namespaced, and name only what is in their own namespace: Secrets, stores, claims. How to begin:
[kubernetes.md](../kubernetes/overview.md). `kubectl get lifeboat` lists all of them. At the end: the [EtcdBackup](#etcdbackup-of-the-coreos-operator) that
the CoreOS etcd-operator had.

This page is made of the doc comments in `crates/operator/src/api`: to change it, change them and run that crate's tests with
`UPDATE_DOCS=1`.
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
        about: "An etcd cluster: what it is called, and how its members are reached.",
    },
    SharedPart {
        field: "job",
        title: "Job options",
        about: "How the pods run that do the work near a cluster.",
    },
    SharedPart {
        field: "retention",
        title: "Retention",
        about: "Which backups of a cluster are kept. What one rule keeps is kept; without any rule, all are.",
    },
];

/// Fields whose types are Kubernetes' own, with what to call these types.
const FOREIGN: [(&str, &str); 3] = [
    ("conditions", "list of conditions"),
    ("resources", "as in a container"),
    ("tolerations", "list, as in a pod"),
];

/// Builds the whole page.
pub fn build_page() -> String {
    let mut page = ReferencePage { text: ABOUT.to_owned(), shared: Vec::new() };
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

struct ReferencePage {
    text: String,
    /// The schemas of shared parts that were found so far.
    shared: Vec<(String, Value)>,
}

impl ReferencePage {
    fn add_kind(&mut self, definition: &Value) {
        let names = &definition["spec"]["names"];
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let (kind, about) = (text(&names["kind"]), text(&schema["description"]));
        let (plural, short) = (text(&names["plural"]), text(&names["shortNames"][0]));
        self.put(&format!("\n## {kind}\n\n{about} `kubectl get {plural}`, or `{short}`.\n"));
        for part in ["spec", "status"] {
            self.add_section("###", &format!("{kind} {part}"), "", &schema["properties"][part]);
        }
    }

    /// Adds the CoreOS operator's kind, which has the same name as one of ours.
    fn add_coreos_kind(&mut self, definition: &Value) {
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let (about, name) = (text(&schema["description"]), text(&definition["metadata"]["name"]));
        self.put(&format!(
            "\n## EtcdBackup of the CoreOS operator\n\n`etcd.database.coreos.com/v1beta2`. {about} `kubectl get {name}`.\n"
        ));
        for (part, title) in [("spec", "its spec"), ("status", "its status")] {
            self.add_section(
                "###",
                &format!("EtcdBackup of the CoreOS operator: {title}"),
                "",
                &schema["properties"][part],
            );
        }
    }

    /// Adds a heading and a table of the fields in `schema`.
    fn add_section(&mut self, depth: &str, title: &str, about: &str, schema: &Value) {
        self.put(&format!("\n{depth} {title}\n\n"));
        let rule = exactly_one(schema).unwrap_or_default();
        let about = format!("{about} {rule}");
        if !about.trim().is_empty() {
            self.put(&format!("{}\n\n", about.trim()));
        }
        self.put("| field | type | |\n| --- | --- | --- |\n");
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
            self.put(&format!("| `{path}` | {kind} | {} |\n", escape_pipes(&about)));
            self.add_nested_rows(&path, name, property);
        }
    }

    /// Adds the fields inside a field, unless they have a section elsewhere.
    fn add_nested_rows(&mut self, path: &str, name: &str, property: &Value) {
        let ends = FOREIGN.iter().any(|(foreign, _)| *foreign == name);
        if shared_part(name, property).is_some() {
            self.shared.push((name.to_owned(), property.clone()));
        } else if property["properties"]["storeName"].is_object() && path != "spec" {
            // The template of a schedule has the spec of an EtcdBackup, which is described there.
        } else if !ends {
            self.add_rows(&format!("{path}."), property);
            self.add_rows(&format!("{path}[]."), &property["items"]);
        }
    }

    fn put(&mut self, text: &str) {
        self.text += text;
    }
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
        return format!("[{title}](#{})", title.to_lowercase().replace(' ', "-"));
    }
    if let Some(values) = schema["enum"].as_array() {
        let values: Vec<_> =
            values.iter().map(|value| format!("`{}`", plain_text(value))).collect();
        return values.join(", ");
    }
    match text(&schema["type"]) {
        "string" if schema["format"] == "date-time" => "time".to_owned(),
        "string" => "text".to_owned(),
        "integer" => format!("number{}", number_range(schema)),
        "boolean" => "`true` or `false`".to_owned(),
        "array" if schema["items"]["type"] == "string" => "list of texts".to_owned(),
        "array" => "list".to_owned(),
        _ if schema["additionalProperties"].is_object() => "names and texts".to_owned(),
        _ if schema["properties"]["storeName"].is_object() => {
            "[spec of an EtcdBackup](#etcdbackup-spec)".to_owned()
        }
        _ => "object".to_owned(),
    }
}

fn number_range(schema: &Value) -> String {
    match (&schema["minimum"], &schema["maximum"]) {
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
    Some(format!("Exactly one of {} and {last} is given.", others.join(", ")))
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
