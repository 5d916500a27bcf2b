//! Measures when topics are served. Through every node, a client publishes to one topic of each shard
//! and reads its head. On every node, a subscriber of each topic starts, and moves when it is told to.
//!
//! The requests are also recorded for [`porcupine`](crate::porcupine).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::{Event, Machine, RuleLayer, Since, SubscribeOptions, Subscriber, Transport};
use fanfare_host::{Connector, Stream};
use fanfare_workload::wire::http::{HttpResponse, encode, open_over};
use fanfare_workload::{Node, shard_of};
use futures_util::future::{BoxFuture, FutureExt as _, join, join_all, try_join_all};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::client::{connector, machine, node};
use crate::clock::now;
use crate::place::Place;
use crate::porcupine::{self, History};
use crate::world::{Running, World};

/// The pause between the requests of one client.
const INTERVAL: Duration = Duration::from_millis(400);
/// A request that takes longer has failed. The node's own limit is a second shorter.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// A longer time without a success is an outage.
const MAX_GAP: Duration = Duration::from_secs(2);

/// What succeeds from time to time. Nodes and shards are given by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Service {
    /// Some ready node acknowledges a publish, and tells the head.
    SomeNode { shard: usize },
    /// This node does so, or is not ready.
    Node { shard: usize, node: usize },
    /// The subscriber that has started on the node `home` receives a message.
    Subscriber { shard: usize, home: usize },
}

struct Shared {
    places: Vec<Arc<Place>>,
    /// One topic for each shard.
    topics: Vec<String>,
    successes: Mutex<BTreeMap<Service, Vec<Duration>>>,
    history: History,
    stop: CancellationToken,
}

/// The running clients.
pub struct Probes {
    shared: Arc<Shared>,
    running: Running<Result<()>>,
}

impl Probes {
    /// Starts the clients, and waits until each of them has succeeded.
    pub fn begin(world: &mut World) -> Result<Self> {
        let pattern = format!("{}*", porcupine::PREFIX).parse()?;
        let rule = RuleLayer {
            retain_count: Some(1_000_000),
            dedup_age: Some(Duration::from_secs(3_600)),
            ..RuleLayer::default()
        };
        world.administer(0, async move |admin| {
            admin.put_rule(&pattern, &rule).await?;
            admin.await_rules().await
        })?;
        let shards = world.plan.shards;
        let names = (0..).map(|n| format!("{}{n}", porcupine::PREFIX));
        let topic_of = |shard| names.clone().find(|name| shard_of(name, shards) == shard);
        let shared = Arc::new(Shared {
            places: world.places.clone(),
            topics: (0..shards).filter_map(topic_of).collect(),
            successes: Mutex::default(),
            history: History::default(),
            stop: CancellationToken::new(),
        });
        let running = world.begin("probes", Arc::clone(&shared).run(world.plan.seed));
        let services = shared.topics.len() * (1 + 2 * shared.places.len());
        world.until("all probes", |_| shared.successes.lock().len() == services)?;
        Ok(Self { shared, running })
    }

    /// Returns how long after `from` the last outage of a service ended, or `None` if one lasts at `to`.
    pub fn recovery(&self, service: Service, from: Duration, to: Duration) -> Option<Duration> {
        let successes = self.shared.successes.lock();
        let all = successes.get(&service).into_iter().flatten();
        let (mut last, mut recovered) = (from, from);
        for &at in all.filter(|at| (from..=to).contains(*at)) {
            if at - last > MAX_GAP {
                recovered = at;
            }
            last = at;
        }
        (to - last <= MAX_GAP).then(|| recovered - from)
    }

    /// Stops the clients once the outcome of each publish is known, and checks their history.
    pub fn finish(self, world: &mut World) -> Result<()> {
        world.until("enough operations", |_| {
            self.shared.history.is_long_enough()
        })?;
        self.shared.stop.cancel();
        world.finish("the probes", &self.running, Duration::from_secs(60))??;
        self.shared.history.check()
    }
}

impl Shared {
    async fn run(self: Arc<Self>, seed: u64) -> Result<()> {
        let shards = 0..self.topics.len();
        let pairs = || {
            let of_shard = |shard| (0..self.places.len()).map(move |node| (shard, node));
            shards.clone().flat_map(of_shard)
        };
        let callers = join_all(pairs().map(|(shard, node)| self.call(shard, node)));
        let subscribers = pairs().map(|(shard, home)| self.subscribe(shard, home, seed));
        let watchers = join(try_join_all(subscribers), self.excuse_unready_nodes());
        let ((), watched) = join(callers.map(drop), watchers).await;
        watched.0?;
        for topic in &self.topics {
            while self.read_log(topic).await.is_err() {
                sleep(INTERVAL).await;
            }
        }
        Ok(())
    }

    fn note(&self, service: Service) {
        let mut successes = self.successes.lock();
        successes.entry(service).or_default().push(now());
    }

    async fn excuse_unready_nodes(&self) {
        while !self.stop.is_cancelled() {
            for node in (0..self.places.len()).filter(|at| !self.places[*at].is_ready()) {
                (0..self.topics.len()).for_each(|shard| self.note(Service::Node { shard, node }));
            }
            sleep(INTERVAL).await;
        }
    }

    async fn call(&self, shard: usize, node: usize) {
        let topic = &self.topics[shard];
        for count in (0_u64..).take_while(|_| !self.stop.is_cancelled()) {
            let is_acked = self.publish(topic, node, &format!("{node}-{count}")).await;
            let is_served = is_acked && self.read_head(topic, node).await.is_ok();
            if is_served && self.places[node].is_ready() {
                self.note(Service::SomeNode { shard });
                self.note(Service::Node { shard, node });
            }
            sleep(INTERVAL).await;
        }
    }

    /// Repeats a publish with its key until the outcome is known. Returns whether it was acknowledged.
    async fn publish(&self, topic: &str, node: usize, data: &str) -> bool {
        let (path, began) = (format!("/v1/publish?topic={topic}&timeout=2"), now());
        let mut is_first = true;
        loop {
            let response = self.request(node, &path, Some(data)).await;
            let body = response.unwrap_or_default();
            let is_acked = body["position"].is_string() && body["code"].is_null();
            // The refusal of a later attempt says nothing about the earlier ones.
            if is_acked || (is_first && body["outcome"] == "not_placed") {
                let operation = match is_acked {
                    true => json!({"outcome": "done", "position": body["position"], "data": data}),
                    false => json!({"outcome": "refused", "data": data}),
                };
                self.history.add("publish", topic, node, began, operation);
                return is_acked;
            }
            is_first = false;
            sleep(INTERVAL).await;
        }
    }

    async fn read_head(&self, topic: &str, node: usize) -> Result<String> {
        let (path, began) = (format!("/v1/poll?topic={topic}&from=latest"), now());
        let body = self.request(node, &path, None).await?;
        let head = body["topics"][topic]["head"].as_str().context("no head")?;
        let operation = json!({"outcome": "done", "position": head});
        self.history.add("head", topic, node, began, operation);
        Ok(head.to_owned())
    }

    async fn read_log(&self, topic: &str) -> Result<()> {
        let (head, began) = (self.read_head(topic, 0).await?, now());
        let start = format!("/v1/poll?topic={topic}&from=earliest&min_position={head}");
        let (mut path, mut items) = (start.clone(), Vec::<Value>::new());
        while items.last().is_none_or(|item| item["position"] != head) {
            let body = self.request(0, &path, None).await?;
            let page = body["items"].as_array().context("no items")?;
            ensure!(!page.is_empty() || body["more"] == true, "the log ends");
            items.extend(page.iter().cloned());
            let cursor = body["cursor"].as_str().context("no cursor")?;
            path = format!("{start}&cursor={}", encode(cursor));
        }
        let operation = json!({"outcome": "done", "position": head, "items": items});
        self.history.add("log", topic, 0, began, operation);
        Ok(())
    }

    /// Sends a POST if there is `data`, which is also its key, and otherwise a GET.
    async fn request(&self, at: usize, path: &str, data: Option<&str>) -> Result<Value> {
        let edge = node(&self.places[at].name).edge;
        let (method, headers) = match data {
            Some(key) => {
                let headers = vec![("content-type", "text/plain"), ("idempotency-key", key)];
                ("POST", headers)
            }
            None => ("GET", Vec::new()),
        };
        let body = data.unwrap_or_default().to_owned().into();
        let exchange = async {
            let stream = connector().connect(&edge).await?;
            let response = open_over(stream, &edge, method.parse()?, path, &headers, body).await?;
            HttpResponse::read(response).await?.json()
        };
        timeout(REQUEST_TIMEOUT, exchange).await?
    }

    async fn subscribe(&self, shard: usize, home: usize, seed: u64) -> Result<()> {
        use Transport::{Grpc, LongPoll, Sse, Tail, Ws};
        let mut nodes: Vec<Node> = self.places.iter().map(|place| node(&place.name)).collect();
        nodes.rotate_left(home);
        let own_seed = seed + (shard * nodes.len() + home) as u64;
        let options = SubscribeOptions {
            from: Since::Earliest,
            transports: vec![[Ws, Sse, Grpc, LongPoll, Tail][(own_seed % 5) as usize]],
            ..SubscribeOptions::new(vec![self.topics[shard].parse()?])
        };
        let machine = Machine {
            connector: Arc::new(ReadyNodes(self.places.clone())),
            ..machine(own_seed)
        };
        let endpoints = fanfare_workload::endpoints(&nodes);
        let mut subscriber = Subscriber::new(machine, endpoints, options);
        while let Some(event) = self.stop.run_until_cancelled(subscriber.next()).await {
            match event? {
                Event::Message(_) => self.note(Service::Subscriber { shard, home }),
                Event::Resuming { why, after } => {
                    tracing::info!(shard, home, ?why, ?after, "a probe's subscriber moves");
                }
                Event::Attached(_) => {}
                event @ (Event::Gap(_) | Event::TopicEnded(_)) => bail!("unexpected: {event:?}"),
            }
        }
        Ok(())
    }
}

/// Connects only to ready nodes, as a load balancer does.
struct ReadyNodes(Vec<Arc<Place>>);

impl Connector for ReadyNodes {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let is_meant = |place: &&Arc<Place>| address.split(':').next() == Some(&place.name);
        match self.0.iter().find(is_meant) {
            Some(place) if place.is_ready() => connector().connect(address),
            Some(_) | None => async { Err(io::ErrorKind::ConnectionRefused.into()) }.boxed(),
        }
    }
}
