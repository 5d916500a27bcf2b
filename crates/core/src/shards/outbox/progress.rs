//! What the relay knows of its progress: when to run and to count, how many rows to take, and what
//! to tell the operator.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::ages::Ages;
use super::{Disposal, MAX_ROWS, Settlement};

const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// Failures and backlogs that last this long are reported to the operator.
const REMARK_AFTER: Duration = Duration::from_secs(60);
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// Counting scans the table, so it is limited to one part in this many of the relay's time.
const COUNT_SHARE: u32 = 20;
/// A round that is faster than this stays well within its time limits at twice the size.
const FAST_ROUND: Duration = Duration::from_secs(3);

const UNQUEUED: &str = "some rows of `fanfare_outbox` are not in `fanfare_outbox_queue`, and are never \
                        published: check that its trigger `enqueue` exists and is enabled, and queue them \
                        (see Repairs in docs/outbox.md)";
const MISDIRECTED: &str = "the trigger of `fanfare_outbox` writes to the queue of another schema, because \
                           the tables were moved or their schema was renamed: replace its function (see \
                           Repairs in docs/outbox.md)";
const EXPOSED: &str = "the PostgreSQL role `anon` may insert into the outbox, so anybody who can act as it \
                       can publish to every topic: run `REVOKE ALL ON fanfare_outbox, fanfare_outbox_queue \
                       FROM anon, authenticated, PUBLIC`, leaving out roles that do not exist";
const BEHIND: &str = "a row of the outbox has waited for over a minute: rows are committed faster than they \
                      are published. Check the load of PostgreSQL and of the nodes";

/// The rows of the table without and with an error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub waiting: u64,
    pub failed: u64,
}

/// The state of the tables at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Census {
    pub counts: Counts,
    /// The entries of the queue. Every waiting row should have one.
    pub queued: u64,
    /// Whether the trigger names a schema that is not that of the tables.
    pub is_misdirected: bool,
    /// Whether the role that HTTP gateways give to anonymous callers may insert.
    pub is_exposed: bool,
}

/// The state of the relay during one leadership.
#[derive(Clone, Debug)]
pub struct Progress {
    census: Census,
    next_count: Duration,
    /// Since when every count has found waiting rows without an entry in the queue.
    unqueued_since: Option<Duration>,
    ages: Ages,
    round_size: usize,
    /// `None` until the first round has ended.
    last_round: Option<Result<(), Failure>>,
}

#[derive(Clone, Debug)]
struct Failure {
    error: String,
    /// When the first of the consecutive failures happened.
    since: Duration,
    backoff: Duration,
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            census: Census::default(),
            next_count: Duration::ZERO,
            unqueued_since: None,
            ages: Ages::default(),
            round_size: MAX_ROWS,
            last_round: None,
        }
    }
}

impl Progress {
    /// Returns the most rows that the next round may take.
    pub fn round_size(&self) -> usize {
        self.round_size
    }

    /// Records the number of rows in a round, or its error. Returns the time until the next round.
    pub fn on_round(
        &mut self,
        began: Duration,
        now: Duration,
        result: Result<usize, String>,
        poll: Duration,
    ) -> Duration {
        // Time limits, poolers and proxies report a round that is too large in many ways, so every
        // failure shrinks it. Ten fast rounds undo that.
        let size = match result {
            Err(_) => self.round_size / 4,
            Ok(_) if now < began + FAST_ROUND => self.round_size * 2,
            Ok(_) => self.round_size + self.round_size.div_ceil(8),
        };
        self.round_size = size.clamp(1, MAX_ROWS);
        let (since, backoff) = match self.failure() {
            Some(failure) => (failure.since, MAX_BACKOFF.min(failure.backoff * 2)),
            None => (now, MIN_BACKOFF),
        };
        let wait = match result {
            Ok(0) => poll,
            Ok(_) => Duration::ZERO,
            Err(_) => backoff,
        };
        self.last_round = Some(result.map(drop).map_err(|error| Failure {
            error,
            since,
            backoff,
        }));
        wait
    }

    /// Records the numbers of the queue's first and last entry, or `None` if it is empty.
    pub fn on_queue(&mut self, now: Duration, queue: Option<RangeInclusive<i64>>) {
        self.ages.observe(now, queue);
    }

    pub fn is_count_due(&self, now: Duration) -> bool {
        now >= self.next_count
    }

    /// Records a count of the rows, which is `None` if it took too long.
    pub fn on_count(&mut self, began: Duration, now: Duration, census: Option<Census>) {
        self.next_count = now + COUNT_INTERVAL.max(now.saturating_sub(began) * COUNT_SHARE);
        if let Some(census) = census {
            let since = self.unqueued_since.unwrap_or(now);
            self.unqueued_since = (census.counts.waiting > census.queued).then_some(since);
            self.census = census;
        }
    }

    /// Adjusts the last count for rows that have left the queue.
    pub fn on_settled(&mut self, settlement: &Settlement) {
        let counts = &mut self.census.counts;
        for (_, disposal) in &settlement.rows {
            let existed = *disposal != Disposal::Missing;
            counts.waiting = counts.waiting.saturating_sub(existed.into());
            counts.failed += u64::from(matches!(disposal, Disposal::Rejected(_)));
        }
    }

    pub fn counts(&self) -> Counts {
        self.census.counts
    }

    /// Returns how long the oldest row has waited at least.
    pub fn oldest_age(&self, now: Duration) -> Duration {
        let since = self.ages.since().into_iter().chain(self.unqueued_since);
        now.saturating_sub(since.min().unwrap_or(now))
    }

    /// Returns why rows are not published, or `None` during the first round.
    pub fn state(&self) -> Option<Result<(), &str>> {
        Some(match self.last_round.as_ref()? {
            Err(failure) => Err(failure.error.as_str()),
            Ok(()) if self.census.is_misdirected => Err(MISDIRECTED),
            Ok(()) if self.unqueued_since.is_some() => Err(UNQUEUED),
            Ok(()) => Ok(()),
        })
    }

    /// Returns the remark on rows that have not been published for a minute, or never will be.
    pub fn remark(&self, now: Duration) -> Option<String> {
        let is_behind = self.oldest_age(now) >= REMARK_AFTER;
        let failing_since = self.failure().map(|failure| failure.since);
        let is_lasting = failing_since.is_none_or(|since| now >= since + REMARK_AFTER);
        match self.state()? {
            Err(why) if is_lasting || is_behind => Some(format!("the outbox is failing: {why}")),
            Ok(()) if is_behind => Some(BEHIND.to_owned()),
            Ok(()) | Err(_) => None,
        }
    }

    /// Returns the remark on privileges that let anybody publish.
    pub fn exposure(&self) -> Option<&'static str> {
        self.census.is_exposed.then_some(EXPOSED)
    }

    fn failure(&self) -> Option<&Failure> {
        self.last_round.as_ref()?.as_ref().err()
    }
}
