//! Publishers that share one token, and send batches over HTTP.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::wire::{Errors, Failure, Http, token};
use super::{NODES, percentile, setting};
use crate::clock::now;

/// The first part of a flood, in which its queue builds up.
const BURST: Duration = Duration::from_millis(2_500);
/// With this many messages in flight, the nodes are busy but have no reason to refuse any.
pub(super) const FULL_LOAD: u32 = 600;

/// A load in which each connection waits for a response before it sends again.
#[derive(Clone, Copy, Debug)]
pub struct Flood {
    connections: u32,
    /// The shortest time between two requests of a connection.
    interval: Duration,
}

/// What the publishers of a flood observed.
pub struct FloodResult {
    pub acks: u32,
    pub acks_per_second: u32,
    /// The 99th percentile of the response time, after the initial burst.
    pub p99: Duration,
}

fn batch_lines() -> u32 {
    setting("BATCH", 100)
}

impl Flood {
    /// Returns the load that measures a cluster's capacity.
    pub fn full_load() -> Self {
        Self {
            connections: FULL_LOAD.div_ceil(batch_lines()),
            interval: Duration::ZERO,
        }
    }

    /// Returns a load that offers this many messages a second, until it is delayed or refused.
    pub fn offering(rate: u32) -> Self {
        Self {
            connections: rate.div_ceil(batch_lines()),
            interval: Duration::from_secs(1),
        }
    }

    /// Sends requests for `time`, and waits for their responses.
    pub async fn run(self, time: Duration, errors: &Errors) -> FloodResult {
        let began = now();
        let publisher = |n| tokio::spawn(self.publish(n, time, errors.clone()));
        let (mut acks, mut times) = (0, Vec::new());
        for done in join_all((0..self.connections).map(publisher)).await {
            let (own_acks, own_times) = done.expect("a publisher does not panic");
            acks += own_acks;
            times.extend(own_times);
        }
        FloodResult {
            acks,
            acks_per_second: (f64::from(acks) / (now() - began).as_secs_f64()) as u32,
            p99: percentile(times, 99),
        }
    }

    /// Returns the number of acks of connection `n`, and its response times after the burst.
    async fn publish(self, n: u32, time: Duration, errors: Errors) -> (u32, Vec<Duration>) {
        let (began, node) = (now(), n as usize % NODES.len());
        let mut http = Http::new(node, &token("noisy", "t.noisy.>"), "application/x-ndjson");
        let data = "x".repeat(128);
        let line = |topic| {
            format!(
                "{}\n",
                json!({ "topic": format!("t.noisy.{topic}"), "data": data })
            )
        };
        let batch: String = (0..batch_lines()).map(line).collect();
        let (mut acks, mut times, mut tries) = (0, Vec::new(), 0);
        let mut next = began + self.interval * n / self.connections;
        while next < began + time {
            sleep(next.saturating_sub(now())).await;
            let sent = now();
            let (acked, failures) = match http.request("POST /v1/publish/batch", &batch).await {
                Ok(body) => read_results(&body),
                Err(failure) => (0, vec![failure]),
            };
            tracing::debug!(n, acked, took = ?(now() - sent), "a batch has its response");
            acks += acked;
            times.extend((sent > began + BURST).then(|| now() - sent));
            failures.iter().for_each(|failure| errors.add(failure));
            let delay = failures.first().map(|failure| failure.delay(tries));
            next = (sent + self.interval).max(now() + delay.unwrap_or_default());
            tries = if acked == 0 { tries + 1 } else { 0 };
        }
        (acks, times)
    }
}

pub(super) fn read_results(body: &str) -> (u32, Vec<Failure>) {
    let (acks, errors): (Vec<_>, Vec<_>) = body.lines().partition(|line| line.contains("\"ack\":"));
    let failure =
        |line: &str| Failure::from_json(&line.parse::<Value>().unwrap_or_default()["error"]);
    (acks.len() as u32, errors.into_iter().map(failure).collect())
}
