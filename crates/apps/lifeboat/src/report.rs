//! How a command ends: its exit code, and what a person is told when it failed.
//!
//! ```text
//!   error: what and where
//!   caused by: the chain, a line each
//!   help: what to do next
//! ```

use crate::{colour::Tone, context::CommandLine, stderr};
use advice::{Advice, Explain, FailureKind, Means};
use repository::lease::LeaseError;
use std::{error::Error, sync::OnceLock};

/// Exit codes. They are documented in `docs/reference/commands.md` and never change meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// It failed for another reason than those below.
    Failed,
    /// The command line is not right.
    Usage,
    /// Verification found damage, or members differ.
    Damaged,
    /// The result would lose data, and the user has not accepted that.
    KnownLoss,
    /// The cluster or the store could not be reached.
    Unreachable,
    /// It would have overwritten or destroyed something.
    Refused,
    /// The work was done, but something needs attention.
    Attention,
    /// Ctrl-C or SIGTERM ended it: 128 and the number of SIGINT, as shells have it.
    Interrupted,
}

impl Exit {
    pub(crate) fn code(self) -> u8 {
        match self {
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Damaged | Self::KnownLoss => 3,
            Self::Unreachable => 4,
            Self::Refused => 5,
            Self::Attention => 6,
            Self::Interrupted => 130,
        }
    }
}

/// Why a command failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) exit: Exit,
    pub(crate) error: Box<dyn Error + Send + Sync>,
    pub(crate) help: Option<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Caused {
    message: String,
    #[source]
    cause: Box<dyn Error + Send + Sync>,
}

impl Failure {
    /// The command line is wrong.
    pub(crate) fn usage(message: impl Into<String>, help: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message, help)
    }

    /// A failure of its own words.
    pub(crate) fn new(exit: Exit, message: impl Into<String>, help: impl Into<String>) -> Self {
        Self { exit, error: message.into().into(), help: Some(help.into()) }
    }

    /// The user ended it.
    pub(crate) fn interrupted() -> Self {
        let help = "rerun the command when you are ready";
        Self::new(Exit::Interrupted, "interrupted; nothing was left behind", help)
    }

    /// Damage was found.
    pub(crate) fn damaged(message: impl Into<String>, help: impl Into<String>) -> Self {
        Self::new(Exit::Damaged, message, help)
    }

    /// A failure of its own words, with the chain of what caused it.
    pub(crate) fn caused(
        exit: Exit,
        message: impl Into<String>,
        error: &(dyn Error + 'static),
        help: impl Into<String>,
    ) -> Self {
        let error = Caused { message: message.into(), cause: etcd_live::one_line(error).into() };
        Self { exit, error: error.into(), help: Some(help.into()) }
    }

    /// What one repository's failure is to the whole.
    pub(crate) fn from_kind(
        kind: FailureKind,
        message: impl Into<String>,
        error: &backup::TargetError,
    ) -> Self {
        let exit = if matches!(error, backup::TargetError::Lease(LeaseError::Held { .. })) {
            Exit::Refused
        } else {
            kind.into()
        };
        Self::caused(exit, message, error, help(error))
    }

    /// Prints it as a warning, for a command that continues.
    pub(crate) fn warn(&self) {
        self.error.to_string().lines().for_each(|line| warning!("{line}"));
        self.list_causes().for_each(|cause| warning!("caused by: {cause}"));
        self.print_help();
    }

    /// Prints it as the error that ends the command.
    pub(crate) fn print(&self) {
        stderr::print_labelled(Tone::Bad, "error:", &self.error);
        self.list_causes().for_each(|cause| stderr_line!("caused by: {cause}"));
        self.print_help();
    }

    fn list_causes(&self) -> impl Iterator<Item = &(dyn Error + 'static)> {
        advice::error_chain(&*self.error).skip(1)
    }

    fn print_help(&self) {
        self.help.iter().for_each(|help| stderr::print_labelled(Tone::Advice, "help:", help));
    }

    /// The error, its causes and its hint in one line.
    pub(crate) fn describe(&self) -> String {
        let help = self.help.iter().map(|help| format!("; {help}"));
        format!("{self}{}", help.collect::<String>())
    }
}

/// The error and its causes, in one line.
impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = etcd_live::one_line(&*self.error);
        f.write_str(&Vec::from_iter(text.lines().map(str::trim)).join(" "))
    }
}

impl<E: Explain + Send + Sync + 'static> From<E> for Failure {
    fn from(error: E) -> Self {
        let help = help(&error);
        Self {
            exit: error.kind().into(),
            error: error.into(),
            help: (!help.is_empty()).then_some(help),
        }
    }
}

impl From<FailureKind> for Exit {
    fn from(kind: FailureKind) -> Self {
        match kind {
            FailureKind::Settings => Self::Usage,
            FailureKind::Refused | FailureKind::StoreChanged => Self::Refused,
            FailureKind::Interrupted => Self::Interrupted,
            FailureKind::Damaged | FailureKind::MembersDiffer => Self::Damaged,
            FailureKind::KnownLoss => Self::KnownLoss,
            FailureKind::ClusterUnreachable | FailureKind::StoreUnreachable => Self::Unreachable,
            FailureKind::Failed
            | FailureKind::Unproved
            | FailureKind::Cluster
            | FailureKind::Store
            | FailureKind::StoreDenied
            | FailureKind::StoreFull
            | FailureKind::Lease
            | FailureKind::Spool
            | FailureKind::Include => Self::Failed,
        }
    }
}

/// What to do about an error, in the words of the command line.
pub(crate) fn help(error: &impl Explain) -> String {
    in_flags(&error.advice())
}

/// The long flags of the command that is running.
static COMMAND_FLAGS: OnceLock<Vec<String>> = OnceLock::new();

/// Records which flags the chosen command has, so that hints do not suggest others, or a switch
/// that is already on.
pub(crate) fn record_flags(line: &CommandLine<'_>) {
    let flags = line.command.get_arguments().filter_map(clap::Arg::get_long);
    let flags = flags.filter(|flag| !line.is_on(flag));
    COMMAND_FLAGS.get_or_init(|| flags.map(|flag| format!("--{flag}")).collect());
}

fn if_accepted(flag: &str) -> Option<&str> {
    COMMAND_FLAGS.get().is_none_or(|flags| flags.iter().any(|own| own == flag)).then_some(flag)
}

/// The same as [`in_flags`], for one of the clusters that a command works on.
pub(crate) fn for_cluster(advice: &Advice, cluster: &repository::ClusterName) -> String {
    in_flags(&advice.selecting(&advice::Selection::default().with("cluster", [cluster.as_str()])))
}

/// An advice in the words of the command line.
pub(crate) fn in_flags(advice: &Advice) -> String {
    advice.selecting(&crate::selection::selection()).text(|means| {
        Some(match means {
            Means::Endpoints => "--endpoints",
            Means::User => "--user, or LIFEBOAT_USER in the environment",
            Means::Authority => "--cacert",
            Means::ServerName => "`tls.server-name` in the config file",
            Means::ClientCertificate => "--cert and --key",
            Means::DialTimeout => "--dial-timeout",
            Means::CommandTimeout => "--command-timeout",
            Means::FromDataDir => "--from-data-dir",
            Means::WalDir => "--wal-dir",
            Means::DatabaseOnly => if_accepted("--db-only")?,
            Means::BaseBackup => "--base FILE, or --repo URL",
            Means::OtherMember => "--other-member DIR",
            Means::Salvage => if_accepted("--salvage")?,
            Means::AsideDir => "--aside-dir DIR",
            Means::Force => "--force",
            Means::SkipHashCheck => "--skip-hash-check",
            Means::SpoolDir => "--spool-dir",
            Means::StoreUrl => {
                "a directory, or a URL like s3://bucket/prefix?endpoint=https://host&region=NAME"
            }
            Means::Recipients => {
                "--recipient, LIFEBOAT_RECIPIENTS, or `recipients` in the config file"
            }
            Means::Unencrypted => "--unencrypted, or `unencrypted: true` in the config file",
            Means::Include => "--include PATH (`include` in the config file)",
            Means::KeysKeptElsewhere => "`keys-kept-elsewhere: true` in the config file",
            Means::IncludeUnencrypted => "--include-unencrypted",
            Means::Identities => "--identity FILE",
            Means::WriterKey => "LIFEBOAT_WRITER_KEY=FILE, or `writer-keys` in the config file",
            Means::AllowUnauthenticated => "--allow-unauthenticated",
            Means::Passphrase => "--passphrase-file, or LIFEBOAT_PASSPHRASE",
            Means::Wait => "--wait 5m",
            Means::MakeRepository => "`lifeboat backup --repo URL`",
            Means::ReplaceRepository => "--accept-loss",
            Means::ListBackups => "`lifeboat list`",
            Means::PruneBackups => "`lifeboat prune`",
            Means::Members => "--initial-cluster m1=https://10.0.0.1:2380,m2=…",
            Means::OneMember => "--name and --data-dir",
            Means::TargetVersion => "--target-version",
            Means::BumpRevision => "--bump-revision",
            Means::StateDir => "--state-dir",
            Means::FromMember => "--from-member",
            Means::EvenThoughHealthy => "--allow-healthy",
            Means::AcceptLoss => "--accept-loss",
            Means::EncryptionConfig => if_accepted("--encryption-config")?,
        })
    })
}
