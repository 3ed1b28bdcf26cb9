//! `lifeboat inspect get` and `dump`: the commands that print values.

use super::{
    args::ViewArgs,
    render::{KeyJson, name_cells},
};
use crate::{
    context::CommandContext,
    control_characters::escape_bytes,
    output::{self, Format},
    report::{Exit, Failure},
    selection::suggest,
};
use advice::Verb;
use base64::{Engine, prelude::BASE64_STANDARD};
use etcd_schema::KeyValue;
use inspect::{InspectError, ObjectError, Selection, Shown, View};
use kube_objects::to_yaml;
use serde_json::Value;
use std::ffi::OsString;

/// Print one Kubernetes object, or the value of one key
///
/// An object is printed as YAML, or with --json as JSON, in the API version that
/// it was stored in. Other values are printed as they are, but escaped on a
/// terminal.
///
/// Example:
///   lifeboat inspect get configmap/settings --namespace shop --from snapshot.db
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct GetArgs {
    /// KIND/NAME as in kubectl, or an etcd key
    #[arg(value_name = "TARGET")]
    target: OsString,

    /// The name, if TARGET is only a kind
    #[arg(value_name = "NAME")]
    name: Option<String>,

    /// Namespace of the object [default: the only one that has it]
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,

    /// Print Secret values instead of masking them
    #[arg(long)]
    show_secrets: bool,

    #[command(flatten)]
    view: ViewArgs,
}

/// Print every key and its value as one line of JSON
///
/// Each line has `key`, `mod_revision`, and either `object` or `value_base64`.
/// A value that cannot be decrypted or decoded also has `error`.
///
/// Example:
///   lifeboat inspect dump /registry/pods/ --from snapshot.db -w json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct DumpArgs {
    /// Only etcd keys with this prefix
    #[arg(value_name = "PREFIX")]
    prefix: Option<OsString>,

    /// Print Secret values instead of masking them
    #[arg(long)]
    show_secrets: bool,

    #[command(flatten)]
    view: ViewArgs,
}

#[derive(serde::Serialize)]
struct DumpedJson<'a> {
    #[serde(flatten)]
    key: KeyJson<'a>,
    mod_revision: i64,
    #[serde(flatten)]
    content: Content,
    #[serde(skip_serializing_if = "output::is_default")]
    masked: bool,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_error")]
    error: Option<ObjectError>,
}

#[derive(serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum Content {
    Object(Value),
    ValueBase64(String),
}

fn serialize_error<S: serde::Serializer>(
    error: &Option<ObjectError>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serde::Serialize::serialize(&error.as_ref().map(ToString::to_string), serializer)
}

impl<'a> DumpedJson<'a> {
    fn read(view: &'a View, kv: &KeyValue<'a>, show_secrets: bool) -> Self {
        let Shown { object, is_masked: masked, error } = view.show(kv, show_secrets);
        let content = match object {
            Some(object) => Content::Object(object),
            None if masked => Content::ValueBase64(String::new()),
            None => Content::ValueBase64(BASE64_STANDARD.encode(kv.value)),
        };
        let key = KeyJson::new(view, kv.key);
        Self { key, mod_revision: kv.mod_revision, content, masked, error }
    }
}

impl GetArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        self.view.check_target(Some(&self.target))?;
        let view = self.view.open(context)?;
        let kv = self.find_one(&view)?;
        let mut read = DumpedJson::read(&view, &kv, self.show_secrets);
        if let Some(error) = read.error.take() {
            return Err(error.for_key(kv.key).into());
        }
        if read.masked {
            info_line!("note: Secret values are masked; pass --show-secrets to print them");
        }
        match (&read.content, context.format) {
            (Content::Object(object), Format::Json) => {
                output::print_result(&output::to_json_line(object))
            }
            (Content::Object(object), _) => output::print_result(&to_yaml(object)),
            (Content::ValueBase64(_), Format::Json) => {
                output::print_result(&output::to_json_line(&read))
            }
            (Content::ValueBase64(_), _) if read.masked => Ok(()),
            (Content::ValueBase64(_), _) => output::print_value(kv.value),
        }
    }

    fn find_one<'a>(&self, view: &'a View) -> Result<KeyValue<'a>, Failure> {
        let mut given = self.target.clone();
        given.extend(self.name.iter().map(|name| OsString::from(format!("/{name}"))));
        let target = escape_bytes(given.as_encoded_bytes());
        let (namespace, revision) = (self.namespace.clone(), view.revision());
        let selection = Selection { target: Some(given), namespace, ..Selection::default() };
        let filter = selection.resolve(view)?;
        if !filter.resources.is_empty() && filter.name.is_none() || filter.release.is_some() {
            let list = crate::selection::selection().render(&Verb::Ls.with([target.as_bytes()]));
            let help = format!("pass KIND/NAME; `{list}` lists the names");
            return Err(Failure::new(Exit::Usage, format!("{target} is only a kind"), help));
        }
        let keys = view.keys().range(&filter.common_prefix());
        let found: Vec<_> = keys.filter(|kv| filter.matches_key(kv.key)).take(6).collect();
        match found[..] {
            [kv] => Ok(kv),
            [] => {
                let place = filter.namespace.map(|name| format!(" in namespace {name}"));
                Err(Failure::new(
                    Exit::Failed,
                    format!(
                        "{target} not found{} at revision {revision}",
                        place.unwrap_or_default()
                    ),
                    suggest(
                        "check the name with `lifeboat inspect ls`; if it was deleted, \
                     `lifeboat inspect versions` lists the points that have it",
                    ),
                ))
            }
            _ => {
                let names: Vec<_> =
                    found.iter().map(|kv| name_cells(view, kv.key)[0].clone()).collect();
                Err(Failure::new(
                    Exit::Usage,
                    format!(
                        "{target} exists in several namespaces, including {}",
                        names.join(", ")
                    ),
                    "choose one with --namespace",
                ))
            }
        }
    }
}

impl DumpArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        self.view.check_target(self.prefix.as_deref())?;
        let view = self.view.open(context)?;
        self.view.check_unmatched_key(self.prefix.as_deref(), &view)?;
        let (mut masked, mut unreadable) = (0, 0);
        let mut first_error: Option<InspectError> = None;
        let filter = Selection { prefix: self.prefix, ..Selection::default() }.resolve(&view)?;
        output::print_lines(view.select(&filter).map(|kv| {
            let kv = kv?;
            let read = DumpedJson::read(&view, &kv, self.show_secrets);
            let line = output::to_json_line(&read);
            masked += u64::from(read.masked);
            if let Some(error) = read.error {
                unreadable += 1;
                first_error.get_or_insert_with(|| error.for_key(kv.key));
            }
            Ok(line)
        }))?;
        if masked > 0 {
            info_line!("note: Secrets with masked values: {masked}; --show-secrets prints them");
        }
        if let Some(error) = first_error {
            warning!("values that cannot be decrypted or decoded: {unreadable}; the first:");
            Failure::from(error).warn();
        }
        Ok(())
    }
}
