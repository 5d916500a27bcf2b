//! Passes events to every node, in order and at most once, without a topic.
//!
//! Each node has its own queue with one batch in flight, so a slow node delays no other. Only
//! storage nodes know the edge nodes. An event is therefore queued for an edge node when the first
//! storage node has named that node in its response to the event.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_rpc::inspect::{AdapterRequest, KnownNode, NodeResponse};

use super::{Cluster, Service, encode};

/// The bytes that may wait for one node. Further events are dropped.
const MAX_QUEUED_BYTES: usize = 4 << 20;
/// How long an unused queue remembers its last event. This is much longer than any call takes.
const LINGER: Duration = Duration::from_secs(60);

/// An event with its sequence number.
type Event = (u64, AdapterRequest);

#[derive(Default)]
pub(super) struct NodeQueues {
    last: u64,
    by_node: BTreeMap<NodeId, NodeQueue>,
}

#[derive(Default)]
struct NodeQueue {
    events: Vec<Event>,
    bytes: usize,
    /// The way to the node, while events are waiting.
    route: Option<(NodeId, KnownNode)>,
    /// The number of the last event that was queued, and when that was.
    last: u64,
    used: Duration,
    is_sending: bool,
}

impl Cluster {
    /// Sends a request to every node, including this one, without waiting. A node that cannot be
    /// reached misses it.
    pub(crate) fn broadcast<S: Service>(&self, request: &S::Request) {
        self.edge().deps().metrics.transient.inc();
        let (request, nodes) = (encode(S::NAME, request), self.node().nodes.direct());
        let now = self.clock().now();
        let mut queues = self.0.queues.lock();
        queues
            .by_node
            .retain(|_, queue| queue.is_sending || now < queue.used + LINGER);
        queues.last += 1;
        let events = [(queues.last, request)];
        for node in nodes {
            self.queue(&mut queues, node.id, node, &events);
        }
    }

    fn queue(&self, queues: &mut NodeQueues, through: NodeId, node: KnownNode, events: &[Event]) {
        let id = node.id;
        let queue = queues.by_node.entry(id).or_default();
        let new = &events[events.partition_point(|(number, _)| *number <= queue.last)..];
        let Some((last, _)) = new.last() else { return };
        (queue.last, queue.used, queue.route) = (*last, self.clock().now(), Some((through, node)));
        for event in new {
            if queue.bytes < MAX_QUEUED_BYTES {
                queue.bytes += size_of::<Event>() + event.1.body.len();
                queue.events.push(event.clone());
            } else {
                self.edge().deps().metrics.transient_dropped.inc();
            }
        }
        if !std::mem::replace(&mut queue.is_sending, true) {
            self.spawn(self.clone().send_batches(id));
        }
    }

    async fn send_batches(self, id: NodeId) {
        while let Some((through, node, events)) = self.next_batch(id) {
            let requests = events.iter().map(|(_, request)| request.clone()).collect();
            let result = self.node().nodes.call(through, node, requests).await;
            if matches!(result.response, NodeResponse::Failed(_)) {
                self.edge()
                    .deps()
                    .metrics
                    .transient_dropped
                    .add(events.len() as u64);
            }
            let mut queues = self.0.queues.lock();
            for edge in result.edges.into_iter().filter(|edge| edge.alive) {
                self.queue(&mut queues, id, edge, &events);
            }
        }
    }

    fn next_batch(&self, id: NodeId) -> Option<(NodeId, KnownNode, Vec<Event>)> {
        let mut queues = self.0.queues.lock();
        let queue = queues.by_node.get_mut(&id)?;
        (queue.is_sending, queue.bytes) = (queue.route.is_some(), 0);
        let (through, node) = queue.route.take()?;
        Some((through, node, std::mem::take(&mut queue.events)))
    }
}
