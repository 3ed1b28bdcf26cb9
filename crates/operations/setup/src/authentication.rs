//! Gives a host the key that tags its backups, and makes its key file require tags.
//!
//! A key file that requires tags protects against a repository that was emptied and refilled. It
//! would also keep the service from adopting earlier backups, so it is marked last.

use crate::{Change, FileContent, SetupError, WRITER_KEY_FILE};
use codec::{REQUIRE_TAGS_COMMENT, TagKeys, TagPolicy};
use repository::{ClusterName, RepositoryError};
use settings::{RepositoryAccess, RepositorySettings};
use std::path::Path;
use stores::WhileWaiting;
use userfile::{Zeroizing, read_text};

/// Returns the change that installs the cluster's writer keys, unless the host has them.
pub(crate) fn install_writer_key(
    keys: &TagKeys,
    cluster: &ClusterName,
    recipients: &[String],
) -> Result<Option<Change>, SetupError> {
    let checkable = keys.list_recipients(cluster.as_str());
    let text = keys.format_writer_keys(cluster.as_str());
    let text = text.filter(|_| recipients.iter().any(|key| checkable.contains(key)));
    let text = text.ok_or_else(|| SetupError::WriterKeyDiffers(cluster.clone()))?;
    let installed = TagKeys::read_file(Path::new(WRITER_KEY_FILE));
    let is_installed =
        installed.is_ok_and(|keys| keys.list_recipients(cluster.as_str()) == checkable);
    Ok((!is_installed).then(|| Change::Write(FileContent::secret(WRITER_KEY_FILE, &text))))
}

/// Whether the host has a key, and requiring tags would set aside no backup that is still to be
/// adopted.
pub(crate) async fn may_require_tags(
    repositories: &[RepositorySettings],
    cluster: &ClusterName,
) -> Result<bool, SetupError> {
    for repository in repositories {
        // The service has reported settings that it cannot use.
        let Ok(access) = RepositoryAccess::open(repository, WhileWaiting::default()) else {
            return Ok(false);
        };
        let checkable = access.encoding.tag_keys.list_recipients(cluster.as_str());
        if !access.encoding.recipients.keys().iter().any(|key| checkable.contains(key)) {
            return Ok(false);
        }
        // The key file is already marked, so a repository that is down changes nothing.
        if access.encoding.tag_keys.are_required(cluster.as_str()) == Some(true) {
            continue;
        }
        let listing = match access.open_repository().await {
            Err(RepositoryError::NotARepository { .. }) => continue,
            // The service has reported a repository that is down, and works with another.
            Err(_) if repositories.len() > 1 => return Ok(false),
            opened => opened?.backups_by_index(cluster).await?,
        };
        if !listing.requires_tags && !listing.backups.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the text of a key file with the comment that requires tags, or `None` if it needs no
/// change.
pub(crate) fn mark_key_file(path: &Path) -> Option<Zeroizing<String>> {
    let text = read_text(path).ok()?;
    // A file with a passphrase cannot take a comment.
    let is_plain = text.contains("-KEY-1") && TagPolicy::of_key_file(&text) == TagPolicy::Detect;
    is_plain.then(|| Zeroizing::new(format!("{REQUIRE_TAGS_COMMENT}\n{}", *text)))
}
