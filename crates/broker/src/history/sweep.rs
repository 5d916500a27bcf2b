//! The leader's walk over all rows of its shard. It finds the rows that a change of rules has to
//! reach and the topics that are due to be forgotten, and names them in the log.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::shard::Command;

use super::{TOPICS_PER_ENTRY, propose};
use crate::archive::Fault;
use crate::leadership::Leadership;

/// The time between checks whether a walk is due.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A walk for unused topics waits this long for each row of the shard, and at least a second.
const PAUSE_PER_ROW: Duration = Duration::from_millis(20);

/// Walks the shard whenever that is due, for as long as the leadership lasts.
pub(crate) async fn run(lead: Arc<Leadership>) {
    let over = lead.over.clone();
    over.run_until_cancelled(async move {
        // The rules of the last walk, and the running time at which it expects the next topic due.
        let (mut version, mut due_ms) = (None, 0);
        let mut walked_at = lead.clock.now();
        loop {
            lead.clock.tick(CHECK_INTERVAL).await;
            let (rules, topics, settled, forgets) = {
                let shard = lead.replica.read();
                let Some(paging) = shard.paging() else {
                    continue;
                };
                let settled = paging.earlier_rules.last().map(|rules| rules.entry);
                (
                    shard.rules_version(),
                    paging.topics,
                    settled,
                    shard.may_forget() || shard.value_bytes() > 0,
                )
            };
            let pause = PAUSE_PER_ROW.saturating_mul(topics.try_into().unwrap_or(u32::MAX));
            let has_rested = lead.clock.now() >= walked_at + pause.max(Duration::from_secs(1));
            let may_forget =
                forgets && has_rested && (version != Some(rules) || lead.running_ms() >= due_ms);
            // Further rules wait for the sweep of earlier ones, and may be those that make room.
            let must_settle = settled.is_some() && lead.group.has_reserve();
            if !(must_settle || (may_forget && lead.has_room())) || !lead.serves() {
                continue;
            }
            match walk(&lead, settled).await {
                Ok(next_ms) => (version, due_ms) = (Some(rules), next_ms),
                Err(fault) => {
                    tracing::debug!(shard = %lead.shard, %fault, "a sweep has ended early");
                    lead.clock.sleep(super::RETRY_DELAY).await;
                }
            }
            walked_at = lead.clock.now();
        }
    })
    .await;
}

/// Sweeps all rows, and then drops the rules that were replaced up to entry `settled`. Returns the
/// running time at which the next topic may be forgotten.
async fn walk(lead: &Leadership, settled: Option<u64>) -> Result<u64, Fault> {
    let shortest_ms = lead.replica.read().shortest_unused_ms();
    let mut next_ms = lead.running_ms().saturating_add(shortest_ms);
    let mut after = None;
    loop {
        let (now_ms, mut names) = (lead.running_ms(), Vec::new());
        let scan = lead
            .replica
            .scan(None, after.as_ref(), |shard, name, topic| {
                let review = shard.review(name, topic);
                let forget_at = review.forget_at.unwrap_or(u64::MAX);
                let has_values = topic.values().count > 0;
                let is_due = forget_at <= now_ms && (has_values || shard.may_forget());
                if !is_due {
                    next_ms = next_ms.min(forget_at);
                }
                if review.is_unsettled || is_due {
                    names.push(name.clone());
                }
            });
        (after, _) = scan.await?;
        for topics in names.chunks(TOPICS_PER_ENTRY).map(<[_]>::to_vec) {
            propose(lead, Command::Sweep { topics, settled: 0 }).await?;
        }
        if after.is_none() {
            break;
        }
    }
    if let Some(settled) = settled {
        let topics = Vec::new();
        propose(lead, Command::Sweep { topics, settled }).await?;
    }
    Ok(next_ms)
}
