//! Clients that send at a given rate, whatever becomes of their earlier requests, and never retry.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::request::{Credential, Request, Tally, random_topic};
use super::wire::{Failure, Http, RESPONSE_TIMEOUT, open_socket};
use crate::clock::now;

/// Messages a second on one WebSocket. It is low enough that flow control rarely slows the sender.
const SOCKET_RATE: f64 = 50.0;

/// Requests of one shape that arrive at random times.
#[derive(Clone, Copy, Debug)]
pub struct Steady {
    pub request: Request,
    /// The mean number of requests a second.
    pub rate: f64,
    /// The number of subjects that send them. With 0, the backend does.
    pub subjects: u32,
    /// Whether single messages are sent on WebSockets instead of HTTP.
    pub on_sockets: bool,
}

/// Returns the time until the next arrival in a Poisson process.
fn gap(rate: f64) -> Duration {
    Duration::from_secs_f64(-(1.0 - rand::random::<f64>()).ln() / rate)
}

impl Steady {
    /// Sends requests to `nodes` until the time `end`, and waits for their responses.
    pub async fn run(self, nodes: Vec<usize>, end: Duration, tally: Tally) {
        if !self.on_sockets {
            return self.send_requests(&nodes, end, tally).await;
        }
        let sockets = (self.rate / SOCKET_RATE).ceil();
        let publisher = |(n, &node)| {
            let (rate, tally) = (self.rate / sockets, tally.clone());
            tokio::spawn(async move {
                let share = Self { rate, ..self };
                if let Err(failure) = share.send_frames(n, node, end, &tally).await {
                    tally.errors.add(&failure);
                }
            })
        };
        join_all((0..sockets as u32).zip(nodes.iter().cycle()).map(publisher)).await;
    }

    fn credential(&self, n: u32) -> Credential {
        n.checked_rem(self.subjects)
            .map_or(Credential::Shared, Credential::Own)
    }

    /// Opens another connection whenever a sender has no idle one.
    async fn send_requests(self, nodes: &[usize], end: Duration, tally: Tally) {
        let senders = self.subjects.max(1) * nodes.len() as u32;
        let mut idle: BTreeMap<u32, Vec<Http>> = BTreeMap::new();
        let (mut requests, mut due) = (JoinSet::new(), now());
        while due < end {
            sleep(due.saturating_sub(now())).await;
            while let Some(Ok((sender, http))) = requests.try_join_next() {
                idle.entry(sender).or_default().push(http);
            }
            let sender = rand::random_range(0..senders);
            let mut http = idle.entry(sender).or_default().pop().unwrap_or_else(|| {
                let credential = self.credential(sender / nodes.len() as u32);
                let node = nodes[sender as usize % nodes.len()];
                self.request.client(node, credential)
            });
            let tally = tally.clone();
            requests.spawn(async move {
                self.request.send(&mut http, &tally).await;
                (sender, http)
            });
            due += gap(self.rate);
        }
        requests.join_all().await;
    }

    async fn send_frames(
        self,
        n: u32,
        node: usize,
        end: Duration,
        tally: &Tally,
    ) -> Result<(), Failure> {
        let mut socket = timeout(RESPONSE_TIMEOUT, open_socket(node, "")).await??;
        let hello = json!({ "type": "hello", "token": self.credential(n).token() });
        socket.send(&hello).await?;
        let data = "x".repeat(self.request.payload);
        let (mut unanswered, mut id, mut due) = (BTreeMap::new(), 0_u64, now());
        while due < end || !unanswered.is_empty() {
            let wait = match due < end {
                true => due.saturating_sub(now()),
                false => RESPONSE_TIMEOUT,
            };
            let frame = match timeout(wait, socket.frame()).await {
                Err(_) if due < end => {
                    id += 1;
                    unanswered.insert(id, now());
                    let topic = random_topic();
                    let frame =
                        json!({ "type": "publish", "id": id, "topic": topic, "data": data });
                    socket.send(&frame).await?;
                    due += gap(self.rate);
                    continue;
                }
                frame => frame??,
            };
            let sent = frame["id"].as_u64().and_then(|id| unanswered.remove(&id));
            match (frame["type"].as_str(), sent) {
                (Some("ack"), Some(sent)) => tally.add(1, 1, now() - sent),
                (_, Some(sent)) => {
                    tally.add(1, 0, now() - sent);
                    tally.errors.add(&Failure::from_json(&frame));
                }
                (Some("error" | "disconnect"), None) => return Err(Failure::from_json(&frame)),
                _ => {}
            }
        }
        Ok(())
    }
}
