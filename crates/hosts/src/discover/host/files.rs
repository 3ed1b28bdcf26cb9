//! InventoryFiles of the host, as far as they were inventory. What was not is remembered, and asked for in the next visit.

use crate::discover::gather::HostInventory;
use etcd_launch::{HostFiles, IMAGE_ROOT, Properties};
use std::{cell::RefCell, collections::BTreeSet, path::Path};

/// The host's inventory, and what was looked for in it in vain.
pub(super) struct InventoryFiles<'g> {
    inventory: &'g HostInventory,
    missing: RefCell<BTreeSet<String>>,
}

impl<'g> InventoryFiles<'g> {
    pub(super) fn new(inventory: &'g HostInventory) -> Self {
        Self { inventory, missing: RefCell::default() }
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
        known.or_else(|| self.read_missing("program", path)).filter(|text| !text.is_empty())
    }

    fn read_environment_files(&self, pattern: &str) -> Vec<(String, String)> {
        let text = |path: &String| {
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
