//! An ephemeral topic, which its leader sequences alone and keeps in memory.
//!
//! It consists of a stream of one epoch, bounded by the topic's rules, and a table of idempotency
//! keys. Both are lost with the leader. The next stream has a new epoch, and readers of the old one
//! receive a gap. An unused stream is reduced to a [`Remnant`], from which the same leader can
//! resume it.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::code::Code;
use crate::dedup::{Dedup, KeyHash, KeyRow, Window, window_ms};
use crate::gap::{Gap, GapReason, Page, Policy, Resumed, Since};
use crate::history::{History, Limits};
use crate::id::Term;
use crate::level::KNOWN;
use crate::message::{Action, Draft, Key, Message};
use crate::name::TopicName;
use crate::position::{Epoch, Offset, Position};
use crate::remnant::Remnant;
use crate::rule::Rules;
use crate::shard::{Cause, DraftOutcome, Refused, Secret, check_key, expectation_failed};

/// One ephemeral stream. Times are running times of the shard, in milliseconds.
#[derive(Debug)]
pub struct Ephemeral {
    name: TopicName,
    rules: Rules,
    history: History,
    secret: Secret,
    keys: Dedup,
    window: Window,
    repaired: Epoch,
}

/// The outcome of a draft, and the message if it was appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    pub outcome: DraftOutcome,
    pub message: Option<Arc<Message>>,
}

impl Ephemeral {
    /// Maximum number of keys in one stream: about 80 MiB, or 8,000 keys a second over the default
    /// window. Further keys are refused until some expire. Like the shard's keys, they do not count
    /// against the history budget.
    pub const MAX_KEYS: usize = 1_000_000;

    /// Creates a stream. `epoch` must not have been used before. `secret` is used to hash
    /// idempotency keys.
    pub fn new(name: TopicName, epoch: Epoch, rules: Rules, secret: Secret) -> Self {
        let (history, keys, window) = (History::new(epoch), Dedup::default(), Window::default());
        Self {
            name,
            rules,
            history,
            secret,
            keys,
            window,
            repaired: Epoch(0),
        }
    }

    /// Records that streams with an epoch below `repaired` ended in an accepted data loss, which
    /// their readers' gaps then give as the reason.
    #[must_use]
    pub fn after_loss(self, repaired: Epoch) -> Self {
        Self { repaired, ..self }
    }

    /// Resumes a stream that was dropped because it was unused.
    pub fn resume(
        name: TopicName,
        remnant: &Remnant,
        rules: Rules,
        secret: Secret,
        now_ms: u64,
    ) -> Self {
        let window = Window::resumed(&rules, remnant.used_ms, now_ms);
        Self {
            history: remnant.history(),
            window,
            ..Self::new(name, remnant.epoch, rules, secret)
        }
    }

    /// Returns the state from which the stream can be resumed.
    ///
    /// The stream must [be drained](Self::is_drained).
    pub fn remnant(&self, now_ms: u64) -> Remnant {
        // All keys have expired, so the last one was stored at least one window ago.
        let window = match self.window.ms {
            0 => window_ms(&self.rules),
            ms => self.window.narrower.map_or(ms, |narrow| narrow.ms.min(ms)),
        };
        Remnant::of(&self.history, now_ms.saturating_sub(window))
    }

    /// Returns the retained messages.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the part of the rules that edges need.
    pub fn policy(&self) -> Policy {
        Policy::from(&self.rules)
    }

    /// Returns the topic's rules.
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Replaces the rules. The new ones also apply to messages that are already retained.
    pub fn set_rules(&mut self, rules: Rules, now_ms: u64) {
        self.rules = rules;
        self.tick(now_ms);
    }

    /// Appends a draft or refuses it. A duplicate within the window gets the position of the
    /// original.
    pub fn append(&mut self, draft: &Draft, now_ms: u64, wall_ms: u64) -> Appended {
        self.tick(now_ms);
        let not_appended = |outcome| Appended {
            outcome,
            message: None,
        };
        let hash = match &draft.key {
            None => None,
            Some(key) => match self.check_draft_key(key, draft, now_ms) {
                Ok(hash) => Some(hash),
                Err(outcome) => return not_appended(outcome),
            },
        };
        let head = self.history.head();
        if let Some(action) = draft.content.meta.action() {
            let cause = match action {
                Action::End(_) => Cause::NoEndRule,
                Action::Set(_) => Cause::NoStateRule,
                Action::Unset(_) => Cause::NoValues,
            };
            return not_appended(DraftOutcome::Refused(Refused::because(cause, head)));
        }
        if !draft.is_expected_at(head) {
            let known = Some(head).filter(|head| head.offset != Offset(0));
            let refused = expectation_failed(known.unwrap_or_default());
            return not_appended(DraftOutcome::Refused(refused));
        }
        let message = self.history.append(&draft.content, wall_ms, now_ms);
        self.history.trim(Limits::from(&self.rules), now_ms);
        let position = message.position;
        let dedup_remaining_ms = hash.map(|hash| {
            let row = KeyRow {
                hash,
                offset: position.offset,
                content: draft.content.key_hash(KNOWN),
                time_ms: now_ms,
            };
            let window = window_ms(&self.rules);
            self.keys.insert(window, row);
            window
        });
        let outcome = DraftOutcome::Placed {
            position,
            dedup_remaining_ms,
        };
        Appended {
            outcome,
            message: Some(message),
        }
    }

    /// Checks an idempotency key, and returns its hash if it is new and may be stored.
    fn check_draft_key(
        &mut self,
        key: &Key,
        draft: &Draft,
        now_ms: u64,
    ) -> Result<KeyHash, DraftOutcome> {
        self.window.observe(&self.rules, now_ms);
        let epoch = self.history.epoch();
        let hash = KeyHash::new(&self.secret, &self.name, epoch, key);
        // No other node reads these keys, so the cluster's feature level does not matter.
        check_key(
            &self.keys,
            &self.window,
            draft,
            (epoch, hash),
            now_ms,
            KNOWN,
        )?;
        if self.keys.len() >= Self::MAX_KEYS {
            return Err(DraftOutcome::Refused(Code::Overloaded.into()));
        }
        Ok(hash)
    }

    /// Drops the messages and keys that have expired by `now_ms`.
    pub fn tick(&mut self, now_ms: u64) {
        self.history.trim(Limits::from(&self.rules), now_ms);
        self.keys.expire(now_ms);
    }

    /// Drops the oldest messages until `bytes` are freed for the node's budget or none are left.
    /// Returns the number of messages dropped.
    pub fn evict_history(&mut self, bytes: u64) -> u64 {
        let Some(through) = self.history.cut_point_for(bytes) else {
            return 0;
        };
        let before = self.history.len();
        self.history.cut(through);
        (before - self.history.len()) as u64
    }

    /// Returns true if no message and no key is retained, so that the stream can be dropped once it
    /// has no listeners.
    pub fn is_drained(&self) -> bool {
        self.history.is_empty() && self.keys.is_empty()
    }

    /// Returns where a subscriber starts in this stream.
    pub fn resume_from(&self, since: Since, term: Term) -> Resumed {
        let gap = |after| self.gap(after);
        self.history.resume_from(since, self.policy(), term, gap)
    }

    /// Returns up to `limit` messages after `after`. They total at most `bytes`, except that the
    /// first message is always included.
    pub fn page(&self, after: Position, limit: u32, bytes: u64) -> Page {
        self.history.page(after, self.gap(after), limit, bytes)
    }

    /// Returns the gap that a reader at `after` receives, if any.
    fn gap(&self, after: Position) -> Option<Gap> {
        if after.epoch >= self.history.epoch() {
            return self.history.gap_after(after);
        }
        let reason = match after.epoch < self.repaired {
            true => GapReason::DataLoss,
            false => GapReason::EpochChanged,
        };
        Some(Gap::new(reason, after, self.history.start().before()))
    }
}
