//! The quiet user, who has its own token and prefix. It publishes a few messages a second through all
//! nodes, and receives them through one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_workload::wire::ws::Ws;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::percentile;
use super::wire::{Http, open_socket, payloads, token};
use crate::clock::now;

/// The number is prime, so that each topic is published through each node.
const TOPICS: usize = 13;
/// A single message costs far more than one of a batch, so a higher rate would be a load of its own.
const INTERVAL: Duration = Duration::from_millis(100);

struct Message {
    sent: Duration,
    /// The time of the ack, or the error code.
    acked: Result<Duration, String>,
    delivered: Option<Duration>,
}

type Messages = Arc<Mutex<Vec<Message>>>;

/// A running quiet user. Dropping it stops it.
pub struct QuietUser {
    messages: Messages,
    _tasks: JoinSet<()>,
}

/// How the quiet user was served. A message's time ends when it has been both acked and delivered.
#[derive(Debug)]
pub struct Service {
    pub p50: Duration,
    pub p90: Duration,
    pub errors: BTreeMap<String, u32>,
}

impl QuietUser {
    /// Subscribes, and starts publishing through these nodes.
    pub async fn start(nodes: &'static [usize]) -> Result<Self> {
        let token = token("quiet", "t.quiet.>");
        let topics: String = (0..TOPICS).map(|n| format!("&topic=t.quiet.{n}")).collect();
        let mut socket = open_socket(nodes[0], &format!("token={token}{topics}")).await?;
        for _ in 0..TOPICS {
            while socket.frame().await?["type"] != "subscribed" {}
        }
        let (messages, mut tasks) = (Messages::default(), JoinSet::new());
        tasks.spawn(receive(socket, messages.clone()));
        tasks.spawn(publish(nodes, token, messages.clone()));
        Ok(Self {
            messages,
            _tasks: tasks,
        })
    }

    /// Returns the results of the messages that were sent during `period`.
    pub fn during(&self, period: Range<Duration>) -> Service {
        let (mut times, mut errors) = (Vec::new(), BTreeMap::new());
        let messages = self.messages.lock();
        for message in messages.iter().filter(|one| period.contains(&one.sent)) {
            let code = match (&message.acked, message.delivered) {
                (Ok(acked), Some(delivered)) => {
                    times.push(delivered.max(*acked) - message.sent);
                    continue;
                }
                (Ok(_), None) => "not_delivered",
                (Err(code), _) => code.as_str(),
            };
            times.push(Duration::MAX);
            *errors.entry(code.to_owned()).or_default() += 1;
        }
        Service {
            p50: percentile(times.clone(), 50),
            p90: percentile(times, 90),
            errors,
        }
    }
}

async fn receive(mut socket: Ws, messages: Messages) {
    while let Ok(frame) = socket.frame().await {
        for n in payloads(&frame).filter_map(|text| text.parse::<usize>().ok()) {
            tracing::debug!(n, "the quiet user has a message");
            messages.lock()[n].delivered = Some(now());
        }
    }
}

/// Publishes on a schedule, so that a slow response does not reduce the number of slow samples.
async fn publish(nodes: &[usize], token: String, messages: Messages) {
    let mut idle: BTreeMap<usize, Vec<Http>> = BTreeMap::new();
    let mut requests = JoinSet::new();
    for (n, &node) in nodes.iter().cycle().enumerate() {
        while let Some(Ok((node, http))) = requests.try_join_next() {
            idle.entry(node).or_default().push(http);
        }
        let http = idle.entry(node).or_default().pop();
        let mut http = http.unwrap_or_else(|| Http::new(node, &token, "text/plain"));
        let (messages, sent) = (messages.clone(), now());
        messages.lock().push(Message {
            sent,
            acked: Err("no_response".to_owned()),
            delivered: None,
        });
        requests.spawn(async move {
            let what = format!("POST /v1/publish?topic=t.quiet.{}", n % TOPICS);
            let result = http.request(&what, &n.to_string()).await;
            tracing::debug!(n, node, took = ?(now() - sent), "the quiet user has a response");
            messages.lock()[n].acked = result.map(|_| now()).map_err(|failure| failure.code);
            (node, http)
        });
        sleep(INTERVAL).await;
    }
}
