//! Decides how long work may wait, and when a refused client should retry.

use std::time::Duration;

/// The timeout of a publish whose client has not chosen one.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest retry delay. An earlier retry would find the queue just as full.
const MIN_RETRY_MS: u64 = 250;
/// The shortest and the longest interval over which retries are spread at random. The client libraries
/// add their own backoff.
const RETRY_SPREAD_MS: (u64, u64) = (750, 9_750);
/// Retries of publishes are spread so that at most about one arrives in this many milliseconds. Frequent
/// retries would add to the overload, because refusing a publish costs a third as much as storing it.
const MS_PER_PUBLISH_RETRY: u64 = 16;

/// The kinds of work, by how long they may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// A publish request of which nothing has been admitted yet.
    Request,
    /// A further message of a publish request that has been admitted.
    Admitted,
    /// The next message of a WebSocket or a gRPC stream.
    Stream,
    Read,
    Session,
}

impl Wait {
    /// Returns the longest wait before a refusal, if the client has not chosen a timeout.
    pub fn limit(self) -> Duration {
        match self {
            Self::Request | Self::Stream => Self::within(PUBLISH_TIMEOUT),
            // Refusing a part of a request would make its retry unsafe. Every message in flight ends
            // within its timeout, so only a node that stores nothing reaches this limit.
            Self::Admitted => Duration::from_secs(60),
            // The read itself must also fit into its timeout of 5 s.
            Self::Read => Duration::from_secs(4),
            // Clients give up a connection that has not responded for 10 s.
            Self::Session => Duration::from_secs(9),
        }
    }

    /// Returns the longest wait of a publish with this timeout. The rest of the timeout is several
    /// times what a window allows for storing a message.
    pub fn within(timeout: Duration) -> Duration {
        timeout - timeout / 10
    }
}

/// The decision to refuse a request, with the interval over which retries are spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overloaded {
    spread_ms: u64,
}

impl Overloaded {
    /// A refusal that tells the client to retry within a second, which is the shortest range of retry
    /// delays.
    pub const BRIEFLY: Self = Self {
        spread_ms: RETRY_SPREAD_MS.0,
    };

    /// Returns how long the client should wait before it retries. `random` is any random number.
    pub fn retry_after_ms(self, random: u64) -> u64 {
        MIN_RETRY_MS + random % self.spread_ms
    }
}

/// Counts the requests that a stage has recently admitted and refused. Both counts are halved every
/// second.
#[derive(Debug, Default)]
pub(super) struct Demand {
    second: u64,
    admitted: u64,
    refused: u64,
    /// The refusals since the last report.
    pub(super) unreported: u64,
}

impl Demand {
    pub(super) fn on_admitted(&mut self, now: Duration) {
        self.age(now);
        self.admitted += 1;
    }

    /// Counts a refusal and returns it. The refusal's random retry delay spreads the clients' retries
    /// over about the time that the stage needs to serve the `waiting` requests and the recently
    /// refused ones.
    pub(super) fn refuse(&mut self, now: Duration, wait: Wait, waiting: usize) -> Overloaded {
        self.age(now);
        self.refused += 1;
        self.unreported += 1;
        let unserved = self.refused + waiting as u64;
        let least_ms = match wait {
            Wait::Request => unserved * MS_PER_PUBLISH_RETRY,
            Wait::Admitted | Wait::Stream | Wait::Read | Wait::Session => 0,
        };
        let needed_ms = (1_000 * unserved / self.admitted.max(1)).max(least_ms);
        Overloaded {
            spread_ms: needed_ms.clamp(RETRY_SPREAD_MS.0, RETRY_SPREAD_MS.1),
        }
    }

    fn age(&mut self, now: Duration) {
        let seconds = now.as_secs().saturating_sub(self.second);
        self.second += seconds;
        self.admitted >>= seconds.min(63);
        self.refused >>= seconds.min(63);
    }
}
