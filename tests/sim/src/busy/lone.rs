//! A publisher and a subscriber that send one message at a time, and trace its way through the nodes.

use anyhow::{Result, anyhow};
use fanfare_workload::wire::ws::Ws;

use super::wire::{Http, open_socket, payloads, token};
pub use crate::cpu::chain::Poll;
use crate::cpu::chain::Recording;

const TOPIC: &str = "t.lone";

/// An HTTP publisher and a WebSocket subscriber of one topic.
pub struct Pair {
    publisher: Http,
    subscriber: Ws,
}

impl Pair {
    /// Connects both to `node`.
    pub async fn connect(node: usize) -> Result<Self> {
        let token = token("lone", TOPIC);
        let mut subscriber = open_socket(node, &format!("token={token}&topic={TOPIC}")).await?;
        while subscriber.frame().await?["type"] != "subscribed" {}
        Ok(Self {
            publisher: Http::new(node, &token, "text/plain"),
            subscriber,
        })
    }

    /// Publishes a message with an idempotency key, as the libraries do. Returns the polls in series from
    /// the read of the request to the write to the subscriber, or `None` if the message waited for
    /// something that it had not caused.
    pub async fn trace(&mut self, key: u32) -> Result<Option<Vec<Poll>>> {
        let recording = Recording::start();
        let what = format!("POST /v1/publish?topic={TOPIC}");
        let header = format!("Idempotency-Key: {key}\r\n");
        let publish = self.publisher.request_with(&what, &header, "x");
        let receive = async {
            while payloads(&self.subscriber.frame().await?).next().is_none() {}
            Ok(recording.chain())
        };
        let (acked, chain) = tokio::join!(biased; publish, receive);
        acked.map_err(|failure| anyhow!("the publish failed: {}", failure.code))?;
        chain
    }
}
