//! Reads the final contents of every shard on every node, for the checker to compare.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Event, Row};
use fanfare_client::{Connector, Position, TopicName};

use crate::actions::{ENDS_PREFIX, STATE_PREFIX};
use crate::event_log::EventLog;
use crate::grpc::pb::cluster_admin_client::ClusterAdminClient;
use crate::grpc::{self, pb};
use crate::outbound::EVENTS_PREFIX;

/// The contents of all replicas.
pub struct Replicas {
    /// The highest replica count of any shard.
    pub per_shard: usize,
    shards: u32,
    nodes: Vec<NodeDump>,
}

/// The replicas on one node.
struct NodeDump {
    name: String,
    shards: BTreeSet<u32>,
    topics: Vec<pb::TopicDump>,
}

impl Replicas {
    /// Asks the node at `address` where the replicas are, and dumps them all.
    pub async fn dump(connector: &Arc<dyn Connector>, address: &str) -> Result<Self> {
        let view = grpc::view(connector, address).await?;
        let mut nodes = Vec::new();
        for node in &view.nodes {
            let is_here = |shard: &pb::Shard| shard.replicas.iter().any(|r| r.node == node.id);
            let here = (0_u32..).zip(&view.shards).filter(|row| is_here(row.1));
            let shards: BTreeSet<u32> = here.map(|(id, _)| id).collect();
            if !shards.is_empty() {
                let address = &node.addresses.as_ref().context("no addresses")?.grpc;
                let topics = dump_node(connector, address, &shards).await?;
                nodes.push(NodeDump {
                    name: node.name.clone(),
                    shards,
                    topics,
                });
            }
        }
        let counts = view.shards.iter().map(|shard| shard.replicas.len());
        Ok(Self {
            per_shard: counts.max().unwrap_or(0),
            shards: u32::try_from(view.shards.len())?,
            nodes,
        })
    }

    /// Fails if a replica has not applied everything that was acked in these topics, and in those with
    /// ends or state.
    pub fn ensure_applied(&self, events: &EventLog, topics: &[String]) -> Result<()> {
        let [ends, state] = [ENDS_PREFIX, STATE_PREFIX].map(|prefix| events.acked_topics(prefix));
        let topics = [topics, ends.as_slice(), state.as_slice()].concat();
        for node in &self.nodes {
            let heads = node.topics.iter().map(|dump| (&dump.topic, head(dump)));
            let heads: BTreeMap<_, _> = heads.collect();
            let is_here = |topic: &&String| node.shards.contains(&shard_of(topic, self.shards));
            for topic in topics.iter().filter(is_here) {
                let (has, acked) = (heads.get(topic).copied(), events.acked(topic));
                let name = &node.name;
                ensure!(has >= acked, "{topic}: {name} at {has:?}, acked {acked:?}");
            }
        }
        Ok(())
    }

    /// Fails if two replicas of a topic have different heads, or if a durable one is behind the
    /// last ack. Unlike [`Self::ensure_applied`], this allows for topics that were deleted.
    pub fn ensure_converged(&self, events: &EventLog) -> Result<()> {
        let mut heads: BTreeMap<&str, (&str, u64)> = BTreeMap::new();
        for NodeDump { name, topics, .. } in &self.nodes {
            for dump in topics {
                let (topic, has) = (&dump.topic, head(dump).offset.0);
                let (first, known) = *heads.entry(topic).or_insert((name, has));
                ensure!(has == known, "{topic}: {first} at {known}, {name} at {has}");
                let acked = events.acked(topic).map_or(0, |at| at.offset.0);
                let applied = dump.class() == pb::Class::Ephemeral || has >= acked;
                ensure!(applied, "{topic}: {name} at {has}, acked {acked}");
            }
        }
        Ok(())
    }

    /// Records the final state of every topic on every node.
    pub fn record(&self, events: &EventLog) {
        let row = |row: &pb::DumpRow| {
            let hash = hex(&row.hash);
            Row {
                offset: row.offset,
                draft: events.draft(&hash),
                hash,
            }
        };
        for NodeDump { name, topics, .. } in &self.nodes {
            // No client publishes presence events, so the checker would take them for phantoms.
            for dump in topics
                .iter()
                .filter(|dump| !dump.topic.starts_with(EVENTS_PREFIX))
            {
                let event = Event::Final {
                    node: name.clone(),
                    topic: dump.topic.clone(),
                    class: grpc::class_name(dump.class()).to_owned(),
                    epoch: dump.epoch,
                    start: dump.start.map_or(0, |at| at.offset),
                    head: head(dump).offset.0,
                    chain: hex(&dump.chain),
                    rows: dump.rows.iter().map(row).collect(),
                };
                events.record(name, event);
            }
        }
    }
}

/// Returns the shard of a topic, or 0 if its name is invalid.
pub fn shard_of(topic: &str, shards: u32) -> u32 {
    let name = topic.parse::<TopicName>();
    name.map_or(0, |name| name.shard(shards).0)
}

async fn dump_node(
    connector: &Arc<dyn Connector>,
    address: &str,
    shards: &BTreeSet<u32>,
) -> Result<Vec<pb::TopicDump>> {
    let mut admin = ClusterAdminClient::new(grpc::channel(connector, address).await?);
    let mut topics: Vec<pb::TopicDump> = Vec::new();
    for &shard in shards {
        let call = admin.dump_shard(pb::DumpShardRequest { shard }).await;
        let call = call.with_context(|| format!("dumping shard {shard} at {address}"))?;
        let mut parts = call.into_inner();
        while let Some(part) = parts.message().await? {
            match topics.last_mut() {
                // A large topic arrives in several parts.
                Some(whole) if whole.topic == part.topic => whole.rows.extend(part.rows),
                _ => topics.push(part),
            }
        }
    }
    Ok(topics)
}

fn head(dump: &pb::TopicDump) -> Position {
    let head = dump.head.unwrap_or_default();
    Position::new(head.epoch, head.offset)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}
