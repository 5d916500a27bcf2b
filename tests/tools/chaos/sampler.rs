//! Samples the cluster every second: each shard's leader and term, and each topic's first and last
//! position on each node. The checker compares reported gaps with these samples.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_checker::Event;
use fanfare_tests::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::session::Node;
use fanfare_workload::EventLog;
use fanfare_workload::nanos;
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::traffic;

/// The timeout after which a node is skipped.
const SAMPLE_TIMEOUT: Duration = Duration::from_millis(800);

/// A leader change: another node leads the shard, or the same node in a new term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) at: Duration,
    pub(super) shard: u32,
    pub(super) terms: u64,
}

/// What was seen so far.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaderChanges(Arc<Mutex<Seen>>);

#[derive(Debug, Default)]
struct Seen {
    terms: BTreeMap<u32, u64>,
    changes: Vec<Change>,
}

impl LeaderChanges {
    fn see(&self, at: Duration, view: &pb::ClusterView) {
        let mut seen = self.0.lock();
        for (shard, state) in (0_u32..).zip(&view.shards) {
            let Some(term) = state.leader.map(|_| state.term) else {
                continue;
            };
            let known = seen.terms.insert(shard, term).unwrap_or(term);
            if known < term {
                let terms = term - known;
                seen.changes.push(Change { at, shard, terms });
            } else {
                seen.terms.insert(shard, known);
            }
        }
    }

    /// All changes so far.
    pub(super) fn changes(&self) -> Vec<Change> {
        let seen = self.0.lock();
        seen.changes.clone()
    }
}

/// Samples the cluster every second, forever.
pub(super) async fn sample_forever(
    nodes: Vec<(String, Node)>,
    events: Arc<EventLog>,
    seen: LeaderChanges,
) {
    let mut tick = tokio::time::interval(Duration::from_secs(1));
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let asked = nodes.iter().map(|(name, node)| {
            tokio::time::timeout(SAMPLE_TIMEOUT, sample_node(name, node, &events, &seen))
        });
        // Nodes are expected to be unreachable during faults.
        drop(join_all(asked).await);
    }
}

async fn sample_node(
    name: &str,
    node: &Node,
    events: &EventLog,
    seen: &LeaderChanges,
) -> Result<()> {
    let mut admin = ClusterAdminClient::new(grpc::channel(&node.grpc).await?);
    let view = admin.get_view(pb::GetViewRequest {}).await?.into_inner();
    seen.see(events.now(), &view);
    let topics = traffic::topics();
    let asked = Some(nanos(events.now()));
    let samples = admin.sample(pb::SampleRequest { topics }).await?;
    for sample in samples.into_inner().samples {
        let (start, head) = (grpc::position(sample.start)?, grpc::position(sample.head)?);
        let event = Event::Sample {
            node: name.to_owned(),
            topic: sample.topic,
            epoch: sample.epoch,
            start: start.offset.0,
            head: head.offset.0,
            asked,
        };
        events.record("sampler", event);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_higher_term_with_a_leader_is_a_change() {
        let view = |leader, term| pb::ClusterView {
            shards: vec![pb::Shard {
                leader,
                term,
                ..pb::Shard::default()
            }],
            ..pb::ClusterView::default()
        };
        let (seen, at) = (LeaderChanges::default(), Duration::from_secs);
        seen.see(at(1), &view(Some(1), 3));
        seen.see(at(2), &view(None, 4));
        seen.see(at(3), &view(Some(2), 5));
        // A node that was disconnected still reports the old term.
        seen.see(at(4), &view(Some(1), 3));
        seen.see(at(5), &view(Some(2), 5));
        let change = Change {
            at: at(3),
            shard: 0,
            terms: 2,
        };
        assert_eq!(seen.changes(), [change]);
    }
}
