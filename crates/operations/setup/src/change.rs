//! The changes that `init` makes to a host.

use crate::{CONFIG_FILE, SetupWarning, service};
use advice::KnownLoss;
use similar::{ChangeTag, TextDiff};
use std::{
    fmt, fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};
use userfile::Zeroizing;

/// What follows from a request, collected while it is planned.
#[derive(Default)]
pub(crate) struct Effects {
    pub(crate) changes: Vec<Change>,
    pub(crate) warnings: Vec<SetupWarning>,
    pub(crate) losses: Vec<KnownLoss>,
}

/// A file to write.
pub struct FileContent {
    pub(crate) path: PathBuf,
    pub(crate) text: Zeroizing<String>,
    pub(crate) mode: u32,
    is_secret: bool,
}

/// One change to the host.
pub enum Change {
    /// Writes a new private key.
    CreateKey(FileContent),
    /// Writes a file.
    Write(FileContent),
    /// Copies this binary to where the service can run it.
    InstallBinary(PathBuf),
    /// Removes a key that is no longer used.
    Remove(PathBuf),
    /// Creates the service's user, with this ID if it matters.
    CreateUser(Option<u32>),
    /// Stops the service, and gives its user the ID that a shared directory needs.
    SetUserId {
        /// The ID that it has.
        old: u32,
        /// The ID that it gets.
        new: u32,
    },
    /// Creates a repository's directory if needed, and gives it to the service's user.
    OwnDirectory(PathBuf),
    /// Starts or restarts the service, waits for its backup, and enables it.
    StartService,
}

/// One step of a plan, in words. It contains no secret.
#[derive(Clone, Debug, Default)]
pub struct Step {
    /// What it does.
    pub text: String,
    /// The lines that it removes from a file and adds to it, after `-` and `+`.
    pub changed_lines: Vec<String>,
    /// Whether it writes the config file.
    pub writes_config: bool,
}

impl FileContent {
    /// A file that only root, and the service, can read.
    pub(crate) fn secret(path: impl Into<PathBuf>, text: &str) -> Self {
        Self {
            path: path.into(),
            text: Zeroizing::new(text.to_owned()),
            mode: 0o600,
            is_secret: true,
        }
    }

    pub(crate) fn public(path: impl Into<PathBuf>, text: &str) -> Self {
        Self { mode: 0o644, is_secret: false, ..Self::secret(path, text) }
    }

    /// A file without secrets that keeps the permissions that the user has given it.
    pub(crate) fn edited(path: &str, text: &str) -> Self {
        let file = Self::public(path, text);
        Self { mode: fs::metadata(path).map_or(file.mode, |metadata| metadata.mode()), ..file }
    }
}

/// Whether a file is in the directory that `init` manages.
pub(crate) fn is_own_file(path: &Path) -> bool {
    path.parent() == Path::new(CONFIG_FILE).parent()
}

impl Change {
    /// Empty for a new file, and for one with a secret.
    fn list_changed_lines(&self) -> Vec<String> {
        let Self::Write(file @ FileContent { is_secret: false, .. }) = self else {
            return Vec::new();
        };
        let Ok(old) = userfile::read_text(&file.path) else { return Vec::new() };
        let diff = TextDiff::from_lines(old.as_str(), file.text.as_str());
        let changed = diff.iter_all_changes().filter(|line| line.tag() != ChangeTag::Equal);
        changed.map(|line| format!("{} {}", line.tag(), line.value().trim_end())).collect()
    }

    /// Describes the change. Call it before the change is made.
    pub(crate) fn describe(&self) -> Step {
        Step {
            text: self.to_string(),
            changed_lines: self.list_changed_lines(),
            writes_config: self.writes_config(),
        }
    }

    /// Whether this change writes the config file.
    fn writes_config(&self) -> bool {
        matches!(self, Self::Write(file) if file.path.as_os_str() == CONFIG_FILE)
    }

    /// Returns false for a file that already has this content.
    pub(crate) fn is_needed(&self) -> bool {
        let Self::Write(file) = self else { return true };
        !fs::read(&file.path).is_ok_and(|bytes| bytes == file.text.as_bytes())
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (user, unit) = (service::USER, service::UNIT);
        match self {
            Self::CreateKey(file) => write!(f, "create the encryption key {}", file.path.display()),
            Self::Write(file) if file.path.exists() => write!(f, "update {}", file.path.display()),
            Self::Remove(path) => write!(f, "remove {}", path.display()),
            Self::Write(file) => write!(f, "write {}", file.path.display()),
            Self::InstallBinary(from) => {
                write!(f, "copy {} to {}", from.display(), service::install_path())
            }
            Self::CreateUser(None) => write!(f, "create the user {user}"),
            Self::CreateUser(Some(id)) => write!(f, "create the user {user} with ID {id}"),
            Self::SetUserId { old, new } => {
                write!(f, "change the ID of the user {user} from {old} to {new}")
            }
            Self::OwnDirectory(path) => write!(f, "make {user} the owner of {}", path.display()),
            Self::StartService => {
                write!(f, "start or restart {unit}, wait for a verified backup, and enable it")
            }
        }
    }
}
