//! The floods. Each connection repeats its request with new names, whatever the node responds.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use tokio::task::JoinSet;

use super::client::Client;

/// The pause after a refusal. It is far shorter than the node asks for.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Flood {
    LargeMessages,
    Topics,
    RetainLast,
    EphemeralTopics,
    Keys,
    Presence,
    Patterns,
    Devices,
}

/// What all connections of a flood have sent: messages, polls, patterns or devices.
#[derive(Default)]
pub struct Counts {
    pub accepted: AtomicU64,
    pub refused: AtomicU64,
    next: AtomicU64,
}

impl Counts {
    /// Returns numbers that the flood has not used yet.
    fn numbers(&self, count: u64) -> Range<u64> {
        let first = self.next.fetch_add(count, Ordering::Relaxed);
        first..first + count
    }

    fn add(&self, accepted: usize) {
        self.accepted.fetch_add(accepted as u64, Ordering::Relaxed);
    }
}

impl Flood {
    /// Sends until the task is aborted.
    pub async fn send(self, mut client: Client, counts: Arc<Counts>) {
        let mut sessions = JoinSet::new();
        loop {
            let refused = self.request(&mut client, &counts, &mut sessions).await;
            let refused = refused.unwrap_or(1);
            if refused > 0 {
                counts.refused.fetch_add(refused as u64, Ordering::Relaxed);
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Sends one request, and returns how many of its parts were refused.
    async fn request(
        self,
        client: &mut Client,
        counts: &Counts,
        sessions: &mut JoinSet<()>,
    ) -> Result<usize> {
        let (messages, bytes) = match self {
            Self::LargeMessages => (16, 60_000),
            Self::RetainLast => (100, 4_000),
            Self::Topics | Self::EphemeralTopics | Self::Keys => (500, 1),
            Self::Presence => return join_rooms(client, counts).await,
            Self::Patterns => return follow_patterns(client, counts, sessions).await,
            Self::Devices => {
                client.register(counts.numbers(1).start).await?;
                counts.add(1);
                return Ok(0);
            }
        };
        let (data, mut lines) = ("x".repeat(bytes), String::new());
        for n in counts.numbers(messages) {
            let (topic, key) = match self {
                Self::LargeMessages => (format!("file.{}", n % 4_096), String::new()),
                Self::RetainLast => (format!("last.{n}"), String::new()),
                Self::EphemeralTopics => (format!("live.{n}"), String::new()),
                Self::Keys => ("keys".to_owned(), format!(r#","key":"{n}""#)),
                _ => (format!("doc.{n}"), String::new()),
            };
            let prefix = &client.prefix;
            lines += &format!(r#"{{"topic":"{prefix}.{topic}","data":"{data}"{key}}}"#);
            lines.push('\n');
        }
        let results = client.publish(&lines).await?;
        counts.add(results.matches(r#""ack":"#).count());
        Ok(results.matches(r#""error":"#).count())
    }
}

/// Joins 100 new rooms for five minutes, and reads their lists.
async fn join_rooms(client: &mut Client, counts: &Counts) -> Result<usize> {
    let (numbers, mut refused) = (counts.numbers(100), 0);
    for (start, parameter) in [("stay=300&", "join="), ("", "topic=$members.")] {
        let room = |n| format!("{parameter}{}.room.{n}", client.prefix);
        let rooms = Vec::from_iter(numbers.clone().map(room)).join("&");
        let query = format!("{start}{rooms}");
        if client.poll(&query).await.is_ok() {
            counts.add(1);
        } else {
            refused += 1;
        }
    }
    Ok(refused)
}

/// Opens a session with as many new patterns as it may have, and keeps it if it got any.
async fn follow_patterns(
    client: &mut Client,
    counts: &Counts,
    sessions: &mut JoinSet<()>,
) -> Result<usize> {
    const PATTERNS: usize = 4;
    let (mut ws, mut accepted) = (client.session().await?, 0);
    for n in counts.numbers(PATTERNS as u64) {
        let pattern = format!("{}.{n}.>", client.prefix);
        let frame = json!({"type": "subscribe", "id": n + 1, "pattern": pattern});
        accepted += usize::from(ws.request(&frame, "subscribed").await.is_ok());
    }
    counts.add(accepted);
    if accepted > 0 {
        // Reading responds to the node's pings.
        sessions.spawn(async move { while ws.frame().await.is_ok() {} });
    } else {
        // Refused sessions must not use up the ports of this machine.
        tokio::time::sleep(10 * PAUSE).await;
    }
    Ok(PATTERNS - accepted)
}
