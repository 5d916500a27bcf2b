//! One simulated user, who opens one to three tabs and later leaves. A tab reloads, changes its
//! data, and switches nodes when its node fails or goes silent. Finally it closes, leaves or is
//! suspended.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_checker::{Event, Parting};
use fanfare_host::SystemRng;
use fanfare_workload::{Environment, exponential};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::IDLE_TIMEOUT;
use super::connection::{Connection, HEARTBEAT, STAY, Visit};
use crate::wire::session::{Node, Transport};

/// The mean lifetime of a tab, and the mean time until it reloads or changes its data.
const OPEN: Duration = Duration::from_secs(45);
const RELOAD: Duration = Duration::from_secs(30);
const DATA_CHANGE: Duration = Duration::from_secs(30);
/// The response timeout. After [`IDLE_TIMEOUT`] plus this, a tab can still rejoin within the grace
/// period.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// The C31 bound for a silent client: over HTTP/2, and elsewhere with a non-default heartbeat.
const SILENT_GRPC_MS: u64 = 60_000;
const SILENT_MS: u64 = 105_000;
/// Longer than those bounds, so that the node has to detect the silence.
const SLEEP: Duration = Duration::from_secs(150);

/// A simulated user with one to three tabs.
pub(super) struct User {
    name: String,
    topics: Vec<String>,
    guest: bool,
    env: Environment,
    /// Cancelled when joins and leaves must stop.
    frozen: CancellationToken,
    /// A counter that makes each version of the user's data unique.
    version: AtomicU64,
    sessions: AtomicU64,
}

/// One connection of a tab, or one poll.
struct Session<'a> {
    user: &'a User,
    id: String,
    transport: Transport,
    node: &'a Node,
    /// The run time at which the node was last known to have received from this session.
    heard: Duration,
}

/// Why a tab lost its connection.
enum End {
    /// The tab reconnects after this delay.
    Reconnect(Duration),
    Closed,
}

impl User {
    pub(super) fn new(
        n: usize,
        topics: Vec<String>,
        guest: bool,
        env: &Environment,
        frozen: &CancellationToken,
    ) -> Self {
        Self {
            name: format!("m{n}"),
            topics,
            guest,
            env: env.clone(),
            frozen: frozen.clone(),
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
        if self.frozen.is_cancelled() {
            std::future::pending::<()>().await;
        }
    }

    async fn tab(&self) {
        let closes = random_deadline(OPEN);
        let mut last = self.env.nodes.at(rand::random_range(0..1_000));
        while let Some(lease) = last.and_then(|last| self.env.nodes.lease(&last)) {
            let transport = self.transport();
            let end = match is_poll(transport) {
                true => self.poll(transport, &lease.node, closes).await,
                false => self.session(transport, &lease.node).hold(closes).await,
            };
            last = Some(lease.node.clone());
            drop(lease);
            match end {
                End::Reconnect(pause) => tokio::time::sleep(pause).await,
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
        let reloads = random_deadline(RELOAD);
        loop {
            let next = Instant::now() + HEARTBEAT;
            let mut session = self.session(transport, node);
            let answered = session.open().await.is_ok();
            session.part(session.ended());
            if !answered {
                return End::Reconnect(RETRY_DELAY);
            }
            tokio::select! { biased;
                () = self.due(closes) => return End::Closed,
                () = self.due(reloads) => return self.reload(),
                // After a long poll the next one is already due, but other tasks must get a turn.
                () = tokio::time::sleep_until(next.max(Instant::now() + RETRY_DELAY)) => {}
            }
        }
    }

    /// Reloads, usually at once and sometimes after an outage. Half of the reloads change the data.
    fn reload(&self) -> End {
        self.version
            .fetch_add(rand::random_range(0..=1), Ordering::Relaxed);
        End::Reconnect(match rand::random_bool(0.25) {
            true => between(1_000, 12_000),
            false => between(0, 1_000),
        })
    }

    fn session<'a>(&'a self, transport: Transport, node: &'a Node) -> Session<'a> {
        let n = self.sessions.fetch_add(1, Ordering::Relaxed);
        Session {
            user: self,
            id: format!("{}/{n}/{transport}", self.name),
            transport,
            node,
            heard: self.env.events.now(),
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
        let visit = self.user.visit(rand::random_bool(0.8));
        self.record_join(&visit);
        let limit = match self.transport {
            Transport::LongPoll => HEARTBEAT + RESPONSE_TIMEOUT,
            _ => RESPONSE_TIMEOUT,
        };
        let open = Connection::open(self.transport, self.node, &visit);
        let connection = timeout(limit, open).await??;
        self.record(|session, topic| Event::Joined { session, topic });
        Ok(connection)
    }

    /// Opens a connection, and keeps it until something ends it.
    async fn hold(mut self, closes: Instant) -> End {
        // The connection is kept here so that its end is recorded before the node can see it.
        let mut connection = None;
        let (how, end) = match self.live(&mut connection, closes).await {
            Ok(ended) => ended,
            Err(_) => (self.ended(), End::Reconnect(RETRY_DELAY)),
        };
        self.part(how);
        end
    }

    async fn live(
        &mut self,
        held: &mut Option<Connection>,
        closes: Instant,
    ) -> Result<(Parting, End)> {
        let user = self.user;
        let connection = held.insert(self.open().await?);
        let is_ws = self.transport == Transport::Ws;
        let reloads = random_deadline(RELOAD);
        let mut changes_data = random_deadline(DATA_CHANGE);
        loop {
            tokio::select! {
                heard = timeout(IDLE_TIMEOUT, connection.next_event()) => {
                    heard.context("the node is silent")??;
                    self.heard = user.env.events.now();
                }
                () = user.due(changes_data), if is_ws => {
                    user.version.fetch_add(1, Ordering::Relaxed);
                    let visit = user.visit(true);
                    self.record_join(&visit);
                    timeout(RESPONSE_TIMEOUT, connection.join(&visit)).await??;
                    self.record(|session, topic| Event::Joined { session, topic });
                    changes_data = random_deadline(DATA_CHANGE);
                }
                () = user.due(reloads) => return Ok((self.ended(), user.reload())),
                () = user.due(closes) => break,
            }
        }
        let how = match rand::random_range(0..10) {
            0..5 if is_ws => {
                self.record(|session, topic| Event::Leave { session, topic });
                match timeout(RESPONSE_TIMEOUT, connection.leave(&user.visit(false))).await {
                    Ok(Ok(())) => Parting::Left,
                    _ => self.ended(),
                }
            }
            5 if is_ws => {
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
        if self.user.env.events.was_lossy(self.node, self.heard) {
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
        self.record(|session, topic| Event::Parted {
            session,
            topic,
            how,
        });
    }

    fn record_join(&self, visit: &Visit) {
        self.record(|session, topic| Event::Join {
            session,
            topic,
            node: self.node.edge.clone(),
            member: visit.member.clone(),
            data: visit.data.as_ref().map(Value::to_string),
        });
    }

    /// Writes a line for each topic.
    fn record(&self, event: impl Fn(String, String) -> Event) {
        let User {
            name, topics, env, ..
        } = self.user;
        for topic in topics {
            env.events
                .record(name, event(self.id.clone(), topic.clone()));
        }
    }
}

fn is_poll(transport: Transport) -> bool {
    matches!(transport, Transport::LongPoll | Transport::ShortPoll)
}

/// Returns a time in the future, after an exponentially distributed delay with this mean.
fn random_deadline(mean: Duration) -> Instant {
    Instant::now() + exponential(&SystemRng, mean)
}

fn between(least_ms: u64, most_ms: u64) -> Duration {
    Duration::from_millis(rand::random_range(least_ms..most_ms))
}
