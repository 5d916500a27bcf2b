//! A subscriber that records what it receives. It keeps its cursor, and each session uses the next
//! node and the next transport. Some readers instead start at the latest position each time, as a
//! new subscriber.

use std::sync::Arc;
use std::time::Duration;

use fanfare_checker::{self as checker, SinceText, hash};
use fanfare_client::{
    Address, Endpoints, Event, FixedToken, Machine, Progress, Reason, ReceivedGap, ReceivedMessage,
    SubscribeOptions, Subscriber, Transport,
};
use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Since, TrimmedBy};
use fanfare_core::message::{EventName, Message};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_host::SeededRng;
use fanfare_protocol::presence::ReceivedMembers;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use crate::book::Book;
use crate::clock::{SimClock, now, true_ms};
use crate::net::SimConnector;
use crate::people::roll;
use crate::place::{EDGE, GRPC};

/// The maximum random part of a session's duration.
const LONGEST_MS: u64 = 20_000;

/// One subscriber.
pub struct Reader {
    pub name: String,
    pub topic: TopicName,
    /// The names of the nodes, which are used in turn.
    pub nodes: Vec<String>,
    pub transports: Vec<Transport>,
    /// Whether each session starts at the latest position and counts as a separate subscriber.
    pub latest: bool,
    pub seed: u64,
    pub book: Arc<Book>,
    /// Set once publishing has ended. The reader then stops at the last acknowledged message.
    pub over: watch::Receiver<bool>,
}

#[derive(Default)]
struct State {
    progress: Progress,
    processed: Option<Position>,
}

/// Creates a client's `Machine` on the calling host.
pub fn machine(seed: u64) -> Machine {
    Machine {
        clock: Arc::new(SimClock::default()),
        chance: Arc::new(SeededRng::new(seed)),
        connector: Arc::new(SimConnector),
        tasks: TaskTracker::new(),
        tokens: Arc::new(FixedToken::default()),
    }
}

/// Returns the endpoints of one node.
pub fn endpoints(node: &str) -> Endpoints {
    let read = |port| Address::read(&format!("http://{node}:{port}")).expect("an address");
    Endpoints {
        edges: vec![read(EDGE)],
        grpc: vec![read(GRPC)],
    }
}

impl Reader {
    /// Reads until the load has ended and every acknowledged message has arrived.
    pub async fn run(mut self) {
        let machine = machine(self.seed);
        let mut state = State::default();
        let mut turn = 0;
        while !self.finished(&state) {
            if self.latest {
                state = State::default();
            }
            let id = format!("{}/{turn}", self.name);
            let why = self.session(&id, turn, &machine, &mut state).await;
            let code = String::new();
            let closed = checker::Event::Closed {
                session: id,
                code,
                why,
            };
            self.book.note(&self.name, closed);
            turn += 1;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    fn finished(&self, state: &State) -> bool {
        *self.over.borrow()
            && (self.latest || self.book.acked(self.topic.as_str()) <= state.processed)
    }

    /// Runs one session, and returns the reason why it ended.
    async fn session(
        &mut self,
        id: &str,
        turn: usize,
        machine: &Machine,
        state: &mut State,
    ) -> String {
        let node = &self.nodes[turn % self.nodes.len()];
        let transport = self.transports[turn % self.transports.len()];
        let mut options = SubscribeOptions::new(vec![self.topic.clone()]);
        let cursor = state.progress.cursor().and_then(|text| text.parse().ok());
        let presented = cursor.and_then(|cursor: Cursor| cursor.get(&self.topic));
        options.from = match (state.processed, self.latest) {
            (Some(at), _) => Since::After(at),
            (None, true) => Since::Latest,
            (None, false) => Since::Earliest,
        };
        options.progress = state.progress.clone();
        options.transports = vec![transport];
        options.heartbeat = Duration::from_secs(5);
        options.poll_every = Duration::from_millis(500);
        options.repeats = true;
        let since = match (presented.or(state.processed), self.latest) {
            (Some(at), _) => at.to_string(),
            (None, true) => "latest".to_owned(),
            (None, false) => "earliest".to_owned(),
        };
        let sub = match self.latest {
            true => id.to_owned(),
            false => self.name.clone(),
        };
        let subscribe = checker::Event::Subscribe {
            sub,
            session: id.to_owned(),
            transport: transport.to_string(),
            node: node.clone(),
            topic: self.topic.to_string(),
            since: SinceText(since),
        };
        self.book.note(&self.name, subscribe);
        let mut subscriber = Subscriber::new(machine.clone(), endpoints(node), options);
        let end = now() + Duration::from_millis(1_000 + machine.chance.below(LONGEST_MS));
        while !self.finished(state) {
            // After the load has ended, acks in flight may still raise the position to wait for.
            let patience = match *self.over.borrow() {
                true => Duration::from_millis(200),
                false => end.saturating_sub(now()),
            };
            let event = match tokio::time::timeout(patience, subscriber.next()).await {
                Err(_) if now() >= end => return "left".to_owned(),
                Err(_) => continue,
                Ok(Err(why)) => return why.to_string(),
                Ok(Ok(event)) => event,
            };
            let resuming = self.note(id, event, state);
            subscriber.processed();
            state.progress = subscriber.progress().clone();
            if let Some(why) = resuming {
                return why;
            }
        }
        "done".to_owned()
    }

    /// Records an event. Returns the reason if it ends the session.
    fn note(&self, id: &str, event: Event, state: &mut State) -> Option<String> {
        let session = id.to_owned();
        let seen = match event {
            Event::Attached(attached) => checker::Event::Attached {
                session,
                topic: attached.topic.to_string(),
                answer: attached.answer.to_string(),
                from: attached.from.map(position),
                head: Some(position(attached.head)),
            },
            Event::Message(ReceivedMessage { topic, message }) if topic.is_system() => {
                state.processed = Some(message.position);
                of_members(session, topic.to_string(), &message)
            }
            Event::Message(ReceivedMessage { topic, message }) => {
                state.processed = Some(message.position);
                let text = String::from_utf8_lossy(&message.content.payload);
                checker::Event::Message {
                    session,
                    topic: topic.to_string(),
                    epoch: message.position.epoch.0,
                    offset: message.position.offset.0,
                    draft: text.split(' ').next().unwrap_or_default().to_owned(),
                    hash: hash(&message.content.payload),
                }
            }
            Event::Gap(ReceivedGap {
                topic,
                reason,
                from,
                to,
                missed,
            }) => {
                state.processed = Some(to);
                let trimmed_by = match &reason {
                    Reason::Trimmed(Some(by)) => Some(by_name(*by).to_owned()),
                    _ => None,
                };
                checker::Event::Gap {
                    session,
                    topic: topic.to_string(),
                    reason: reason.to_string(),
                    trimmed_by,
                    from: position(from),
                    to: position(to),
                    missed,
                }
            }
            Event::TopicEnded(end) => return Some(format!("the topic ended: {}", end.detail)),
            Event::Resuming { why, .. } => return Some(why.to_string()),
        };
        self.book.note(&self.name, seen);
        None
    }
}

/// Converts a member list or a change to an observation.
fn of_members(session: String, topic: String, message: &Message) -> checker::Event {
    let content = &message.content;
    let roll = roll(&ReceivedMembers::read(&content.payload).expect("members can be read"));
    let (position, time) = (position(message.position), true_ms(message.wall_ms));
    match content.meta.event.as_ref().map(EventName::as_str) {
        Some(EventName::MEMBERS) => checker::Event::Members {
            session,
            topic,
            position,
            time,
            roll,
        },
        Some(EventName::CHANGE) => checker::Event::Change {
            session,
            topic,
            position,
            time,
            roll,
        },
        other => panic!("{topic} has the event {other:?}"),
    }
}

fn by_name(by: TrimmedBy) -> &'static str {
    match by {
        TrimmedBy::Age => "age",
        TrimmedBy::Count => "count",
        TrimmedBy::Bytes => "bytes",
        TrimmedBy::Budget => "budget",
    }
}

/// Converts a position to the checker's format.
pub fn position(at: Position) -> checker::Position {
    checker::Position {
        epoch: at.epoch.0,
        offset: at.offset.0,
    }
}
