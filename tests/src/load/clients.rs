//! The running clients of a run against real nodes, and the order in which they stop.

use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_client::{Admin, Machine};
use fanfare_workload::actions::ActionLoad;
use fanfare_workload::outbound::OutboundReaders;
use fanfare_workload::{
    Balancer, Environment, EventLog, Node, PatternReader, Publisher, PublisherOptions, Replicas,
    Subscriber, SubscriberOptions, endpoints,
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::users::Users;
use crate::wait;
use crate::wire::machine;

/// The duration, one day, of a load that is stopped explicitly.
pub const ENDLESS: Duration = Duration::from_secs(86_400);
/// How long a new cluster may take to accept a rule.
pub(super) const RULE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long replicas have to apply what was acked, and the interval between attempts to read them.
const APPLY_TIMEOUT: Duration = Duration::from_secs(300);
const DUMP_INTERVAL: Duration = Duration::from_millis(200);

/// Publishers, subscribers and presence users. Dropping this aborts them.
pub struct Clients {
    pub env: Environment,
    pub users: Users,
    pub outbound: Option<OutboundReaders>,
    pub publishers: JoinSet<Result<()>>,
    pub stop_publishing: CancellationToken,
    subscribers: JoinSet<Result<()>>,
    stop_reading: CancellationToken,
    _timer: AbortOnDropHandle<()>,
}

impl Clients {
    /// Starts the run's clock, without any clients yet. Publishing ends after `length` at the
    /// latest, and clients then have `settle` to finish.
    pub fn new(machine: Machine, nodes: &[Node], length: Duration, settle: Duration) -> Self {
        let (stop, deadline) = (CancellationToken::new(), CancellationToken::new());
        let timer = {
            let (stop, deadline) = (stop.clone(), deadline.clone());
            async move {
                stop.run_until_cancelled(tokio::time::sleep(length)).await;
                stop.cancel();
                tokio::time::sleep(settle).await;
                deadline.cancel();
            }
        };
        Self {
            env: Environment {
                events: EventLog::new(machine.clock.clone()),
                nodes: Balancer::new(nodes),
                machine,
                deadline,
            },
            users: Users::default(),
            outbound: None,
            publishers: JoinSet::new(),
            stop_publishing: stop,
            subscribers: JoinSet::new(),
            stop_reading: CancellationToken::new(),
            _timer: AbortOnDropHandle::new(tokio::spawn(timer)),
        }
    }

    /// Starts another gRPC publisher.
    pub fn publish(&mut self, topics: Vec<String>, options: PublisherOptions) {
        let n = self.publishers.len();
        let publisher = Publisher {
            name: format!("p{n}"),
            topics,
            home: n,
            options,
            env: self.env.clone(),
            stop: self.stop_publishing.clone(),
        };
        self.publishers.spawn(publisher.run());
    }

    /// Starts another subscriber. Subscribers begin on different transports and nodes.
    pub fn subscribe(&mut self, topic: &str, options: &SubscriberOptions) -> Result<()> {
        let n = self.subscribers.len();
        let subscriber = Subscriber {
            name: format!("s{n}"),
            topic: topic.parse()?,
            home: n / options.transports.len(),
            options: options.rotated(n),
            env: self.env.clone(),
            stop: self.stop_reading.clone(),
        };
        self.subscribers.spawn(subscriber.run());
        Ok(())
    }

    /// Starts another subscriber of a pattern, which has short sessions and is absent between them.
    pub fn follow(&mut self, pattern: &str, options: &SubscriberOptions) -> Result<()> {
        let n = self.subscribers.len();
        let reader = PatternReader {
            name: format!("w{n}"),
            pattern: pattern.parse()?,
            home: n,
            options: SubscriberOptions {
                session_time: |rng| Some(Duration::from_millis(1_000 + rng.below(8_000))),
                reconnect_delay: |rng| Duration::from_millis(rng.below(3_000)),
                ..options.rotated(n)
            },
            env: self.env.clone(),
            stop: self.stop_reading.clone(),
        };
        self.subscribers.spawn(reader.run());
        Ok(())
    }

    /// Sets the rules for topics that end and topics with state, and starts their clients, if any.
    pub async fn start_actions(&mut self, load: ActionLoad) -> Result<()> {
        if load.is_empty() {
            return Ok(());
        }
        let admin = Admin::new(self.env.machine.clone(), &endpoints(&self.env.nodes.all()));
        let put_rules = || Box::pin(ActionLoad::put_rules(&admin));
        wait::until("the rules for ends and state", RULE_TIMEOUT, put_rules).await?;
        let clients = load.run(self.env.clone(), self.stop_publishing.clone());
        self.subscribers.spawn(clients);
        Ok(())
    }

    /// Stops publishing, and waits for all responses and deliveries. Returns what the subscribers
    /// that never reached the head are missing.
    pub async fn finish(&mut self) -> Result<Vec<String>> {
        self.users.finish().await;
        self.stop_publishing.cancel();
        while let Some(ended) = self.publishers.join_next().await {
            ended?.context("a publisher")?;
        }
        self.stop_reading.cancel();
        let mut behind = Vec::new();
        while let Some(ended) = self.subscribers.join_next().await {
            behind.extend(ended?.err().map(|lack| format!("{lack:#}")));
        }
        if let Some(outbound) = self.outbound.take() {
            behind.extend(outbound.finish().await.err().map(|why| format!("{why:#}")));
        }
        Ok(behind)
    }
}

/// Waits until every replica has applied what was acked in the `durable` topics, and records what
/// the nodes hold. Returns the number of replicas per shard.
pub async fn record_replicas(events: &EventLog, node: &Node, durable: &[String]) -> Result<usize> {
    let connector = machine::current().connector;
    let dump = || async {
        let replicas = Replicas::dump(&connector, &node.grpc).await?;
        replicas.ensure_applied(events, durable)?;
        anyhow::Ok(replicas)
    };
    let name = "every replica to catch up";
    let replicas = wait::until_every(name, APPLY_TIMEOUT, DUMP_INTERVAL, dump).await?;
    replicas.record(events);
    Ok(replicas.per_shard)
}
