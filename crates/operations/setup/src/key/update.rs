//! Applies the keys of a request to an existing config file.

use super::{key_change, list_named_recipients, read_key_file, read_public_keys};
use crate::{
    KEY_FILE, SetupError, SetupRequest, SetupWarning, WRITER_KEY_FILE,
    authentication::install_writer_key, change::Effects, config::weekly_drill,
};
use advice::{KnownLoss, advise};
use codec::{Identities, TagKeys};
use settings::{ClusterSettings, RepositorySettings};
use std::path::{Path, PathBuf};
use userfile::Zeroizing;

/// The private key of a request, with those that the host already has.
#[derive(Default)]
struct PrivateKeys {
    /// The public keys to encrypt to.
    active: Vec<String>,
    /// All keys that the host will have.
    identities: Identities,
    /// Whether they are in [`KEY_FILE`], instead of a file that the config file already names.
    uses_key_file: bool,
}

/// Gives the repositories the keys of the request. If it has any, these are all the keys, as on a
/// new host. Returns the keys that authenticate the backups from then on.
pub(crate) fn update(
    request: &SetupRequest,
    cluster: &mut ClusterSettings,
    repositories: &mut [RepositorySettings],
    effects: &mut Effects,
) -> Result<TagKeys, SetupError> {
    let old = repositories[0].clone();
    let mut recipients = list_named_recipients(request)?;
    let has_only_identity = recipients.is_empty();
    let own = match &request.identity {
        Some(file) => PrivateKeys::install(file, &old, effects)?,
        None if has_only_identity => {
            repositories.iter().try_for_each(check_key_file)?;
            return Ok(old.read_tag_keys(&TagKeys::default()).unwrap_or_default());
        }
        None => PrivateKeys::default(),
    };
    let mut tag_keys = request.writer_keys.clone().unwrap_or_default();
    tag_keys.extend(&TagKeys::of(&own.identities));
    let readable = own.identities.recipients().keys();
    let opens_backups = old.recipients.iter().any(|key| readable.contains(key));
    // A recovered host only gets its key back. Its user need not know the other recipients.
    if has_only_identity && opens_backups && lacks_key_file(&old) {
        return Ok(tag_keys);
    }
    own.active.iter().try_for_each(|key| recipients.add(key))?;
    let recipients = recipients.keys();
    if let Some(keys) = &request.writer_keys {
        effects.changes.extend(install_writer_key(keys, &cluster.name, &recipients)?);
    }
    let has_writer_key = request.writer_keys.is_some();
    for repository in repositories.iter_mut() {
        repository.recipients.retain(|key| recipients.contains(key));
        for key in &recipients {
            set_listed(&mut repository.recipients, key.clone(), true);
        }
        set_listed(&mut repository.identities, KEY_FILE.into(), own.uses_key_file);
        set_listed(&mut repository.writer_keys, WRITER_KEY_FILE.into(), has_writer_key);
    }
    let new = &repositories[0];
    if has_key(&old) && !has_key(new) {
        return Err(SetupError::WriterKeyMissing(cluster.name.clone()));
    }
    set_listed(&mut cluster.include, PathBuf::from(WRITER_KEY_FILE), has_writer_key);
    // A drill needs the private key.
    match (old.identities.is_empty(), new.identities.is_empty()) {
        (false, true) => cluster.drill = None,
        (true, false) => _ = cluster.drill.get_or_insert_with(weekly_drill),
        _ => {}
    }
    let removed: Vec<_> = old.recipients.iter().filter(|key| !recipients.contains(key)).collect();
    if !removed.is_empty() && removed.len() == old.recipients.len() && !opens_backups {
        effects.losses.push(KnownLoss::new(
            format!("none of these keys opens the existing backups, which need {}", removed[0]),
            advise!("pass that key too, until `lifeboat rekey --all` has re-encrypted the backups"),
        ));
    }
    effects.warnings.extend(removed.into_iter().cloned().map(SetupWarning::RecipientRemoved));
    Ok(tag_keys)
}

impl PrivateKeys {
    /// Adds the keys in `file` to [`KEY_FILE`]. Its earlier keys stay, for the earlier backups.
    fn install(
        file: &Path,
        configured: &RepositorySettings,
        effects: &mut Effects,
    ) -> Result<Self, SetupError> {
        let (mut identities, text) = read_key_file(file)?;
        let given = identities.recipients().keys();
        let key_file = Path::new(KEY_FILE);
        let uses_key_file =
            file == key_file || !configured.identities.iter().any(|own| own == file);
        let mut known = given.clone();
        if uses_key_file && key_file.exists() {
            let (installed, earlier) = read_key_file(key_file)?;
            known = installed.recipients().keys();
            if given.iter().any(|key| !known.contains(key)) {
                let both = Zeroizing::new(format!("{}\n{}", earlier.trim_end(), *text));
                effects.changes.push(key_change(both, false));
            }
            identities.extend(&installed);
        } else if uses_key_file {
            effects.changes.push(key_change(text, false));
        }
        let active = select_active(given, &known, &configured.recipients);
        Ok(Self { active, identities, uses_key_file })
    }
}

/// After a rotation, a key file also has the retired keys, which must not become recipients again.
/// These are `known` to the host, but not `configured`.
fn select_active(given: Vec<String>, known: &[String], configured: &[String]) -> Vec<String> {
    let is_active = |key: &&String| configured.contains(key) || !known.contains(key);
    let active: Vec<_> = given.iter().filter(is_active).cloned().collect();
    // A file with only retired keys is a return to them.
    if active.is_empty() { given } else { active }
}

/// The recovery sheet tells the user to keep the key file, so it must open the backups.
fn check_key_file(repository: &RepositorySettings) -> Result<(), SetupError> {
    if lacks_key_file(repository) {
        return Err(SetupError::KeyMissing);
    }
    if !names_key_file(repository)
        || repository.passphrase_file.is_some()
        || repository.recipients.is_empty()
    {
        return Ok(());
    }
    if read_public_keys(Path::new(KEY_FILE))?.iter().any(|key| repository.recipients.contains(key))
    {
        return Ok(());
    }
    let difference = format!("has no recipient that matches {KEY_FILE}");
    Err(SetupError::ConfigDiffers { difference })
}

/// Whether the repository's private key is [`KEY_FILE`], and this host does not have that.
pub fn lacks_key_file(repository: &RepositorySettings) -> bool {
    names_key_file(repository) && !Path::new(KEY_FILE).exists()
}

fn names_key_file(repository: &RepositorySettings) -> bool {
    repository.identities.iter().any(|file| file == Path::new(KEY_FILE))
}

fn has_key(repository: &RepositorySettings) -> bool {
    !repository.identities.is_empty() || !repository.writer_keys.is_empty()
}

/// Adds or removes an entry, and keeps the order of the others.
fn set_listed<T: PartialEq>(list: &mut Vec<T>, entry: T, is_listed: bool) {
    if !is_listed {
        list.retain(|other| *other != entry);
    } else if !list.contains(&entry) {
        list.push(entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use codec::Recipients;

    #[test]
    fn retired_key_does_not_become_a_recipient_again() {
        let keys = |letters: &str| Vec::from_iter(letters.chars().map(String::from));
        for (given, known, configured, expected) in [
            ("a", "a", "a", "a"),
            ("n", "o", "o", "n"),
            ("on", "o", "o", "on"),
            ("on", "on", "n", "n"),
            ("o", "on", "n", "o"),
        ] {
            assert_eq!(select_active(keys(given), &keys(known), &keys(configured)), keys(expected));
        }
    }

    #[test]
    fn recipients_are_replaced_and_only_the_last_old_one_is_a_loss() {
        let keys = [(); 3].map(|()| Identities::generate().0.recipients().keys().remove(0));
        let select = |indexes: &[usize]| Vec::from_iter(indexes.iter().map(|at| keys[*at].clone()));
        let cases: [(&[usize], &[usize], usize); 5] = [
            (&[], &[0, 1], 0),
            (&[1, 0], &[0, 1], 0),
            (&[1], &[1], 0),
            (&[2, 0], &[0, 2], 0),
            (&[2], &[2], 1),
        ];
        for (given, expected, losses) in cases {
            let mut cluster = userfile::parse_yaml("{name: c, endpoints: [e]}").unwrap();
            let mut repositories: Vec<RepositorySettings> =
                userfile::parse_yaml("[{name: a, url: /a}, {name: b, url: /b}]").unwrap();
            repositories.iter_mut().for_each(|each| each.recipients = select(&[0, 1]));
            let mut recipients = Recipients::none();
            select(given).iter().for_each(|key| recipients.add(key).unwrap());
            let request = SetupRequest { recipients, ..SetupRequest::default() };
            let mut effects = Effects::default();
            update(&request, &mut cluster, &mut repositories, &mut effects).unwrap();
            assert!(
                repositories.iter().all(|each| each.recipients == select(expected)),
                "{given:?}"
            );
            assert_eq!(effects.losses.len(), losses, "{given:?}");
        }
    }
}
