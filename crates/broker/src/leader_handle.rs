//! The handle through which the rest of the node reaches a local shard leader.

use std::sync::Arc;

use fanfare_core::leader::{Ticket as _, refusals};
use ractor::MessagingErr;
use tokio::sync::Semaphore;

use crate::confirm::Confirmer;
use crate::leadership::Leadership;
use crate::messages::{Msg, ShardRef};
use crate::pending::Pending;
use crate::publish::Work;

/// A leadership, its actor, and the limits on requests to it.
#[derive(Clone)]
pub(crate) struct LeaderHandle {
    pub(crate) lead: Arc<Leadership>,
    pub(crate) actor: ShardRef,
    /// Limits the bytes of drafts in flight.
    pub(crate) byte_permits: Arc<Semaphore>,
    pub(crate) confirmer: Arc<Confirmer>,
}

impl LeaderHandle {
    /// Sends a message to the actor. Returns `false` if the actor has stopped. The supervisor
    /// replaces an actor that has failed.
    pub(crate) fn tell(&self, msg: Msg) -> bool {
        self.actor.cast(msg).is_ok()
    }

    /// Forwards a request to the actor. A draft must first acquire permits for its bytes.
    pub(crate) fn submit(&self, request: Pending) {
        if let Pending::Publish(work) = request {
            self.publish(work);
        } else if let Err(MessagingErr::SendErr(Msg::Ask(request))) =
            self.actor.cast(Msg::Ask(request))
        {
            request.reroute(self.lead.redirect());
        }
    }

    fn publish(&self, mut work: Box<Work>) {
        let cost = u32::try_from(work.draft.cost()).unwrap_or(u32::MAX);
        match Arc::clone(&self.byte_permits).try_acquire_many_owned(cost) {
            Ok(byte_permits) => {
                work.ticket.byte_permits = Some(byte_permits);
                // A stopped actor drops the work, and its ticket then reports that it was not
                // proposed.
                self.tell(Msg::Ask(Pending::Publish(work)));
            }
            // During a handover, the edge keeps a draft that does not fit and retries it.
            Err(_) if work.ticket.must_reroute() || self.lead.is_handing_over() => {
                work.ticket.reroute(self.lead.redirect());
            }
            Err(_) => {
                self.lead.deps.metrics.overloaded.inc();
                work.ticket.refuse(refusals::overloaded());
            }
        }
    }
}
