//! Samples the cluster every second: each shard's leader and term, and each topic's first and last
//! position on each node. The checker compares reported gaps with these samples.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_checker::Event;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::session::Node;
use fanfare_workload::EventLog;
use fanfare_workload::nanos;
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::traffic;

/// The timeout after which a node is skipped.
const SAMPLE_TIMEOUT: Duration = Duration::from_millis(800);

/// Counts leader changes: another node leads a shard, or the same node in a new term.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaderChanges(Arc<Mutex<Seen>>);

#[derive(Debug, Default)]
struct Seen {
    /// The highest term in which each shard had a leader.
    highest: BTreeMap<u32, u64>,
    changes: u64,
    terms: u64,
}

impl LeaderChanges {
    fn see(&self, view: &pb::ClusterView) {
        let mut seen = self.0.lock();
        for (id, shard) in (0_u32..).zip(&view.shards) {
            if shard.leader.is_some() {
                let highest = seen.highest.entry(id).or_insert(shard.term);
                let risen = shard.term.saturating_sub(*highest);
                *highest += risen;
                seen.changes += u64::from(risen > 0);
                seen.terms += risen;
            }
        }
    }

    /// Returns the number of changes so far, and the number of terms that they took.
    pub(super) fn counts(&self) -> (u64, u64) {
        let seen = self.0.lock();
        (seen.changes, seen.terms)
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
    let mut admin = grpc::cluster_admin(&node.grpc).await?;
    let view = admin.get_view(pb::GetViewRequest {}).await?.into_inner();
    seen.see(&view);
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
        let seen = LeaderChanges::default();
        seen.see(&view(Some(1), 3));
        seen.see(&view(None, 4));
        seen.see(&view(Some(2), 5));
        // A node that was disconnected still reports the old term.
        seen.see(&view(Some(1), 3));
        seen.see(&view(Some(2), 5));
        assert_eq!(seen.counts(), (1, 2));
    }
}
