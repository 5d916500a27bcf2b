//! Default rules for a topic that a protocol adapter keeps its messages in.
//!
//! They are stored as the topic's own rules, which replicas of every release can apply.

use std::sync::atomic::{AtomicU64, Ordering};

use fanfare_core::code::Code;
use fanfare_core::level::OWN_RULES;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::RuleLayer;
use fanfare_core::view::View;
use fanfare_rpc::topics::TopicCommand;

use super::{limits, run_at_leader};
use crate::Edge;
use crate::directory::no_shards;
use crate::state::EdgeState;

/// How often the topic is checked again, because it loses its rules if it is deleted.
const RECHECK_SECS: u64 = 10;

/// Gives a topic its retention, unless an operator has set rules for it.
pub struct DefaultRules {
    topic: TopicName,
    rules: RuleLayer,
    /// The time of the next check in seconds, or 0 until the first has succeeded.
    next_check: AtomicU64,
}

impl DefaultRules {
    pub fn new(topic: TopicName, rules: RuleLayer) -> Self {
        Self {
            topic,
            rules,
            next_check: AtomicU64::new(0),
        }
    }

    /// Creates the topic or sets its rules. Call this before each use: after the first success it
    /// does not wait. It fails only temporarily.
    pub async fn apply(&self, edge: &Edge) -> Result<(), Refusal> {
        let now = edge.deps().clock.now().as_secs();
        let due = self.next_check.load(Ordering::Relaxed);
        if now < due {
            return Ok(());
        }
        let (state, topic, rules) = (
            edge.sessions.state.clone(),
            self.topic.clone(),
            self.rules.clone(),
        );
        let check = Box::pin(async move { ensure(&state, topic, rules).await });
        if due == 0 {
            // The caller's own request has not been sent, so its outcome is never unknown.
            check
                .await
                .map_err(|why| Refusal::new(Code::NotReady, why.detail).retry_after(1_000))?;
        } else {
            let check = edge.deps().stop.clone().run_until_cancelled_owned(check);
            // A failed check is repeated at the next interval.
            edge.deps().tracker.spawn(async move { drop(check.await) });
        }
        self.next_check.store(now + RECHECK_SECS, Ordering::Relaxed);
        Ok(())
    }
}

async fn ensure(state: &EdgeState, name: TopicName, rules: RuleLayer) -> Result<(), Refusal> {
    let shard = state.directory.shard_of(&name).ok_or_else(no_shards)?;
    let view = state.deps.view.borrow().clone();
    let rules = applicable(&view, &name, rules);
    let get = TopicCommand::Get { name: name.clone() };
    let own = match run_at_leader(state, shard, get).await {
        Ok(mut rows) => rows.pop().map(|row| row.own),
        Err(why) if why.code == Code::TopicNotFound => None,
        Err(why) => return Err(why),
    };
    let command = match own {
        None => TopicCommand::Create { name, rules },
        Some(own) if own == RuleLayer::default() && own != rules && view.level >= OWN_RULES => {
            TopicCommand::SetOwn {
                name,
                rules,
                whole: false,
            }
        }
        Some(_) => return Ok(()),
    };
    match run_at_leader(state, shard, command).await {
        Err(why) if why.is_retryable() => Err(why),
        // Another node was first, or the caller's own request will get the same refusal.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Removes the limits that the topic's pattern sets, and a size that the shard has no room for.
fn applicable(view: &View, name: &TopicName, mut rules: RuleLayer) -> RuleLayer {
    if let Some(configured) = view.rules.rules_of(name) {
        let set = &configured.rules;
        rules.retain_count = rules.retain_count.filter(|_| set.retain_count.is_none());
        rules.retain_bytes = rules.retain_bytes.filter(|_| set.retain_bytes.is_none());
        rules.retain_age = rules.retain_age.filter(|_| set.retain_age.is_none());
    }
    let class = view.rules.resolve(name, &rules).class;
    if limits::check(view, Some(name), class, &rules.clone().into()).is_err() {
        rules.retain_bytes = None;
    }
    rules
}

#[cfg(test)]
mod tests;
