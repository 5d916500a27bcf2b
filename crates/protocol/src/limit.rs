//! The limits of protocol section 2 on what clients send, and those on what servers send.

/// The limits on what clients may send. A node takes them from its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum bytes of a payload, which is the same on every node. Default: 64 KiB.
    pub payload: usize,
    /// The maximum topics of a session or poll. Default: 100.
    pub topics: usize,
    /// The maximum bytes of a client's WebSocket message, and of a line of a batch. Default: 256
    /// KiB, because text can triple in size if everything but ASCII is escaped.
    pub frame: usize,
    /// The requests in flight on a WebSocket at which reading stops. Default: 64.
    pub in_flight: usize,
    /// The maximum lines of a batch. Default: 1,000.
    pub batch_lines: usize,
    /// The maximum bytes of a batch. Default: 8 MiB.
    pub batch_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            payload: 64 << 10,
            topics: 100,
            frame: 256 << 10,
            in_flight: 64,
            batch_lines: 1_000,
            batch_bytes: 8 << 20,
        }
    }
}

/// The largest [`Limits::topics`]. A cursor can hold that many, and a WebSocket may replace all of
/// them in one burst of frames.
pub const MAX_TOPICS: usize = 1_000;
/// The maximum bytes of an `items` frame, unless it has only one item. WebSocket libraries accept
/// this size by default.
pub const FRAME_BYTES: usize = 8 << 10;
/// The maximum nesting of a JSON payload. The parsers of many languages fail not far above this,
/// and would then lose the other messages in the same frame too.
pub const JSON_DEPTH: usize = 100;
/// The largest `id` of a client's frame: 2^53 − 1, the largest safe integer in JavaScript.
pub const MAX_ID: u64 = (1 << 53) - 1;
