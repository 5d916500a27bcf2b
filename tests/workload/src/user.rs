//! A simulated user for presence, who opens one to three tabs and later leaves. A tab reloads,
//! changes its data, and reconnects when its node fails. Finally it closes, leaves or is suspended.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use fanfare_checker::{Event, Parting};
use fanfare_client::{Rng, Transport};
use futures_util::future::join_all;
use serde_json::Value;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::wire::presence::{Connection, POLL_WAIT, QueryTransport, Visit, is_poll, query_members};
use crate::{Environment, Node, nanos};

/// The timeout for a node's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay before a tab fails over to another node.
const FAILOVER_DELAY: Duration = Duration::from_millis(300);
/// The time within which the member of a silent client must be removed (C31). The longer one
/// applies to a heartbeat other than the default, except over HTTP/2.
const SILENT_MS: u64 = 60_000;
const SILENT_CUSTOM_HEARTBEAT_MS: u64 = 105_000;
/// How long a tab is suspended. It exceeds those bounds, so that the node has to detect it.
const SUSPENSION: Duration = Duration::from_secs(150);

/// How a user behaves.
#[derive(Clone, Debug)]
pub struct UserOptions {
    /// Each tab draws its transport from this list. A guest cannot poll, and uses SSE instead.
    pub transports: &'static [Transport],
    /// With a heartbeat, a tab also reconnects when its node is silent.
    pub heartbeat: Option<Duration>,
    /// The longest time in ms that a tab stays open. One is drawn each time the user returns.
    pub tab_lifetimes_ms: &'static [u64],
    /// Draws the time between closing the last tab and opening the next.
    pub absence: fn(&dyn Rng) -> Duration,
    /// Draws the delay between two sessions of a tab.
    pub reconnect_delay: fn(&dyn Rng) -> Duration,
    /// Whether a tab whose session fails goes to another node without that delay.
    pub fails_over: bool,
    /// The size of a member's data.
    pub data_bytes: usize,
    /// Whether half of the joins repeat the previous data. Otherwise all data is unique in the run.
    pub repeats_data: bool,
    /// Whether tabs are sometimes suspended, which makes the count uncertain for a minute or more.
    pub suspends: bool,
}

/// One member, or one guest.
pub struct User {
    pub name: String,
    pub topics: Vec<String>,
    pub is_guest: bool,
    pub options: UserOptions,
    pub env: Environment,
    /// Once cancelled, the user no longer joins or leaves, so eventually only one count is correct.
    /// Tabs still reconnect after losing a connection.
    pub frozen: CancellationToken,
    /// The number in the data that was sent last.
    pub version: AtomicU64,
}

/// How a WebSocket ends. The other transports are always just closed.
#[derive(Clone, Copy, Debug)]
enum Ending {
    Leave,
    Close,
    Suspend,
}

/// One connection of a tab, or one poll.
struct Session<'a> {
    user: &'a User,
    id: String,
    transport: Transport,
    node: Node,
    /// The run time at which the node was last known to have received from this session.
    last_contact: Duration,
}

impl User {
    /// Joins and leaves forever.
    pub async fn run(self) {
        self.linger(self.up_to(3_000)).await;
        loop {
            let tabs = self.choose(&[1, 1, 2, 3]);
            let longest = self.choose(self.options.tab_lifetimes_ms);
            join_all((0..tabs).map(|_| self.tab(self.now() + self.up_to(longest)))).await;
            self.linger((self.options.absence)(self.rng())).await;
        }
    }

    /// Runs one session after another, each on a random node unless the tab fails over.
    async fn tab(&self, until: Duration) {
        let transport = match self.choose(self.options.transports) {
            transport if self.is_guest && is_poll(transport) => Transport::Sse,
            transport => transport,
        };
        let mut fallback = None;
        loop {
            let reload = self.now() + self.up_to(40_000);
            let ending = match self.rng().below(20) {
                _ if reload < until => Ending::Close,
                0 if self.options.suspends => Ending::Suspend,
                1..=9 => Ending::Leave,
                _ => Ending::Close,
            };
            let random_node = || self.env.nodes.at(self.rng().next_u64() as usize);
            let Some(node) = fallback.take().or_else(random_node) else {
                return;
            };
            let session = Session {
                user: self,
                id: format!("{}/{}/{transport}", self.name, self.env.events.op()),
                transport,
                node: node.clone(),
                last_contact: self.now(),
            };
            let succeeded = match is_poll(transport) {
                true => session.poll().await,
                false => session.hold(reload.min(until), ending).await,
            };
            if self.now() >= until && !self.frozen.is_cancelled() {
                return;
            }
            if !succeeded && self.options.fails_over {
                sleep(FAILOVER_DELAY).await;
                fallback = self.env.nodes.lease(&node).map(|lease| lease.node.clone());
            } else {
                sleep((self.options.reconnect_delay)(self.rng())).await;
            }
        }
    }

    /// Returns the next join, which usually has data.
    fn visit(&self) -> Visit {
        let has_data = !self.is_guest && self.rng().below(4) > 0;
        Visit {
            topics: self.topics.clone(),
            member: (!self.is_guest).then(|| self.name.clone()),
            data: has_data.then(|| self.data()),
            heartbeat: self.options.heartbeat,
            stay: Duration::ZERO,
        }
    }

    fn data(&self) -> Value {
        if !self.options.repeats_data || self.rng().below(2) == 0 {
            self.version.store(self.env.events.op(), Ordering::Relaxed);
        }
        let (version, width) = (
            self.version.load(Ordering::Relaxed),
            self.options.data_bytes,
        );
        format!("1{version:0width$}").into()
    }

    /// Waits for `time`, or forever if joins and leaves have been stopped by then.
    async fn linger(&self, time: Duration) {
        sleep(time).await;
        if self.frozen.is_cancelled() {
            std::future::pending::<()>().await;
        }
    }

    fn now(&self) -> Duration {
        self.env.events.now()
    }

    fn rng(&self) -> &dyn Rng {
        &*self.env.machine.chance
    }

    fn up_to(&self, ms: u64) -> Duration {
        Duration::from_millis(self.rng().below(ms))
    }

    fn choose<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.rng().below(choices.len() as u64) as usize]
    }
}

impl Session<'_> {
    /// Polls once, and waits until the next poll is due. Returns whether the poll succeeded.
    async fn poll(self) -> bool {
        let stay_ms = self.user.choose(&[0, 18_000, 20_000]);
        let visit = Visit {
            stay: Duration::from_millis(stay_ms),
            ..self.user.visit()
        };
        // A poll that failed may still have joined, so it ends in the same way.
        let succeeded = self.open(&visit).await.is_ok();
        self.record_parting(self.unless_lost(Parting::Polled { stay_ms }));
        sleep(self.user.up_to(10_000)).await;
        succeeded
    }

    /// Keeps a connection until its time is up. Returns false if it fails before that.
    async fn hold(mut self, until: Duration, ending: Ending) -> bool {
        let Ok(mut connection) = self.open(&self.user.visit()).await else {
            self.record_parting(self.unless_lost(Parting::Closed));
            return false;
        };
        let stayed = self.stay(&mut connection, until).await.is_ok();
        let can_choose = stayed && self.transport == Transport::Ws;
        let how = match ending {
            Ending::Leave if can_choose => {
                self.record(|session, topic| Event::Leave { session, topic });
                match timeout(RESPONSE_TIMEOUT, connection.leave(&self.user.topics)).await {
                    Ok(Ok(())) => Parting::Left,
                    _ => self.unless_lost(Parting::Closed),
                }
            }
            Ending::Suspend if can_choose => {
                // The socket stays open and is not read, so pings get no pong.
                tokio::spawn(async move {
                    sleep(SUSPENSION).await;
                    drop(connection);
                });
                self.silent()
            }
            _ => self.unless_lost(Parting::Closed),
        };
        // The connection is still open, so its end is recorded before the node can see it.
        self.record_parting(how);
        stayed
    }

    async fn open(&self, visit: &Visit) -> Result<Connection> {
        let limit = match self.transport {
            Transport::LongPoll => POLL_WAIT + RESPONSE_TIMEOUT,
            _ => RESPONSE_TIMEOUT,
        };
        let machine = &self.user.env.machine;
        let before_join = || self.record_join(visit);
        let opening = Connection::open(machine, self.transport, &self.node, visit, before_join);
        let connection = timeout(limit, Box::pin(opening)).await??;
        self.record(|session, topic| Event::Joined { session, topic });
        Ok(connection)
    }

    /// Waits until the time is up, while a WebSocket changes its data from time to time. Fails if
    /// the connection is lost first.
    async fn stay(&mut self, connection: &mut Connection, until: Duration) -> Result<()> {
        let user = self.user;
        let is_ws = self.transport == Transport::Ws;
        loop {
            let next_change = if is_ws {
                user.up_to(12_000)
            } else {
                Duration::ZERO
            };
            tokio::select! { biased;
                lost = self.read(connection) => return lost,
                () = user.linger(until.saturating_sub(user.now())) => return Ok(()),
                () = user.linger(next_change), if is_ws => {}
            }
            let visit = user.visit();
            self.record_join(&visit);
            timeout(RESPONSE_TIMEOUT, connection.join(&visit)).await??;
        }
    }

    /// Reads heartbeats. This returns only with an error, when the connection is lost.
    async fn read(&mut self, connection: &mut Connection) -> Result<()> {
        loop {
            match self.user.options.heartbeat {
                Some(every) => timeout(every + RESPONSE_TIMEOUT, connection.next_event()).await??,
                None => connection.next_event().await?,
            }
            self.last_contact = self.user.now();
        }
    }

    /// Returns `how`, unless the node may not see the session end because packets are being lost.
    fn unless_lost(&self, how: Parting) -> Parting {
        match self
            .user
            .env
            .events
            .was_lossy(&self.node, self.last_contact)
        {
            true => self.silent(),
            false => how,
        }
    }

    fn silent(&self) -> Parting {
        let within_ms = match self.user.options.heartbeat {
            Some(_) if self.transport != Transport::Grpc => SILENT_CUSTOM_HEARTBEAT_MS,
            _ => SILENT_MS,
        };
        Parting::Silent { within_ms }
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

    fn record_parting(&self, how: Parting) {
        self.record(|session, topic| Event::Parted {
            session,
            topic,
            how,
        });
    }

    /// Records an event for each topic.
    fn record(&self, event: impl Fn(String, String) -> Event) {
        for topic in &self.user.topics {
            let event = event(self.id.clone(), topic.clone());
            self.user.env.events.record(&self.user.name, event);
        }
    }
}

/// Queries a node for the members of a topic, and records the response. Errors are expected during
/// faults, and are ignored.
pub async fn record_members(env: &Environment, via: QueryTransport, node: &Node, topic: &str) {
    let asked = nanos(env.events.now());
    let query = query_members(&env.machine, via, node, topic);
    if let Ok(Ok((roll, whole))) = timeout(RESPONSE_TIMEOUT, query).await {
        let event = Event::Answer {
            topic: topic.to_owned(),
            asked,
            whole,
            roll,
        };
        env.events.record(&format!("query/{}", node.edge), event);
    }
}
