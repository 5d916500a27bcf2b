//! The limits and timeouts of a listener.

use std::time::Duration;

/// Idle timeout between nodes, whose connections may stay unused for a long time.
const PEER_IDLE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The limits and timeouts of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of open connections. Further ones are closed as soon as they are accepted.
    pub(crate) connections: usize,
    /// How long a new connection may keep the node waiting for its first complete request head.
    pub(crate) header_timeout: Duration,
    /// How long a connection may stay open without a request, or with an incomplete head.
    pub(crate) idle_timeout: Duration,
    /// Maximum size of a request head, in bytes.
    pub(crate) head_bytes: usize,
    /// Maximum number of concurrent streams on an HTTP/2 connection.
    pub(crate) http2_streams: u32,
    /// Maximum number of streams that a client may open and reset before the server has accepted
    /// them. Exceeding it closes the connection, which also fails all other streams on it, such as
    /// those of a proxy's other clients.
    pub(crate) http2_resets: usize,
    /// Flow-control window of an HTTP/2 stream, in bytes.
    pub(crate) http2_window: u32,
    /// Flow-control window of an HTTP/2 connection, in bytes. h2 closes a connection once the
    /// overhead of small unread frames reaches half of it, so it must leave room for a publish
    /// stream that has filled its own window with small drafts.
    pub(crate) http2_connection_window: u32,
    /// Maximum size of a received HTTP/2 frame, in bytes. Each frame of data costs the sender a
    /// system call, and the receiver reserves room for all of it as soon as it begins.
    pub(crate) http2_frame: u32,
    /// How long an HTTP/2 connection may receive nothing before it is sent a ping.
    pub(crate) http2_ping_after: Duration,
    /// How long to wait for the reply to that ping before closing the connection.
    pub(crate) http2_ping_timeout: Duration,
    /// How long writes may make no progress before the connection is closed.
    pub(crate) write_timeout: Option<Duration>,
    /// Whether to read and discard the part of a request body that the service leaves unread.
    pub(crate) drain_bodies: bool,
    /// Whether simple HTTP/1.1 requests bypass hyper.
    pub(crate) fast_path: bool,
    /// Whether to log a warning for a connection that sends invalid data. Nodes never send invalid
    /// data, so on the peer listener it usually means that a node's certificate was rejected.
    pub(crate) warn_of_invalid_data: bool,
    /// The paths of the requests that run in their connection's task. They must do little work at a time.
    pub(crate) shared_paths: &'static [&'static str],
}

/// The configurable limits of a listener for clients.
#[derive(Clone, Copy, Debug)]
pub struct ClientLimits {
    /// How long a new connection may keep the node waiting for its first complete request head.
    pub header_timeout: Duration,
    /// How long a connection may stay open without a request, or with an incomplete head.
    pub idle_timeout: Duration,
    /// How long writes may make no progress before the connection is closed.
    pub write_timeout: Duration,
    /// Maximum size of a request head, in bytes.
    pub head_bytes: usize,
}

impl Limits {
    /// Returns the limits for a port that untrusted clients can reach.
    pub fn public(connections: usize, client: ClientLimits) -> Self {
        Self {
            connections,
            header_timeout: client.header_timeout,
            idle_timeout: client.idle_timeout,
            head_bytes: client.head_bytes,
            // Allow as many streams as connections, because a proxy may multiplex all clients on
            // one. At a lower limit they would wait silently instead of getting `overloaded`.
            http2_streams: u32::try_from(connections).unwrap_or(u32::MAX),
            http2_resets: 1_000,
            http2_window: 256 << 10,
            http2_connection_window: 16 << 20,
            http2_frame: 16 << 10,
            http2_ping_after: Duration::from_secs(20),
            http2_ping_timeout: Duration::from_secs(20),
            write_timeout: Some(client.write_timeout),
            drain_bodies: true,
            fast_path: true,
            warn_of_invalid_data: false,
            shared_paths: &[],
        }
    }

    /// Returns the limits for the port that other nodes of the cluster connect to.
    pub fn peers(
        connections: usize,
        ping_after: Duration,
        ping_timeout: Duration,
        shared_paths: &'static [&'static str],
    ) -> Self {
        Self {
            connections,
            header_timeout: Duration::from_secs(5),
            idle_timeout: PEER_IDLE_TIMEOUT,
            head_bytes: 32 << 10,
            http2_streams: 4_096,
            http2_resets: 4_096,
            http2_window: 4 << 20,
            http2_connection_window: 64 << 20,
            http2_frame: 64 << 10,
            http2_ping_after: ping_after,
            http2_ping_timeout: ping_timeout,
            write_timeout: None,
            // A node stops sending a request once it has the response.
            drain_bodies: false,
            fast_path: false,
            warn_of_invalid_data: true,
            shared_paths,
        }
    }
}
