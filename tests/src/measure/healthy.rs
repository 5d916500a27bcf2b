//! Well-behaved subscribers, used to measure delivery latency while other clients misbehave.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde_json::json;
use tokio::task::JoinSet;

use crate::wait;
use crate::wire::ws::{Ws, WsEvent};

const SOON: Duration = Duration::from_secs(60);

/// The subscribers and their delivery latencies.
pub(super) struct Healthy {
    edge: String,
    began: Instant,
    took: Arc<Mutex<Histogram<u64>>>,
    readers: JoinSet<Result<()>>,
}

impl Healthy {
    pub(super) async fn open(edge: &str, count: usize) -> Result<Self> {
        let began = Instant::now();
        let took = Arc::new(Mutex::new(Histogram::new(3)?));
        let mut readers = JoinSet::new();
        for _ in 0..count {
            let mut ws = Ws::open(edge, "topic=healthy").await?;
            while ws.frame().await?["type"] != "subscribed" {}
            readers.spawn(read(ws, began, Arc::clone(&took)));
        }
        Ok(Self {
            edge: edge.to_owned(),
            began,
            took,
            readers,
        })
    }

    /// Publishes for `seconds` and returns the latency of each delivery, in µs.
    pub(super) async fn measure(&mut self, rate: u32, seconds: u64) -> Result<Histogram<u64>> {
        let took = Arc::clone(&self.took);
        let all = || took.lock();
        all().reset();
        // Use a new connection, because an idle one would miss its pings between measurements.
        let mut publisher = Ws::open(&self.edge, "").await?;
        publisher.send(&json!({ "type": "hello" })).await?;
        ensure!(publisher.frame().await?["type"] == "welcome");
        let count = u64::from(rate) * seconds;
        let mut tick = tokio::time::interval(Duration::from_secs(1) / rate.max(1));
        for id in 1..=count {
            tick.tick().await;
            let sent = u64::try_from(self.began.elapsed().as_micros())?;
            let draft = json!({ "type": "publish", "id": id, "topic": "healthy", "data": sent });
            publisher.send(&draft).await?;
            let answer = publisher.frame().await?;
            ensure!(answer["type"] == "ack", "{answer}");
        }
        let wanted = count * u64::try_from(self.readers.len())?;
        wait::until("all deliveries", SOON, || {
            let have = all().len();
            async move {
                ensure!(have == wanted, "{have} of {wanted}");
                Ok(())
            }
        })
        .await?;
        ensure!(self.readers.try_join_next().is_none(), "a reader has ended");
        let all = all().clone();
        Ok(all)
    }
}

async fn read(mut ws: Ws, began: Instant, took: Arc<Mutex<Histogram<u64>>>) -> Result<()> {
    loop {
        let frame = match ws.hear().await? {
            WsEvent::Frame(frame) => frame,
            WsEvent::Ping => continue,
            ended @ (WsEvent::Closed { .. } | WsEvent::Cut) => bail!("ended: {ended:?}"),
        };
        let now = u64::try_from(began.elapsed().as_micros())?;
        let items = frame["items"].as_array().map_or(&[][..], Vec::as_slice);
        for sent in items.iter().filter_map(|item| item["data"].as_u64()) {
            let mut took = took.lock();
            took.record(now.saturating_sub(sent).max(1))?;
        }
    }
}
