//! The default memory budgets of a node, which follow its memory limit.

use fanfare_host::memory_use;

use crate::config::Config;

/// The smallest default, which is also the smallest valid `edge.publish_bytes`.
const MIN: u64 = 1 << 20;
/// About the memory that an ephemeral topic takes at its leader, without its messages.
const EPHEMERAL_TOPIC_BYTES: u64 = 11_000;

/// Default budgets in bytes. They add up to less than 60 % of a small limit, because messages take up
/// to twice their budget in the allocator, and sessions need memory, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budgets {
    limit: u64,
}

impl Budgets {
    /// Returns the budgets when `nodes` nodes share this process's memory limit. Without a known
    /// limit, the normal defaults apply.
    #[must_use]
    pub fn here(nodes: u64) -> Self {
        let limit = memory_use().map_or(u64::MAX, |memory| memory.most);
        Self {
            limit: limit / nodes.max(1),
        }
    }

    /// Returns the configuration keys whose defaults are too large for the limit, each with a value
    /// that fits.
    #[must_use]
    pub fn lowered(self) -> Vec<(&'static str, u64)> {
        let mut fitted = Config::default();
        self.lower(&mut fitted);
        let both = configured(&fitted)
            .into_iter()
            .zip(configured(&Config::default()));
        let changed = both.filter(|(fitted, usual)| fitted != usual);
        changed.map(|(fitted, _)| fitted).collect()
    }

    /// Lowers every budget of a configuration to its share of the limit.
    pub(crate) fn lower(self, config: &mut Config) {
        let edge = &mut config.edge;
        edge.tail_bytes = self.at_most(edge.tail_bytes, 16);
        edge.waiting_bytes = self.at_most(edge.waiting_bytes, 16);
        edge.publish_bytes = self.at_most(edge.publish_bytes, 32);
        config.history.budget = config.history.budget.min(self.share(4));
        config.presence.bytes = config.presence.bytes.min(self.share(32));
        config.push.bytes = config.push.bytes.min(self.share(8));
        config.trace.buffer = config.trace.buffer.min(self.share(64));
    }

    /// Lowers the size of the log's cache of recent entries to its share of the limit.
    pub(crate) fn log_cache(self, usual: usize) -> usize {
        self.at_most(usual, 32)
    }

    /// Lowers the size of the log's index to its share of the limit.
    pub(crate) fn log_index(self, usual: usize) -> usize {
        self.at_most(usual, 16)
    }

    fn at_most(self, bytes: usize, divisor: u64) -> usize {
        bytes.min(usize::try_from(self.share(divisor)).unwrap_or(usize::MAX))
    }

    fn share(self, divisor: u64) -> u64 {
        (self.limit / divisor).max(MIN)
    }
}

fn configured(config: &Config) -> [(&'static str, u64); 7] {
    [
        ("history.budget", config.history.budget),
        ("edge.tail_bytes", config.edge.tail_bytes as u64),
        ("edge.waiting_bytes", config.edge.waiting_bytes as u64),
        ("edge.publish_bytes", config.edge.publish_bytes as u64),
        ("presence.bytes", config.presence.bytes),
        ("push.bytes", config.push.bytes),
        ("trace.buffer", config.trace.buffer),
    ]
}

/// Returns the number of ephemeral topics that take a fifth of the limit. Fewer are never refused,
/// because they are not the cause of a shortage.
pub(super) fn least_ephemeral_topics(limit: u64) -> u64 {
    limit / 5 / EPHEMERAL_TOPIC_BYTES
}

/// Returns a warning if the configured budgets add up to more than the limit.
pub(super) fn exceeding(config: &Config, limit: u64) -> Option<String> {
    let budgets = configured(config);
    let sum = (budgets.iter()).fold(0_u64, |sum, (_, bytes)| sum.saturating_add(*bytes));
    (sum > limit).then(|| {
        let each = budgets.map(|(key, bytes)| format!("`{key}` {} MiB", bytes >> 20));
        format!(
            "the memory budgets add up to {} MiB ({}), which exceeds the memory limit of {} MiB. Near the limit, \
             this node refuses publishes and drops old messages early. Lower the budgets, remove them to get \
             defaults that fit, or give the node more memory",
            sum >> 20,
            each.join(", "),
            limit >> 20,
        )
    })
}

#[cfg(test)]
mod tests;
