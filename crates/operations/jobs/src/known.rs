//! Which repositories were there before, so that none is made in the place of one that is out of sight.
//!
//! A share that is not mounted looks like an empty folder, and a first backup would make a repository of it, on the wrong
//! disk. So the daemon and the command line record the ID of each repository that they write to:
//!
//! ```text
//!   <state>/repositories.json     {"disk file:///srv/etcd":"9f3c…"}
//! ```
//!
//! `<state>` is `LIFEBOAT_STATE_DIR`, else systemd's `STATE_DIRECTORY`, else `$XDG_STATE_HOME/lifeboat` or
//! `~/.local/state/lifeboat`. Where nothing can be written, it is remembered for as long as the
//! process lives.

use std::{
    collections::BTreeMap,
    env, fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
};

const FILE: &str = "repositories.json";

/// Writes a file in the [state directory](state_folder), as JSON.
pub fn save_state(file: &Path, state: &impl serde::Serialize) -> io::Result<()> {
    file.parent().map_or(Ok(()), fs::create_dir_all)?;
    durable::write(file, &serde_json::to_vec(state)?)
}

/// The ids of repositories, by what the settings call them and where they are.
#[derive(Debug)]
pub struct KnownRepositories {
    folder: Option<PathBuf>,
    ids: Mutex<BTreeMap<String, String>>,
}

impl KnownRepositories {
    /// What this user or service remembers on this machine.
    pub fn load() -> Self {
        Self::load_from(state_folder())
    }

    /// The same, kept in `folder`.
    pub fn load_from(folder: Option<PathBuf>) -> Self {
        let read = folder.as_ref().map(|folder| read(&folder.join(FILE)));
        let ids = match read {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
                let folder = folder.as_ref().map(|folder| folder.display().to_string());
                tracing::warn!(folder, %error, "cannot read the list of known repositories");
                BTreeMap::new()
            }
            Some(Ok(ids)) => ids,
            _ => BTreeMap::new(),
        };
        Self { folder, ids: Mutex::new(ids) }
    }

    /// The id of the repository that was there, if one was.
    pub fn id(&self, name: &str, url: &str) -> Option<String> {
        self.ids().get(&key(name, url)).cloned()
    }

    /// The ID of a repository that was at this URL, under any name.
    pub fn id_at(&self, url: &str) -> Option<String> {
        let suffix = key("", url.trim_end_matches('/'));
        let ids = self.ids();
        let found = ids.iter().find(|(key, _)| key.trim_end_matches('/').ends_with(&suffix));
        found.map(|(_, id)| id.clone())
    }

    /// Remembers a repository. Says whether another one was there before.
    pub fn remember(&self, name: &str, url: &str, id: &str) -> bool {
        let mut ids = self.ids();
        let before = ids.insert(key(name, url), id.to_owned());
        if before.as_deref() == Some(id) {
            return false;
        }
        if let Err(error) = self.save(key(name, url), id) {
            tracing::warn!(
                repository = name, %error,
                "cannot remember this repository across restarts; set LIFEBOAT_STATE_DIR to a writable directory"
            );
        }
        before.is_some()
    }

    /// Whether this process's user has stored a tagged backup of the cluster at this URL.
    pub fn has_tags(&self, cluster: &str, url: &str) -> bool {
        self.ids().contains_key(&tags_key(cluster, url))
    }

    /// Remembers that, so that a repository which is emptied and refilled is not adopted.
    pub fn remember_tags(&self, cluster: &str, url: &str) {
        let key = tags_key(cluster, url);
        if self.ids().insert(key.clone(), String::new()).is_none()
            && let Err(error) = self.save(key, "")
        {
            tracing::warn!(cluster, %error, "cannot remember that the backups are authenticated");
        }
    }

    fn save(&self, key: String, id: &str) -> io::Result<()> {
        let Some(folder) = &self.folder else {
            return Err(io::Error::other("no home directory"));
        };
        fs::create_dir_all(folder)?;
        // Other processes share the file.
        let mut ids = read(&folder.join(FILE)).unwrap_or_default();
        ids.insert(key, id.to_owned());
        let text = serde_json::to_string_pretty(&ids)? + "\n";
        durable::write(&folder.join(FILE), text.as_bytes())
    }

    fn ids(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.ids.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn key(name: &str, url: &str) -> String {
    format!("{name} {url}")
}

/// It does not end with the URL, so that it is no repository's key.
fn tags_key(cluster: &str, url: &str) -> String {
    format!("{url} has tagged backups of {cluster}")
}

fn read(file: &Path) -> io::Result<BTreeMap<String, String>> {
    Ok(serde_json::from_slice(&fs::read(file)?)?)
}

/// The directory of the state that outlives a process.
pub fn state_folder() -> Option<PathBuf> {
    let folder = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    // systemd names several, if a unit has several, with colons between them.
    let of_unit = || {
        let named = env::var("STATE_DIRECTORY").ok()?;
        named.split(':').next().filter(|first| !first.is_empty()).map(PathBuf::from)
    };
    folder("LIFEBOAT_STATE_DIR")
        .or_else(of_unit)
        .or_else(|| Some(folder("XDG_STATE_HOME")?.join("lifeboat")))
        .or_else(find_state_in_home)
}

/// `sudo -E` keeps the user's `HOME`, and `sudo` does not, but both must find the same state. So
/// root uses its own home directory, unless the user's already has state.
pub fn find_state_in_home() -> Option<PathBuf> {
    const STATE: &str = ".local/state/lifeboat";
    let is_root = rustix::process::geteuid().is_root();
    let is_borrowed = |home: &PathBuf| {
        is_root && home.metadata().is_ok_and(|it| it.uid() != 0) && !home.join(STATE).exists()
    };
    let home = env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from);
    let home = home.filter(|home| !is_borrowed(home));
    Some(home.or_else(|| is_root.then(|| "/root".into()))?.join(STATE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_there_is_known_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("state");
        let known = KnownRepositories::load_from(Some(state.clone()));
        assert_eq!(known.id("disk", "file:///srv"), None);
        assert!(!known.remember("disk", "file:///srv", "a"));

        let known = KnownRepositories::load_from(Some(state.clone()));
        assert_eq!(known.id("disk", "file:///srv").as_deref(), Some("a"));
        assert_eq!(known.id("disk", "file:///other"), None, "the settings name another place");
        assert!(!known.remember("disk", "file:///srv", "a"));
        assert!(known.remember("disk", "file:///srv", "b"));
        let known = KnownRepositories::load_from(Some(state));
        assert_eq!(known.id("disk", "file:///srv").as_deref(), Some("b"));
    }

    #[test]
    fn processes_that_share_the_file_keep_each_others_entries() {
        let folder = tempfile::tempdir().unwrap();
        let load = || KnownRepositories::load_from(Some(folder.path().to_owned()));
        let (daemon, command) = (load(), load());
        daemon.remember("disk", "file:///srv/", "a");
        command.remember("", "file:///mnt", "b");
        assert_eq!(load().id_at("file:///srv").as_deref(), Some("a"));
        assert_eq!(load().id_at("file:///mnt").as_deref(), Some("b"));
        assert_eq!(load().id_at("file:///srv/etcd"), None);
    }

    #[test]
    fn where_nothing_can_be_written_it_is_known_until_the_end() {
        let known = KnownRepositories::load_from(None);
        known.remember("disk", "file:///srv", "a");
        assert_eq!(known.id("disk", "file:///srv").as_deref(), Some("a"));
    }
}
