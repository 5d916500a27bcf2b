//! One session of a reader, on a random transport, which records all that it receives.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_checker::{self as checker, SinceText, hash};
use fanfare_client::{Event, Message, Position, Since, SubscribeOptions, TopicName};
use tokio::time::{Instant, sleep_until};

use super::caller::Caller;
use super::draft_name;
use crate::EventLog;
use crate::subscriber::{SHORT_POLL_INTERVAL, attached_event, gap_event};
use crate::wire::session::TRANSPORTS;

/// What a session has received.
pub(super) enum Item {
    Attached,
    Message(Message),
    Gap,
    End,
}

pub(super) struct Session {
    reader: String,
    name: String,
    events: Arc<EventLog>,
    client: fanfare_client::Subscriber,
    expires: Instant,
    /// The position after which delivery continues, once the session is attached.
    pub(super) at: Option<Position>,
}

impl Session {
    /// Begins a session on the reader's current node. Sessions with the same `sub` continue each other.
    pub(super) fn open(
        reader: &Caller,
        sub: &str,
        topic: &TopicName,
        from: Since,
        lasts: Duration,
    ) -> Result<Self> {
        let (node, name) = (reader.node()?, reader.unique_name());
        let transport = TRANSPORTS[reader.below(TRANSPORTS.len() as u64) as usize];
        reader.record(checker::Event::Subscribe {
            sub: sub.to_owned(),
            session: name.clone(),
            transport: transport.to_string(),
            node: node.edge.clone(),
            topic: topic.to_string(),
            since: SinceText(from.to_string()),
        });
        let options = SubscribeOptions {
            from,
            transports: vec![transport],
            heartbeat: Duration::from_secs(5),
            poll_every: SHORT_POLL_INTERVAL,
            // The checker must see the duplicates that the library would drop.
            repeats: true,
            ..SubscribeOptions::new(vec![topic.clone()])
        };
        let (machine, endpoints) = (reader.env.machine.clone(), node.endpoints("http"));
        Ok(Self {
            reader: reader.name.clone(),
            name,
            events: Arc::clone(&reader.env.events),
            client: fanfare_client::Subscriber::new(machine, endpoints, options),
            expires: Instant::now() + lasts,
            at: None,
        })
    }

    pub(super) fn has_expired(&self) -> bool {
        Instant::now() >= self.expires
    }

    /// Returns the next item, or `None` if the session has broken or expired. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Item> {
        let event = tokio::select! { biased;
            () = sleep_until(self.expires) => return None,
            event = self.client.next() => event.ok()?,
        };
        let session = self.name.clone();
        let (observed, item) = match event {
            Event::Attached(attached) => {
                self.at = Some(attached.from.unwrap_or(attached.head));
                (attached_event(session, &attached), Item::Attached)
            }
            Event::Message(received) => {
                let (at, content) = (received.message.position, &received.message.content);
                self.at = Some(at);
                let observed = checker::Event::Message {
                    session,
                    topic: received.topic.to_string(),
                    epoch: at.epoch.0,
                    offset: at.offset.0,
                    draft: draft_name(&content.payload, content.meta.action()),
                    hash: hash(&content.payload),
                };
                (observed, Item::Message(received.message))
            }
            Event::Gap(gap) => {
                self.at = Some(gap.to);
                (gap_event(session, &gap), Item::Gap)
            }
            Event::TopicEnded(end) => {
                let observed = checker::Event::Ended {
                    session,
                    topic: end.topic.to_string(),
                    end: end.end()?.to_string(),
                };
                (observed, Item::End)
            }
            Event::Resuming { .. } => return None,
        };
        self.events.record(&self.reader, observed);
        Some(item)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let event = checker::Event::Closed {
            session: std::mem::take(&mut self.name),
            code: String::new(),
            why: String::new(),
        };
        self.events.record(&self.reader, event);
    }
}
