//! The publishers and subscribers of a run, and the final check of everything that they observed.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_checker::{Event, Judge, Line, Run};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::book::Book;
use super::endpoints::Endpoints;
use super::finals::{self, Holding, Holdings};
use super::people::{self, People};
use super::plan::Plan;
use super::publisher::Publisher;
use super::report::Outcome;
use super::sight;
use super::subscriber::Subscriber;
use crate::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use crate::wire::grpc::pb::topic_admin_client::TopicAdminClient;
use crate::wire::grpc::{self, pb};
use crate::wire::session::{Node, Transport};
use crate::{process, wait};

/// Running publishers and subscribers.
pub struct Traffic {
    plan: Plan,
    endpoints: Endpoints,
    book: Arc<Book>,
    end: watch::Sender<bool>,
    publishers: JoinSet<Result<()>>,
    subscribers: JoinSet<Result<()>>,
    people: People,
}

impl Traffic {
    /// Sets retention high enough for the whole run and starts the clients.
    pub async fn start(plan: &Plan, nodes: &[Node]) -> Result<Self> {
        retain(plan, &nodes[0]).await?;
        let length = Duration::from_secs(plan.seconds);
        let book = Arc::new(Book::new(length, Duration::from_secs(plan.settle)));
        let endpoints = Endpoints::new(nodes);
        let (end, over) = watch::channel(false);
        let publishers = start_publishers(plan, &endpoints, &book);
        let subscribers = start_subscribers(plan, &endpoints, &book, &over);
        Ok(Self {
            people: People::start(plan.people, &endpoints, &book),
            plan: plan.clone(),
            endpoints,
            book,
            end,
            publishers,
            subscribers,
        })
    }

    /// Returns the clients' endpoints. A test that adds or removes nodes must update them.
    pub fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    /// What was seen so far.
    pub fn book(&self) -> &Book {
        &self.book
    }

    /// Records a fault that the test injects.
    pub fn fault(&self, fault: &str, target: &str) {
        let (fault, target) = (fault.to_owned(), target.to_owned());
        self.book.note(
            "run",
            Event::Fault {
                fault,
                target,
                phase: "installed".to_owned(),
            },
        );
    }

    /// Waits for `more` additional acks.
    pub async fn acks(&self, more: u64, limit: Duration) -> Result<()> {
        let wanted = self.book.counts().0 + more;
        wait::until("acks", limit, || async {
            let (acks, _) = self.book.counts();
            anyhow::ensure!(acks >= wanted, "{acks} of {wanted}");
            Ok(())
        })
        .await
    }

    /// Fails with the first reason why the cluster is not stable in the combined view of the known
    /// nodes: an unreachable node, a missing leader or replica, or a replica that lags or is being
    /// removed.
    pub async fn calm(&self) -> Result<()> {
        let endpoints: Vec<String> = self
            .endpoints
            .all()
            .into_iter()
            .map(|endpoint| endpoint.grpc)
            .collect();
        let sight = sight::look(&endpoints).await?;
        sight.heard()?;
        sight.calm()
    }

    /// Stops publishing, waits for all responses and deliveries, reads the stored data and runs the
    /// checker. All nodes must be running.
    pub async fn finish(mut self) -> Result<(Outcome, Vec<Line>)> {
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
        let endpoint = self.endpoints.at(0).context("no node is known")?;
        let held = finals::holdings(&endpoint).await?;
        for holding in &held.nodes {
            self.settled(&held, holding).await?;
        }
        let lines = self.book.take();
        let mut judge = Judge::of(setup(held.replicas));
        lines.iter().for_each(|line| judge.see(line));
        let mut outcome = Outcome::new(&lines, judge.finish(), behind);
        outcome.unjudged = outcome
            .report
            .presence
            .lacks()
            .filter(|_| self.plan.people > 0);
        Ok((outcome, lines))
    }

    /// Waits until the node's replicas have applied everything acked, then dumps them.
    async fn settled(&self, held: &Holdings, holding: &Holding) -> Result<()> {
        let Holding { name, grpc, shards } = holding;
        wait::until(
            "every replica to catch up",
            Duration::from_secs(180),
            || async {
                let mut admin = ClusterAdminClient::new(grpc::channel(grpc).await?);
                let mut heads = std::collections::BTreeMap::new();
                for &shard in shards {
                    let mut dump = admin
                        .dump_shard(pb::DumpShardRequest { shard })
                        .await?
                        .into_inner();
                    while let Some(topic) = dump.message().await? {
                        heads.insert(topic.topic, grpc::position(topic.head)?);
                    }
                }
                let topics = (0..self.plan.topics).map(Plan::topic);
                for topic in topics.filter(|topic| shards.contains(&held.shard_of(topic))) {
                    let (has, acked) = (heads.get(&topic).copied(), self.book.acked(&topic));
                    anyhow::ensure!(
                        has >= acked,
                        "{name}: {topic} up to {has:?}, acked {acked:?}"
                    );
                }
                Ok(())
            },
        )
        .await?;
        finals::dump(&self.book, holding).await
    }
}

/// Describes the cluster's configuration for the checker.
pub(super) fn setup(replicas: usize) -> Run {
    let run = Run::with_replicas(replicas);
    match process::election() {
        Some(_) => people::with_slow_nodes(run),
        None => run,
    }
}

/// Applies the plan's retention, which by default is high enough that nothing is trimmed.
async fn retain(plan: &Plan, node: &Node) -> Result<()> {
    let mut admin = TopicAdminClient::new(grpc::channel(&node.grpc).await?);
    let rules = pb::Rules {
        retain_count: Some(plan.retain_count),
        retain_bytes: Some(plan.retain_bytes),
        ..pb::Rules::default()
    };
    let request = pb::PutRuleRequest {
        pattern: "load.>".to_owned(),
        rules: Some(rules),
    };
    admin
        .put_rule(request)
        .await
        .context("the rule of retention")?;
    Ok(())
}

fn start_publishers(plan: &Plan, endpoints: &Endpoints, book: &Arc<Book>) -> JoinSet<Result<()>> {
    let mut set = JoinSet::new();
    for n in 0..plan.streams {
        let topics = (0..plan.topics)
            .filter(|t| t % plan.streams == n)
            .map(Plan::topic);
        let publisher = Publisher {
            name: format!("{}p{n}", plan.run),
            topics: topics.collect(),
            endpoints: endpoints.clone(),
            home: n,
            book: book.clone(),
            plan: plan.clone(),
        };
        if !publisher.topics.is_empty() {
            set.spawn(publisher.run());
        }
    }
    set
}

fn start_subscribers(
    plan: &Plan,
    endpoints: &Endpoints,
    book: &Arc<Book>,
    over: &watch::Receiver<bool>,
) -> JoinSet<Result<()>> {
    let mut set = JoinSet::new();
    let all = match &plan.transport[..] {
        [] => &Transport::ALL[..],
        some => some,
    };
    for n in 0..plan.subscribers {
        let mut transports = all.to_vec();
        transports.rotate_left(n % all.len());
        let subscriber = Subscriber {
            name: format!("s{n}"),
            topic: Plan::topic(n % plan.topics),
            transports,
            endpoints: endpoints.clone(),
            home: n / all.len(),
            from: "earliest",
            silence: plan.silence,
            stay: None,
            book: book.clone(),
            over: over.clone(),
        };
        set.spawn(subscriber.run());
    }
    set
}
