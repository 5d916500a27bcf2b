//! Checks whether a node can reach itself at its advertised address. A failure is only a hint,
//! because a network may route other nodes there but not the node itself.

use std::sync::Arc;
use std::time::Duration;

use fanfare_rpc::members::NodeInfo;

use crate::registration::Registration;
use crate::shared::{Shared, publish_if_changed};

/// The number of failed checks before a warning, since one request may time out on a busy machine.
const WARN_AFTER_MISSES: u32 = 2;
/// The longest interval between checks once the node is registered, when the others can probably
/// reach it.
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// Retries until the node reaches itself, and logs a warning while it cannot.
pub(crate) async fn monitor(shared: Arc<Shared>) {
    let mut stage = shared.stage.subscribe();
    // The node serves no requests until its stage is known.
    if stage.wait_for(Option::is_some).await.is_err() {
        return;
    }
    let mut misses = 0;
    let shortest = shared.config.times.round.max(shared.config.times.retry);
    let mut pause = shortest;
    while let Err(why) = shared.reach_self().await {
        misses += 1;
        if misses >= WARN_AFTER_MISSES
            && publish_if_changed(&shared.address_warning, Some(why.clone()))
        {
            tracing::warn!("{why}");
        }
        let let_in = *shared.registration.borrow() == Registration::Done;
        pause = match let_in && misses >= WARN_AFTER_MISSES {
            // Back off gradually, so that the warning clears soon after DNS has caught up.
            true => MAX_INTERVAL.min(pause * 2),
            false => shortest,
        };
        shared.deps.clock().sleep(pause).await;
    }
    if shared.address_warning.send_replace(None).is_some() {
        tracing::info!("this node can reach itself at its own address");
    }
}

impl Shared {
    /// Connects to the advertised address. The error describes what responded instead, and how to
    /// fix it.
    async fn reach_self(&self) -> Result<(), String> {
        let address = &self.config.addresses.peer;
        let who = match self.identify_anonymously(address).await {
            Ok(info) if self.is_this_node(&info) => return Ok(()),
            Ok(NodeInfo { name, .. }) => format!("another node, {name}, responds"),
            Err(_) => "nobody answers".to_owned(),
        };
        Err(format!(
            "{who} at {address}, where the other nodes look for this one. If the name's IP address has \
             just changed, this ends by itself once DNS has the new one. If it lasts, and the other nodes \
             cannot reach this one either, check the DNS record and `peer.advertise`"
        ))
    }
}
