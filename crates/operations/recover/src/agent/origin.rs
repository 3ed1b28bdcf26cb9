//! Reads which point a running cluster was restored from. No request shows that, only a snapshot.

use etcd_live::{Connection, SnapshotPart, one_line};
use etcd_schema::Meta;
use repository::lineage::RestoreOrigin;
use std::{error::Error, io::Write, path::Path};
use units::Revision;

/// Returns `None` unless Lifeboat has restored the cluster.
pub(super) async fn read_origin(
    member: &Connection,
    directory: &Path,
) -> Result<Option<RestoreOrigin>, String> {
    let directory = directory.ancestors().find(|path| path.is_dir()).unwrap_or(directory);
    let meta = read_meta(member, directory).await.map_err(|error| {
        format!("cannot read a snapshot via {}: {}", directory.display(), one_line(&*error))
    })?;
    Ok(meta.restore.map(|(from, to)| RestoreOrigin { from: Revision(from), to: Revision(to) }))
}

async fn read_meta(
    member: &Connection,
    directory: &Path,
) -> Result<Meta, Box<dyn Error + Send + Sync>> {
    let mut file = tempfile::tempfile_in(directory)?;
    let mut stream = member.snapshot().await?;
    while let Some(part) = stream.next().await? {
        if let SnapshotPart::Data(bytes) = part {
            file.write_all(&bytes)?;
        }
    }
    let mapped = bolt::Mapped::open(&file)?;
    Ok(Meta::of(&bolt::Db::open(&mapped)?)?)
}
