//! Translates between a pattern link and the link of older releases, which has a single pattern.
//! Edges and leaders therefore know only the former.

use std::collections::BTreeMap;

use super::{Follow, FollowUpdate, Followed, Matched, PatternIndex, PatternRun, ShardPlace};
use crate::id::ShardId;
use crate::link::ReadError;
use crate::name::TopicPattern;

/// A message from a leader on a link with a single pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SingleEvent {
    /// Runs continue after `at`. It is also sent when the pattern skips.
    Start {
        shard: ShardId,
        at: ShardPlace,
    },
    Run {
        shard: ShardId,
        items: Vec<Matched>,
        through: ShardPlace,
    },
    /// Nothing else matches up to these places.
    Progress(Vec<(ShardId, ShardPlace)>),
    Erased {
        shard: ShardId,
        through: u64,
    },
    Ended {
        shard: ShardId,
        why: ReadError,
    },
}

impl FollowUpdate {
    /// Returns the first message of a link that serves an older edge.
    pub fn single(pattern: TopicPattern) -> Self {
        Self {
            added: BTreeMap::from([(1, pattern)]),
            ..Self::default()
        }
    }
}

/// Converts an event of a link that began with [`FollowUpdate::single`].
impl From<Followed> for SingleEvent {
    fn from(event: Followed) -> Self {
        match event {
            Followed::Start { shard, at } => Self::Start { shard, at },
            Followed::Run(run) if !run.skipped.is_empty() => Self::Start {
                shard: run.shard,
                at: run.through,
            },
            Followed::Run(run) if run.items.is_empty() => {
                Self::Progress(vec![(run.shard, run.through)])
            }
            Followed::Run(run) => Self::Run {
                shard: run.shard,
                items: run.items,
                through: run.through,
            },
            Followed::Erased { shard, through, .. } => Self::Erased { shard, through },
            Followed::Ended { shard, why } => Self::Ended { shard, why },
        }
    }
}

/// A link to an older leader. It follows the narrowest pattern that covers all of the edge's, and
/// sorts out what arrives.
#[derive(Debug, Default)]
pub struct WideLink {
    patterns: BTreeMap<u64, TopicPattern>,
    index: PatternIndex<u64>,
    newest: u64,
    /// The pattern of the link, which is fixed with the first shard.
    wide: Option<TopicPattern>,
}

impl WideLink {
    /// Returns the pattern with which to open the link, once it has a shard to follow.
    pub fn pattern(&self) -> Option<&TopicPattern> {
        self.wide.as_ref()
    }

    /// Returns the shards to follow, or `None` if the link must close because it is too narrow. The
    /// edge then opens another one, with all of its patterns.
    pub fn update(&mut self, update: FollowUpdate) -> Option<Vec<Follow>> {
        for number in update.removed {
            if let Some(pattern) = self.patterns.remove(&number) {
                let remove = |numbers: &mut Vec<u64>| numbers.retain(|one| *one != number);
                self.index.edit(&pattern, remove);
            }
        }
        for (number, pattern) in update.added {
            if (self.wide.as_ref()).is_some_and(|wide| !wide.covers(&pattern)) {
                return None;
            }
            self.index.edit(&pattern, |numbers| numbers.push(number));
            self.patterns.insert(number, pattern);
            self.newest = number;
        }
        if self.wide.is_none() && !update.shards.is_empty() {
            let mut patterns = self.patterns.values();
            let first = patterns.next()?.clone();
            self.wide = Some(patterns.fold(first, |wide, pattern| widen(&wide, pattern)));
        }
        Some(update.shards)
    }

    /// Returns what a leader that knows all patterns would have sent in place of `event`.
    pub fn translate(&self, event: SingleEvent) -> Vec<Followed> {
        match event {
            SingleEvent::Start { shard, at } => {
                vec![Followed::Start { shard, at }, self.run(shard, [], at)]
            }
            SingleEvent::Run {
                shard,
                items,
                through,
            } => vec![self.run(shard, items, through)],
            SingleEvent::Progress(places) => {
                let run = |(shard, through)| self.run(shard, [], through);
                places.into_iter().map(run).collect()
            }
            SingleEvent::Erased { shard, through } => vec![Followed::Erased {
                shard,
                through,
                patterns: self.patterns.keys().copied().collect(),
            }],
            SingleEvent::Ended { shard, why } => vec![Followed::Ended { shard, why }],
        }
    }

    fn run(
        &self,
        shard: ShardId,
        items: impl IntoIterator<Item = Matched>,
        through: ShardPlace,
    ) -> Followed {
        let mut run = PatternRun {
            shard,
            through,
            newest: self.newest,
            ..PatternRun::default()
        };
        for item in items {
            let (at, mut is_wanted) = (run.items.len() as u32, false);
            self.index.visit(&item.topic, |number| {
                run.matches.entry(*number).or_default().push(at);
                is_wanted = true;
            });
            run.items.extend(is_wanted.then_some(item));
        }
        Followed::Run(run)
    }
}

/// Returns the narrowest pattern that covers both.
fn widen(one: &TopicPattern, other: &TopicPattern) -> TopicPattern {
    let mut ones = one.as_str().split('.').peekable();
    let mut others = other.as_str().split('.').peekable();
    let mut segments = Vec::new();
    while let (Some(one), Some(other)) = (ones.next(), others.next()) {
        if one == ">" || other == ">" || ones.peek().is_some() != others.peek().is_some() {
            segments.push(">");
            break;
        }
        segments.push(if one == other { one } else { "*" });
    }
    let wide = segments.join(".").parse();
    wide.unwrap_or_else(|_| TopicPattern::all())
}
