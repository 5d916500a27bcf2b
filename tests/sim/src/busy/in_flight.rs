//! Publishers that keep a fixed number of messages in flight. They send small batches, which cost far
//! less to simulate than single messages.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use futures_util::future::try_join_all;
use tokio::time::sleep;

use super::flood::read_results;
use super::wire::{Http, token};
use crate::clock::now;

/// The messages of a request. A larger one would also wait for its admission as a whole.
const BATCH: u32 = 16;
/// The requests that a publisher sends in a measurement. The first and the last do not count, because
/// fewer messages are in flight beside them.
const REQUESTS: u32 = 5;

/// Publishers at one node. They keep their connections between measurements.
pub struct Publishers {
    node: usize,
    topics: u32,
    connections: Vec<Http>,
}

impl Publishers {
    pub fn new(node: usize, topics: u32) -> Self {
        Self {
            node,
            topics,
            connections: Vec::new(),
        }
    }

    /// Returns the messages a second with this many in flight. The publishers start at even intervals
    /// within `spread`, because requests that arrive together would never wait for an earlier round.
    pub async fn throughput(&mut self, in_flight: u32, spread: Duration) -> Result<f64> {
        let (count, token) = (in_flight / BATCH, token("backend", ">"));
        let connect = || Http::new(self.node, &token, "application/x-ndjson");
        self.connections.resize_with(count as usize, connect);
        let publishers = self.connections.iter_mut().zip(0..).map(|(http, n)| {
            let topics = (n * BATCH..(n + 1) * BATCH).map(|line| line % self.topics);
            let line = |topic| format!("{{\"topic\":\"t.load.{topic}\",\"data\":\"x\"}}\n");
            mean_response_time(http, topics.map(line).collect(), spread * n / count)
        });
        let total: Duration = try_join_all(publishers).await?.iter().sum();
        Ok(f64::from(in_flight) / (total / count).as_secs_f64())
    }
}

async fn mean_response_time(http: &mut Http, batch: String, delay: Duration) -> Result<Duration> {
    sleep(delay).await;
    let mut times = Vec::new();
    for _ in 0..REQUESTS {
        let sent = now();
        let body = http.request("POST /v1/publish/batch", &batch).await;
        let body = body.map_err(|failure| anyhow!("a batch failed: {}", failure.code))?;
        let (acks, failures) = read_results(&body);
        ensure!(acks == BATCH, "messages failed: {failures:?}");
        times.push(now() - sent);
    }
    Ok(times[1..times.len() - 1].iter().sum::<Duration>() / (REQUESTS - 2))
}
