//! Reads the values of a topic from its leader.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::ShardId;
use fanfare_core::state::StateRequest;
use fanfare_rpc::peer::Peer;

use super::{READY_TIMEOUT, Read, Reading};
use crate::admission::Owner;
use crate::relay::fetched_state::FetchedState;

/// The extra time for a leader that has to read all values from its disk.
pub(super) const DISK_TIME: Duration = Duration::from_secs(1);

impl Reading {
    /// Reads a state. Requests that wait together share one read, which starts after they arrived.
    pub(crate) async fn values(self: &Arc<Self>, request: StateRequest) -> Read<Arc<FetchedState>> {
        // Readers that load again after a gap each have their own minimum, which the leader has
        // nearly always passed.
        let unconditional = StateRequest {
            min_position: None,
            ..request.clone()
        };
        let fetched = self.shared_values(unconditional).await?;
        let head = fetched.state.resumed.head;
        let least = request.min_position.unwrap_or(head);
        if least.epoch == head.epoch && least <= head {
            return Ok(fetched);
        }
        // Only the leader can tell a position that is ahead from one that a repair has lost.
        self.shared_values(request).await
    }

    async fn shared_values(self: &Arc<Self>, request: StateRequest) -> Read<Arc<FetchedState>> {
        let (key, topic) = (request.clone(), request.topic.clone());
        let (reading, owner) = (Arc::clone(self), Owner::current());
        let ask = move |_| {
            let (reading, request) = (Arc::clone(&reading), request.clone());
            owner.run(async move { reading.values_alone(&request).await })
        };
        let tasks = self.state.deps.tracker.without_panic_handler();
        let response = self.states.join(key, &tasks, ask);
        self.await_shared(&topic, response).await
    }

    async fn values_alone(&self, request: &StateRequest) -> Read<Arc<FetchedState>> {
        let topic = &request.topic;
        let call = |shard: ShardId, _, peer: Arc<dyn Peer>| {
            let response = peer.state(shard, request.clone());
            async move { Some(response.await) }
        };
        let pending = self.call_with_retries(topic, true, READY_TIMEOUT, DISK_TIME, call);
        let state = pending.await.map_err(|why| why.topic(topic.clone()))?;
        Ok(Arc::new(FetchedState::new(state)))
    }
}
