//! Chooses the keys that backups are encrypted to.

use crate::{Change, FileContent, KEY_FILE, SetupError, SetupRequest};
use codec::Identities;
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
        let mut recipients = request.recipients.clone();
        if let Some(keys) = &request.writer_keys {
            keys.list_named_recipients().try_for_each(|key| recipients.add(key))?;
        }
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
}

/// Checks the request's keys against an existing config file. After a restore on a new machine,
/// that file exists but the key does not, so the result may be a change that installs it.
pub(crate) fn for_existing_config(
    request: &SetupRequest,
    repository: &RepositorySettings,
) -> Result<Option<Change>, SetupError> {
    let uses_key_file = repository.identities.iter().any(|file| file == Path::new(KEY_FILE));
    let mut given = request.recipients.keys();
    let mut change = None;
    if let Some(file) = &request.identity {
        let own;
        (own, change) = install(file)?;
        given.extend(own.recipients().keys());
    }
    if let Some(key) = given.iter().find(|key| !repository.recipients.contains(key)) {
        return Err(SetupError::ConfigDiffers { difference: format!("does not encrypt to {key}") });
    }
    if uses_key_file && change.is_none() {
        if !Path::new(KEY_FILE).exists() {
            return Err(SetupError::KeyMissing);
        }
        // The recovery sheet tells the user to keep this file, so it must open the backups.
        let opens_backups =
            |keys: Vec<String>| keys.iter().any(|key| repository.recipients.contains(key));
        if repository.passphrase_file.is_none()
            && !repository.recipients.is_empty()
            && !opens_backups(read_public_keys(Path::new(KEY_FILE))?)
        {
            let difference = format!("has no recipient that matches {KEY_FILE}");
            return Err(SetupError::ConfigDiffers { difference });
        }
    }
    Ok(change.filter(|_| uses_key_file))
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
