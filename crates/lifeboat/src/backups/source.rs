//! What another tool has stored, for `restore` and `export`: a snapshot, or a point of a chain of etcd-backup-restore.

use super::{
    args::{ChosenRepository, place},
    encoding::usage,
    events::Show,
};
use crate::report::Failure;
use backup::fetch::{From as FetchFrom, fetch};
use codec::Identities;
use data_dir::NotAPoint;
use history::{ChainAccess, RestorePoint};
use snapshot::{DigestRule, Fetched, Snapshot};
use std::path::PathBuf;

/// Fetches a file, a folder or a URL. Returns the snapshot, and how many later revisions the source knows of.
pub(super) async fn fetch_source(
    source: &str,
    at: &RestorePoint,
    rule: DigestRule,
    identities: &Identities,
    spool_dir: PathBuf,
) -> Result<(Snapshot<Fetched>, u64), Failure> {
    let at = match at {
        RestorePoint::Latest => None,
        RestorePoint::Past(point) => Some(point),
        _ => {
            return Err(usage(
                format!("--at {at} is a point of a repository"),
                NotAPoint.to_string(),
            ));
        }
    };
    let from = match source.contains("://") && !source.starts_with("file://") {
        true => locate_object(source)?,
        false => FetchFrom::File(source.strip_prefix("file://").unwrap_or(source).into()),
    };
    let chain = ChainAccess { from, rule, spool_dir, watcher: Show::reading(0).watcher() };
    let Some(point) = chain.fetch_point(at).await? else {
        return Ok((fetch(&chain.from, identities, &chain.spool_dir, &chain.watcher).await?, 0));
    };
    // The bar of progress goes with the watcher.
    drop(chain);
    let revisions = point.revisions;
    let replayed = if revisions.is_empty() {
        String::new()
    } else {
        format!(", and {revisions} of its deltas")
    };
    info_line!(
        "taking revision {}, {:.0}: {}{replayed}",
        revisions.last,
        point.received,
        point.base
    );
    point.warnings.iter().for_each(|warning| stderr_line!("warning: {warning}"));
    Ok((point.snapshot, point.recorded.max(revisions.last).writes_since(revisions.last)))
}

/// The store and the path in it that a URL of an object means.
fn locate_object(url: &str) -> Result<FetchFrom, Failure> {
    let (base, query) =
        url.split_once('?').map_or((url, None), |(base, query)| (base, Some(query)));
    let wrong = || usage(format!("{url} names no object"), "give s3://BUCKET/PATH/OF/THE/SNAPSHOT");
    let (scheme, rest) = base.split_once("://").ok_or_else(wrong)?;
    let (bucket, path) =
        rest.split_once('/').filter(|(_, path)| !path.is_empty()).ok_or_else(wrong)?;
    let query = query.map(|query| format!("?{query}")).unwrap_or_default();
    let ChosenRepository { store, .. } = place(&format!("{scheme}://{bucket}{query}"))?;
    Ok(FetchFrom::Object { store, path: path.to_owned() })
}
