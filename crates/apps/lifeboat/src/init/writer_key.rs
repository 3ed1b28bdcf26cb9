//! `init --print-writer-key`: derives the key that lets a host authenticate its backups.

use crate::{
    backups::{IdentityArgs, load_settings, require_cluster_name},
    output,
    report::{Exit, Failure},
};
use codec::TagKeys;
use repository::ClusterName;
use settings::DEFAULT_FILE;
use setup::KEY_FILE;
use std::path::{Path, PathBuf};

/// Changes nothing. The key and the cluster's name default to those of this host.
pub(super) fn print(
    identity: Option<PathBuf>,
    cluster: Option<&ClusterName>,
) -> Result<(), Failure> {
    let config = Some(Path::new(DEFAULT_FILE)).filter(|file| cluster.is_none() && file.exists());
    let config = config.map(|file| load_settings(Some(file))).transpose()?.flatten();
    let cluster = require_cluster_name(cluster, config.as_ref())?;
    let installed = || Some(PathBuf::from(KEY_FILE)).filter(|file| file.exists());
    let Some(file) = identity.or_else(installed) else {
        let message = "a writer key is derived from the private key, and this host has none";
        return Err(Failure::new(Exit::Usage, message, "pass it with --identity FILE"));
    };
    let identities = IdentityArgs::of_file(file).read()?;
    let text = TagKeys::of(&identities).format_writer_keys(cluster.as_str());
    output::print_result(&text.expect("a key file has at least one key"))
}
