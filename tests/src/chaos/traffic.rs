//! The clients of a run: gRPC and HTTP publishers, and subscribers that switch node and transport.
//! Also reads what every node has stored at the end.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Rule, Run};
use fanfare_core::position::Position;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::hand::Hand;
use super::plan::Plan;
use crate::load::finals::{self, Holding, Holdings};
use crate::load::people::{self, People};
use crate::load::publisher::Publisher;
use crate::load::subscriber::Subscriber;
use crate::load::{self, Book, Endpoints};
use crate::wait;
use crate::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use crate::wire::grpc::pb::topic_admin_client::TopicAdminClient;
use crate::wire::grpc::{self, pb};
use crate::wire::session::{Node, Transport};

const DURABLE: usize = 8;
const EPHEMERAL: usize = 4;
/// Messages that the first topic of each class keeps.
const FEW: u64 = 200;
const MANY: u64 = 1_000_000;
/// Bytes that each topic retains, which is more than a run publishes to it.
const BYTES: u64 = 16 << 20;
/// The number of gRPC streams, which send half of all drafts, and of HTTP publishers, two of which
/// are pinned to a node.
const STREAMS: usize = 3;
const HANDS: usize = 5;
const PINNED: usize = 2;
/// The idle timeout after which a client switches nodes. Heartbeats arrive more often.
const SILENCE: Duration = Duration::from_secs(8);
/// How long a subscriber stays with a node, on average.
const STAY: Duration = Duration::from_secs(20);
/// How long subscribers have to catch up after publishing ends.
const SETTLE: Duration = Duration::from_secs(60);
/// T_heal (C26).
pub(super) const HEAL: Duration = Duration::from_secs(30);
const DAY: Duration = Duration::from_secs(86_400);

/// The topics: the durable ones first.
pub(super) fn topics() -> Vec<String> {
    let durable = (0..DURABLE).map(|n| format!("chaos.news.{n}"));
    let ephemeral = (0..EPHEMERAL).map(|n| format!("chaos.live.{n}"));
    durable.chain(ephemeral).collect()
}

/// Describes the cluster's configuration for the checker.
pub(super) fn setup() -> Run {
    let rule = |topic: String| Rule {
        retain_count: Some(if topic.ends_with(".0") { FEW } else { MANY }),
        topic,
        ..Rule::default()
    };
    let run = Run {
        replicas: 3,
        heal_ms: u64::try_from(HEAL.as_millis()).unwrap_or(u64::MAX),
        rules: topics().into_iter().map(rule).collect(),
        // After packet loss, TCP can back off for longer than the ping timeout (7 s). Reconnecting
        // then takes another 1.5 s.
        relink_ms: 8_500,
        ..Run::default()
    };
    // The containers inherit this variable.
    match std::env::var_os("FANFARE_RAFT__ELECTION") {
        Some(_) => people::with_slow_nodes(run),
        None => run,
    }
}

/// All clients.
pub(super) struct Traffic {
    pub(super) book: Arc<Book>,
    pub(super) people: People,
    end: watch::Sender<bool>,
    publishers: JoinSet<Result<()>>,
    subscribers: JoinSet<Result<()>>,
    taken: Arc<AtomicU64>,
}

/// Final results that are not recorded in the book.
#[derive(Clone, Debug, Default)]
pub(super) struct Ended {
    /// Subscribers that never reached the head.
    pub(super) behind: Vec<String>,
    /// The number of drafts that were accepted although they must be rejected.
    pub(super) taken: u64,
}

impl Traffic {
    /// Sets the topic rules and starts the clients.
    pub(super) async fn start(plan: &Plan, nodes: &[Node]) -> Result<Self> {
        rules(nodes.first().context("no node")?).await?;
        let book = Arc::new(Book::new(DAY, SETTLE));
        let (endpoints, topics) = (Endpoints::new(nodes), Arc::new(topics()));
        let (end, over) = watch::channel(false);
        let taken = Arc::new(AtomicU64::new(0));
        let mut publishers = JoinSet::new();
        let load = load::Plan {
            rate: plan.rate / 2,
            streams: STREAMS,
            payload: 256,
            in_flight: 500,
            silence: Some(SILENCE),
            ..load::Plan::story()
        };
        for n in 0..STREAMS {
            let publisher = Publisher {
                name: format!("g{n}"),
                topics: topics.to_vec(),
                endpoints: endpoints.clone(),
                home: n,
                book: book.clone(),
                plan: load.clone(),
            };
            publishers.spawn(publisher.run());
        }
        let rate = (plan.rate as f64 / 2.0 / HANDS as f64).max(0.1);
        for n in 0..HANDS {
            let hand = Hand {
                name: format!("h{n}"),
                topics: topics.clone(),
                endpoints: endpoints.clone(),
                home: n,
                pinned: n < PINNED,
                pace: Duration::from_secs_f64(1.0 / rate),
                book: book.clone(),
                taken: taken.clone(),
            };
            publishers.spawn(hand.run());
        }
        let mut subscribers = JoinSet::new();
        for n in 0..plan.subscribers {
            let mut transports = Transport::ALL.to_vec();
            transports.rotate_left(n % Transport::ALL.len());
            let subscriber = Subscriber {
                name: format!("s{n}"),
                topic: topics[n % topics.len()].clone(),
                transports,
                endpoints: endpoints.clone(),
                home: n / Transport::ALL.len(),
                from: if n % 5 == 0 { "latest" } else { "earliest" },
                silence: Some(SILENCE),
                stay: Some(STAY),
                book: book.clone(),
                over: over.clone(),
            };
            subscribers.spawn(subscriber.run());
        }
        Ok(Self {
            people: People::start(plan.people, &endpoints, &book),
            book,
            end,
            publishers,
            subscribers,
            taken,
        })
    }

    /// Stops publishing, waits until every acked message is delivered, and reads the stored data.
    pub(super) async fn finish(mut self) -> Result<Ended> {
        self.people.finish().await;
        self.book.close();
        while let Some(ended) = self.publishers.join_next().await {
            ended?.context("a publisher")?;
        }
        self.end.send_replace(true);
        let mut behind = Vec::new();
        while let Some(ended) = self.subscribers.join_next().await {
            if let Err(lack) = ended? {
                behind.push(format!("{lack:#}"));
            }
        }
        Ok(Ended {
            behind,
            taken: self.taken.load(Ordering::Relaxed),
        })
    }
}

/// Records the nodes' stored data in the book and returns the names of the nodes that were read.
pub(super) async fn dump(book: &Book, nodes: &[Node]) -> Result<Vec<String>> {
    let endpoint = nodes.first().context("no node")?;
    let held = finals::holdings(endpoint).await?;
    let mut dumped = Vec::new();
    for holding in &held.nodes {
        settled(book, &held, holding).await?;
        finals::dump(book, holding).await?;
        dumped.push(holding.name.clone());
    }
    Ok(dumped)
}

/// Waits until the node's replicas have applied everything acked durable.
async fn settled(book: &Book, held: &Holdings, holding: &Holding) -> Result<()> {
    let Holding { name, grpc, shards } = holding;
    let limit = Duration::from_secs(60);
    let every = Duration::from_millis(500);
    wait::until_every("every replica to catch up", limit, every, || async {
        let mut admin = ClusterAdminClient::new(grpc::channel(grpc).await?);
        let mut heads = std::collections::BTreeMap::<String, Position>::new();
        for &shard in shards {
            let request = pb::DumpShardRequest { shard };
            let mut dump = admin.dump_shard(request).await?.into_inner();
            while let Some(topic) = dump.message().await? {
                heads.insert(topic.topic, grpc::position(topic.head)?);
            }
        }
        let durable = topics().into_iter().take(DURABLE);
        for topic in durable.filter(|topic| shards.contains(&held.shard_of(topic))) {
            let (has, acked) = (heads.get(&topic).copied(), book.acked(&topic));
            ensure!(has >= acked, "{name}: {topic} up to {has:?}, not {acked:?}");
        }
        Ok::<_, anyhow::Error>(())
    })
    .await
}

async fn rules(node: &Node) -> Result<()> {
    let mut admin = TopicAdminClient::new(grpc::channel(&node.grpc).await?);
    let rules = [
        ("chaos.news.>", pb::Class::Durable, MANY),
        ("chaos.news.0", pb::Class::Durable, FEW),
        ("chaos.live.>", pb::Class::Ephemeral, MANY),
        ("chaos.live.0", pb::Class::Ephemeral, FEW),
    ];
    for (pattern, class, count) in rules {
        let rules = pb::Rules {
            class: class.into(),
            retain_count: Some(count),
            retain_bytes: Some(BYTES),
            ..pb::Rules::default()
        };
        let request = pb::PutRuleRequest {
            pattern: pattern.to_owned(),
            rules: Some(rules),
        };
        admin.put_rule(request).await.context("a topic's rules")?;
    }
    Ok(())
}
