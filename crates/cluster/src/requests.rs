//! Requests to other nodes, each with a timeout.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_core::view::{Command, Outcome};
use fanfare_host::within;
use fanfare_rpc::members::{
    Adopt, AdoptError, CallError, Envelope, Members, NodeInfo, ProposeError, Stage,
};
use futures_util::future::join_all;

use crate::routes::Target;
use crate::shared::Shared;

/// A seed's response to `identify`.
pub(crate) struct SeedResponse {
    pub(crate) seed: String,
    pub(crate) info: Result<NodeInfo, CallError>,
}

impl Shared {
    /// Identifies all seeds concurrently, and returns the responses in configuration order.
    pub(crate) async fn ask_seeds(&self) -> Vec<SeedResponse> {
        join_all(self.config.seeds.iter().map(async |seed| SeedResponse {
            seed: seed.clone(),
            info: self.identify(seed).await,
        }))
        .await
    }

    /// Runs a request with the call timeout. Returns `None` if it times out.
    pub(crate) async fn with_call_timeout<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        within(&**self.deps.clock(), self.config.times.call, call).await
    }

    /// Like `with_call_timeout`, but reports a timeout as [`CallError::NoAnswer`].
    pub(crate) async fn await_response<T>(
        &self,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let response = self.with_call_timeout(call).await;
        response.unwrap_or(Err(CallError::NoAnswer))
    }

    pub(crate) async fn identify(&self, address: &str) -> Result<NodeInfo, CallError> {
        let request = self.dial(address).identify(self.config.name.clone());
        let info = self.await_response(request).await;
        self.note_call(address, &info);
        if info.as_ref().is_ok_and(|info| self.is_this_node(info)) {
            self.duplicate_names.was_own();
        }
        info
    }

    /// Asks the node at `address` to become a member.
    pub(crate) async fn adopted(&self, address: &str, adopt: Adopt) -> Result<(), AdoptError> {
        let adopted = self
            .with_call_timeout(self.dial(address).adopt(adopt))
            .await;
        adopted.unwrap_or(Err(AdoptError::Call(CallError::NoAnswer)))
    }

    /// Identifies the node at `address`. The request carries no name, because this node would count
    /// a request with its own name as a duplicate of itself.
    pub(crate) async fn identify_anonymously(&self, address: &str) -> Result<NodeInfo, CallError> {
        self.await_response(self.dial(address).identify(String::new()))
            .await
    }

    /// Returns true if `info` describes this node, which means that it reached itself.
    pub(crate) fn is_this_node(&self, info: &NodeInfo) -> bool {
        info.name == self.config.name && info.addresses == self.config.addresses
    }

    /// Updates the routes with the addresses that the seeds report, which may be newer than any
    /// local view.
    pub(crate) async fn find_members(&self) {
        let Some(me) = self.member() else { return };
        for SeedResponse { seed, info } in self.ask_seeds().await {
            let Ok(info) = info else { continue };
            let Stage::Member {
                cluster,
                node,
                generation,
                view,
            } = info.stage
            else {
                continue;
            };
            if cluster != me.cluster {
                continue;
            }
            self.deps.routes.record_seed_address(Target {
                cluster,
                node,
                generation,
                address: info.addresses.peer,
            });
            if view > self.newest_view().version {
                self.find_others(&seed, node).await;
            }
        }
    }

    /// Updates the routes from the view of the member at `seed`. The leader may have changed its
    /// address too and may not be a seed, in which case it and this node could not otherwise find
    /// each other.
    async fn find_others(&self, seed: &str, node: NodeId) {
        let Some(envelope) = self.envelope(node) else {
            return;
        };
        let Ok(view) = self.await_response(self.dial(seed).view(envelope)).await else {
            return;
        };
        for row in view.nodes.values() {
            self.deps.routes.record_seed_address(Target::of(&view, row));
        }
    }

    /// Sends a proposal to one node. After a timeout, the outcome is unknown.
    pub(crate) async fn propose_at(
        &self,
        member: &dyn Members,
        envelope: Envelope,
        command: Command,
        time: Duration,
    ) -> Result<Outcome, ProposeError> {
        let request = member.propose(envelope, command, time);
        let response = within(&**self.deps.clock(), time, request).await;
        response.unwrap_or(Err(ProposeError::Unknown))
    }

    /// Returns a client for the membership service at `address`.
    pub(crate) fn dial(&self, address: &str) -> Arc<dyn Members> {
        self.deps.dial.members(address)
    }

    /// Returns the envelope for a request from this node, or `None` if it is not a member yet.
    pub(crate) fn envelope(&self, to: NodeId) -> Option<Envelope> {
        let me = self.member()?;
        Some(Envelope {
            cluster: me.cluster,
            to,
            from: me.node,
            generation: me.generation,
        })
    }
}
