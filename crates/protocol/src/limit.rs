//! The limits of protocol section 2 on what clients send, and those on what servers send.

use fanfare_types::limit;

/// The limits on what clients may send. A node takes them from its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum bytes of a payload, which is the same on every node.
    pub payload: usize,
    /// The maximum topics of a session or poll.
    pub topics: usize,
    /// The maximum bytes of a client's WebSocket message, and of a line of a batch.
    pub frame: usize,
    /// The requests in flight on a WebSocket at which reading stops.
    pub in_flight: usize,
    /// The maximum lines of a batch.
    pub batch_lines: usize,
    /// The maximum bytes of a batch.
    pub batch_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            payload: limit::PAYLOAD,
            topics: limit::TOPICS,
            frame: limit::FRAME,
            in_flight: limit::IN_FLIGHT,
            batch_lines: limit::BATCH_LINES,
            batch_bytes: limit::BATCH_BYTES,
        }
    }
}

/// The maximum bytes of an `items` frame, unless it has only one item. WebSocket libraries accept
/// this size by default.
pub const FRAME_BYTES: usize = 8 << 10;
/// The maximum nesting of a JSON payload. The parsers of many languages fail not far above this,
/// and would then lose the other messages in the same frame too.
pub const JSON_DEPTH: usize = 100;
/// The largest `id` of a client's frame: 2^53 − 1, the largest safe integer in JavaScript.
pub const MAX_ID: u64 = (1 << 53) - 1;
