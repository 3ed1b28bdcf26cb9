//! `init --print-writer-key`: derives the key that lets a host authenticate its backups.

use crate::{
    context::CommandContext,
    output,
    report::{Exit, Failure},
};
use codec::TagKeys;

use settings::DEFAULT_FILE;
use setup::KEY_FILE;
use std::path::{Path, PathBuf};

/// Changes nothing. The key and the cluster's name default to those of this host.
pub(super) fn print(context: &CommandContext) -> Result<(), Failure> {
    let mut context = context.clone();
    if context.clusters.first().is_none() && Path::new(DEFAULT_FILE).exists() {
        context.config = context.config.with_file(DEFAULT_FILE.as_ref());
        context.config.settings()?;
    }
    let cluster = context.cluster_name()?;
    let installed = || Some(PathBuf::from(KEY_FILE)).filter(|file| file.exists());
    let Some(file) = context.keys.files.first().cloned().or_else(installed) else {
        let message = "a writer key is derived from the private key, and this host has none";
        return Err(Failure::new(Exit::Usage, message, "pass it with --identity FILE"));
    };
    let identities = context.keys.with_only(Some(file)).read()?;
    let text = TagKeys::of(&identities).format_writer_keys(cluster.as_str());
    output::print_result(&text.expect("a key file has at least one key"))
}
