//! Passes events to every node, in order and at most once, without a topic.
//!
//! Each node has its own outbox with one batch in flight, so a slow node delays no other. Only
//! storage nodes know the edge nodes. An event is therefore queued for an edge node when the first
//! storage node has named that node in its response to the event.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_rpc::inspect::{AdapterRequest, KnownNode, NodeResponse};

use super::{Cluster, Service, encode};

/// The bytes that may wait for one node. Further events are dropped.
const MAX_QUEUED_BYTES: usize = 4 << 20;
/// How long an unused outbox remembers its last event. This is much longer than any call takes.
const LINGER: Duration = Duration::from_secs(60);

/// An event with its sequence number.
type Event = (u64, AdapterRequest);

#[derive(Default)]
pub(super) struct Outboxes {
    last: u64,
    by_node: BTreeMap<NodeId, Outbox>,
}

#[derive(Default)]
struct Outbox {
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
        let mut outboxes = self.0.outboxes.lock();
        outboxes
            .by_node
            .retain(|_, outbox| outbox.is_sending || now < outbox.used + LINGER);
        outboxes.last += 1;
        let events = [(outboxes.last, request)];
        for node in nodes {
            self.queue(&mut outboxes, node.id, node, &events);
        }
    }

    fn queue(&self, outboxes: &mut Outboxes, through: NodeId, node: KnownNode, events: &[Event]) {
        let id = node.id;
        let outbox = outboxes.by_node.entry(id).or_default();
        let new = &events[events.partition_point(|(number, _)| *number <= outbox.last)..];
        let Some((last, _)) = new.last() else { return };
        (outbox.last, outbox.used, outbox.route) =
            (*last, self.clock().now(), Some((through, node)));
        for event in new {
            if outbox.bytes < MAX_QUEUED_BYTES {
                outbox.bytes += size_of::<Event>() + event.1.body.len();
                outbox.events.push(event.clone());
            } else {
                self.edge().deps().metrics.transient_dropped.inc();
            }
        }
        if !std::mem::replace(&mut outbox.is_sending, true) {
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
            let mut outboxes = self.0.outboxes.lock();
            for edge in result.edges.into_iter().filter(|edge| edge.alive) {
                self.queue(&mut outboxes, id, edge, &events);
            }
        }
    }

    fn next_batch(&self, id: NodeId) -> Option<(NodeId, KnownNode, Vec<Event>)> {
        let mut outboxes = self.0.outboxes.lock();
        let outbox = outboxes.by_node.get_mut(&id)?;
        (outbox.is_sending, outbox.bytes) = (outbox.route.is_some(), 0);
        let (through, node) = outbox.route.take()?;
        Some((through, node, std::mem::take(&mut outbox.events)))
    }
}
