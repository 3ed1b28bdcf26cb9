//! Chooses the keys that backups are encrypted to.

mod update;

pub use update::lacks_key_file;
pub(crate) use update::update;

use crate::{Change, FileContent, KEY_FILE, SetupError, SetupRequest, WRITER_KEY_FILE};
use codec::{Identities, Recipients};
use settings::RepositorySettings;
use std::{io, path::Path};
use userfile::Zeroizing;

/// The public keys for a new config file, and the private key that the host keeps.
pub(crate) struct KeyChoice {
    pub(crate) recipients: Vec<String>,
    /// Empty if the host keeps no private key.
    pub(crate) identities: Identities,
    /// Whether it keeps a writer key instead.
    pub(crate) has_writer_key: bool,
    /// Writes the private key, unless it is already in place.
    pub(crate) change: Option<Change>,
}

impl KeyChoice {
    /// Uses the keys of the request, else the key of an earlier attempt, else a new key.
    pub(crate) fn for_new_config(request: &SetupRequest) -> Result<Self, SetupError> {
        let mut recipients = list_named_recipients(request)?;
        let (own, change) = match &request.identity {
            Some(file) => install(file)?,
            None if !recipients.is_empty() => (Identities::none(), None),
            None if Path::new(KEY_FILE).exists() => install(Path::new(KEY_FILE))?,
            None => {
                let (identities, text) = Identities::generate();
                (identities, Some(key_change(text, true)))
            }
        };
        own.recipients().keys().iter().try_for_each(|key| recipients.add(key))?;
        let has_writer_key = request.writer_keys.is_some();
        Ok(Self { recipients: recipients.keys(), identities: own, has_writer_key, change })
    }

    /// Names the keys in a repository's section.
    pub(crate) fn configure(&self, repository: &mut RepositorySettings) {
        repository.recipients.clone_from(&self.recipients);
        repository.identities.extend((!self.identities.is_empty()).then(|| KEY_FILE.into()));
        repository.writer_keys.extend(self.has_writer_key.then(|| WRITER_KEY_FILE.into()));
    }
}

/// The public keys of the request, including those of its writer keys.
fn list_named_recipients(request: &SetupRequest) -> Result<Recipients, SetupError> {
    let mut recipients = request.recipients.clone();
    if let Some(keys) = &request.writer_keys {
        keys.list_named_recipients().try_for_each(|key| recipients.add(key))?;
    }
    Ok(recipients)
}

/// Returns the keys of an identity file, and the change that copies it to [`KEY_FILE`].
fn install(file: &Path) -> Result<(Identities, Option<Change>), SetupError> {
    let (identities, text) = read_key_file(file)?;
    if !Path::new(KEY_FILE).exists() {
        return Ok((identities, Some(key_change(text, false))));
    }
    let installed = read_public_keys(Path::new(KEY_FILE))?;
    if identities.recipients().keys().iter().all(|key| installed.contains(key)) {
        Ok((identities, None))
    } else {
        Err(SetupError::KeyDiffers)
    }
}

fn read_public_keys(file: &Path) -> Result<Vec<String>, SetupError> {
    Ok(read_key_file(file)?.0.recipients().keys())
}

fn read_key_file(file: &Path) -> Result<(Identities, Zeroizing<String>), SetupError> {
    let mut has_passphrase = false;
    let read = Identities::read_file(file, |_| {
        has_passphrase = true;
        Err(io::ErrorKind::Unsupported.into())
    });
    if has_passphrase {
        return Err(SetupError::KeyHasPassphrase(file.to_owned()));
    }
    let (identities, bytes) = read?;
    let text = userfile::decode(&bytes)
        .map_err(|defect| SetupError::Read { path: file.into(), source: defect.into() })?;
    Ok((identities, text))
}

fn key_change(text: Zeroizing<String>, is_new: bool) -> Change {
    let file = FileContent::secret(KEY_FILE, &text);
    if is_new { Change::CreateKey(file) } else { Change::Write(file) }
}
