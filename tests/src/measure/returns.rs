//! Kills a node so that all of its subscribers reconnect to the other two at once. Measures the
//! time and the cost to those nodes, and verifies that every message is delivered exactly once.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_host::{Connector, TcpConnector, TlsConnector};
use hdrhistogram::Histogram;
use serde_json::Value;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::proc;
use crate::certificates::Certificates;
use crate::process::Processes;
use crate::wait;
use crate::wire::http;
use crate::wire::ws::{Ws, WsEvent};

const TOPICS: usize = 100;
const SHARDS: u32 = 16;
/// Subscribers that open their first session at the same time.
const AT_ONCE: usize = 64;
/// The maximum delay before a retry. Each subscriber picks its own at random, as clients do.
const PAUSE: Duration = Duration::from_secs(1);
const SOON: Duration = Duration::from_secs(300);
/// How long messages are published before the kill, and after the last subscriber has reconnected.
const SOME: Duration = Duration::from_secs(3);

/// Subscribers that all lose their node at once and resume on the others with their cursors.
#[derive(Clone, Debug, clap::Args)]
pub struct ReturnsPlan {
    /// Subscribers, each of one of 100 topics.
    #[arg(long, default_value_t = 10_000)]
    pub subscribers: usize,
    /// Messages per second across all topics, throughout the run.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub rate: u32,
    /// Connect them over TLS.
    #[arg(long)]
    pub tls: bool,
}

/// What all subscribers share.
struct World {
    connector: Arc<dyn Connector>,
    /// The nodes' addresses as they appear in `Host`. The first node is killed.
    edges: Vec<String>,
    tls: bool,
    /// The number of subscribers that have connected, and that have reconnected.
    opened: AtomicUsize,
    back: AtomicUsize,
    /// Offsets of the last messages, once nothing more is published.
    heads: watch::Receiver<Option<Arc<[u64]>>>,
}

/// The result for one subscriber.
struct Returned {
    /// The time from the start of the successful attempt to its response.
    resumed: Duration,
    /// When that response arrived.
    back: Instant,
    messages: u64,
    /// Messages that were reported as a gap.
    missed: u64,
}

/// A subscriber's position.
struct Place {
    cursor: String,
    offset: u64,
    messages: u64,
    missed: u64,
}

fn offset(position: &Value) -> Result<u64> {
    let position = position.as_str().context("no position")?;
    let (_, offset) = position.split_once('-').context("no offset")?;
    Ok(offset.parse()?)
}

impl Place {
    /// Verifies that each item is the next message, or a gap that accounts for the missing ones.
    fn hear(&mut self, frame: &Value) -> Result<()> {
        match frame["type"].as_str() {
            Some("items") => {
                for item in frame["items"].as_array().context("no items")? {
                    let at = match item["type"].as_str() {
                        Some("gap") => {
                            let to = offset(&item["to"])?;
                            self.missed += to.saturating_sub(self.offset);
                            to
                        }
                        _ => {
                            let at = offset(&item["position"])?;
                            let next = self.offset + 1;
                            ensure!(at == next, "message {at} came where {next} was due");
                            self.messages += 1;
                            at
                        }
                    };
                    self.offset = at;
                }
            }
            Some("gap") => {
                let to = offset(&frame["to"])?;
                self.missed += to.saturating_sub(self.offset);
                self.offset = to;
            }
            _ => {}
        }
        if let Some(cursor) = frame["cursor"].as_str() {
            cursor.clone_into(&mut self.cursor);
        }
        Ok(())
    }
}

impl World {
    async fn attempt(&self, edge: &str, query: &str) -> Result<(Ws, Value)> {
        let scheme = if self.tls { "https://" } else { "" };
        let stream = self.connector.connect(&format!("{scheme}{edge}")).await?;
        let mut ws = Ws::over(stream, edge, query).await?;
        loop {
            let frame = ws.frame().await?;
            if frame["type"] == "subscribed" {
                return Ok((ws, frame));
            }
        }
    }

    /// One subscriber, from its first session to the last message of its topic.
    async fn subscribe(self: Arc<Self>, n: usize, begin: Arc<Semaphore>) -> Result<Returned> {
        let topic = n % TOPICS;
        let turn = begin.acquire().await?;
        let query = format!("topic=returns.{topic}");
        let first = || self.attempt(&self.edges[0], &query);
        let (mut ws, frame) = wait::until("a session", SOON, first).await?;
        drop(turn);
        self.opened.fetch_add(1, Ordering::Relaxed);
        let mut place = Place {
            cursor: frame["cursor"].as_str().context("no cursor")?.to_owned(),
            offset: offset(&frame["head"])?,
            messages: 0,
            missed: 0,
        };
        while let WsEvent::Frame(frame) = next(&mut ws).await? {
            place.hear(&frame)?;
        }
        drop(ws);
        let (mut ws, resumed) = self.come_back(n, topic, &place.cursor).await;
        let back = Instant::now();
        self.back.fetch_add(1, Ordering::Relaxed);
        let mut heads = self.heads.clone();
        loop {
            let head = heads.borrow().as_ref().map(|heads| heads[topic]);
            if head.is_some_and(|head| place.offset >= head) {
                break;
            }
            tokio::select! {
                heard = next(&mut ws) => match heard? {
                    WsEvent::Frame(frame) => place.hear(&frame)?,
                    ended => bail!("ended again: {ended:?}"),
                },
                changed = heads.changed(), if head.is_none() => changed?,
            }
        }
        Ok(Returned {
            resumed,
            back,
            messages: place.messages,
            missed: place.missed,
        })
    }

    /// Tries the other nodes in turn until one responds.
    async fn come_back(&self, n: usize, topic: usize, cursor: &str) -> (Ws, Duration) {
        let query = format!("topic=returns.{topic}&cursor={cursor}");
        let others = &self.edges[1..];
        for attempt in n.. {
            sleep(PAUSE.mul_f64(rand::random())).await;
            let began = Instant::now();
            if let Ok((ws, _)) = self.attempt(&others[attempt % others.len()], &query).await {
                return (ws, began.elapsed());
            }
        }
        unreachable!("it tries again for as long as it is let")
    }
}

/// Waits until `have` counts all subscribers.
async fn all(subscribers: &mut JoinSet<Result<Returned>>, have: &AtomicUsize) -> Result<()> {
    let wanted = subscribers.len();
    let arrive = wait::until("all subscribers", SOON, || async {
        let have = have.load(Ordering::Relaxed);
        ensure!(have == wanted, "{have} of {wanted}");
        Ok(())
    });
    tokio::select! { biased;
        Some(ended) = subscribers.join_next() => bail!("a subscriber has ended: {:?}", ended?.err()),
        arrived = arrive => arrived,
    }
}

/// The next frame, or the end.
async fn next(ws: &mut Ws) -> Result<WsEvent> {
    loop {
        match ws.hear().await? {
            WsEvent::Ping => {}
            heard => return Ok(heard),
        }
    }
}

/// Publishes to a topic until stopped, and returns the offset of its last message.
async fn publish(
    edge: String,
    topic: usize,
    every: Duration,
    stop: watch::Receiver<bool>,
) -> Result<u64> {
    let mut tick = tokio::time::interval(every);
    loop {
        tick.tick().await;
        let position = http::publish(&edge, &format!("returns.{topic}"), "news").await?;
        if *stop.borrow() {
            return offset(&Value::from(position));
        }
    }
}

/// Samples these processes ten times per second and records the highest memory use of any of them.
async fn peak(pids: Vec<u32>, most: Arc<AtomicUsize>) {
    loop {
        for pid in &pids {
            let resident = proc::resident(*pid).unwrap_or(0);
            most.fetch_max(usize::try_from(resident).unwrap_or(0), Ordering::Relaxed);
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn start(dir: &Path, tls: bool) -> Result<(Processes, Arc<dyn Connector>)> {
    let plain: Arc<dyn Connector> = Arc::new(TcpConnector);
    if !tls {
        return Ok((Processes::start(3, dir, SHARDS).await?, plain));
    }
    let certificates = Certificates::make(&dir.join("certs"), &["n1", "n2", "n3"])?;
    let cluster = Processes::prepared(3, dir, |node| {
        for (name, path) in certificates.port("EDGE", &node.name) {
            node.env(&name, &path);
        }
        // The publishers use cleartext.
        node.env("FANFARE_EDGE__CLEARTEXT", Path::new("true"));
    })?;
    cluster.init(SHARDS).await?;
    cluster.ready().await?;
    let ca = std::fs::read_to_string(certificates.ca())?;
    Ok((cluster, Arc::new(TlsConnector::trusting(plain, &ca)?)))
}

/// Runs the measurement and returns its report.
pub async fn returns(plan: &ReturnsPlan) -> Result<String> {
    proc::room_for(plan.subscribers)?;
    let dir = tempfile::tempdir()?;
    let (mut cluster, connector) = start(dir.path(), plan.tls).await?;
    let edges: Vec<String> = cluster.nodes.iter().map(|n| n.node.edge.clone()).collect();
    let (stop, stopped) = watch::channel(false);
    let every = Duration::from_secs(1) * u32::try_from(TOPICS)? / plan.rate;
    let publish = |topic| publish(edges[1].clone(), topic, every, stopped.clone());
    let publishers: Vec<_> = (0..TOPICS)
        .map(|topic| tokio::spawn(publish(topic)))
        .collect();
    let (tell, heads) = watch::channel(None);
    let world = Arc::new(World {
        connector,
        edges,
        tls: plan.tls,
        opened: AtomicUsize::new(0),
        back: AtomicUsize::new(0),
        heads,
    });
    let begin = Arc::new(Semaphore::new(AT_ONCE));
    let mut subscribers = JoinSet::new();
    for n in 0..plan.subscribers {
        subscribers.spawn(Arc::clone(&world).subscribe(n, Arc::clone(&begin)));
    }
    all(&mut subscribers, &world.opened).await?;
    // Let every subscriber receive some messages first.
    sleep(SOME).await;

    let others = cluster.nodes[1..].iter().map(|node| node.pid());
    let others: Vec<u32> = others
        .map(|pid| pid.context("not running"))
        .collect::<Result<_>>()?;
    let before = others.iter().map(|pid| proc::resident(*pid));
    let before = before.collect::<Result<Vec<_>>>()?.into_iter().max();
    let most = Arc::new(AtomicUsize::new(0));
    let looks = tokio::spawn(peak(others, Arc::clone(&most)));
    let killed = Instant::now();
    cluster.nodes[0].kill()?;
    all(&mut subscribers, &world.back).await?;
    sleep(SOME).await;
    stop.send(true)?;
    let mut last = Vec::new();
    for publisher in publishers {
        last.push(publisher.await??);
    }
    tell.send(Some(last.into()))?;

    let mut resumes = Histogram::<u64>::new(3)?;
    let (mut last, mut messages, mut missed, mut losers) = (Duration::ZERO, 0, 0, 0);
    while let Some(ended) = subscribers.join_next().await {
        let returned = ended??;
        resumes.record(u64::try_from(returned.resumed.as_micros())?)?;
        last = last.max(returned.back.duration_since(killed));
        messages += returned.messages;
        missed += returned.missed;
        losers += usize::from(returned.missed > 0);
    }
    looks.abort();
    let mib = |bytes: usize| bytes as f64 / 1_048_576.0;
    let at = |part: f64| resumes.value_at_quantile(part) as f64 / 1_000.0;
    Ok(format!(
        "{} subscribers{} lost their node and came back to two others: the last after {last:.1?}, a resume p50 {:.1} ms, p99 {:.1} ms\n\
         memory of one of these: {:.0} MiB before, {:.0} MiB at most\n\
         {messages} messages received, each once and in order; {losers} subscribers missed {missed}",
        plan.subscribers,
        if plan.tls { " over TLS" } else { "" },
        at(0.5),
        at(0.99),
        mib(usize::try_from(before.unwrap_or(0))?),
        mib(most.load(Ordering::Relaxed)),
    ))
}
