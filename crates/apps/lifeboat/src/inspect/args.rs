//! The flags of every command that looks inside a point.

use crate::{
    context::{CommandContext, block_on},
    report::{Exit, Failure},
    source_args::{SourceArgs, is_point_in, report_choice},
};
use history::RestorePoint;
use inspect::{Inspector, Selection, View};
use kube_objects::LabelSelector;
use repository::BackupId;
use source::PointCache;
use std::{
    ffi::{OsStr, OsString},
    io::IsTerminal,
    path::{Path, PathBuf},
    sync::Mutex,
    time::{Duration, Instant},
};

/// The cache is suggested if opening a point takes longer.
const SLOW_OPEN: Duration = Duration::from_secs(3);

/// When the source was opened without a cache. The first reported view takes it.
static OPENED_UNCACHED: Mutex<Option<Instant>> = Mutex::new(None);

/// A source, a point, and what is needed to read its objects.
#[derive(Debug, clap::Args)]
pub(crate) struct ViewArgs {
    /// Read a snapshot (file, directory or URL) instead of a repository
    #[arg(id = "source", long = "from", value_name = "SOURCE", conflicts_with_all = ["repo", "cluster"])]
    from: Option<String>,

    /// Use the Kubernetes cluster with this etcd prefix [default: detected]
    #[arg(long, value_name = "PREFIX")]
    pub(crate) etcd_prefix: Option<String>,

    /// Temporary directory [default: $TMPDIR] [env: LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    /// Keep decrypted backups here for reuse [env: LIFEBOAT_CACHE_DIR]
    #[arg(long, value_name = "DIR")]
    cache_dir: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) source_args: SourceArgs,
}

/// A choice of keys or objects.
#[derive(Debug, clap::Args)]
pub(crate) struct SelectionArgs {
    /// KIND,... or KIND/NAME as in kubectl, helm/RELEASE, or an etcd key
    #[arg(value_name = "TARGET")]
    target: Option<OsString>,

    /// Only objects in this namespace [default: all namespaces]
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,

    /// Only objects that match this label selector, such as app=web
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    selector: Option<LabelSelector>,

    /// Only etcd keys with this prefix
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
}

impl SelectionArgs {
    pub(crate) fn to_selection(&self) -> Selection {
        Selection {
            target: self.target.clone(),
            prefix: self.prefix.clone(),
            namespace: self.namespace.clone(),
            labels: self.selector.clone(),
        }
    }
}

impl ViewArgs {
    /// The value of `--at`, if it was given.
    pub(crate) fn at(&self) -> Option<&RestorePoint> {
        self.source_args.at.as_ref().map(|at| &at.point)
    }

    /// Refuses a backup name in place of a target, which other commands accept as their argument.
    /// With `--at`, it can be a key. Suggests `--from` for the name of a file.
    pub(crate) fn check_target(&self, target: Option<&OsStr>) -> Result<(), Failure> {
        let Some(text) = target.and_then(OsStr::to_str) else { return Ok(()) };
        let name = text.split('@').next().unwrap_or(text);
        if BackupId::parse_short(name).is_some() && self.at().is_none() {
            return Err(refuse_target(text, "the name of a backup", "--at"));
        }
        if self.is_unread_file(text) {
            let quoted = advice::quote(text);
            info_line!("note: {text} is taken as TARGET; to read that file, pass --from {quoted}");
        }
        Ok(())
    }

    /// Refuses a target that is the prefix of no key, and was evidently meant as the point or the
    /// source. An empty result would be taken for the contents of that one.
    pub(crate) fn check_unmatched_key(
        &self,
        target: Option<&OsStr>,
        view: &View,
    ) -> Result<(), Failure> {
        let Some(text) = target.and_then(OsStr::to_str) else { return Ok(()) };
        let is_kind = view.catalog().is_ok_and(|catalog| catalog.find(text).is_ok());
        if is_kind || view.keys().range(text.as_bytes()).next().is_some() {
            return Ok(());
        }
        if self.is_unread_file(text) {
            return Err(refuse_target(text, "a file, and matches no key", "--from"));
        }
        if is_point_in(view.point(), text)? {
            return Err(refuse_target(text, "a point, and matches no key", "--at"));
        }
        Ok(())
    }

    fn is_unread_file(&self, target: &str) -> bool {
        self.from.is_none() && !self.source_args.names_data_dir() && Path::new(target).is_file()
    }

    /// The value of `--from` or `--from-data-dir`. A URL loses its credentials and its query.
    pub(crate) fn source_name(&self) -> String {
        if let Some(directory) = &self.source_args.data_dir {
            return format!("data directory {}", directory.display());
        }
        let from = self.from.as_deref().unwrap_or("the repository");
        let Some((scheme, rest)) = from.split_once("://") else { return from.to_owned() };
        let rest = rest.split(['?', '#']).next().unwrap_or_default();
        format!("{scheme}://{}", rest.rsplit('@').next().unwrap_or_default())
    }

    /// Opens the source.
    pub(crate) async fn inspector(&self, context: &CommandContext) -> Result<Inspector, Failure> {
        let spool = context.spool_dir(self.spool_dir.as_ref())?;
        let source = self.source_args.open(context, self.from.as_deref(), spool)?;
        let mut inspector = source.into_inspector(self.etcd_prefix.clone()).await?;
        let variable = || context.variables.path("LIFEBOAT_CACHE_DIR");
        match self.cache_dir.clone().or_else(variable) {
            Some(directory) => {
                inspector.cache = PointCache::new(&directory, inspector.options.notices.clone());
            }
            None => *OPENED_UNCACHED.lock().expect("nothing panics") = Some(Instant::now()),
        }
        Ok(inspector)
    }

    /// Opens the source at `--at`, and reports which point was used.
    pub(crate) fn open(&self, context: &CommandContext) -> Result<View, Failure> {
        block_on(async {
            let inspector = self.inspector(context).await?;
            let view = inspector.view(self.at().unwrap_or(&RestorePoint::Latest)).await?;
            report_view(&view);
            Ok(view)
        })
    }
}

fn refuse_target(target: &str, what: &str, flag: &str) -> Failure {
    let help = format!("to read it, pass {flag} {}", advice::quote(target));
    let message = format!("the argument selects keys or objects, but {target} is {what}");
    Failure::new(Exit::Usage, message, help)
}

/// Prints which point of a repository a view shows.
pub(crate) fn report_view(view: &View) {
    let Some(point) = view.point() else { return };
    let opened = OPENED_UNCACHED.lock().expect("nothing panics").take();
    if opened.is_some_and(|it| it.elapsed() > SLOW_OPEN) && std::io::stderr().is_terminal() {
        info_line!(
            "note: to speed up the next commands, set LIFEBOAT_CACHE_DIR to a directory; it keeps \
             decrypted data on disk until you delete it"
        );
    }
    if view.revision() != point.chosen.revision() {
        return info_line!("using revision {} of {}", view.revision(), point.chosen.backup.id());
    }
    report_choice(point);
    if point.chosen.replay.is_none() && point.chosen.is_exact {
        info_line!("using {}", point.chosen.backup.id());
    }
}
