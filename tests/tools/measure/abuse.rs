//! Applies every kind of client abuse at once. The node must stay within its memory limit, keep
//! serving other clients, and be ready afterwards.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fanfare_bench::Phase;
use fanfare_tests::process::Process;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::{self, Ws};
use futures_util::future::BoxFuture;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::testbed::{ensure_descriptors, healthy, ms, run_bench};

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long one abusive client runs before it starts over.
const ATTEMPT_TIME: Duration = Duration::from_secs(20);

/// The memory settings for a node with 512 MiB.
const SMALL: [(&str, &str); 5] = [
    ("FANFARE_HISTORY__BUDGET", "64MiB"),
    ("FANFARE_LOG__BUDGET", "256MiB"),
    ("FANFARE_EDGE__TAIL_BYTES", "32MiB"),
    ("FANFARE_EDGE__WAITING_BYTES", "32MiB"),
    ("FANFARE_EDGE__PUBLISH_BYTES", "16MiB"),
];

/// Memory and deliveries of a small node under a mix of abusive clients.
#[derive(Clone, Debug, clap::Args)]
pub struct AbusePlan {
    /// Duration in minutes.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    pub minutes: u64,
    /// Clients of each of the kinds.
    #[arg(long, default_value_t = 40)]
    pub clients: usize,
    /// The node's memory limit in MiB; exceeding it is an error.
    #[arg(long, default_value_t = 512)]
    pub memory: u64,
}

type Abuse = fn(Arc<str>, u64) -> BoxFuture<'static, Result<()>>;

/// The kinds of abuse. Each is repeated with a different number, and is expected to end in an
/// error.
const KINDS: [(&str, Abuse); 12] = [
    ("endless request headers", |edge, _| {
        Box::pin(async move { drip(&edge, "GET /v1/ready HTTP/1.1\r\nX-Slow: ").await })
    }),
    ("missing request bodies", |edge, n| {
        Box::pin(async move {
            let length = 10_u64 << 30;
            let head = format!(
                "POST /v1/publish?topic=abuse.{n} HTTP/1.1\r\nHost: {edge}\r\nContent-Length: {length}\r\n\r\n"
            );
            drip(&edge, &head).await
        })
    }),
    ("oversized request bodies", |edge, n| {
        Box::pin(async move { publish(&edge, n, &"x".repeat(4 << 20)).await })
    }),
    ("stalled subscribers", |edge, n| {
        Box::pin(async move {
            let stream = ws::stalled(&edge, &format!("topic=stalled.{}", n % 10)).await?;
            sleep(ATTEMPT_TIME).await;
            drop(stream);
            Ok(())
        })
    }),
    ("publishes to stalled subscribers", |edge, n| {
        Box::pin(async move {
            let text = "x".repeat(32 << 10);
            http::publish(&edge, &format!("stalled.{}", n % 10), &text).await?;
            sleep(SECOND).await;
            Ok(())
        })
    }),
    ("new topic names", |edge, n| {
        Box::pin(async move { publish(&edge, n, "new").await })
    }),
    ("deeply nested JSON", |edge, _| {
        Box::pin(async move {
            let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
            let body = format!("{{\"topic\":\"deep\",\"data\":{deep}}}");
            json_post(&edge, &body).await
        })
    }),
    ("unique idempotency keys", |edge, n| {
        Box::pin(async move {
            let body =
                json!({ "topic": "keys", "data": n, "key": format!("{n}-{}", "k".repeat(100)) });
            json_post(&edge, &body.to_string()).await
        })
    }),
    ("invalid cursors", |edge, n| {
        Box::pin(async move {
            let cursor = format!("{n:x}").repeat(200);
            http::get(&edge, &format!("/v1/poll?topic=none.{n}&cursor={cursor}")).await?;
            Ok(())
        })
    }),
    ("unknown frame types", |edge, _| {
        Box::pin(async move {
            let mut ws = Ws::open(&edge, "topic=healthy").await?;
            loop {
                ws.send(&json!({ "type": "nothing" })).await?;
            }
        })
    }),
    ("HTTP/2 ping floods", |edge, _| {
        Box::pin(async move {
            let mut stream = TcpStream::connect(&*edge).await?;
            stream
                .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0")
                .await?;
            // The responses are never read.
            let pings = b"\0\0\x08\x06\0\0\0\0\0pingpong".repeat(1_000);
            loop {
                stream.write_all(&pings).await?;
            }
        })
    }),
    ("abandoned streams", |edge, n| {
        Box::pin(async move {
            let mut stream = TcpStream::connect(&*edge).await?;
            let head = format!("GET /v1/sse?topic=left.{n} HTTP/1.1\r\nHost: {edge}\r\n\r\n");
            stream.write_all(head.as_bytes()).await?;
            stream.set_zero_linger()?;
            Ok(())
        })
    }),
];

async fn drip(edge: &str, head: &str) -> Result<()> {
    let mut stream = TcpStream::connect(edge).await?;
    stream.write_all(head.as_bytes()).await?;
    loop {
        stream.write_all(b"x").await?;
        sleep(SECOND).await;
    }
}

async fn publish(edge: &str, n: u64, text: &str) -> Result<()> {
    let path = format!("/v1/publish?topic=abuse.{n}");
    http::post(edge, &path, "text/plain", text.to_owned()).await?;
    Ok(())
}

async fn json_post(edge: &str, body: &str) -> Result<()> {
    http::post(edge, "/v1/publish", "application/json", body.to_owned()).await?;
    Ok(())
}

/// Runs one abusive client forever. `next` numbers the attempts of all clients.
async fn repeat(kind: Abuse, edge: Arc<str>, next: Arc<AtomicU64>) {
    loop {
        let n = next.fetch_add(1, Ordering::Relaxed);
        // A rejected client waits briefly, to leave the node some CPU time.
        drop(timeout(ATTEMPT_TIME, kind(Arc::clone(&edge), n)).await);
        sleep(SECOND / 10).await;
    }
}

/// Runs the measurement. Fails if the node exceeds its memory limit or is not ready at the end.
pub async fn abuse(plan: &AbusePlan) -> Result<String> {
    ensure_descriptors(plan.clients * KINDS.len() * 2)?;
    let dir = tempfile::tempdir()?;
    let node = &Process::single(dir.path(), &SMALL).await?;
    let edge: Arc<str> = node.node.edge.as_str().into();
    for topic in 0..10 {
        http::publish(&edge, &format!("stalled.{topic}"), "x").await?;
    }
    let alone = run_bench(healthy(node, 20, 20, 10), |_| {}).await?;

    let mut abusers = JoinSet::new();
    let next = Arc::new(AtomicU64::new(0));
    let mut load = healthy(node, 20, 20, plan.minutes * 60);
    load.servers.extend(node.pid());
    let loaded = run_bench(load, |progress| {
        // The abuse begins once the well-behaved clients are connected, and ends with their load.
        match progress.phase {
            Phase::Measuring if abusers.is_empty() => {
                for (_, kind) in KINDS.iter().cycle().take(KINDS.len() * plan.clients) {
                    abusers.spawn(repeat(*kind, Arc::clone(&edge), Arc::clone(&next)));
                }
            }
            Phase::Settling | Phase::Reading => abusers.abort_all(),
            _ => {}
        }
    });
    let loaded = loaded.await?;
    abusers.shutdown().await;
    let left = Instant::now();
    wait::until("readiness", TIMEOUT, || async {
        http::ensure_ready(&node.ops).await?;
        http::publish(&edge, "healthy.again", "x").await
    })
    .await?;
    let (_, usage) = loaded.servers.first().context("no memory was measured")?;
    let most = usage.resident >> 20;
    ensure!(
        most <= plan.memory,
        "the node used {most} MiB, but the limit is {}",
        plan.memory
    );
    let (alone, loaded) = (alone.delivered.all.latency, loaded.delivered.all.latency);
    Ok(format!(
        "{} clients of {} kinds, {} min, {} attempts: at most {most} MiB\n\
         20 well-behaved subscribers missed nothing: p50 {:.1} ms, p99 {:.1} ms (alone {:.1} and {:.1} ms)\n\
         ready and publishing {:.1} s after the abuse ended",
        plan.clients * KINDS.len(),
        KINDS.len(),
        plan.minutes,
        next.load(Ordering::Relaxed),
        ms(loaded.p50),
        ms(loaded.p99),
        ms(alone.p50),
        ms(alone.p99),
        left.elapsed().as_secs_f64(),
    ))
}
