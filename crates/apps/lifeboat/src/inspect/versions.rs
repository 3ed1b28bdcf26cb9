//! `lifeboat inspect versions`.

use super::{
    past::{OccurrenceJson, PastArgs, revision_cell},
    render::KeyJson,
};
use crate::{
    context::{CommandContext, block_on},
    control_characters::escape_bytes,
    output::{self, Format},
    report::{Exit, Failure},
    selection::suggest,
};
use history::RestorePoint;
use inspect::{ChangeKind, Follow, KeyChange, Selection};
use std::ffi::OsString;

/// List every version of one object or key, oldest first
///
/// Searches all backups and history up to --at. The object may have been deleted.
/// Pass a row's POINT to --at to read or undelete that version.
///
/// Example:
///   lifeboat inspect versions secret/db --namespace shop --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct VersionsArgs {
    /// KIND/NAME as in kubectl, or an etcd key
    #[arg(value_name = "TARGET")]
    target: OsString,

    /// Namespace of the object [default: all namespaces]
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,

    #[command(flatten)]
    past: PastArgs,
}

#[derive(serde::Serialize)]
struct VersionJson<'a> {
    #[serde(flatten)]
    key: KeyJson<'a>,
    change: ChangeKind,
    #[serde(flatten)]
    when: OccurrenceJson,
    version: Option<i64>,
    bytes: Option<usize>,
    /// Has this version. A deletion has none.
    point: Option<&'a RestorePoint>,
}

impl VersionsArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        self.past.view.check_target(Some(&self.target))?;
        let (target, namespace) = (Some(self.target.clone()), self.namespace.clone());
        let selection = Selection { target, namespace, ..Selection::default() };
        let timeline = block_on(async {
            let inspector = self.past.view.inspector(context).await?;
            let mut timeline =
                self.past.open(&inspector, &selection, Follow::Versions, None).await?;
            if !timeline.is_named() {
                let message = format!("{} is a kind, not one object", self.target.display());
                return Err(Failure::new(Exit::Usage, message, "specify KIND/NAME or an etcd key"));
            }
            timeline.read_all().await?;
            Ok(timeline)
        })?;
        let coverage = timeline.coverage().clone();
        let versions = timeline.into_versions();
        if versions.is_empty() {
            self.past.report_coverage(&coverage);
            let help =
                suggest("check the name with `lifeboat inspect ls` or `lifeboat inspect deleted`");
            let message = format!("{} not found", escape_bytes(self.target.as_encoded_bytes()));
            return Err(Failure::new(Exit::Failed, message, help));
        }
        if context.format == Format::Json {
            output::print_lines(versions.iter().map(|change| Ok(to_json_line(change))))?;
        } else {
            // Several namespaces may have an object of this name.
            let skipped = usize::from(versions.iter().all(|change| change.key == versions[0].key));
            let headers = ["KEY", "REVISION", "TIME", "CHANGE", "VERSION", "SIZE", "POINT"];
            let rows = versions.iter().map(|change| Ok(to_cells(change)[skipped..].to_vec()));
            output::print_columns(&headers[skipped..], rows)?;
        }
        self.past.report_coverage(&coverage);
        let missing: i64 = versions.iter().map(KeyChange::missing_versions).sum();
        if missing > 0 {
            // The gaps that explain this have been reported.
            info_line!("note: versions that etcd had, but that were not found: {missing}");
        }
        Ok(())
    }
}

fn to_json_line(change: &KeyChange) -> String {
    output::to_json_line(&VersionJson {
        key: KeyJson::of_past(&change.key, change.object.as_ref()),
        change: change.kind,
        when: (&change.when).into(),
        version: change.new.map(|new| new.number),
        bytes: change.new.map(|new| new.bytes),
        point: change.new.map(|_| &change.when.after.at),
    })
}

fn to_cells(change: &KeyChange) -> [String; 7] {
    let kind = match change.kind {
        ChangeKind::Created => "created",
        ChangeKind::Modified if change.new.is_some_and(|new| new.is_terminating) => {
            "modified (terminating)"
        }
        ChangeKind::Modified => "modified",
        ChangeKind::Terminating => "terminating",
        ChangeKind::Deleted => "deleted",
    };
    let [version, size, point] = change.new.map_or(["-"; 3].map(str::to_owned), |new| {
        let size = output::humanize_bytes(new.bytes as u64);
        [new.number.to_string(), size, change.when.after.at.to_string()]
    });
    let (revision, time) = (revision_cell(&change.when), change.when.describe_time());
    [escape_bytes(&change.key), revision, time, kind.to_owned(), version, size, point]
}
