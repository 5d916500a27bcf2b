//! Sessions of a node as an operator sees them, and what a node counts: in core types, the same for
//! who serves and who asks.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::ops::Deref;
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_core::name::TopicName;
use fanfare_core::network::Network;
use fanfare_core::pace::Pace;
use fanfare_core::position::Position;

/// Which sessions to list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionsWish {
    /// Only sessions with a number above this.
    pub after: Option<u64>,
    /// Most rows, 1–500.
    pub limit: usize,
    pub subject: Option<String>,
    pub topic: Option<TopicName>,
}

/// Whom an operator means: all that is given holds. Nothing given: everybody.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Whom {
    pub subject: Option<String>,
    /// Who follows it.
    pub topic: Option<TopicName>,
    pub address: Option<Network>,
    /// Part of what the client calls itself (its `User-Agent` or its name), in any case.
    pub agent: Option<String>,
}

impl Whom {
    /// True if it means this client, whatever it follows.
    pub fn means(
        &self,
        subject: Option<&str>,
        address: Option<IpAddr>,
        agent: Option<&str>,
    ) -> bool {
        let part = |wanted: &String| {
            let agent = agent.unwrap_or("").to_lowercase();
            agent.contains(&wanted.to_lowercase())
        };
        let inside = |network: &Network| address.is_some_and(|address| network.holds(address));
        (self.subject.is_none() || self.subject.as_deref() == subject)
            && self.address.as_ref().is_none_or(inside)
            && self.agent.as_ref().is_none_or(part)
    }
}

/// `subject alice, address 10.0.0.0/8`.
impl fmt::Display for Whom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            subject,
            topic,
            address,
            agent,
        } = self;
        let parts = [
            ("subject", subject.clone()),
            ("topic", topic.as_ref().map(ToString::to_string)),
            ("address", address.as_ref().map(ToString::to_string)),
            ("program", agent.clone()),
        ];
        let parts = parts
            .into_iter()
            .filter_map(|(name, part)| Some((name, part?)));
        let parts: Vec<_> = parts.map(|(name, part)| format!("{name} {part}")).collect();
        f.write_str(&parts.join(", "))
    }
}

/// A page that an operator asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionsAsked {
    /// Only sessions with a number above this.
    pub after: Option<u64>,
    /// Most rows, 1–500.
    pub limit: usize,
    pub whom: Whom,
}

impl From<SessionsWish> for SessionsAsked {
    fn from(request: SessionsWish) -> Self {
        let SessionsWish {
            after,
            limit,
            subject,
            topic,
        } = request;
        let whom = Whom {
            subject,
            topic,
            ..Whom::default()
        };
        Self { after, limit, whom }
    }
}

/// Most rows of a page.
pub const SESSIONS_PAGE: u32 = 500;
/// Topics of a session that are named.
pub const NAMED_TOPICS: usize = 10;

/// A page of sessions in the order of their numbers. It may be short, and empty, while there are
/// more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionsPage<S = SessionRow> {
    pub sessions: Vec<S>,
    /// What `after` is for the next page; `None`: no more.
    pub next: Option<u64>,
}

impl<S> Default for SessionsPage<S> {
    fn default() -> Self {
        let (sessions, next) = (Vec::new(), None);
        Self { sessions, next }
    }
}

/// A session with all that is told of it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionInfo {
    pub row: SessionRow,
    /// Where the client is; behind a trusted proxy, what that says.
    pub address: Option<IpAddr>,
    /// The beginning of its `User-Agent`.
    pub agent: Option<String>,
    /// The name that the application gave its client.
    pub name: Option<String>,
    /// The topics that it has joined.
    pub joins: Vec<TopicName>,
    /// For how long nothing came from it, heartbeats included; `None`: its transport only takes.
    pub quiet: Option<Duration>,
}

impl Deref for SessionInfo {
    type Target = SessionRow;

    fn deref(&self) -> &SessionRow {
        &self.row
    }
}

impl From<SessionRow> for SessionInfo {
    fn from(row: SessionRow) -> Self {
        Self {
            row,
            address: None,
            agent: None,
            name: None,
            joins: Vec::new(),
            quiet: None,
        }
    }
}

/// One session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRow {
    /// As `welcome` said it.
    pub session: String,
    pub node: NodeId,
    pub transport: String,
    pub subject: Option<String>,
    /// The first [`NAMED_TOPICS`], and how many there are.
    pub topics: Vec<SessionTopic>,
    pub topic_count: u32,
    /// Messages that it has not got yet, over all topics, as far as the node knows.
    pub lag: u64,
    /// Bytes that its transport has not taken.
    pub waiting_bytes: u64,
    /// Messages handed to its transport.
    pub delivered: u64,
    pub age: Duration,
}

/// A topic of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionTopic {
    pub topic: TopicName,
    /// All up to here was handed to the transport.
    pub position: Position,
    /// `None`: the node does not know the topic's head now.
    pub lag: Option<u64>,
}

/// Whose sessions are to end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DisconnectWish {
    /// The name that `welcome` said.
    Session(String),
    Subject(String),
}

/// Which sessions of a node are to end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The name that `welcome` said.
    Session(String),
    /// All of these; never everybody.
    All(Whom),
}

impl From<DisconnectWish> for Target {
    fn from(request: DisconnectWish) -> Self {
        match request {
            DisconnectWish::Session(name) => Self::Session(name),
            DisconnectWish::Subject(subject) => Self::All(Whom {
                subject: Some(subject),
                ..Whom::default()
            }),
        }
    }
}

/// Who uses a node, the loudest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientsPage {
    pub clients: Vec<ClientRow>,
    /// How many there are, listed or not.
    pub total: u64,
}

impl ClientsPage {
    /// The first `limit` of them in this order.
    #[must_use]
    pub fn first(mut clients: Vec<ClientRow>, order: ClientOrder, limit: usize) -> Self {
        clients.sort_by_key(|row| std::cmp::Reverse(order.of(row)));
        let total = u64::try_from(clients.len()).unwrap_or(u64::MAX);
        clients.truncate(limit);
        Self { clients, total }
    }
}

/// What clients are listed by: who has the most is first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientOrder {
    /// Messages published lately.
    #[default]
    Published,
    /// Bytes published lately.
    Bytes,
    Sessions,
}

impl ClientOrder {
    /// A rate, so that who began a moment ago is not overlooked; then what else there is.
    pub fn of(self, row: &ClientRow) -> (u64, u64) {
        let (messages, bytes) = row.published.per_second();
        // Thousandths: who sends seldom is told apart too.
        let whole = |rate: f64| (rate * 1_000.0) as u64;
        match self {
            Self::Published => (whole(messages), row.sessions),
            Self::Bytes => (whole(bytes), row.sessions),
            Self::Sessions => (row.sessions, whole(messages)),
        }
    }
}

/// One client of a node: an address, a program and a subject.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientRow {
    /// `None` without the others: publishers that a node does not tell apart.
    pub address: Option<IpAddr>,
    pub agent: Option<String>,
    /// The name that the application gave its sessions.
    pub name: Option<String>,
    pub subject: Option<String>,
    /// Sessions that are open.
    pub sessions: u64,
    /// Messages handed to them.
    pub delivered: u64,
    /// Bytes that their transports have not taken.
    pub waiting_bytes: u64,
    /// What it published lately.
    pub published: Pace,
}

impl ClientRow {
    /// Nothing is known of it yet.
    #[must_use]
    pub fn named(address: Option<IpAddr>, agent: Option<String>, subject: Option<String>) -> Self {
        Self {
            address,
            agent,
            subject,
            ..Self::default()
        }
    }
}

/// What a node counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCounts {
    pub node: NodeId,
    /// Running time of the node, for rates.
    pub at: Duration,
    /// By the name of the metric, without the prefix.
    pub values: BTreeMap<String, u64>,
}
