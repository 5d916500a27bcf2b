//! Reports this node's lost shard replicas to the metadata group until each is replaced under a new
//! id. Also sets aside stored replicas that the view does not know.

use std::sync::Arc;

use fanfare_consensus::{GroupId, Identity};
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::view::{Command, Outcome, View};
use tokio::sync::watch;

use crate::registration::Registration;
use crate::shared::Shared;

/// Reports lost replicas in each round until it is cancelled.
pub(crate) async fn report(shared: Arc<Shared>, me: Identity) {
    let mut registration = shared.registration.subscribe();
    let known = registration.wait_for(|known| *known == Registration::Done);
    if known.await.is_err() {
        return;
    }
    // The view now includes this start, so a replica that it does not know was never assigned to
    // this node.
    shared.set_aside_unknown_replicas(me).await;
    let mut last_error: Option<String> = None;
    loop {
        let view = Arc::clone(&shared.views.borrow());
        let placed = |replica: ReplicaId| {
            let mut rows = view.shards.iter();
            rows.any(|row| row.begun && row.replica_on(me.node) == Some(replica))
        };
        let lost = shared.deps.groups.store.lost().into_iter();
        let lost = lost.filter(|(group, at)| *group != GroupId::Meta && placed(*at));
        let lost: Vec<ReplicaId> = lost.map(|(_, replica)| replica).collect();
        if !lost.is_empty() {
            let command = Command::ReplicasLost {
                node: me.node,
                replicas: lost.clone(),
            };
            let time = shared.config.times.propose;
            let refused = match shared.propose(&command, time).await {
                Ok(Outcome::Done { .. } | Outcome::Added { .. }) => {
                    tracing::warn!(replicas = ?lost, "lost replicas are replaced by new copies");
                    None
                }
                Ok(Outcome::Refused(refusal)) => Some(refusal.to_string()),
                Err(error) => Some(error.to_string()),
            };
            if refused.is_some() && refused != last_error {
                tracing::warn!(replicas = ?lost, why = refused, "lost replicas are not recorded yet");
            }
            last_error = refused;
        }
        shared.deps.clock().tick(shared.config.times.round).await;
    }
}

/// Returns true if the view has the replica, or has assigned its id in the past.
fn is_known(view: &View, group: GroupId, replica: ReplicaId) -> bool {
    match group {
        GroupId::Meta => view.meta.iter().any(|row| row.id == replica),
        GroupId::Shard(ShardId(shard)) => {
            replica.0 < view.next_replica && view.shard(ShardId(shard)).is_some()
        }
    }
}

/// Returns the listed replicas that the view does not know.
async fn unknown<E>(
    views: &watch::Sender<Arc<View>>,
    listing: impl Future<Output = Result<Vec<(GroupId, ReplicaId)>, E>>,
) -> Result<Vec<(GroupId, ReplicaId)>, E> {
    let mut stored = listing.await?;
    // The view is read last, because a replica may be placed and created during the listing.
    stored.retain(|(group, replica)| !is_known(&views.borrow(), *group, *replica));
    Ok(stored)
}

impl Shared {
    async fn set_aside_unknown_replicas(&self, me: Identity) {
        let stored = match unknown(&self.views, self.stored_replicas()).await {
            Ok(stored) => stored,
            Err(error) => return tracing::warn!(%error, "stored replicas cannot be listed"),
        };
        let server = &self.deps.groups.server;
        let unknown_replicas = stored
            .into_iter()
            .filter(|(group, replica)| !server.is_here(*group, *replica));
        for (group, replica) in unknown_replicas {
            let store = self.deps.groups.store.clone();
            let moved = self.disk(move |_, _| {
                let moved = store.put_aside(group, replica);
                moved.map_err(|source| crate::HintError::Disk {
                    path: format!("{group:?}-{replica}").into(),
                    source,
                })
            });
            match moved.await {
                Ok(path) => tracing::warn!(
                    node = %me.node, ?group, %replica, path = %path.display(),
                    "the cluster does not know this replica: its files were set aside"
                ),
                Err(error) => {
                    tracing::warn!(?group, %replica, %error, "the files could not be set aside")
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
