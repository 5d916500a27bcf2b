//! Reads and changes the owner of a repository: the one cluster that may add snapshots to it.
//!
//! Without a readable file that names the owner, it is the cluster of the newest snapshot. A change
//! takes no lock, because `create` asks again before it writes its manifest.

mod rules;

use fanfare_client::Admin;
use fanfare_core::view::View;
use fanfare_rpc::convert::stored::decode_view;
use fanfare_rpc::snapshots::StoredView;

use crate::error::Error;
use crate::layout;
use crate::manifest::{Cluster, Hex, Manifest};
use crate::observer::Observer;
use crate::repository::Repository;
use crate::store::ARCHIVED;
pub use rules::Claim;
use rules::Owner;

/// A longer file does not name an owner.
const MAX_BYTES: u64 = 4 << 10;

/// A running cluster that wants to use a repository.
pub struct Claimant {
    pub cluster: Cluster,
    pub view: Box<View>,
}

/// What a cluster finds in a repository that it may use.
pub(crate) struct Admission {
    /// The newest snapshot that can be read. One that is dated in the future is the last resort.
    pub(crate) newest: Option<Manifest>,
    /// Whether there is no snapshot, not even a damaged one.
    pub(crate) is_empty: bool,
    owner: Option<Owner>,
    is_recorded: bool,
}

impl Repository {
    /// Returns the cluster that is recorded as the owner. Older releases record none.
    pub async fn owner(&self) -> Result<Option<Cluster>, Error> {
        Ok(self.read_owner().await?.map(|owner| owner.cluster))
    }

    async fn read_owner(&self) -> Result<Option<Owner>, Error> {
        let length = self.length(layout::OWNER).await?.unwrap_or(0);
        match self.read_small(layout::OWNER, length.min(MAX_BYTES)).await {
            Err(Error::Store { error, .. }) if error.kind() == ARCHIVED => Ok(None),
            bytes => Ok(bytes?.and_then(|bytes| serde_json::from_slice(&bytes).ok())),
        }
    }
}

impl Admission {
    async fn read(repository: &Repository, observer: &dyn Observer) -> Result<Self, Error> {
        let (mut ids, now_ms) = (repository.ids().await?, repository.clock.wall_ms());
        ids.sort_by_key(|id| !id.is_in_future(now_ms));
        let (mut newest, mut is_empty) = (None, true);
        while newest.is_none()
            && let Some(id) = ids.pop()
        {
            match repository.manifest(id).await {
                Ok(None) => continue,
                // A damaged snapshot is one more reason to take a new one.
                Err(error @ Error::BadFile { .. }) => observer.note(&error.to_string()),
                manifest => newest = manifest?,
            }
            is_empty = false;
        }
        // The owner of no snapshots has nothing to lose.
        let mut owner = repository.read_owner().await?.filter(|_| !is_empty);
        let is_recorded = owner.is_some();
        if let (None, Some(newest)) = (&owner, &newest) {
            let cluster = repository.cluster_of(newest).await?;
            owner = cluster.map(Owner::first);
        }
        Ok(Self {
            newest,
            is_empty,
            owner,
            is_recorded,
        })
    }
}

impl Claimant {
    /// Asks a cluster who it is. One that is held refuses.
    pub async fn ask(admin: &Admin) -> Result<Self, Error> {
        Self::of(&Box::pin(admin.read_view()).await.map_err(Error::Cluster)?)
    }

    pub(crate) fn of(stored: &StoredView) -> Result<Self, Error> {
        let view = decode_view(&stored.data).map_err(|error| Error::Unavailable {
            part: "the metadata".to_owned(),
            why: error.to_string(),
        })?;
        let name = (!stored.cluster_name.is_empty()).then(|| stored.cluster_name.clone());
        Ok(Self {
            cluster: Cluster::of(&view, name),
            view: Box::new(view),
        })
    }

    /// Becomes the owner of a repository that has snapshots, and returns the cluster that it replaces.
    pub async fn claim(
        &self,
        repository: &Repository,
        claim: Claim,
    ) -> Result<Option<Cluster>, Error> {
        let admission = self.admit(repository, claim, &()).await?;
        if admission.is_empty {
            return Err(Error::NoSnapshot);
        }
        self.record(repository, &admission, claim).await
    }

    /// Fails unless the cluster may own the repository. It writes nothing.
    pub(crate) async fn admit(
        &self,
        repository: &Repository,
        claim: Claim,
        observer: &dyn Observer,
    ) -> Result<Admission, Error> {
        let admission = Box::pin(Admission::read(repository, observer)).await?;
        let newest = admission.newest.as_ref();
        if newest.is_some_and(|newest| newest.lineage != Hex(self.view.lineage().0)) {
            return Err(Error::OtherLineage);
        }
        let active_ms = newest.map_or(0, |newest| newest.started_ms);
        if let Some(owner) = &admission.owner
            && let Some(why) = owner.objection(&self.cluster, claim, active_ms)
        {
            return Err(Error::OtherOwner {
                owner: Box::new(owner.cluster.clone()),
                ours: Box::new(self.cluster.clone()),
                why,
            });
        }
        Ok(admission)
    }

    /// Records the cluster as the owner, and returns the one that it replaces.
    pub(crate) async fn record(
        &self,
        repository: &Repository,
        admission: &Admission,
        claim: Claim,
    ) -> Result<Option<Cluster>, Error> {
        let previous = admission.owner.as_ref();
        let owner = Owner::new(self.cluster.clone(), previous, claim);
        if !admission.is_recorded || previous != Some(&owner) {
            let contents = serde_json::to_vec_pretty(&owner).unwrap_or_default();
            repository.write(layout::OWNER, contents.into()).await?;
        }
        let replaced = previous.filter(|previous| !previous.cluster.is(&self.cluster));
        Ok(replaced.map(|previous| previous.cluster.clone()))
    }
}
