use super::{BaseArgs, RepositoryBackups, args::open_snapshot, report::TimeBoundsJson};
use crate::context::flags;
use crate::{
    audit_log::AuditArgs,
    backups::Show,
    commands::findings::print_finding,
    context::{CommandContext, block_on},
    control_characters::escape_bytes,
    encryption_at_rest::EncryptionArgs,
    output::{self, Format},
    report::{Exit, Failure},
    source_args::{OpenedSource, report_choice},
};
use backup::fetch::{From as FetchFrom, list_chain};
use base64::{Engine, prelude::BASE64_STANDARD};
use data_dir::{
    ChangePage, ChangeQuery, ListedChange, StoppedMember, list_changes, list_changes_of_snapshot,
    read_new_changes,
};
use history::{HistoryAccess, RestorePoint};
use jiff::Timestamp;
use repository::listing::Target;
use snapshot::{DigestRule, Snapshot, Verified};
use std::{
    ffi::OsString,
    io::{self, Write},
    num::NonZeroUsize,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
    time::Duration,
};
use units::Revision;

/// etcd commits to its database twice as often.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(200);

const HEADERS: [&str; 7] = ["REVISION", "WRITTEN", "CHANGE", "KEY", "BYTES", "LEASE", "VALUE"];

/// Show the log of puts and deletes, or the audit records
///
/// Reads a data directory (etcd may be running), a snapshot, a backup or history.
/// If etcd has purged the start of its WAL, pass --base or --repo. WAL entries
/// have no timestamps, so their times are estimated from leases and file times.
///
/// Without DIR or BACKUP, lists who has restored, undeleted, pruned, unpinned,
/// confirmed or rekeyed, for all clusters. That needs no key.
///
/// Example:
///   lifeboat log /var/lib/etcd /registry/namespaces/ --limit 20
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys()))]
pub(crate) struct LogArgs {
    /// Data directory or snapshot file; with --repo, `history`, `newest`, a backup name or a point
    /// such as mark:NAME
    #[arg(id = "member_dir", value_name = "DIR|BACKUP")]
    source: Option<PathBuf>,

    /// Only keys with this prefix
    #[arg(value_name = "PREFIX")]
    prefix: Option<OsString>,

    /// Changes per page; a revision is never split
    #[arg(long, short = 'n', value_name = "N", requires = "member_dir", default_value = "50")]
    limit: NonZeroUsize,

    /// Only revisions below this one (the next page)
    #[arg(long, value_name = "REVISION", requires = "member_dir", conflicts_with = "follow", value_parser = clap::value_parser!(i64).range(1..))]
    before: Option<i64>,

    /// Timeline of `history` [default: the latest]
    #[arg(long, value_name = "NUMBER", requires = "member_dir")]
    timeline: Option<u32>,

    /// Also print values, which may contain secrets
    #[arg(long, requires = "member_dir")]
    value: bool,

    /// Print oldest first, then follow a running member's changes
    #[arg(long, short = 'f', requires = "member_dir")]
    follow: bool,

    /// WAL directory of that member [default: DIR/member/wal]
    #[arg(long, value_name = "DIR", requires = "member_dir")]
    wal_dir: Option<PathBuf>,

    #[command(flatten)]
    encryption: EncryptionArgs,

    #[command(flatten)]
    bases: BaseArgs,

    #[command(flatten)]
    audit: AuditArgs,
}

/// One line of the JSON output.
#[derive(serde::Serialize)]
struct ChangeJson<'a> {
    revision: Revision,
    #[serde(flatten)]
    written: TimeBoundsJson,
    change: &'static str,
    key: std::borrow::Cow<'a, str>,
    /// The exact bytes of a key that is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    bytes: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl LogArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let Some(source) = self.source.as_deref() else { return self.audit.run(context) };
        let query = ChangeQuery {
            prefix: self.prefix.clone().unwrap_or_default().into_vec(),
            before: self.before.map_or(Revision::MAX, Revision),
            limit: self.limit.get(),
            with_values: self.value,
        };
        if source.as_os_str() == "history" && (context.has_repository() || !source.exists()) {
            return self.print_page(context, &block_on(self.read_history(context, &query))?, "");
        }
        if self.timeline.is_some() {
            return Err(Failure::new(
                Exit::Usage,
                "--timeline applies only to the source `history`",
                "omit --timeline",
            ));
        }
        if !source.is_dir() || is_chain(source) {
            return self.print_page(
                context,
                &self.read_backup(context, source, &query)?,
                "an older backup has earlier changes",
            );
        }
        let member = StoppedMember::new(source, self.wal_dir.clone());
        let member = self.bases.add_with_repository(context, member, &context.spool_dir(None)?)?;
        let page = list_changes(&member, &query)?;
        page.warnings.iter().for_each(|warning| warning!("{warning}"));
        match self.follow {
            true => self.follow_member(context, &member, &query, page),
            false => self.print_page(
                context,
                &page,
                "for earlier changes, pass an older backup that the WAL continues from: --base FILE, or --repo URL",
            ),
        }
    }

    async fn read_history(
        &self,
        context: &CommandContext,
        query: &ChangeQuery,
    ) -> Result<ChangePage, Failure> {
        if self.follow {
            return Err(Failure::new(
                Exit::Usage,
                "--follow is not supported for history",
                "specify the data directory of a running member",
            ));
        }
        let (place, repository, cluster) = context.open_cluster().await?;
        let identities = place.configured_identities()?;
        let access =
            HistoryAccess { cluster, repository, identities, spool_dir: context.spool_dir(None)? };
        let page = access.list_changes(self.timeline, query).await?;
        page.warnings.iter().for_each(|warning| warning!("{warning}"));
        Ok(page)
    }

    fn read_backup(
        &self,
        context: &CommandContext,
        source: &Path,
        query: &ChangeQuery,
    ) -> Result<ChangePage, Failure> {
        if self.follow {
            let message = format!("cannot follow {}: not a data directory", source.display());
            return Err(Failure::new(
                Exit::Usage,
                message,
                "specify the data directory of a running member",
            ));
        }
        let spool = context.spool_dir(None)?;
        let point = source.to_str().filter(|_| context.has_repository() && !source.exists());
        let (snapshot, made) = match point.and_then(|point| point.parse().ok()) {
            // The manual defines this word as the latest backup, without history.
            Some(RestorePoint::Latest) if point == Some("newest") => {
                let backups = RepositoryBackups { context: context.clone(), spool };
                let (snapshot, manifest) = backups.fetch_backup(&Target::Newest)?;
                (snapshot, Some(manifest.finished))
            }
            Some(at) => {
                let place = context.repository_for(&at, None)?;
                let source = OpenedSource::repository(context, place, at, spool)?;
                block_on(fetch_point(source.with_keyring(self.encryption.load()?)))?
            }
            None if source.is_dir() => {
                let (from, at) = (FetchFrom::File(source.to_owned()), RestorePoint::Latest);
                let source =
                    OpenedSource::external(from, DigestRule::Required, &context.keys, at, spool)?;
                block_on(fetch_point(source))?
            }
            None => (open_snapshot(source, &context.keys, &spool)?, None),
        };
        Ok(list_changes_of_snapshot(&snapshot, made, query)?)
    }

    fn print_page(
        &self,
        context: &CommandContext,
        page: &ChangePage,
        way_to_more: &str,
    ) -> Result<(), Failure> {
        output::print_result(&self.render_changes(context.format, page.changes.iter(), true))?;
        let oldest = page.changes.back().map(|oldest| oldest.revision);
        if page.compacted > Revision::FIRST && (!page.has_more || oldest <= Some(page.compacted)) {
            stderr_line!(
                "note: up to revision {}, only the last put of each key is known; {way_to_more}",
                page.compacted
            );
        }
        match oldest {
            Some(oldest) if page.has_more => {
                stderr_line!("for older changes, add --before {oldest}");
            }
            Some(_) => {}
            None => stderr_line!("no matching changes up to revision {}", page.newest),
        }
        Ok(())
    }

    /// Ends by a signal, or when nobody reads any more.
    fn follow_member(
        &self,
        context: &CommandContext,
        member: &StoppedMember,
        query: &ChangeQuery,
        mut page: ChangePage,
    ) -> Result<(), Failure> {
        loop {
            let text = self.render_changes(context.format, page.changes.iter().rev(), false);
            match io::stdout()
                .write_all(crate::control_characters::escape_control_characters(&text).as_bytes())
            {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                written => written?,
            }
            std::thread::sleep(FOLLOW_INTERVAL);
            let seen = page.newest;
            page = read_new_changes(member, query, seen)?;
            if page.compacted > seen {
                warning!(
                    "etcd compacted revisions {seen} to {} before they were read; some changes may be missing",
                    page.compacted
                );
            }
        }
    }

    fn render_changes<'c>(
        &self,
        format: Format,
        changes: impl Iterator<Item = &'c ListedChange>,
        with_headers: bool,
    ) -> String {
        if format == Format::Json {
            return changes
                .map(|change| output::to_compatible_json_line(&ChangeJson::from(change)))
                .collect();
        }
        let headers = &HEADERS[..HEADERS.len() - usize::from(!self.value)];
        let mut rows: Vec<_> =
            changes.map(|change| list_cells(change)[..headers.len()].to_vec()).collect();
        match (with_headers && !rows.is_empty(), format) {
            (true, Format::Table) => return output::draw_table(headers, &rows),
            (true, _) => rows.insert(0, headers.iter().map(ToString::to_string).collect()),
            (false, _) => {}
        }
        output::align_columns(&rows)
    }
}

fn is_chain(source: &Path) -> bool {
    let from = FetchFrom::File(source.to_owned());
    !source.join("member").exists()
        && block_on(async { Ok(list_chain(&from).await?) }).is_ok_and(|files| !files.is_empty())
}

/// Returns the verified snapshot of a point, and the latest time at which it can have been written.
async fn fetch_point(
    mut source: OpenedSource,
) -> Result<(Snapshot<Verified>, Option<Timestamp>), Failure> {
    source.usage = crate::source_args::PointUse::Show;
    let spool = source.spool_dir.clone();
    let (point, identity_failure) = source.resolve().await?;
    identity_failure.map_or(Ok(()), Err)?;
    let mut made = None;
    if let Some(point) = point.in_repository() {
        report_choice(point);
        let (finished, replay) = (point.chosen.backup.manifest.finished, &point.chosen.replay);
        made = Some(replay.as_ref().map_or(finished, |replay| replay.received.max(finished)));
    }
    let loaded = point.load(&spool, |bytes| Show::reading(bytes).watcher()).await?;
    Ok((loaded.verify(print_finding)?, made))
}

fn list_cells(change: &ListedChange) -> [String; HEADERS.len()] {
    [
        change.revision.to_string(),
        match change.written.latest {
            // With all its digits, a recorded time names this very revision for `--at time:`.
            Some(recorded) if change.written.earliest == Some(recorded) => format!("{recorded:.6}"),
            _ => change.written.to_string(),
        },
        name_change(change).to_owned(),
        escape_bytes(&change.key),
        if change.is_delete { "-".to_owned() } else { change.size.to_string() },
        name_lease(change).unwrap_or_else(|| "-".to_owned()),
        escape_bytes(change.value.as_deref().unwrap_or_default()),
    ]
}

fn name_change(change: &ListedChange) -> &'static str {
    if change.is_delete { "delete" } else { "put" }
}

/// The id as etcdctl prints and takes it.
fn name_lease(change: &ListedChange) -> Option<String> {
    (change.lease != 0).then(|| format!("{:016x}", change.lease))
}

impl<'a> From<&'a ListedChange> for ChangeJson<'a> {
    fn from(change: &'a ListedChange) -> Self {
        Self {
            revision: change.revision,
            written: change.written.into(),
            change: name_change(change),
            key: String::from_utf8_lossy(&change.key),
            key_base64: str::from_utf8(&change.key)
                .is_err()
                .then(|| BASE64_STANDARD.encode(&change.key)),
            bytes: change.size,
            lease: name_lease(change),
            value_base64: change.value.as_ref().map(|value| BASE64_STANDARD.encode(value)),
        }
    }
}
