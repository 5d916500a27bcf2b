//! Tells a cluster that its snapshot has been verified, for its metric and the alert.

use fanfare_client::Admin;
use fanfare_core::level::KNOWN_REPOSITORIES;
use fanfare_rpc::snapshots::FinishedSnapshot;

use crate::error::Error;
use crate::manifest::Manifest;
use crate::observer::Observer;
use crate::ownership::Claimant;
use crate::repository::Repository;

/// Records that every file of a complete snapshot is intact. It fails for that of another cluster.
pub async fn record_verified(
    repository: &Repository,
    manifest: &Manifest,
    admin: &Admin,
    observer: &dyn Observer,
) -> Result<(), Error> {
    let own = Claimant::ask(admin).await?;
    let cluster = repository.cluster_of(manifest).await?;
    if !cluster.is_some_and(|cluster| cluster.is(&own.cluster)) {
        return Err(Error::NotOwn(manifest.id));
    }
    // A failure would keep the scheduled job from pruning during an upgrade.
    if own.view.level < KNOWN_REPOSITORIES {
        observer.note("warning: the cluster cannot record this until its upgrade is complete");
        return Ok(());
    }
    let snapshot = FinishedSnapshot {
        id: manifest.id.to_string(),
        started_ms: manifest.started_ms,
        repository: String::new(),
        is_verification: true,
    };
    Box::pin(admin.finish_snapshot(&snapshot))
        .await
        .map_err(Error::Cluster)
}
