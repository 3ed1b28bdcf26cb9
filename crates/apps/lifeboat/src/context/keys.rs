//! The private keys that flags and variables name.

use super::{CommandLine, Setting, Variables};
use crate::report::{Exit, Failure};
use codec::{Identities, SecretString, TagKeys, TagPolicy};
use std::{
    io::{self, IsTerminal},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

/// The keys that read encrypted backups.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    /// `--identity` or `LIFEBOAT_IDENTITY`.
    pub(crate) files: Setting<PathBuf>,
    pub(crate) passphrase_file: Setting<PathBuf>,
    pub(crate) allows_unauthenticated: bool,

    variables: Variables,
    /// A file may be a pipe or have a passphrase, so it is read only once.
    read: Arc<OnceLock<Identities>>,
}

impl Keys {
    pub(super) fn resolve(line: &CommandLine<'_>, variables: &Variables) -> Result<Self, Failure> {
        if line.accepts("identity") {
            refuse_age_key_for_tls(line)?;
        }
        let setting = |flag, variable| Setting::new(line.paths(flag), variables.path(variable));
        Ok(Self {
            files: setting("identity", "LIFEBOAT_IDENTITY"),
            passphrase_file: setting("passphrase-file", "LIFEBOAT_PASSPHRASE_FILE"),
            allows_unauthenticated: line.is_on("allow-unauthenticated"),

            variables: variables.clone(),
            read: Arc::default(),
        })
    }

    /// The keys of a command line that has only this `--identity`, or no key flag at all.
    pub(crate) fn with_only(&self, file: Option<PathBuf>) -> Self {
        if file.is_none() && !self.files.has_flag() && !self.allows_unauthenticated {
            return self.clone();
        }
        Self {
            files: self.files.with_flag(file),
            passphrase_file: self.passphrase_file.with_flag(None),
            allows_unauthenticated: false,
            read: Arc::default(),
            ..self.clone()
        }
    }

    /// Rejects `--allow-unauthenticated`, with which a command would write data without tags.
    pub(crate) fn require_check(&self) -> Result<(), Failure> {
        if !self.allows_unauthenticated {
            return Ok(());
        }
        let message = "--allow-unauthenticated cannot be used with a command that writes backups";
        let help = "omit it; `lifeboat confirm --unauthenticated` accepts such data permanently";
        Err(Failure::new(Exit::Usage, message, help))
    }

    /// Reads the identities; may ask for a passphrase on the terminal.
    pub(crate) fn read(&self) -> Result<Identities, Failure> {
        if let Some(identities) = self.read.get() {
            return Ok(identities.clone());
        }
        let mut identities = Identities::none();
        for file in self.files.all() {
            identities.add_file(file, |path| self.passphrase(path))?;
        }
        if self.allows_unauthenticated {
            identities.set_tag_policy(TagPolicy::Ignore);
        } else if self.variables.get("LIFEBOAT_REQUIRE_AUTHENTICATION").is_some() {
            identities.set_tag_policy(TagPolicy::Require);
        }
        Ok(self.read.get_or_init(|| identities).clone())
    }

    /// Reads the file in `LIFEBOAT_WRITER_KEY`.
    pub(super) fn read_writer_key(&self) -> Result<Option<TagKeys>, Failure> {
        let file = self.variables.path("LIFEBOAT_WRITER_KEY");
        Ok(file.as_deref().map(TagKeys::read_file).transpose()?)
    }

    fn passphrase(&self, identity: &Path) -> io::Result<SecretString> {
        if let Some(file) = self.passphrase_file.first() {
            return Ok(userfile::Secret::read(file)?.into());
        }
        if let Some(passphrase) = self.variables.text("LIFEBOAT_PASSPHRASE") {
            return Ok(passphrase.into());
        }
        if !io::stdin().is_terminal() {
            return Err(io::Error::other("no terminal is available for a passphrase prompt"));
        }
        rpassword::prompt_password(format!("Passphrase for {}: ", identity.display()))
            .map(SecretString::from)
    }
}

/// Every command accepts etcdctl's `--key`, and most never read it. Without this check, they would
/// only report that they have no private key.
fn refuse_age_key_for_tls(line: &CommandLine<'_>) -> Result<(), Failure> {
    // A pipe can be read only once.
    let Some(file) = line.path_of("key").filter(|file| file.is_file()) else { return Ok(()) };
    let mut has_passphrase = false;
    let read = Identities::none().add_file(&file, |_| {
        has_passphrase = true;
        Err(io::ErrorKind::Unsupported.into())
    });
    if read.is_err() && !has_passphrase {
        return Ok(());
    }
    let file = advice::quote_local_path(&file);
    Err(Failure::new(
        Exit::Usage,
        format!("--key is the TLS client key for etcd, but {file} is a key for encrypted backups"),
        format!("replace it with --identity {file}"),
    ))
}
