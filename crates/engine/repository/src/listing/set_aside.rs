//! Separates the backups that count from those that are not [authenticated](crate::authentication).

use super::{FolderContent, ListedBackup, Listing, order};
use crate::{
    BackupId, Repository, RepositoryError, adoption::BACKUPS_SUFFIX, anew::Confirmation,
    authentication::Authenticity, keep::Pins, lineage::Lineage,
};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use std::{cmp::Reverse, collections::HashSet};
use stores::REQUESTS_PARALLEL;

impl Repository {
    /// Applies the adoption records, and sets backups aside if the cluster requires tags. `cached`
    /// are the backups whose manifest may be from the index.
    pub(super) async fn authenticate(
        &self,
        listing: &mut Listing,
        cached: &HashSet<BackupId>,
    ) -> Result<(), RepositoryError> {
        let cluster = listing.cluster.clone();
        let keys = self.cluster_keys(&cluster);
        if keys.is_empty() {
            return Ok(());
        }
        let is_missing = |backup: &ListedBackup| backup.authenticity == Authenticity::Missing;
        let mut adopted = Default::default();
        let mut confirmations = listing.list_confirmations();
        if listing.backups.iter().any(is_missing) || !confirmations.is_empty() {
            adopted = self.read_adopted(&cluster, &listing.adoptions, BACKUPS_SUFFIX).await?;
        }
        let adopt = |backup: &mut ListedBackup| {
            if is_missing(backup) && adopted.contains(&backup.manifest.adoption_digest()) {
                backup.authenticity = Authenticity::Adopted;
            }
        };
        listing.backups.iter_mut().for_each(adopt);
        let has_tags = !adopted.is_empty() || !listing.backups.iter().all(is_missing);
        self.keys().record_tags(cluster.as_str(), has_tags);
        listing.requires_tags = self.keys().are_required(cluster.as_str()) == Some(true);
        listing.own_recipients = self.keys().list_recipients(cluster.as_str());
        confirmations.retain(|confirmation| !adopted.contains(&confirmation.adoption_digest()));
        listing.unadopted_confirmations = confirmations;
        if !listing.requires_tags {
            return Ok(());
        }

        // Anyone can write the index, and it drops unknown fields, so only the manifest can decide.
        let is_doubtful =
            |backup: &mut ListedBackup| is_missing(backup) && cached.contains(&backup.id());
        let doubtful: Vec<_> = listing.backups.extract_if(.., is_doubtful).collect();
        let reads: Vec<_> = doubtful
            .into_iter()
            .map(|backup| self.read_folder(backup.id(), backup.objects, None, &keys))
            .collect();
        let mut folders = stream::iter(reads).buffer_unordered(REQUESTS_PARALLEL);
        while let Some(folder) = folders.next().await {
            let mut folder = folder?;
            if let FolderContent::Backup(backup) = &mut folder {
                adopt(backup);
            }
            listing.add_folder(folder);
        }
        listing.set_aside(is_missing);
        Ok(())
    }
}

impl Listing {
    /// Moves backups to [`Listing::unauthenticated`], and drops what their writer may have noted.
    fn set_aside(&mut self, is_set_aside: impl Fn(&ListedBackup) -> bool) {
        self.unauthenticated.extend(self.backups.extract_if(.., |backup| is_set_aside(backup)));
        self.unauthenticated.sort_by_key(|backup| Reverse((backup.manifest.started, backup.id())));
        let ids: HashSet<_> = self.unauthenticated.iter().map(ListedBackup::id).collect();
        let counts = |backup, is_alone| {
            !self.unadopted_confirmations.contains(&Confirmation { backup, is_alone })
        };
        self.began_anew.retain(|id| counts(*id, false));
        self.confirmed_alone.retain(|id| counts(*id, true));
        for (_, pin) in &mut self.pins.pins {
            pin.loss.take_if(|loss| {
                ids.contains(&loss.before.backup) || ids.contains(&loss.after.backup)
            });
        }
    }

    /// Judges the lineage of the backups that count, and puts the newest first.
    pub(super) fn arrange(&mut self) {
        let manifests = self.backups.iter().map(|backup| &backup.manifest);
        self.lineage = Lineage::of(manifests, &self.annotations(), Timestamp::now());
        let restarts =
            [&self.began_anew[..], &self.confirmed_alone, &self.lineage.restarts].concat();
        order::sort_newest_first(&mut self.backups, &restarts);
    }

    /// Returns the listing as a reader without a key has it, if any backups are set aside.
    pub(crate) fn to_unchecked(&self) -> Option<Self> {
        if self.unauthenticated.is_empty() {
            return None;
        }
        let mut view = Self {
            backups: self.list_all().cloned().collect(),
            pins: Pins { pins: self.pins.pins.clone(), unreadable: Vec::new() },
            began_anew: self.began_anew.clone(),
            confirmed_alone: self.confirmed_alone.clone(),
            rolled_back: self.rolled_back.clone(),
            ..Self::empty(self.cluster.clone())
        };

        view.arrange();
        Some(view)
    }
}
