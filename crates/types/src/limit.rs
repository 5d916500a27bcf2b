//! Limits on what clients may send, which the edge enforces and the protocol's parsers apply.

use std::time::Duration;

/// The default maximum of bytes in a payload.
pub const PAYLOAD: usize = 64 << 10;
/// The largest payload that the rule `max_payload` can allow.
pub const MAX_PAYLOAD: usize = 1 << 20;
/// The maximum of bytes in a WebSocket message or a line of a batch, for a client that may publish
/// to a pattern with a raised `max_payload`. The largest payload fits as base64.
pub const LARGE_FRAME: usize = 2 << 20;
/// The default maximum of topics in a session or poll.
pub const TOPICS: usize = 100;
/// The default maximum of bytes in a WebSocket message or a line of a batch. Text can triple in
/// size if everything but ASCII is escaped.
pub const FRAME: usize = 256 << 10;
/// The default maximum of requests in flight on a WebSocket.
pub const IN_FLIGHT: usize = 64;
/// The default maximum of lines in a batch.
pub const BATCH_LINES: usize = 1_000;
/// The default maximum of bytes in a batch.
pub const BATCH_BYTES: usize = 8 << 20;
/// The largest configurable number of topics. A cursor can hold that many, and a WebSocket may
/// replace all of them in one burst of frames.
pub const MAX_TOPICS: usize = 1_000;
/// The deepest nesting in a member's data. The data is embedded in member lists, which every
/// client's JSON parser must be able to read.
pub const MAX_DATA_DEPTH: usize = 32;
/// The interval between heartbeats for a client that requests none.
pub const DEFAULT_HEARTBEAT: Duration = Duration::from_secs(15);
