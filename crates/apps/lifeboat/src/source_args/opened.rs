//! Connects a source to the command line's identities, progress bar and messages.

use super::report::{PointUse, print_notices, print_notices_for};
use crate::{
    backups::Show,
    context::{ChosenRepository, CommandContext, Keys},
    report::Failure,
};
use backup::{Watcher, fetch::From as FetchFrom};
use codec::Identities;
use data_dir::StoppedMember;
use history::RestorePoint;
use inspect::Inspector;
use kube_encryption::Keyring;

use snapshot::DigestRule;
use source::{Elsewhere, LineChoice, LiveState, PointCache, ReadOptions, ResolvedPoint, Source};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
};

/// A source and a point. Identities that are certainly needed have been read, so that their
/// passphrase is asked for before signals are watched.
pub(crate) struct OpenedSource {
    location: Location,
    identities: Identities,
    at: RestorePoint,
    pub(crate) spool_dir: PathBuf,
    keyring: Option<Keyring>,
    /// See [`ReadOptions::lines`]. An inspector always starts with the current line.
    pub(crate) lines: LineChoice,
    /// What the resolved point is for. An inspector always shows it.
    pub(crate) usage: PointUse,
    /// See [`ReadOptions::live`].
    pub(crate) live: Option<LiveState>,
    /// See [`ReadOptions::elsewhere`].
    pub(crate) elsewhere: Elsewhere,
}

enum Location {
    Repository(Box<ChosenRepository>, Box<CommandContext>),
    External(FetchFrom, DigestRule),
    DataDir(Box<StoppedMember>),
}

impl OpenedSource {
    pub(crate) fn repository(
        context: &CommandContext,
        place: ChosenRepository,
        at: RestorePoint,
        spool_dir: PathBuf,
    ) -> Result<Self, Failure> {
        let identities = context.keys.read()?;
        let location = Location::Repository(Box::new(place), Box::new(context.clone()));
        Ok(Self::new(location, identities, at, spool_dir))
    }

    pub(crate) fn external(
        from: FetchFrom,
        rule: DigestRule,
        keys: &Keys,
        at: RestorePoint,
        spool_dir: PathBuf,
    ) -> Result<Self, Failure> {
        let (location, identities) = (Location::External(from, rule), keys.read()?);
        Ok(Self::new(location, identities, at, spool_dir))
    }

    pub(crate) fn data_dir(member: StoppedMember, at: RestorePoint, spool_dir: PathBuf) -> Self {
        Self::new(Location::DataDir(Box::new(member)), Identities::none(), at, spool_dir)
    }

    fn new(
        location: Location,
        identities: Identities,
        at: RestorePoint,
        spool_dir: PathBuf,
    ) -> Self {
        Self {
            location,
            identities,
            at,
            spool_dir,
            keyring: None,
            lines: LineChoice::Refuse,
            usage: PointUse::Restore,
            live: None,
            elsewhere: Elsewhere::default(),
        }
    }

    /// Sets the encryption-at-rest keys that the user has specified.
    pub(crate) fn with_keyring(self, keyring: Option<Keyring>) -> Self {
        Self { keyring, ..self }
    }

    /// Resolves the point and prints its notices. A failure to read a repository's identities is
    /// returned next to the point, so that a plan can list it among its problems.
    pub(crate) async fn resolve(self) -> Result<(ResolvedPoint, Option<Failure>), Failure> {
        self.resolve_watched(|| Show::reading(0).watcher()).await
    }

    /// The path of another tool's backup on this machine, and the identities that decrypt it.
    pub(crate) fn local_backup(&self) -> Option<(&Path, &Identities)> {
        let Location::External(FetchFrom::File(path), _) = &self.location else { return None };
        Some((path, &self.identities))
    }

    /// Like [`Self::resolve`]. `watch` creates the receiver of the events of another tool's backup.
    pub(crate) async fn resolve_watched(
        self,
        watch: impl FnOnce() -> Watcher,
    ) -> Result<(ResolvedPoint, Option<Failure>), Failure> {
        let Self { location, identities, at, spool_dir, keyring, lines, usage, live, elsewhere } =
            self;
        let (source, configured) = location.open(watch).await?;
        let mut identity_failure = None;
        let load_identities = || match configured.filter(|_| identities.is_empty()) {
            Some(place) => place.configured_identities().unwrap_or_else(|failure| {
                identity_failure = Some(failure);
                Identities::none()
            }),
            None => identities,
        };
        let (notices, on_loss) = (print_notices_for(usage), usage.on_loss());
        let options = ReadOptions { spool_dir, notices, keyring, lines, on_loss, live, elsewhere };
        let point = source.resolve(&at, load_identities, &options).await?;
        Ok((point, identity_failure))
    }

    /// Prepares to read any number of points. Configured identities are read on first use.
    pub(crate) async fn into_inspector(
        self,
        etcd_prefix: Option<String>,
    ) -> Result<Inspector, Failure> {
        let Self { location, identities, spool_dir, keyring, .. } = self;

        let (source, configured) = location.open(Watcher::none).await?;
        let identities =
            LazyLock::new(move || match configured.filter(|_| identities.is_empty()) {
                Some(place) => place.configured_identities().unwrap_or_else(|failure| {
                    failure.warn();
                    Identities::none()
                }),
                None => identities,
            });
        Ok(Inspector {
            source,
            options: ReadOptions {
                spool_dir,
                notices: print_notices(),
                keyring,
                lines: LineChoice::Current,
                on_loss: PointUse::Show.on_loss(),
                live: None,
                elsewhere: Elsewhere::default(),
            },
            identities: Arc::new(move || Identities::clone(&identities)),
            watch: Arc::new(|bytes| Show::reading(bytes).watcher()),
            etcd_prefix,
            cache: PointCache::default(),
        })
    }
}

impl Location {
    /// Returns the source, and for a repository where its identities are configured.
    async fn open(
        self,
        watch: impl FnOnce() -> Watcher,
    ) -> Result<(Source, Option<Box<ChosenRepository>>), Failure> {
        Ok(match self {
            Self::Repository(place, context) => {
                let repository = place.open().await?;
                let cluster = context.select_cluster(&repository).await?;
                (Source::Repository(repository, cluster), Some(place))
            }
            Self::External(location, rule) => {
                (Source::External { location, rule, watcher: watch() }, None)
            }
            Self::DataDir(member) => (Source::DataDir(member), None),
        })
    }
}
