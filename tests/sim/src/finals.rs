//! Records the final state of every shard on every node as observations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Event, Row};
use fanfare_core::name::TopicName;
use fanfare_host::Connector as _;
use futures_util::TryFutureExt as _;
use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint};

use crate::book::Book;
use crate::net::SimConnector;
use crate::pb;
use crate::pb::cluster_admin_client::ClusterAdminClient;

/// Connects an admin client to a gRPC endpoint.
pub async fn admin(grpc: &str) -> Result<ClusterAdminClient<Channel>> {
    let address = grpc.to_owned();
    let dial = tower::service_fn(move |_| SimConnector.connect(&address).map_ok(TokioIo::new));
    let endpoint = Endpoint::from_shared(format!("http://{grpc}"))?;
    let channel = endpoint.connect_with_connector(dial).await;
    Ok(ClusterAdminClient::new(
        channel.with_context(|| format!("connecting to {grpc}"))?,
    ))
}

/// Returns the cluster as a node sees it.
pub async fn view(grpc: &str) -> Result<pb::ClusterView> {
    let asked = admin(grpc).await?.get_view(pb::GetViewRequest {}).await?;
    Ok(asked.into_inner())
}

/// Returns the dumps of all nodes, each with the node's name, and the number of replicas per shard.
/// Fails if a replica lacks an acknowledged message, or if two replicas have different heads.
pub async fn dumps(grpc: &str, book: &Book) -> Result<(Vec<(String, pb::TopicDump)>, usize)> {
    let view = view(grpc).await?;
    let replicas = view.shards.iter().map(|shard| shard.replicas.len()).max();
    let shards = u32::try_from(view.shards.len())?;
    let mut all = Vec::new();
    for node in &view.nodes {
        let held = (0_u32..).zip(&view.shards);
        let held = held.filter(|(_, shard)| shard.replicas.iter().any(|r| r.node == node.id));
        let held: BTreeSet<u32> = held.map(|(id, _)| id).collect();
        if held.is_empty() {
            continue;
        }
        let grpc = &node.addresses.as_ref().context("no addresses")?.grpc;
        for shard in held {
            for dump in dump(grpc, shard).await? {
                all.push((node.name.clone(), dump));
            }
        }
    }
    let mut heads: BTreeMap<&str, (&str, u64)> = BTreeMap::new();
    for (node, dump) in &all {
        let head = dump.head.map_or(0, |head| head.offset);
        let (first, known) = *heads.entry(&dump.topic).or_insert((node, head));
        let topic = &dump.topic;
        ensure!(
            head == known,
            "{topic}: {first} is at {known}, {node} at {head}"
        );
        let name: TopicName = topic.parse()?;
        ensure!(name.shard(shards).0 < shards, "a strange topic");
        let acked = book.acked(topic).map_or(0, |at| at.offset.0);
        let durable = dump.class() != pb::Class::Ephemeral;
        ensure!(
            !durable || head >= acked,
            "{topic}: {node} is at {head}, acked is {acked}"
        );
    }
    Ok((all, replicas.unwrap_or(0)))
}

async fn dump(grpc: &str, shard: u32) -> Result<Vec<pb::TopicDump>> {
    let call = admin(grpc)
        .await?
        .dump_shard(pb::DumpShardRequest { shard })
        .await;
    let mut stream = call
        .with_context(|| format!("dumping shard {shard}"))?
        .into_inner();
    let mut topics: Vec<pb::TopicDump> = Vec::new();
    while let Some(part) = stream.message().await? {
        match topics.last_mut() {
            // A large topic arrives in several parts.
            Some(whole) if whole.topic == part.topic => whole.rows.extend(part.rows),
            _ => topics.push(part),
        }
    }
    Ok(topics)
}

/// Records the final state of a topic on a node.
pub fn note(book: &Arc<Book>, node: &str, dump: pb::TopicDump) {
    let class = match dump.class() {
        pb::Class::Durable | pb::Class::Unspecified => "durable",
        pb::Class::Ephemeral => "ephemeral",
    };
    let row = |row: &pb::DumpRow| {
        let hash = hex(&row.hash);
        Row {
            offset: row.offset,
            draft: book.draft(&hash),
            hash,
        }
    };
    let event = Event::Final {
        node: node.to_owned(),
        class: class.to_owned(),
        epoch: dump.epoch,
        start: dump.start.map_or(0, |at| at.offset),
        head: dump.head.map_or(0, |at| at.offset),
        chain: hex(&dump.chain),
        rows: dump.rows.iter().map(row).collect(),
        topic: dump.topic,
    };
    book.note(node, event);
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}
