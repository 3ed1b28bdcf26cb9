//! Decides how this cluster relates to the backups that the repository already has.

use crate::{SetupError, SetupWarning, cluster::LiveCluster};
use codec::TagKeys;
use futures::{StreamExt, TryStreamExt, stream};
use repository::{
    ClusterName, Manifest, Repository, RepositoryError,
    lineage::Observation,
    listing::{ListedBackup, Listing},
    prune::{PruneOptions, PrunePlan},
    retention::Policy,
};
use stores::Store;

/// How many clusters are listed at once.
const PARALLEL_LISTINGS: usize = 16;

/// The name under which the cluster is backed up, and the backups that already have it.
pub(crate) struct ClusterPlace {
    pub(crate) name: ClusterName,
    pub(crate) store: Store,
    keys: TagKeys,
    /// `None` if the repository does not exist yet.
    pub(crate) listing: Option<Listing>,
}

impl ClusterPlace {
    /// Uses the name that was `given`, else that of this cluster's backups, else that of its
    /// imported snapshots, else the `default`.
    pub(crate) async fn find(
        store: Store,
        keys: TagKeys,
        given: Option<&ClusterName>,
        default: ClusterName,
        live: &LiveCluster,
    ) -> Result<Self, SetupError> {
        let name = given.cloned().unwrap_or(default);
        let repository = match Repository::open(store.clone()).await {
            Err(RepositoryError::NotARepository { .. }) => {
                return Ok(Self { name, store, keys, listing: None });
            }
            opened => opened?.with_keys(&keys),
        };
        let place_of = |listing: Listing| Self {
            name: listing.cluster.clone(),
            store: store.clone(),
            keys: keys.clone(),
            listing: Some(listing),
        };
        let named = place_of(repository.backups_by_index(&name).await?);
        if given.is_some() || named.is_of(live) {
            return Ok(named);
        }
        let clusters = repository.clusters().await?;
        let listings = stream::iter(&clusters).map(|name| repository.backups_by_index(name));
        let mut listings = listings.buffered(PARALLEL_LISTINGS).map_ok(place_of);
        let mut imported = Vec::new();
        while let Some(place) = listings.try_next().await? {
            if place.is_of(live) {
                return Ok(place);
            }
            if place.has_imports_of(live) {
                imported.push(place);
            }
        }
        if imported.len() > 1 {
            let names = imported.iter().map(|place| place.name.to_string());
            return Err(SetupError::SeveralNames(names.collect()));
        }
        if let Some(place) = imported.pop() {
            return Ok(place);
        }
        if named.backups().is_empty() { Ok(named) } else { Err(SetupError::NameTaken(name)) }
    }

    /// Finds the cluster in each store, under one name. A store that has its backups comes first.
    pub(crate) async fn find_in_all(
        stores: Vec<Store>,
        keys: &TagKeys,
        given: Option<&ClusterName>,
        default: &ClusterName,
        live: &LiveCluster,
    ) -> Result<Vec<Self>, SetupError> {
        let find = async |store, name: Option<&ClusterName>| {
            Self::find(store, keys.clone(), name, default.clone(), live).await
        };
        let mut places = Vec::new();
        for store in stores {
            places.push(find(store, given).await?);
        }
        places.sort_by_key(|place| !place.has_backups());
        let name = places[0].name.clone();
        for place in places.iter_mut().filter(|place| place.name != name) {
            if place.has_backups() {
                return Err(SetupError::SeveralNames(vec![
                    name.to_string(),
                    place.name.to_string(),
                ]));
            }
            *place = find(place.store.clone(), Some(&name)).await?;
        }
        Ok(places)
    }

    pub(crate) fn has_backups(&self) -> bool {
        !self.backups().is_empty()
    }

    pub(crate) fn is_local(&self) -> bool {
        settings::local_directory(self.store.url()).is_some()
    }

    /// If none is authenticated, the key may be the wrong one, which the others then show.
    fn backups(&self) -> &[ListedBackup] {
        match &self.listing {
            Some(listing) if listing.backups.is_empty() => &listing.unauthenticated,
            Some(listing) => &listing.backups,
            None => &[],
        }
    }

    fn latest(&self) -> Option<&Manifest> {
        let manifests = self.backups().iter().map(|backup| &backup.manifest);
        manifests.max_by_key(|manifest| (manifest.data_time(), manifest.finished))
    }

    pub(crate) fn is_of(&self, live: &LiveCluster) -> bool {
        self.latest().is_some_and(|latest| latest.etcd.cluster_id.as_ref() == Some(&live.id))
    }

    /// A snapshot file has no cluster ID, so its members identify it.
    fn has_imports_of(&self, live: &LiveCluster) -> bool {
        self.latest().is_some_and(|latest| {
            latest.etcd.cluster_id.is_none() && live.has_member_of(&latest.etcd.members)
        })
    }

    /// Refuses to add backups that would hide the existing ones, or that need another key.
    pub(crate) fn check(
        &self,
        live: &LiveCluster,
        recipients: &[String],
    ) -> Result<Vec<SetupWarning>, SetupError> {
        let Some(latest) = self.latest() else { return Ok(Vec::new()) };
        let (cluster, stored) = (self.name.clone(), latest.etcd.revision);
        if !backup::is_continued_by(Observation::of(latest), live.revision, &live.id) {
            return Err(SetupError::BehindBackups { cluster, live: live.revision, stored });
        }
        let earlier = latest.encryption.as_ref().map_or(&[][..], |used| &used.recipients);
        let omitted: Vec<_> = earlier.iter().filter(|key| !recipients.contains(key)).collect();
        if !earlier.is_empty() && omitted.len() == earlier.len() {
            return Err(SetupError::OtherKey { cluster, recipients: earlier.to_vec() });
        }
        let mut warnings: Vec<_> =
            omitted.into_iter().cloned().map(SetupWarning::RecipientOmitted).collect();
        warnings.extend(earlier.is_empty().then_some(SetupWarning::UnencryptedBackups));
        if latest.etcd.cluster_id.is_some() && !self.is_of(live) {
            warnings.push(SetupWarning::OtherClusterId(cluster));
        }
        Ok(warnings)
    }

    /// Whether `policy` would delete existing backups or history. It is applied at the time of the
    /// latest backup, when a host with the same policy last pruned.
    pub(crate) async fn would_delete(&self, policy: &Policy) -> Result<bool, SetupError> {
        let Some(latest) = self.latest() else { return Ok(false) };
        let repository = &Repository::open(self.store.clone()).await?.with_keys(&self.keys);
        let options = PruneOptions::default();
        let plan = PrunePlan::new(repository, &self.name, policy, latest.finished, options)
            .await
            .map_err(Box::new)?;
        Ok(plan.removals().next().is_some() || !plan.old_revisions.is_empty())
    }

    /// Fails if the backups that were added since [`Self::find`] share none of the `own`
    /// recipients. That happens when several hosts are set up at the same time, and each creates
    /// its own.
    pub(crate) async fn check_new_backups(&self, own: &[String]) -> Result<(), SetupError> {
        let listing = Repository::open(self.store.clone()).await?.backups(&self.name).await?;
        let earlier = self.listing.iter().flat_map(Listing::list_all);
        let is_new = |new: &&ListedBackup| earlier.clone().all(|old| old.id() != new.id());
        let added = listing.backups.iter().filter(is_new);
        let keys: Vec<_> = added.filter_map(|backup| backup.manifest.encryption.as_ref()).collect();
        let opens_all = |key: &String| keys.iter().all(|used| used.recipients.contains(key));
        match keys.is_empty() || own.iter().any(opens_all) {
            true => Ok(()),
            false => Err(SetupError::ConcurrentSetup(self.name.clone())),
        }
    }
}
