//! Measures response latency while other clients send their request headers at one byte per second.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use fanfare_bench::{Latency, histogram, record_latency};
use fanfare_tests::process::Process;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::testbed::{ensure_descriptors, ms};

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(60);

/// Connect and response latency while many clients send their headers at one byte per second.
#[derive(Clone, Debug, clap::Args)]
pub struct HeadersPlan {
    /// Slow clients. The node closes each after `edge.header_timeout`, and it reconnects at once.
    #[arg(long, default_value_t = 5_000)]
    pub clients: usize,
    /// Measured requests per second, each on a new connection.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub rate: u32,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..))]
    pub seconds: u64,
}

/// Runs a slow client that never completes its request.
async fn slow_client(edge: String, begin: Duration) -> Result<()> {
    let head = format!("GET /v1/ready HTTP/1.1\r\nHost: {edge}\r\nX-Slow: ");
    // Stagger the clients across each second.
    sleep(begin).await;
    loop {
        let mut stream = TcpStream::connect(&edge).await?;
        for byte in head.bytes().chain(std::iter::repeat(b'x')) {
            // The node has closed the connection.
            if stream.write_all(&[byte]).await.is_err() {
                break;
            }
            sleep(SECOND).await;
        }
    }
}

/// Returns the time from connect to response for each request, in µs.
async fn time_requests(edge: &str, plan: &HeadersPlan) -> Result<Latency> {
    let mut took = histogram();
    let mut tick = interval(SECOND / plan.rate);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let began = Instant::now();
    while began.elapsed() < SECOND * u32::try_from(plan.seconds)? {
        tick.tick().await;
        let sent = Instant::now();
        let response = wait::within("a response", TIMEOUT, http::get(edge, "/v1/ready")).await??;
        ensure!(response.status.is_success(), "{}", response.text());
        record_latency(&mut took, sent.elapsed());
    }
    Ok(Latency::of(&took))
}

/// Runs the measurement and returns its report.
pub async fn headers(plan: &HeadersPlan) -> Result<String> {
    ensure_descriptors(plan.clients)?;
    let dir = tempfile::tempdir()?;
    let node = Process::single(dir.path(), &[]).await?;
    let edge = &node.node.edge;
    // Warm up, so that the cost of the first requests is not measured.
    let warm = HeadersPlan {
        seconds: 1,
        ..plan.clone()
    };
    time_requests(edge, &warm).await?;
    let alone = time_requests(edge, plan).await?;
    let mut slow = JoinSet::new();
    for n in 0..plan.clients {
        let begin = SECOND.mul_f64(n as f64 / plan.clients as f64);
        slow.spawn(slow_client(edge.clone(), begin));
    }
    // Give all slow clients time to connect.
    sleep(2 * SECOND).await;
    let loaded = time_requests(edge, plan).await?;
    if let Some(ended) = slow.try_join_next() {
        ended??;
    }
    Ok(format!(
        "time to connect and get a response with {} clients that send one byte per second: p50 {:.1} ms, p99 {:.1} ms\n\
         alone: p50 {:.1} ms, p99 {:.1} ms",
        plan.clients,
        ms(loaded.p50),
        ms(loaded.p99),
        ms(alone.p50),
        ms(alone.p99),
    ))
}
