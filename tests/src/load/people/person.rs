//! One simulated user, who opens one to three tabs and later leaves. A tab reloads, changes its
//! data, and switches nodes when its node fails or goes silent. Finally it closes, leaves or is
//! suspended.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_checker::{Event, Parting};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::SILENCE;
use super::connection::{Connection, HEARTBEAT, STAY, Visit};
use crate::load::book::Book;
use crate::load::endpoints::Endpoints;
use crate::load::subscriber::some_time;
use crate::wire::session::{Node, Transport};

/// The mean lifetime of a tab, and the mean time until it reloads or changes its data.
const OPEN: Duration = Duration::from_secs(45);
const RELOAD: Duration = Duration::from_secs(30);
const NEWS: Duration = Duration::from_secs(30);
/// The response timeout. After [`SILENCE`] plus this, a tab can still rejoin within the grace
/// period.
const PATIENCE: Duration = Duration::from_secs(3);
/// The delay between attempts.
const AGAIN: Duration = Duration::from_millis(300);
/// The C31 bound for a silent client: over HTTP/2, and elsewhere with a non-default heartbeat.
const SILENT_GRPC_MS: u64 = 60_000;
const SILENT_MS: u64 = 105_000;
/// Longer than those bounds, so that the node has to detect the silence.
const SLEEP: Duration = Duration::from_secs(150);

/// A simulated user with one to three tabs.
pub(super) struct Person {
    name: String,
    topics: Vec<String>,
    guest: bool,
    endpoints: Endpoints,
    book: Arc<Book>,
    resting: watch::Receiver<bool>,
    /// A counter that makes each version of the user's data unique.
    version: AtomicU64,
    sessions: AtomicU64,
}

/// One connection of a tab, or one poll.
struct Session<'a> {
    person: &'a Person,
    id: String,
    transport: Transport,
    node: &'a Node,
    /// The run time at which the node was last known to have received from this session.
    heard: Duration,
}

/// Why a tab lost its connection.
enum End {
    /// The tab reconnects after this delay.
    Again(Duration),
    Closed,
}

impl Person {
    pub(super) fn new(
        n: usize,
        topics: Vec<String>,
        guest: bool,
        endpoints: &Endpoints,
        book: &Arc<Book>,
        resting: &watch::Receiver<bool>,
    ) -> Self {
        Self {
            name: format!("m{n}"),
            topics,
            guest,
            endpoints: endpoints.clone(),
            book: book.clone(),
            resting: resting.clone(),
            version: AtomicU64::new(0),
            sessions: AtomicU64::new(0),
        }
    }

    /// Joins and leaves forever.
    pub(super) async fn run(self) {
        let mut away = between(0, 5_000);
        loop {
            self.due(Instant::now() + away).await;
            join_all((0..rand::random_range(1..=3)).map(|_| self.tab())).await;
            away = match rand::random_range(0..10) {
                // Return within the grace period.
                0..3 => between(0, 13_000),
                3..9 => between(20_000, 60_000),
                // Stay away for longer than a stale member may be listed.
                _ => between(130_000, 160_000),
            };
        }
    }

    /// Sleeps until `at`, or forever if joins and leaves have been stopped by then.
    async fn due(&self, at: Instant) {
        tokio::time::sleep_until(at).await;
        if *self.resting.borrow() {
            std::future::pending::<()>().await;
        }
    }

    async fn tab(&self) {
        let closes = Instant::now() + some_time(OPEN);
        let mut last = self.endpoints.at(rand::random_range(0..1_000));
        while let Some(stay) = last.and_then(|last| self.endpoints.stay(&last)) {
            let transport = self.transport();
            let end = match is_poll(transport) {
                true => self.poll(transport, &stay.node, closes).await,
                false => self.session(transport, &stay.node).hold(closes).await,
            };
            last = Some(stay.node.clone());
            drop(stay);
            match end {
                End::Again(pause) => tokio::time::sleep(pause).await,
                End::Closed => return,
            }
        }
    }

    /// Picks a transport, favouring WebSockets because only they can leave. A guest cannot poll.
    fn transport(&self) -> Transport {
        loop {
            let any = Transport::ALL.get(rand::random_range(0..Transport::ALL.len() + 3));
            let transport = any.copied().unwrap_or(Transport::Ws);
            if !(self.guest && is_poll(transport)) {
                return transport;
            }
        }
    }

    /// Polls one node until that fails, or the tab reloads or is closed.
    async fn poll(&self, transport: Transport, node: &Node, closes: Instant) -> End {
        let reloads = Instant::now() + some_time(RELOAD);
        loop {
            let next = Instant::now() + HEARTBEAT;
            let mut session = self.session(transport, node);
            let answered = session.open().await.is_ok();
            session.part(session.ended());
            if !answered {
                return End::Again(AGAIN);
            }
            tokio::select! { biased;
                () = self.due(closes) => return End::Closed,
                () = self.due(reloads) => return self.reload(),
                // After a long poll the next one is already due, but other tasks must get a turn.
                () = tokio::time::sleep_until(next.max(Instant::now() + AGAIN)) => {}
            }
        }
    }

    /// Reloads, usually at once and sometimes after an outage. Half of the reloads change the data.
    fn reload(&self) -> End {
        self.version
            .fetch_add(rand::random_range(0..=1), Ordering::Relaxed);
        End::Again(match rand::random_bool(0.25) {
            true => between(1_000, 12_000),
            false => between(0, 1_000),
        })
    }

    fn session<'a>(&'a self, transport: Transport, node: &'a Node) -> Session<'a> {
        let n = self.sessions.fetch_add(1, Ordering::Relaxed);
        Session {
            person: self,
            id: format!("{}/{n}/{transport}", self.name),
            transport,
            node,
            heard: self.book.now(),
        }
    }

    fn visit(&self, with_data: bool) -> Visit {
        let version = self.version.load(Ordering::Relaxed);
        let data = json!({"says": format!("{}-{version}", self.name)});
        Visit {
            topics: self.topics.clone(),
            member: (!self.guest).then(|| self.name.clone()),
            data: (with_data && !self.guest).then_some(data),
        }
    }
}

impl Session<'_> {
    async fn open(&mut self) -> Result<Connection> {
        let visit = self.person.visit(rand::random_bool(0.8));
        self.note_join(&visit);
        let patience = match self.transport {
            Transport::LongPoll => HEARTBEAT + PATIENCE,
            _ => PATIENCE,
        };
        let open = Connection::open(self.transport, self.node, &visit);
        let connection = timeout(patience, open).await??;
        self.note(|session, topic| Event::Joined { session, topic });
        Ok(connection)
    }

    /// Opens a connection, and keeps it until something ends it.
    async fn hold(mut self, closes: Instant) -> End {
        // The connection is kept here so that its end is recorded before the node can see it.
        let mut connection = None;
        let (how, end) = match self.live(&mut connection, closes).await {
            Ok(ended) => ended,
            Err(_) => (self.ended(), End::Again(AGAIN)),
        };
        self.part(how);
        end
    }

    async fn live(
        &mut self,
        held: &mut Option<Connection>,
        closes: Instant,
    ) -> Result<(Parting, End)> {
        let person = self.person;
        let connection = held.insert(self.open().await?);
        let speaks = self.transport == Transport::Ws;
        let reloads = Instant::now() + some_time(RELOAD);
        let mut news = Instant::now() + some_time(NEWS);
        loop {
            tokio::select! {
                heard = timeout(SILENCE, connection.hear()) => {
                    heard.context("the node is silent")??;
                    self.heard = person.book.now();
                }
                () = person.due(news), if speaks => {
                    person.version.fetch_add(1, Ordering::Relaxed);
                    let visit = person.visit(true);
                    self.note_join(&visit);
                    timeout(PATIENCE, connection.join(&visit)).await??;
                    self.note(|session, topic| Event::Joined { session, topic });
                    news = Instant::now() + some_time(NEWS);
                }
                () = person.due(reloads) => return Ok((self.ended(), person.reload())),
                () = person.due(closes) => break,
            }
        }
        let how = match rand::random_range(0..10) {
            0..5 if speaks => {
                self.note(|session, topic| Event::Leave { session, topic });
                match timeout(PATIENCE, connection.leave(&person.visit(false))).await {
                    Ok(Ok(())) => Parting::Left,
                    _ => self.ended(),
                }
            }
            5 if speaks => {
                // The socket is not read, so pings get no pong.
                let asleep = held.take();
                tokio::spawn(async move {
                    tokio::time::sleep(SLEEP).await;
                    drop(asleep);
                });
                self.silent()
            }
            _ => self.ended(),
        };
        Ok((how, End::Closed))
    }

    /// Returns how the node would see the session end if it were dropped now.
    fn ended(&self) -> Parting {
        if self.person.book.was_deaf(self.node, self.heard) {
            self.silent()
        } else if is_poll(self.transport) {
            let stay_ms = STAY.as_secs() * 1_000;
            Parting::Polled { stay_ms }
        } else {
            Parting::Closed
        }
    }

    fn silent(&self) -> Parting {
        let within_ms = match self.transport {
            Transport::Grpc => SILENT_GRPC_MS,
            _ => SILENT_MS,
        };
        Parting::Silent { within_ms }
    }

    fn part(&self, how: Parting) {
        self.note(|session, topic| Event::Parted {
            session,
            topic,
            how,
        });
    }

    fn note_join(&self, visit: &Visit) {
        self.note(|session, topic| Event::Join {
            session,
            topic,
            node: self.node.edge.clone(),
            member: visit.member.clone(),
            data: visit.data.as_ref().map(Value::to_string),
        });
    }

    /// Writes a line for each topic.
    fn note(&self, event: impl Fn(String, String) -> Event) {
        let Person {
            name, topics, book, ..
        } = self.person;
        for topic in topics {
            book.note(name, event(self.id.clone(), topic.clone()));
        }
    }
}

fn is_poll(transport: Transport) -> bool {
    matches!(transport, Transport::LongPoll | Transport::ShortPoll)
}

fn between(least_ms: u64, most_ms: u64) -> Duration {
    Duration::from_millis(rand::random_range(least_ms..most_ms))
}
