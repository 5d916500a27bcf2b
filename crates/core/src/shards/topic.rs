//! One topic of a shard: its stream, its own rules and the shard's bookkeeping for it. Appending
//! and trimming are deterministic, so the same commands give the same offsets on every replica.

mod paged;

use std::sync::Arc;

use crate::dedup::{Narrower, Window};
use crate::end::EndReason;
use crate::eviction::Rank;
use crate::history::{History, Limits};
use crate::injected::bug;
use crate::message::{Content, Message};
use crate::name::TopicName;
use crate::position::{Epoch, Offset, Position};
use crate::remnant::Remnant;
use crate::rule::{Class, RuleLayer, RuleTable, Rules};
pub use paged::{Body, Filed, Row};

/// A topic's row. It is small while the topic retains nothing, as most topics of a cluster may.
#[derive(Clone, Debug)]
pub struct Topic {
    class: Class,
    /// The dedup window in milliseconds, or 0 if no draft had a key.
    window_ms: u32,
    pub(crate) history: History,
    /// The running time of its next check: when a message expires or, if it is empty, when it is
    /// forgotten. 0 means never.
    pub(crate) due_ms: u64,
    /// The running time of its last message or its creation, or 0 below the feature level that
    /// forgets topics.
    pub(crate) used_ms: u64,
    /// Fields that few topics need.
    rare: Option<Box<RareFields>>,
    /// The effective rules and their table version, cached while the topic retains messages.
    resolved: Option<(u64, Box<Rules>)>,
    pub(crate) paged: Option<Box<paged::Paged>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct RareFields {
    /// The topic's own rules.
    own: RuleLayer,
    /// The stream that this one continues after a repair without a seam.
    continues: Option<Epoch>,
    seams: Vec<Position>,
    narrower: Option<Narrower>,
    end: Option<EndReason>,
}

impl Topic {
    /// The number of repairs after which a reader still receives only what it lacks (R2).
    pub const MAX_SEAMS: usize = 4;

    /// Creates a topic with an empty stream.
    pub(crate) fn new(class: Class, own: RuleLayer, epoch: Epoch) -> Self {
        Self::with_history(class, own, History::new(epoch))
    }

    pub(crate) fn with_history(class: Class, own: RuleLayer, history: History) -> Self {
        let mut topic = Self {
            class,
            window_ms: 0,
            history,
            due_ms: 0,
            used_ms: 0,
            rare: None,
            resolved: None,
            paged: None,
        };
        topic.set_rare(|rare| rare.own = own);
        topic
    }

    /// Reconstructs a forgotten topic from its remnant.
    pub(crate) fn from_remnant(remnant: &Remnant) -> Self {
        let (class, own) = (Class::Durable, RuleLayer::default());
        let mut topic = Self::with_history(class, own, remnant.history());
        topic.used_ms = remnant.used_ms;
        topic.set_end(remnant.end);
        topic
    }

    /// Returns the state that is kept when the topic is forgotten.
    pub(crate) fn remnant(&self) -> Remnant {
        Remnant {
            end: self.end(),
            ..Remnant::of(&self.history, self.used_ms)
        }
    }

    fn set_rare(&mut self, set: impl FnOnce(&mut RareFields)) {
        let mut rare = self.rare.take().unwrap_or_default();
        set(&mut rare);
        self.rare = Some(rare).filter(|rare| **rare != RareFields::default());
    }

    /// Returns the class, which is fixed at creation.
    pub fn class(&self) -> Class {
        self.class
    }

    /// Returns the retained messages. For a paged topic, these are only the ones in memory.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the topic's own rules.
    pub fn own(&self) -> RuleLayer {
        let rare = self.rare.as_ref();
        rare.map_or_else(RuleLayer::default, |rare| rare.own.clone())
    }

    /// Returns true if a publish would recreate the topic, because it is durable and has no rules
    /// of its own.
    pub(crate) fn is_auto_created(&self) -> bool {
        let none = RuleLayer::default();
        let own = self.rare.as_ref().map(|rare| &rare.own);
        self.class == Class::Durable && own.is_none_or(|own| *own == none)
    }

    /// Replaces the topic's own rules.
    pub(crate) fn set_own(&mut self, own: RuleLayer) {
        self.set_rare(|rare| rare.own = own);
        self.resolved = None;
    }

    /// Returns why the topic has ended, if its head is its last position (E1).
    pub(crate) fn end(&self) -> Option<EndReason> {
        self.rare.as_ref()?.end
    }

    pub(crate) fn set_end(&mut self, end: Option<EndReason>) {
        if end != self.end() {
            self.set_rare(|rare| rare.end = end);
        }
    }

    /// Returns the stream that this one continues after a repair without a seam.
    pub(crate) fn continues(&self) -> Option<Epoch> {
        self.rare.as_ref()?.continues
    }

    pub(crate) fn set_continues(&mut self, epoch: Option<Epoch>) {
        self.set_rare(|rare| rare.continues = epoch);
    }

    /// Returns the heads that the stream had at its last repairs, oldest first.
    pub(crate) fn seams(&self) -> &[Position] {
        self.rare.as_ref().map_or(&[][..], |rare| &rare.seams[..])
    }

    pub(crate) fn add_seam(&mut self, seam: Position) {
        self.set_rare(|rare| {
            if rare.seams.len() >= Self::MAX_SEAMS {
                rare.seams.remove(0);
            }
            rare.seams.push(seam);
        });
    }

    /// Returns the last offset of an epoch that belongs to this stream: the head, or a seam.
    pub(crate) fn last_offset_of(&self, epoch: Epoch) -> Option<Offset> {
        let mut ends = self.seams().iter().copied().chain([self.history.head()]);
        ends.find(|end| end.epoch == epoch).map(|end| end.offset)
    }

    /// Returns a position in the current epoch, or `None` if it does not belong to this stream.
    pub(crate) fn current_position(&self, at: Position) -> Option<Position> {
        let epoch = self.history.epoch();
        (at.offset <= self.last_offset_of(at.epoch)?).then_some(Position { epoch, ..at })
    }

    /// Returns the offset up to which a reader at `from` has the messages of this stream.
    pub(crate) fn shared_offset(&self, from: Position) -> Offset {
        let head = self.history.head().offset;
        let last = match self.last_offset_of(from.epoch) {
            // Injected bug: a gap also covers the messages that were published after the repair.
            Some(_) if bug("B45") => head,
            Some(last) => last,
            None if self.continues() == Some(from.epoch) => head,
            None => Offset(0),
        };
        from.offset.min(last)
    }

    /// Returns the dedup window.
    pub(crate) fn window(&self) -> Window {
        Window {
            ms: self.window_ms.into(),
            narrower: self.rare.as_ref().and_then(|rare| rare.narrower),
        }
    }

    pub(crate) fn set_window(&mut self, window: Window) {
        // `dedup::window_ms` caps windows at this value.
        self.window_ms = u32::try_from(window.ms).unwrap_or(u32::MAX);
        if window.narrower != self.window().narrower {
            self.set_rare(|rare| rare.narrower = window.narrower);
        }
    }

    /// Schedules the next expiry check, and drops the cached rules if nothing is retained.
    pub(crate) fn settle(&mut self, limits: Limits) {
        self.due_ms = self.ages_out_at(limits).unwrap_or(0);
        if self.history.is_empty() {
            self.resolved = None;
        }
    }

    /// Returns the effective rules under `table`.
    pub fn rules(&self, name: &TopicName, table: &RuleTable) -> Rules {
        match &self.resolved {
            Some((version, rules)) if *version == table.version => Rules::clone(rules),
            Some(_) | None => self.resolve(name, table),
        }
    }

    /// Like [`rules`](Self::rules), but caches the result.
    pub(crate) fn cached_rules(&mut self, name: &TopicName, table: &RuleTable) -> &Rules {
        let kept = self.resolved.take();
        let kept = kept.filter(|(version, _)| *version == table.version);
        let fresh = kept.unwrap_or_else(|| (table.version, Box::new(self.resolve(name, table))));
        &self.resolved.insert(fresh).1
    }

    fn resolve(&self, name: &TopicName, table: &RuleTable) -> Rules {
        let none = RuleLayer::default();
        let own = self.rare.as_ref().map_or(&none, |rare| &rare.own);
        table.resolve_as(self.class, name, own)
    }

    /// Appends a message for the log entry at `index` and trims to `limits`. Returns the message
    /// and the bytes freed.
    pub(crate) fn place(
        &mut self,
        index: u64,
        content: &Content,
        wall_ms: u64,
        limits: Limits,
        now_ms: u64,
    ) -> (Arc<Message>, u64) {
        let message = self.history.append_by(index, content, wall_ms, now_ms);
        (message, self.history.trim(limits, now_ms))
    }

    /// Returns the topic's rank in its shard, or `None` if it has no check scheduled.
    pub(crate) fn rank(&self) -> Option<Rank> {
        (self.due_ms != 0).then(|| Rank {
            bytes: self.history.bytes(),
            turn: self.due_ms,
        })
    }

    /// Returns when the oldest message expires, or `None` if nothing is retained.
    pub(crate) fn ages_out_at(&self, limits: Limits) -> Option<u64> {
        let oldest = self.history.oldest_ms()?;
        Some(oldest.saturating_add(limits.age_ms).max(1))
    }
}

/// This is the memory of an empty topic, excluding its name and its map entry.
const _: () = assert!(size_of::<Topic>() <= 112);
