//! The commands that a leader proposes by itself, one at a time and the most urgent first.
//!
//! These are the shard's first entry, feature levels, rules, hooks, epochs for ephemeral topics,
//! the ends of idle topics, ticks (log entries that make all replicas drop expired data), and trims
//! to its memory share.

use std::time::Duration;

use super::live_writers::LiveWriters;
use crate::hook::Hooks;
use crate::name::TopicName;
use crate::rule::RuleTable;
use crate::shard::{Command, Paging, Secret, Shard, Ticks};

/// How often the leader reports that the shard has its first entry, until the metadata records it.
const REPORT_BEGUN_INTERVAL: Duration = Duration::from_secs(5);
/// A trim frees an extra 1/N of the share, so that not every new message causes another trim.
const TRIM_HEADROOM_DIVISOR: u64 = 32;
/// The most topics that one entry ends, and the most bytes of their names, which fit into the
/// smallest log segment.
const MAX_ENDED: usize = 256;
const MAX_ENDED_BYTES: usize = 32 << 10;
/// The pause after such an entry has failed. An unreadable row must not stop all other maintenance.
const END_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The state that a shard should have according to the cluster's metadata.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// The feature level, which determines the commands that all nodes understand.
    pub level: u32,
    pub rules: &'a RuleTable,
    pub hooks: &'a Hooks,
    /// The bytes that the shard may retain, including its ephemeral streams.
    pub share: u64,
    /// The number of epochs to reserve for ephemeral streams, or 0 if there are enough.
    pub epochs: u32,
    /// The leader's wall clock, for the messages that end idle topics.
    pub wall_ms: u64,
    /// True while the cluster is held. It then refuses writers, so none of them may be taken for dead.
    pub is_held: bool,
    pub writers: &'a LiveWriters,
}

/// The memory use of a shard's ephemeral topics, which only the leader holds.
pub trait Streams {
    fn bytes(&self) -> u64;
    /// Returns the size class of the largest topic and the total bytes, for comparison with
    /// [`Shard::weight`].
    fn weight(&self, share: u64) -> (u32, u64);
}

/// The next maintenance action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Due {
    Propose(Command),
    /// The ephemeral topics must free `bytes`. `share` is the share of the whole shard.
    GiveBack {
        bytes: u64,
        share: u64,
    },
}

/// Chooses what is proposed next.
#[derive(Clone, Debug, Default)]
pub struct Maintenance {
    /// True while a proposal is in flight.
    in_flight: bool,
    /// True if the last proposal failed and [`Self::on_tick`] has not been called since.
    backing_off: bool,
    ticks: Ticks,
    report_at: Duration,
    /// No idle topic is ended before then, unless a proposal succeeds.
    end_at: Duration,
}

impl Maintenance {
    /// Allows a failed proposal to be retried. The leader's actor calls this on its timer.
    pub fn on_tick(&mut self) {
        self.backing_off = false;
    }

    /// Records that the proposal in flight has ended.
    pub fn on_ended(&mut self, failed: bool) {
        self.in_flight = false;
        self.backing_off |= failed;
        if !failed {
            self.end_at = Duration::ZERO;
        }
    }

    /// Returns true if the leader should now report to the cluster that the shard has begun.
    pub fn should_report_begun(&mut self, now: Duration, is_known: bool, shard: &Shard) -> bool {
        let is_due = !is_known && now >= self.report_at && shard.begun();
        if is_due {
            self.report_at = now + REPORT_BEGUN_INTERVAL;
        }
        is_due
    }

    /// Returns the most urgent action, or `None` while a proposal is in flight or has just failed.
    ///
    /// `running_ms` is the time that replicas agree on through the log. `begin` generates the
    /// initial epoch counter and the shard's secret.
    pub fn next(
        &mut self,
        now: Duration,
        running_ms: u64,
        wanted: &Wanted<'_>,
        streams: &dyn Streams,
        shard: &Shard,
        begin: impl FnOnce() -> (u64, Secret),
    ) -> Option<Due> {
        if self.in_flight || self.backing_off {
            return None;
        }
        let command = if !shard.begun() {
            let (epoch_counter, secret) = begin();
            Command::Begin {
                epoch_counter,
                secret,
                level: wanted.level,
            }
        } else if shard.level() < wanted.level {
            Command::SetLevel(wanted.level)
        } else if shard.rules_version() < wanted.rules.version && takes_rules(shard) {
            Command::SetRules(wanted.rules.clone())
        } else if shard.hooks().version < wanted.hooks.version {
            Command::SetHooks(wanted.hooks.table())
        } else if wanted.epochs > 0 {
            Command::ReserveEpochs(wanted.epochs)
        } else if !shard.has_deadlines_paused(wanted.is_held) {
            Command::PauseDeadlines {
                is_paused: wanted.is_held,
            }
        } else if self.ticks.begin(now, running_ms, shard) {
            Command::Tick
        } else if now >= self.end_at
            && let Some(command) = end_idle(running_ms, wanted, shard)
        {
            self.end_at = now + END_RETRY_DELAY;
            command
        } else {
            match over_share(wanted.share, streams, shard) {
                Some(Due::Propose(command)) => command,
                // One tick drops a bounded number of messages. Further ticks come last, so that
                // they cannot starve trims.
                None if self.ticks.has_more_work(shard) => Command::Tick,
                other @ (Some(Due::GiveBack { .. }) | None) => return other,
            }
        };
        self.in_flight = true;
        Some(Due::Propose(command))
    }
}

/// Returns the command that ends the topics which have been idle for longest, if any is due (E2).
fn end_idle(running_ms: u64, wanted: &Wanted<'_>, shard: &Shard) -> Option<Command> {
    // An end cannot be undone, so a rule that is turned off counts before the shard has applied that.
    let is_behind = shard.rules_version() < wanted.rules.version;
    let is_due = |topic: &&TopicName| match wanted.rules.end_after(topic) {
        Some(after) => wanted.writers.silent_from(topic, after, shard) <= running_ms,
        None => !is_behind,
    };
    let mut bytes = 0;
    let fits = |topic: &&TopicName| {
        bytes += topic.as_str().len();
        bytes <= MAX_ENDED_BYTES
    };
    let idle = shard.idle_topics(running_ms).filter(is_due);
    let topics: Vec<TopicName> = idle.take(MAX_ENDED).take_while(fits).cloned().collect();
    let wall_ms = wanted.wall_ms;
    (!topics.is_empty()).then_some(Command::EndIdle { topics, wall_ms })
}

/// Returns false while a sweep has to catch up with earlier changes of the rules.
pub(super) fn takes_rules(shard: &Shard) -> bool {
    (shard.paging()).is_none_or(|paging| paging.earlier_rules.len() < Paging::MAX_EARLIER_RULES)
}

/// Returns the action that brings a shard back within its memory share, if it exceeds it. The
/// largest topics lose their oldest messages: durable ones through a log entry, ephemeral ones
/// directly. In a paged shard, ephemeral topics get what the write buffer leaves.
fn over_share(share: u64, streams: &dyn Streams, shard: &Shard) -> Option<Due> {
    // The write buffers of a node take a quarter of its budget at most, however they are spread.
    let durable = match shard.is_paged() {
        true => shard.bytes().min(share / 4),
        false => shard.bytes(),
    };
    let all = durable.saturating_add(streams.bytes());
    let excess = all.checked_sub(share).filter(|excess| *excess > 0)?;
    let bytes = excess + share / TRIM_HEADROOM_DIVISOR;
    if shard.is_paged() || streams.weight(share) > shard.weight(share) {
        return Some(Due::GiveBack { bytes, share });
    }
    // Trim at most half at once, because ephemeral topics may be the larger ones after that.
    let keep = shard.bytes() - bytes.min(shard.bytes().div_ceil(2));
    shard.trim_for(keep, share).map(Due::Propose)
}

#[cfg(test)]
mod tests;
