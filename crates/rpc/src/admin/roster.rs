//! A node's sessions, clients and metrics as operators see them. Servers and clients share these
//! types.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::ops::Deref;
use std::time::Duration;

use fanfare_types::id::NodeId;
use fanfare_types::name::TopicName;
use fanfare_types::network::Network;
use fanfare_types::pace::Pace;
use fanfare_types::position::Position;

use crate::convert::wire::{Millis, Unindexed, wire, wire_inner};
use crate::pb::v1 as pb;

/// A request to list sessions by subject or topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SimpleSessionsRequest {
    /// Only list sessions with a number above this.
    pub after: Option<u64>,
    /// The maximum number of rows, 1–500.
    pub limit: usize,
    pub subject: Option<String>,
    pub topic: Option<TopicName>,
}

/// A filter for sessions. All given conditions must hold, so an empty filter matches every session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionFilter {
    pub subject: Option<String>,
    /// A topic that the session is subscribed to.
    pub topic: Option<TopicName>,
    pub address: Option<Network>,
    /// A case-insensitive substring of the client's `User-Agent` or name.
    pub agent: Option<String>,
}

impl SessionFilter {
    /// Returns whether a client matches this filter, ignoring `topic`.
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

/// Formats the filter like `subject alice, address 10.0.0.0/8`.
impl fmt::Display for SessionFilter {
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

/// A request for a page of sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionsRequest {
    /// Only list sessions with a number above this.
    pub after: Option<u64>,
    /// The maximum number of rows, 1–500.
    pub limit: usize,
    pub whom: SessionFilter,
}

impl From<SimpleSessionsRequest> for SessionsRequest {
    fn from(request: SimpleSessionsRequest) -> Self {
        let SimpleSessionsRequest {
            after,
            limit,
            subject,
            topic,
        } = request;
        let whom = SessionFilter {
            subject,
            topic,
            ..SessionFilter::default()
        };
        Self { after, limit, whom }
    }
}

/// The maximum number of rows per page.
pub const SESSIONS_PAGE: u32 = 500;
/// The maximum number of topics listed per session.
pub const MAX_LISTED_TOPICS: usize = 10;

/// A page of sessions, sorted by number. It may be short or even empty although more follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionsPage<S = SessionRow> {
    pub sessions: Vec<S>,
    /// The `after` value for the next page, or `None` if this is the last.
    pub next: Option<u64>,
}

impl<S> Default for SessionsPage<S> {
    fn default() -> Self {
        let (sessions, next) = (Vec::new(), None);
        Self { sessions, next }
    }
}

/// A session with all its details.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionInfo {
    pub row: SessionRow,
    /// The client's address. Behind a trusted proxy, this is the address that the proxy reports.
    pub address: Option<IpAddr>,
    /// The start of its `User-Agent`.
    pub agent: Option<String>,
    /// The name that the application gave its client.
    pub name: Option<String>,
    /// The topics that it has joined.
    pub joins: Vec<TopicName>,
    /// The patterns that it is subscribed to.
    pub patterns: Vec<String>,
    /// The time since anything arrived from the client, including heartbeats. `None` if the
    /// transport is one-way.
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
            patterns: Vec::new(),
            quiet: None,
        }
    }
}

/// One session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRow {
    /// The session ID, as sent in `welcome`.
    pub session: String,
    pub node: NodeId,
    pub transport: String,
    pub subject: Option<String>,
    /// The first [`MAX_LISTED_TOPICS`] topics. `topic_count` is the total.
    pub topics: Vec<SessionTopic>,
    pub topic_count: u32,
    /// The messages not yet delivered across all topics, as far as the node knows.
    pub lag: u64,
    /// The bytes that its transport has not accepted yet.
    pub waiting_bytes: u64,
    /// Messages handed to its transport.
    pub delivered: u64,
    pub age: Duration,
}

/// Splits a session ID into its node and its number on that node.
pub fn parse_session_id(id: &str) -> Option<(NodeId, u64)> {
    let (node, number) = id.strip_prefix("s-")?.split_once('-')?;
    let number = u64::from_str_radix(number, 16).ok()?;
    Some((NodeId(node.parse().ok()?), number))
}

/// A node whose part of a result is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unresponsive {
    /// The node's name.
    pub node: String,
    pub reason: String,
}

/// A topic of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionTopic {
    pub topic: TopicName,
    /// The last position that was handed to the transport.
    pub position: Position,
    /// `None` if the node does not currently know the topic's head.
    pub lag: Option<u64>,
}

/// The session, or the subject of the sessions, to disconnect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DisconnectRequest {
    /// A session ID, as sent in `welcome`.
    Session(String),
    Subject(String),
}

/// The sessions to disconnect on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A session ID, as sent in `welcome`.
    Session(String),
    /// All sessions that match a filter, which must not be empty.
    All(SessionFilter),
}

impl From<DisconnectRequest> for Target {
    fn from(request: DisconnectRequest) -> Self {
        match request {
            DisconnectRequest::Session(name) => Self::Session(name),
            DisconnectRequest::Subject(subject) => Self::All(SessionFilter {
                subject: Some(subject),
                ..SessionFilter::default()
            }),
        }
    }
}

/// The clients of a node, most active first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientsPage {
    pub clients: Vec<ClientRow>,
    /// The total number of clients, including those not listed.
    pub total: u64,
}

impl ClientsPage {
    /// Returns a page with the top `limit` clients in the given order.
    #[must_use]
    pub fn first(mut clients: Vec<ClientRow>, order: ClientOrder, limit: usize) -> Self {
        clients.sort_by_key(|row| std::cmp::Reverse(order.of(row)));
        let total = u64::try_from(clients.len()).unwrap_or(u64::MAX);
        clients.truncate(limit);
        Self { clients, total }
    }
}

/// The value by which clients are sorted, highest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientOrder {
    /// Messages published recently.
    #[default]
    Published,
    /// Bytes published recently.
    Bytes,
    Sessions,
}

impl ClientOrder {
    /// Returns the sort key and a tiebreaker. Publishing is compared by rate, so that a client that
    /// has just started is not overlooked.
    pub fn of(self, row: &ClientRow) -> (u64, u64) {
        let (messages, bytes) = row.published.per_second();
        // Scale to thousandths, so that clients with low rates are ordered too.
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
    /// If the address, agent and subject are all `None`, the row sums up the publishers that the
    /// node does not track individually.
    pub address: Option<IpAddr>,
    pub agent: Option<String>,
    /// The name that the application gave its sessions.
    pub name: Option<String>,
    pub subject: Option<String>,
    /// The number of open sessions.
    pub sessions: u64,
    /// The messages handed to those sessions.
    pub delivered: u64,
    /// The bytes that their transports have not accepted yet.
    pub waiting_bytes: u64,
    /// What the client has published recently.
    pub published: Pace,
}

impl ClientRow {
    /// Creates a row with all counts at zero.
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

/// The metrics of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCounts {
    pub node: NodeId,
    /// The node's running time, for computing rates.
    pub at: Duration,
    /// The values by metric name, without the prefix.
    pub values: BTreeMap<String, u64>,
}

wire! {
    SessionFilter = pb::SessionFilter { subject, topic, address, agent }
    SessionInfo as {
        row: SessionRow {
            session, node, transport, subject, topics, topic_count, lag, waiting_bytes, delivered, age: age_ms
        },
        address, agent, quiet: quiet_ms, name, joins, patterns
    } = pb::Session {
        session, node, transport, subject, topics in Unindexed, topic_count, lag, waiting_bytes, delivered, age_ms in Millis,
        address, agent, quiet_ms in Millis, name, joins, patterns
    }
    SessionsPage<SessionInfo> as { sessions, next: next_page_token } = pb::ListSessionsResponse { sessions, next_page_token }
    // The number of sessions that were told to disconnect.
    u64 as sessions = pb::DisconnectResponse { sessions }
    SessionTopic = pb::SessionTopic { topic, position, lag }
    ClientsPage = pb::ListClientsResponse { clients, total }
    ClientRow = pb::Client { address, agent, subject, sessions, delivered, waiting_bytes, published, name }
    Pace as { messages, bytes, over: over_ms } = pb::Pace { messages, bytes, over_ms in Millis }
    NodeCounts as { node, at: at_ms, values } = pb::NodeMetrics { node, at_ms in Millis, values }
}

wire_inner! { default: Pace = pb::Pace }
