//! The end of a run: all faults stop, all clients must converge as the contract promises, and every
//! replica dumps its state.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_checker::{Event, Row};
use fanfare_core::history::Record;
use fanfare_core::id::NodeId;
use fanfare_core::level::ON_DISK;
use fanfare_core::name::TopicName;
use fanfare_core::rule::{Class, CreatePolicy};

use crate::oracle::Oracle;
use crate::rng::Rng;
use crate::world::World;

/// The number of quarter-second steps within which the cluster must converge (C26).
const MAX_HEAL_STEPS: u32 = 120;

impl World {
    /// Stops all faults, and then checks the contract clauses about the final state.
    pub(crate) fn heal(&mut self) {
        self.faulty = false;
        self.rng = Rng::new(1);
        self.held.clear();
        for node in self.node_ids() {
            self.restart(node);
        }
        for (shard, node) in self.replicas() {
            if self.groups[&shard].leader.is_none() {
                self.elect(shard, node, usize::MAX, true);
            }
            self.notice(shard, node);
            self.mend(shard);
        }
        self.subscribers
            .iter_mut()
            .for_each(|reader| reader.stalled = false);
        self.rules.create = CreatePolicy::OnUse;
        self.rules.version += 1;
        self.converge();
        if self.level >= ON_DISK {
            self.check_shares();
            self.storage.share = u64::MAX;
            self.converge();
        }
        let used = self
            .quiet
            .iter()
            .filter(|it| self.oracle.truths.contains_key(*it));
        let quiet = used.filter(|topic| !self.topics.contains(topic));
        let topics: Vec<_> = self.topics.iter().chain(quiet).cloned().collect();
        for topic in &topics {
            // Publish without an expectation, because a forgotten topic would have no dump.
            self.publish_expecting(0, topic, true, None, 0);
        }
        self.converge();
        if self.oracle.broken.is_none() {
            self.show();
            self.oracle.finish();
        }
    }

    /// Runs until every subscriber is at the head and every publish has a result.
    fn converge(&mut self) {
        for _ in 0..MAX_HEAL_STEPS {
            if !self.settle() {
                self.oracle
                    .fail("NOT_LIVE", "what is due never ends".to_owned());
            }
            if self.oracle.broken.is_some() {
                return;
            }
            for number in 0..self.subscribers.len() {
                self.subscribe(number, false);
            }
            for number in 0..self.publishers.len() {
                while let Some(draft) = self.publishers[number].retries.pop_front() {
                    self.send(number, draft, false);
                }
            }
            if self.late().is_none() {
                return;
            }
            self.wait(Duration::from_millis(250));
        }
        let late = self.late().unwrap_or_default();
        self.oracle
            .fail("NOT_LIVE", format!("30 s after the last fault: {late}"));
    }

    /// Describes a client that has not converged, if there is one.
    fn late(&self) -> Option<String> {
        for (number, reader) in self.subscribers.iter().enumerate() {
            let Some(open) = reader
                .session
                .filter(|open| self.is_live(open.node, open.id))
            else {
                return Some(format!("{} (reader {number}) is not live", reader.name));
            };
            let at = reader.at.unwrap_or_default();
            let truth = &self.oracle.truths[&reader.topic];
            let newest = truth.slots.keys().next_back().copied().unwrap_or_default();
            let class = self.class_of(&reader.topic);
            if at < newest && (class == Class::Durable || at.epoch == newest.epoch) {
                let stands = self.describe(open.node, open.id);
                return Some(format!(
                    "{} is at {at} of {}, head {newest}: {stands}",
                    reader.name, reader.topic
                ));
            }
        }
        let mut edges = self.nodes.values().map(|node| &node.edge);
        if edges.any(|edge| !edge.publishing.is_empty()) {
            return Some("some drafts have no answer".to_owned());
        }
        if self
            .publishers
            .iter()
            .any(|publisher| !publisher.retries.is_empty())
        {
            return Some("some keyed drafts have no end".to_owned());
        }
        let behind = |(shard, node): &(_, NodeId)| {
            let group = &self.groups[shard];
            !group.pending.is_empty() || group.replicas[node].applied < group.log.len()
        };
        let behind = self.replicas().into_iter().find(behind);
        behind.map(|(shard, node)| format!("{node} has not applied all of {shard}"))
    }

    fn class_of(&self, topic: &TopicName) -> Class {
        let group = &self.groups[&self.shard_of(topic)];
        let leader = group.leader.map(|leader| &group.replicas[&leader]);
        leader.map_or(Class::Durable, |leader| {
            let stored = leader.stored_class(topic);
            stored.unwrap_or_else(|| leader.rows.class_of(topic))
        })
    }

    /// Dumps every replica. The dumps must be equal, since all have applied the whole log.
    fn show(&mut self) {
        let mut chains: BTreeMap<_, (NodeId, u128)> = BTreeMap::new();
        let mut blocks = BTreeMap::new();
        for (shard, node) in self.replicas() {
            let filed = self.inspect(shard, node);
            let group = &self.groups[&shard];
            let (rows, index) = (&group.replicas[&node].rows, group.log.len() as u64);
            let frozen = rows.freeze();
            let chain = rows.chain();
            let whole: Vec<_> = rows.freeze().collect();
            let same = *blocks.entry(shard).or_insert_with(|| whole.clone()) == whole;
            self.oracle.inside(same, "REPLICA_DIVERGED", || {
                format!("{shard}: {node} would write another snapshot")
            });
            let (first, known) = *chains.entry(shard).or_insert((node, chain));
            if known != chain {
                let proof = format!("{shard}: the chains of {first} and {node} differ");
                self.oracle.fail("REPLICA_DIVERGED", proof);
            }
            for mut dump in frozen.dump().chain(filed) {
                if dump.class != Class::Durable {
                    continue;
                }
                // The checker knows nothing of deletions, and would take them for losses.
                let retained = group.ledger.retained(&dump.name, index);
                let stored = retained.iter().flat_map(|retained| retained.messages);
                let deleted = stored.filter(|stored| stored.is_deleted(index));
                dump.records
                    .extend(deleted.map(|it| Record::new(it.message.clone(), 0, 0)));
                dump.records.sort_by_key(|record| record.message.position);
                let row = |record: &Record| Row {
                    offset: record.message.position.offset.0,
                    hash: format!("{:032x}", record.hash()),
                    draft: Oracle::draft_of(&record.message)
                        .unwrap_or(u64::MAX)
                        .to_string(),
                };
                let event = Event::Final {
                    node: node.to_string(),
                    topic: dump.name.to_string(),
                    class: "durable".to_owned(),
                    epoch: dump.head.epoch.0,
                    start: dump.start.offset.0,
                    head: dump.head.offset.0,
                    chain: format!("{:032x}", dump.chain),
                    rows: dump.records.iter().map(row).collect(),
                };
                self.oracle.see(&node.to_string(), event);
            }
        }
    }
}
