//! `lifeboat inspect ls`.

use super::{
    args::{SelectionArgs, ViewArgs},
    render::{KeyJson, name_cells},
};
use crate::{
    context::CommandContext,
    control_characters::escape_bytes,
    output::{self, Format},
    report::Failure,
};
use etcd_schema::KeyValue;
use inspect::View;

/// List keys and Kubernetes objects
///
/// Encrypted objects are listed without their key. A TARGET that is an etcd key
/// lists all keys with that prefix.
///
/// Example:
///   lifeboat inspect ls deployments --namespace shop --from snapshot.db
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    selection: SelectionArgs,

    #[command(flatten)]
    view: ViewArgs,
}

#[derive(serde::Serialize)]
struct ListedJson<'a> {
    #[serde(flatten)]
    key: KeyJson<'a>,
    mod_revision: i64,
    bytes: usize,
}

impl ListArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let selection = self.selection.to_selection();
        self.view.check_target(selection.target.as_deref())?;
        let view = self.view.open(context)?;
        let filter = selection.resolve(&view)?.with_key_as_prefix();
        let mut keys = view.select(&filter).map(|kv| kv.map_err(Failure::from)).peekable();
        if keys.peek().is_none() {
            self.view.check_unmatched_key(selection.target.as_deref(), &view)?;
            info_line!("nothing matches at revision {}", view.revision());
            return Ok(());
        }
        if context.format == Format::Json {
            return output::print_lines(keys.map(|kv| Ok(to_json_line(&view, &kv?))));
        }
        // Names are ambiguous if there are several clusters, and unwanted if keys were requested.
        let by_name = view.catalog().is_ok() && filter.prefix.is_empty();
        let headers: &[&str] = if by_name { &["NAMESPACE", "NAME"] } else { &["KEY"] };
        let to_row = |kv: KeyValue<'_>| {
            let mut row: Vec<_> =
                if by_name { name_cells(&view, kv.key).into() } else { vec![escape_bytes(kv.key)] };
            row.push(kv.mod_revision.to_string());
            row.push(output::humanize_bytes(kv.value.len() as u64));
            row
        };
        let headers = [headers, &["REVISION", "SIZE"]].concat();
        output::print_columns(&headers, keys.map(|kv| kv.map(to_row)))
    }
}

fn to_json_line(view: &View, kv: &KeyValue<'_>) -> String {
    let key = KeyJson::new(view, kv.key);
    output::to_json_line(&ListedJson { key, mod_revision: kv.mod_revision, bytes: kv.value.len() })
}
