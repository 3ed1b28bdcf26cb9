//! Repeated listings of one cluster's history and backups, at a cost that does not grow with age.
//!
//! History that is merged has few segments, and is listed in full. History that cannot be merged,
//! as under object lock, is kept as a [`HistorySummary`]. Descriptions, marks and manifests are
//! read again only when a listing shows a change.

use super::{
    HistoryCatalog, HistoryStatus, TimelineId,
    names::HistoryNames,
    summary::{HistorySummary, digest_objects},
};
use crate::{
    ClusterName, Repository, RepositoryError,
    layout::{backups_folder, history_folder},
    listing::Listing,
};
use jiff::{SignedDuration, Timestamp};

/// How long pins and verification records are reused while the backups are unchanged.
const LISTING_AGE_MAX: SignedDuration = SignedDuration::from_hours(1);

/// How much of the history a survey returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SurveyDetail {
    /// The name of every segment, as a merge needs.
    Names,
    /// Runs of segments, whose names cannot be used to read them. New segments are expected at the
    /// end of this timeline and of the last one.
    Summary(Option<TimelineId>),
}

/// What earlier surveys of one cluster in one repository have found.
#[derive(Debug, Default)]
pub struct HistorySurveyor {
    summary: HistorySummary,
    /// A catalog without segments, and the digest of the objects that it was read from.
    described: Option<(u64, HistoryCatalog)>,
    backups: Option<KnownBackups>,
}

#[derive(Debug)]
struct KnownBackups {
    listing: Listing,
    digest: Option<u64>,
    listed: Timestamp,
}

/// The result of one survey.
#[derive(Debug)]
pub struct HistorySurvey<'a> {
    /// The history, in the requested detail.
    pub catalog: HistoryCatalog,
    /// The backups.
    pub listing: &'a Listing,
    /// What can be restored.
    pub status: HistoryStatus,
    /// Whether pins were listed too, as they are at least once an hour.
    pub has_listed_pins: bool,
}

impl HistorySurveyor {
    /// Lists what may have changed since the last survey.
    pub async fn survey(
        &mut self,
        repository: &Repository,
        cluster: &ClusterName,
        detail: SurveyDetail,
        now: Timestamp,
    ) -> Result<HistorySurvey<'_>, RepositoryError> {
        let (backups, has_listed_pins) =
            list_backups(repository, cluster, self.backups.take(), now).await?;
        let listing = &self.backups.insert(backups).listing;
        let names = list_names(&mut self.summary, repository, listing, detail).await?;
        let mut catalog = describe(repository, cluster, &names, &mut self.described).await?;
        // A writer may lack the permission to read segments, which `status` reports.
        let _ = repository.confirm_history(cluster, &mut catalog).await;
        let status =
            HistoryStatus { segments: names.count, ..HistoryStatus::new(&catalog, listing) };
        Ok(HistorySurvey { catalog, listing, status, has_listed_pins })
    }

    /// Like a survey with [`SurveyDetail::Summary`], for a caller that has listed the backups.
    pub async fn summarize(
        &mut self,
        repository: &Repository,
        listing: &Listing,
    ) -> Result<HistoryCatalog, RepositoryError> {
        let detail = SurveyDetail::Summary(None);
        let names = list_names(&mut self.summary, repository, listing, detail).await?;
        describe(repository, &listing.cluster, &names, &mut self.described).await
    }
}

async fn list_names(
    summary: &mut HistorySummary,
    repository: &Repository,
    listing: &Listing,
    detail: SurveyDetail,
) -> Result<HistoryNames, RepositoryError> {
    if let SurveyDetail::Summary(live) = detail
        && let Some(names) = summary.refresh(repository.store(), listing, live).await?
    {
        return Ok(names);
    }
    *summary = HistorySummary::default();
    let folder = history_folder(&listing.cluster);
    Ok(HistoryNames::list(repository.store(), &folder, &[]).await?)
}

/// Returns the backups, and whether they were listed in full.
async fn list_backups(
    repository: &Repository,
    cluster: &ClusterName,
    known: Option<KnownBackups>,
    now: Timestamp,
) -> Result<(KnownBackups, bool), RepositoryError> {
    let digest = match repository.store().is_directory() {
        true => None,
        false => Some(digest_objects(&repository.store().list(&backups_folder(cluster)).await?)),
    };
    let is_current = |known: &KnownBackups| {
        digest.is_some()
            && known.digest == digest
            && known.listing.unreadable.iter().all(|backup| backup.error.is_damage())
            && now.duration_since(known.listed).abs() < LISTING_AGE_MAX
    };
    let listing = match known {
        Some(known) if is_current(&known) => return Ok((known, false)),
        Some(known) => repository.backups_again(known.listing).await?,
        None => repository.backups(cluster).await?,
    };
    Ok((KnownBackups { listing, digest, listed: now }, true))
}

/// Builds the catalog. Reads no object if `described` still applies.
async fn describe(
    repository: &Repository,
    cluster: &ClusterName,
    names: &HistoryNames,
    described: &mut Option<(u64, HistoryCatalog)>,
) -> Result<HistoryCatalog, RepositoryError> {
    let digest = digest_objects(&names.others);
    if let Some((_, known)) = described.as_ref().filter(|(known, _)| *known == digest)
        && names.others.iter().all(|object| object.etag.is_some())
        && names.segments.iter().all(|segment| known.timeline(segment.name.timeline).is_some())
    {
        return Ok(with_names(known, names));
    }
    let catalog = repository.build_catalog(cluster, names.clone()).await?;
    *described = (catalog.undescribed.is_empty() && catalog.unreadable.is_empty())
        .then(|| (digest, with_names(&catalog, &HistoryNames::default())));
    Ok(catalog)
}

/// Copies a catalog's descriptions and marks, with other segments and verdicts.
fn with_names(catalog: &HistoryCatalog, names: &HistoryNames) -> HistoryCatalog {
    let (timelines, marks) = (catalog.timelines.clone(), catalog.marks.clone());
    let next_number = catalog.next_number;
    HistoryCatalog { timelines, marks, next_number, ..HistoryCatalog::default() }
        .with_names(names.clone())
}
