//! The host's files that are in its inventory. Others are recorded, and requested in the next visit.

use crate::discover::gather::HostInventory;
use etcd_launch::{HostFiles, IMAGE_ROOT, Properties};
use std::{
    cell::RefCell,
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// These belong to images or packages, except for `/usr/local`, and may be read-only.
const PACKAGE_DIRS: [&str; 7] = [IMAGE_ROOT, "/usr", "/bin", "/sbin", "/lib", "/nix", "/snap"];

/// The host's inventory, and what was looked for in it in vain.
pub(super) struct InventoryFiles<'g> {
    inventory: &'g HostInventory,
    missing: RefCell<BTreeSet<String>>,
    scripts: RefCell<BTreeSet<PathBuf>>,
}

impl<'g> InventoryFiles<'g> {
    pub(super) fn new(inventory: &'g HostInventory) -> Self {
        Self { inventory, missing: RefCell::default(), scripts: RefCell::default() }
    }

    /// Returns the scripts that were read since the last call, except for those of packages.
    pub(super) fn take_scripts(&self) -> Vec<PathBuf> {
        let is_own = |path: &PathBuf| {
            path.starts_with("/usr/local") || !PACKAGE_DIRS.iter().any(|it| path.starts_with(it))
        };
        self.scripts.take().into_iter().filter(is_own).collect()
    }

    /// What the next visit must ask for, such as `file /etc/etcd.yml`.
    pub(super) fn into_requests(self) -> Vec<String> {
        self.missing.into_inner().into_iter().collect()
    }

    /// Notes what is to be asked for. Returns nothing, as the answer to the reader's question.
    pub(super) fn request<T>(&self, kind: &str, path: &str) -> Option<T> {
        self.missing.borrow_mut().insert(format!("{kind} {path}"));
        None
    }

    /// Returns a file of an image, or else requests the file.
    fn read_missing(&self, kind: &str, path: &str) -> Option<String> {
        match self.inventory.image_files.get(path) {
            Some(text) => (!text.is_empty()).then(|| text.clone()),
            None => self.request(if path.starts_with(IMAGE_ROOT) { "image" } else { kind }, path),
        }
    }
}

impl HostFiles for InventoryFiles<'_> {
    fn properties(&self) -> &Properties {
        &self.inventory.system
    }

    fn read_script(&self, path: &Path) -> Option<String> {
        let path = path.to_str()?;
        let known = self.inventory.programs.get(path).cloned();
        let text =
            known.or_else(|| self.read_missing("program", path)).filter(|it| !it.is_empty())?;
        self.scripts.borrow_mut().insert(path.into());
        Some(text)
    }

    fn read_environment_files(&self, pattern: &str) -> Vec<(String, String)> {
        let text = |path: &String| {
            // A wrapper may also source general files, such as /etc/profile.
            self.scripts.borrow_mut().extend(path.contains("etcd").then(|| path.into()));
            Some((path.clone(), self.inventory.environment_files.get(path)?.clone()))
        };
        match self.inventory.matched_paths.get(pattern) {
            Some(paths) => paths.iter().filter_map(text).collect(),
            None if self.inventory.environment_files.contains_key(pattern) => {
                text(&pattern.to_owned()).into_iter().collect()
            }
            None => Vec::from_iter(self.read_missing("variables", pattern).map(|text| {
                // The indented lines of an image's library are in functions that may never run.
                let is_assignment =
                    |it: &&str| it.contains('=') && it.starts_with(char::is_alphabetic);
                (pattern.to_owned(), text.split_inclusive('\n').filter(is_assignment).collect())
            })),
        }
    }

    fn read_container_env_file(&self, path: &Path) -> Option<String> {
        let path = path.to_str()?;
        self.inventory
            .container_env_files
            .get(path)
            .cloned()
            .or_else(|| self.request("lines", path))
    }

    fn read_etcd_config(&self, path: &Path) -> Option<String> {
        let path = path.to_str()?;
        self.inventory.config_files.get(path).cloned().or_else(|| self.read_missing("file", path))
    }
}
