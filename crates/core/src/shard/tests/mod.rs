//! The fixture of the shard tests: one shard and its log.

mod budget;
mod forget;
mod indexes;
mod lifecycle;
mod own;
mod publish;
mod random;
mod readers;
mod retention;
mod snapshots;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::code::Code;
use crate::gap::{Answer, Gap, GapReason, Resumed, Since, TrimmedBy};
use crate::id::Term;
use crate::message::{Ack, Content, Draft, Key, Meta};
use crate::position::{Epoch, Offset, Position};
use crate::rule::{Class, CreatePolicy, PatternRules, RuleLayer, RuleTable};

/// The epoch counter at `Begin`. The first topic has epoch 101.
pub(crate) const FIRST: u64 = 100;
pub(crate) const SHARDS: u32 = 16;
pub(crate) const MINUTE: u64 = 60_000;
pub(crate) const HOUR: u64 = 60 * MINUTE;

pub(crate) struct World {
    pub(crate) shard: Shard,
    pub(crate) log: Vec<Entry>,
    pub(crate) now: u64,
    pub(crate) effects: Effects,
}

impl World {
    pub(crate) fn new() -> Self {
        let mut world = Self {
            shard: Shard::new(SHARDS),
            log: Vec::new(),
            now: 0,
            effects: Effects::default(),
        };
        world.apply(begin());
        world
    }

    pub(crate) fn apply(&mut self, command: Command) -> Outcome {
        let entry = Entry {
            running_ms: self.now,
            command,
        };
        let (outcome, effects) = self.shard.apply(at(self.log.len()), &entry);
        self.log.push(entry);
        self.effects = effects;
        outcome
    }

    pub(crate) fn later(&mut self, ms: u64) -> &mut Self {
        self.now += ms;
        self
    }

    pub(crate) fn place(&mut self, draft: Draft) -> DraftOutcome {
        let Outcome::Placed(mut outcomes) = self.apply(place(vec![draft])) else {
            panic!("drafts have results");
        };
        outcomes.pop().unwrap()
    }

    /// Publishes a plain message, which must succeed.
    pub(crate) fn publish(&mut self, topic: &str) -> Position {
        let outcome = self.place(draft(topic, "hi"));
        let DraftOutcome::Placed { position, .. } = outcome else {
            panic!("{topic}: {outcome:?}");
        };
        position
    }

    pub(crate) fn create(&mut self, topic: &str, own: RuleLayer) -> Result<TopicInfo, Refused> {
        let Outcome::Created(result) = self.apply(Command::Create {
            topic: name(topic),
            own,
        }) else {
            panic!("a command has its own outcome");
        };
        result.map(|info| *info)
    }

    pub(crate) fn delete(&mut self, topic: &str) -> Result<Epoch, Refused> {
        let Outcome::Deleted(result) = self.apply(Command::Delete {
            topic: name(topic),
            epoch: None,
        }) else {
            panic!("a command has its own outcome");
        };
        result
    }

    pub(crate) fn rules(&mut self, pattern: &str, layer: impl Into<PatternRules>) {
        let mut rules = table(self.shard.rules_version() + 1);
        assert!(rules.put(pattern.parse().unwrap(), layer));
        self.apply(Command::SetRules(rules));
    }

    pub(crate) fn resume_from(&self, topic: &str, since: Since) -> Resumed {
        let resumed = self.shard.resume_from(&name(topic), since, false, Term(1));
        resumed.unwrap()
    }

    pub(crate) fn poll(&self, topic: &str, since: Since) -> Resumed {
        let resumed = self.shard.resume_from(&name(topic), since, true, Term(1));
        resumed.unwrap()
    }

    /// Returns the gap that a subscriber at `from` receives.
    pub(crate) fn gap(&self, topic: &str, from: Position) -> Gap {
        let answer = self.resume_from(topic, Since::After(from)).answer;
        let Answer::Gap(gap) = answer else {
            panic!("{topic} after {from}: {answer:?}");
        };
        gap
    }

    pub(crate) fn blocks(&self) -> Vec<Block> {
        self.shard.freeze().collect()
    }
}

pub(crate) fn begin() -> Command {
    Command::Begin {
        epoch_counter: FIRST,
        secret: Secret([7; 32]),
        level: crate::level::KNOWN,
    }
}

pub(crate) fn at(entries: usize) -> At {
    At {
        term: Term(1),
        index: entries as u64 + 1,
    }
}

pub(crate) fn name(topic: &str) -> TopicName {
    topic.parse().unwrap()
}

pub(crate) fn pos(epoch: u64, offset: u64) -> Position {
    Position::new(epoch, offset)
}

pub(crate) fn content(payload: &str) -> Content {
    Content {
        payload: Bytes::copy_from_slice(payload.as_bytes()),
        meta: Arc::new(Meta::default()),
    }
}

pub(crate) fn draft(topic: &str, payload: &str) -> Draft {
    Draft {
        topic: name(topic),
        content: content(payload),
        key: None,
        key_age_ms: 0,
        ack: Ack::Committed,
        expect: None,
    }
}

pub(crate) fn keyed(topic: &str, payload: &str, key: &str) -> Draft {
    let key = Key::new(Bytes::copy_from_slice(key.as_bytes())).unwrap();
    Draft {
        key: Some(key),
        ..draft(topic, payload)
    }
}

pub(crate) fn place(drafts: Vec<Draft>) -> Command {
    Command::Place(Batch {
        wall_ms: 1_772_360_130_123,
        drafts,
    })
}

pub(crate) fn refused(code: Code) -> DraftOutcome {
    DraftOutcome::Refused(code.into())
}

pub(crate) fn retain(count: u64) -> RuleLayer {
    RuleLayer {
        retain_count: Some(count),
        ..RuleLayer::default()
    }
}

pub(crate) fn ephemeral() -> RuleLayer {
    RuleLayer {
        class: Some(Class::Ephemeral),
        ..RuleLayer::default()
    }
}

pub(crate) fn table(version: u64) -> RuleTable {
    let mut table = RuleTable::default();
    table.version = version;
    table
}

pub(crate) fn explicit() -> RuleTable {
    let mut table = table(1);
    table.create = CreatePolicy::Explicit;
    table
}

pub(crate) fn at_most(topics: u64) -> RuleTable {
    let mut table = table(1);
    table.max_topics = topics;
    table
}
