//! The metrics and remarks of the pools that topics share. Only the remarks name a prefix.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::fair::{Pool, Usage};
use fanfare_core::id::ShardId;
use fanfare_host::Gauge;
use parking_lot::Mutex;

use super::{Row, Value, metric_rows};
use crate::remarks::{Remarks, TRIM_REMARK_TIME};

/// The number of prefixes that a remark names.
const MAX_PREFIXES: usize = 3;
/// Values never expire, so they are reported from this fraction of their limit.
const VALUES_REPORTED_FROM: f64 = 0.9;

#[derive(Debug, Default)]
pub(crate) struct PoolGauges {
    /// For each pool, the largest fraction of its limit that a shard uses.
    ratios: Mutex<BTreeMap<Pool, f64>>,
    /// The fraction of each pool that belongs to the node.
    node_ratios: Mutex<BTreeMap<Pool, f64>>,
    full_shards: Gauge,
    /// The prefix that filled a pool at its last trim, and when that stops being reported. It outlasts
    /// a change of leader.
    trims: Mutex<BTreeMap<(Pool, ShardId), (String, Duration)>>,
}

/// Returns true for protected bytes that have reached their shard's share.
pub(super) fn is_history_full(usage: &Usage) -> bool {
    usage.pool == Pool::Protected && usage.fill.is_at_limit()
}

fn ratio(usage: &Usage) -> f64 {
    usage.fill.used as f64 / usage.fill.limit.max(1) as f64
}

/// Returns true if a pool of a shard refuses, or is about to.
fn needs_remark(usage: &Usage) -> bool {
    let is_nearly_full = usage.pool == Pool::Values && ratio(usage) >= VALUES_REPORTED_FROM;
    is_nearly_full || (usage.fill.is_at_limit() && !usage.pool.trims())
}

impl PoolGauges {
    /// Reports these pools of the node, and keeps what is known of the others.
    pub(crate) fn update_node(&self, pools: &[Usage], remarks: &Remarks) {
        for usage in pools {
            if !usage.pool.is_per_user() {
                self.node_ratios.lock().insert(usage.pool, ratio(usage));
            }
            let prefixes = std::slice::from_ref(&usage.prefix);
            let text = (usage.fill.is_at_limit()).then(|| remark(usage.pool, prefixes));
            let subject = format!("node pool {}", usage.pool.as_str());
            if remarks.set(&subject, text.clone())
                && let Some(text) = text
            {
                tracing::warn!("{text}");
            }
        }
    }

    /// Reports the pools of the shards led here, whether or not anybody publishes to them.
    pub(crate) fn update_shards<'a>(
        &self,
        now: Duration,
        shards: impl Iterator<Item = (ShardId, &'a [Usage])>,
        remarks: &Remarks,
    ) {
        let mut ratios: BTreeMap<Pool, f64> = BTreeMap::new();
        // For each pool, the prefix of each shard that is reported.
        let mut reported: BTreeMap<Pool, Vec<Option<String>>> = BTreeMap::new();
        // The prefix of each shard whose keys are on their way to the limit.
        let mut filling: Vec<Option<String>> = Vec::new();
        let (mut trims, mut full_shards) = (self.trims.lock(), 0);
        for (shard, pools) in shards {
            for usage in pools {
                let largest = ratios.entry(usage.pool).or_default();
                *largest = largest.max(ratio(usage));
                full_shards += u64::from(is_history_full(usage));
                if let (Some(ago), Some(prefix)) = (usage.trimmed_ago, &usage.prefix) {
                    let until = (now + TRIM_REMARK_TIME).saturating_sub(ago);
                    trims.insert((usage.pool, shard), (prefix.clone(), until));
                } else if needs_remark(usage) {
                    reported
                        .entry(usage.pool)
                        .or_default()
                        .push(usage.prefix.clone());
                } else if usage.pool == Pool::Keys && usage.prefix.is_some() {
                    filling.push(usage.prefix.clone());
                }
            }
        }
        trims.retain(|_, (_, until)| now < *until);
        for ((pool, _), (prefix, _)) in &*trims {
            reported
                .entry(*pool)
                .or_default()
                .push(Some(prefix.clone()));
        }
        let keyed = |(pool, prefixes): (&Pool, &Vec<Option<String>>)| {
            (pool.as_str().to_owned(), remark(*pool, prefixes))
        };
        let mut all: BTreeMap<String, String> = reported.iter().map(keyed).collect();
        if !filling.is_empty() {
            all.insert("keys filling".to_owned(), filling_keys_remark(&filling));
        }
        for remark in remarks.replace_all("pool ", all) {
            tracing::warn!("{remark}");
        }
        self.full_shards.set(full_shards);
        *self.ratios.lock() = ratios;
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let labelled = |(pool, ratio): (&Pool, &f64)| (pool.as_str(), *ratio);
        let (of_shards, of_node) = (self.ratios.lock(), self.node_ratios.lock());
        metric_rows! {
            of_shards.iter().chain(of_node.iter()).map(labelled).collect() => ByPool "pool_used_ratio",
                "Fraction of a pool's limit that is in use, on this node or in the shard led here that uses the most";
            self.full_shards.get() => Gauge "history_full_shards",
                "Shards led here whose topics and messages under `retain_last` exceed their share";
        }
    }
}

/// Describes keys that have not reached their limit yet. `prefixes` has an item for each such shard.
fn filling_keys_remark(prefixes: &[Option<String>]) -> String {
    let (shards, under) = (prefixes.len(), mostly_under(prefixes));
    format!(
        "in {shards} of its shards, the latest idempotency keys have arrived at a rate{under} that \
         reaches their limit before they expire. New ones would then be refused with `overloaded`. \
         Lower `dedup_age`, or find the publisher with `fanfare clients`"
    )
}

/// Describes a pool that is full. `prefixes` has an item for each such shard, or one for the node.
fn remark(pool: Pool, prefixes: &[Option<String>]) -> String {
    let (shards, under) = (prefixes.len(), mostly_under(prefixes));
    match pool {
        Pool::Disk => format!(
            "in {shards} of its shards, messages{under} have filled the share of `history.disk`, \
             and caused a trim within the last hour. If that is a flood, find its publisher with \
             `fanfare clients --sort bytes`"
        ),
        Pool::Ephemeral => format!(
            "in {shards} of its shards, ephemeral messages{under} have filled the share of \
             `history.budget`, and caused a trim within the last hour. If that is a flood, find its \
             publisher with `fanfare clients --sort bytes`"
        ),
        Pool::Protected => format!(
            "in {shards} of its shards, topics and what `retain_last` keeps{under} exceed the share \
             of `history.disk`. Such a shard refuses durable messages that add to them with \
             `storage_full`, those of the fullest prefix first. Raise `history.disk` on all nodes, \
             lower `retain_last`, or delete topics"
        ),
        Pool::Topics => format!(
            "in {shards} of its shards, topics{under} have reached their limit. Such a shard refuses \
             new ones with `limit_exceeded`, those of the fullest prefix first. Delete topics, or \
             lower their `forget_after`"
        ),
        Pool::Keys => format!(
            "in {shards} of its shards, idempotency keys{under} have reached their limit. Such a \
             shard refuses new ones with `overloaded`, those of the fullest prefix first. Lower \
             `dedup_age`, or find the publisher with `fanfare clients`"
        ),
        Pool::OpenTopics => format!(
            "in {shards} of its shards, open topics with `end_after`{under} have reached their \
             limit. Such a shard refuses the first message of further ones with `overloaded`. Let \
             writers end their topics, or lower `end_after`"
        ),
        Pool::Values => format!(
            "in {shards} of its shards, values{under} have reached 90% of their limit, which is half \
             of the share of `history.disk`. At the limit, such a shard refuses a `set` that adds \
             to them with `storage_full`. Remove values with `unset`, delete topics, or raise \
             `history.disk` on all nodes"
        ),
        Pool::ActiveTopics => format!(
            "in {shards} of its shards, topics that are ephemeral or have subscribers{under} have \
             reached their limit. Such a shard does not serve further ones, those of the fullest \
             prefix first. Lower the `retain_age` of ephemeral topics, or find a publisher with \
             `fanfare clients` and a subscriber with `fanfare clients --sort sessions`"
        ),
        Pool::AbsentTopics => format!(
            "in {shards} of its shards, subscriptions to topics that do not exist{under} have \
             reached their limit. Further ones get no messages, those of the fullest prefix first. \
             Find the subscriber with `fanfare clients --sort sessions`"
        ),
        Pool::EphemeralTopics => format!(
            "ephemeral topics{under} take much of its memory, which is nearly full. It refuses further ones with \
             `overloaded`, those of the fullest prefix first. Lower their `retain_age`, give the \
             node more memory, or find the publisher with `fanfare clients`"
        ),
        Pool::Attachments => format!(
            "the topics that one node follows here{under} have reached their limit. Further ones \
             get no messages, those of the fullest prefix first. Find the subscriber with `fanfare \
             clients --sort sessions`, or spread the subscribers over more nodes"
        ),
        Pool::Joins => format!(
            "the members that are connected to it{under} fill `presence.bytes`. It refuses further \
             joins with `overloaded`, those of the fullest prefix first. Raise it, or find the \
             client with `fanfare clients --sort sessions`"
        ),
        Pool::Members => format!(
            "the members of the shards that it leads{under} fill `presence.bytes`. It omits further \
             ones from lists, those of the fullest prefix first. Raise it, or find the client with \
             `fanfare clients --sort sessions`"
        ),
        Pool::MemberLists => format!(
            "the member lists of the shards that it leads{under} fill `presence.bytes`. It refuses \
             further ones with `overloaded`, those of the fullest prefix first. Raise it, or find \
             the subscriber with `fanfare clients --sort sessions`"
        ),
        Pool::Patterns => format!(
            "the patterns of its subscribers{under} have reached `edge.max_patterns`. It refuses \
             further ones with `overloaded`, those of the fullest prefix first. Raise it, or find \
             the subscriber with `fanfare clients --sort sessions`"
        ),
        Pool::UserPatterns => format!(
            "one user has started so many patterns{under} that it is refused further ones with \
             `rate_limited`. Find it with `fanfare clients --by subject --sort sessions`, or raise \
             `edge.max_patterns`"
        ),
        Pool::UserDevices => format!(
            "users keep registering more push devices{under} than one user may have, so their \
             oldest are removed or the new ones refused. Find them with `fanfare push devices \
             --topic '>'`, and limit their rate with `edge.per_subject.publishes`"
        ),
    }
}

/// Names the prefixes that fill the most shards, or returns nothing if no shard has one.
fn mostly_under(prefixes: &[Option<String>]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for prefix in prefixes.iter().flatten() {
        *counts.entry(prefix.as_str()).or_default() += 1;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, shards)| Reverse(*shards));
    let named = counts.iter().take(MAX_PREFIXES);
    let named: Vec<String> = named.map(|(prefix, _)| format!("`{prefix}`")).collect();
    if named.is_empty() {
        return String::new();
    }
    format!(" (above all under {})", named.join(", "))
}

#[cfg(test)]
mod tests;
