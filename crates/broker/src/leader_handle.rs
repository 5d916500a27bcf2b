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

    /// Forwards a request to the actor.
    pub(crate) fn submit(&self, request: Pending) {
        if let Pending::Publish(work) = request {
            self.publish(vec![*work]);
        } else if let Err(MessagingErr::SendErr(Msg::Ask(request))) =
            self.actor.cast(Msg::Ask(request))
        {
            request.reroute(self.lead.redirect());
        }
    }

    /// Forwards drafts to the actor. Each must first acquire permits for its bytes.
    pub(crate) fn publish(&self, mut works: Vec<Work>) {
        let excess = works.extract_if(.., |work| {
            let cost = u32::try_from(work.draft.cost()).unwrap_or(u32::MAX);
            let permits = Arc::clone(&self.byte_permits).try_acquire_many_owned(cost);
            work.ticket.byte_permits = permits.ok();
            work.ticket.byte_permits.is_none()
        });
        for work in excess {
            // During a handover, the edge keeps a draft that does not fit and retries it.
            if work.ticket.must_reroute() || self.lead.is_handing_over() {
                work.ticket.reroute(self.lead.redirect());
            } else {
                self.lead.deps.metrics.overloaded.inc();
                work.ticket.refuse(refusals::overloaded());
            }
        }
        if !works.is_empty() {
            // A stopped actor drops the drafts, and their tickets then report that they were not
            // proposed.
            self.tell(Msg::Drafts(works));
        }
    }
}
