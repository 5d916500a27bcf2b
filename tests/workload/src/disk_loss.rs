//! What the loss of some nodes' disks does to each shard, and what the checker must excuse for it.

use std::time::Duration;

use fanfare_checker::Event;

use crate::event_log::nanos;
use crate::grpc::pb;
use crate::replicas::shard_of;

/// What a shard has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Majority,
    Minority,
    Nothing,
}

/// The fate of each shard, indexed by ID.
#[derive(Debug)]
pub struct DiskLoss(pub Vec<Fate>);

impl DiskLoss {
    /// `shards` must not be moving, and `lost` has the IDs of nodes.
    pub fn new(shards: &[pb::Shard], lost: &[u64]) -> Self {
        let fate = |shard: &pb::Shard| {
            let kept = shard.replicas.iter().filter(|r| !lost.contains(&r.node));
            match kept.count() {
                0 => Fate::Nothing,
                kept if kept * 2 > shard.replicas.len() => Fate::Majority,
                _ => Fate::Minority,
            }
        };
        Self(shards.iter().map(fate).collect())
    }

    pub fn fate_of(&self, topic: &str) -> Fate {
        self.0[shard_of(topic, self.0.len() as u32) as usize]
    }

    /// Returns the event that excuses what a topic loses. A topic that keeps a majority has none, so any
    /// gap or lost message in it is a violation.
    pub fn excuse(&self, topic: &str, snapshot_started: Option<Duration>) -> Option<Event> {
        match (self.fate_of(topic), snapshot_started) {
            (Fate::Majority, _) => None,
            (Fate::Nothing, Some(started)) => Some(Event::Restore {
                snapshot_started: nanos(started),
                topic: Some(topic.to_owned()),
            }),
            (Fate::Minority | Fate::Nothing, _) => Some(Event::Fault {
                fault: "accept_data_loss".to_owned(),
                target: topic.to_owned(),
                phase: "installed".to_owned(),
            }),
        }
    }
}
