//! Reports this node's zone to the metadata group whenever the view has a different one. It is a
//! command of its own, so that a zone takes effect at `cluster upgrade` without a restart.

use std::sync::Arc;

use fanfare_consensus::Identity;
use fanfare_core::view::{Command, View};

use crate::shared::Shared;

/// Keeps this node's configured zone in the view.
pub(crate) async fn report(shared: Arc<Shared>, me: Identity) {
    let (zone, times) = (&shared.config.zone, &shared.config.times);
    let command = Command::SetZone {
        node: me.node,
        generation: me.generation,
        zone: zone.clone(),
    };
    let is_due = |view: &Arc<View>| {
        // A view with this start also has whatever the earlier starts reported.
        let own = view.member_nodes().find(|node| node.id == me.node);
        view.level >= command.level()
            && own.is_some_and(|own| own.generation == me.generation && own.zone != *zone)
    };
    let mut views = shared.views.subscribe();
    loop {
        if views.wait_for(is_due).await.is_err() {
            return;
        }
        if let Err(error) = shared.propose(&command, times.propose).await {
            tracing::debug!(%error, "the zone was not reported yet");
        }
        shared.deps.clock().sleep(times.retry).await;
    }
}
