//! Decides what a shard does when its files exceed its share of the disk budget.
//!
//! A trim cannot be undone, so it follows only from a [`Tally`] of every retained message. Large
//! topics go first, so that one of them cannot push out everyone's history. After that, the oldest
//! messages of all topics go.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::extent::{Extent, Stamp};
use crate::injected::bug;
use crate::level::SHRINKS_BY_OFFSET;
use crate::name::TopicName;
use crate::position::{Epoch, Offset};
use crate::shard::Command;

#[cfg(test)]
mod tests;

/// A trim frees up to 1/N of the share more than it must, so that the files are not counted and
/// rewritten for every new message.
const HEADROOM_DIVISOR: u64 = 8;
/// A topic is large if it holds more than 1/N of the share.
const LARGE_DIVISOR: u64 = 256;
/// In a shard of more than this many shares, "large" grows with the shard. That limits the memory
/// of a tally, as do the next two.
const MAX_SHARES: u64 = 16;
/// The messages of a large topic are trimmed in steps of at most 1/N of the shard.
const STEP_DIVISOR: u64 = 4_096;
/// The distance of an entry from the floor is rounded down to this many significant bits.
const DISTANCE_BITS: u32 = 11;

/// A stored message that its topic retains.
#[derive(Clone, Copy, Debug)]
pub struct Kept {
    pub offset: Offset,
    pub stamp: Stamp,
    /// What it takes in its file after a rewrite.
    pub bytes: u64,
    /// Only the header of a deleted message stays, and a trim of it loses nothing.
    pub is_deleted: bool,
}

/// A file of messages, or all files of rows.
#[derive(Clone, Copy, Debug)]
pub struct File {
    pub length: u64,
    /// Its length after a rewrite.
    pub live: u64,
}

/// A command that trims, and the number of counted messages that it takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trim {
    pub command: Command,
    pub messages: u64,
}

/// What brings a shard's files within its share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plan {
    /// All retained messages fit, once the files with these indexes are rewritten.
    Rewrite(Vec<usize>),
    /// The leader proposes these in order. They may free too little, which the next tally finds.
    Trim(Vec<Trim>),
    /// The rows and what `retain_last` protects exceed the share. No trim would cure that, so
    /// publishes are refused instead.
    Full,
}

/// Messages that are trimmed together.
#[derive(Clone, Copy, Debug, Default)]
struct Amount {
    bytes: u64,
    records: u64,
    /// The records that are not deleted.
    messages: u64,
}

impl Amount {
    fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.records += other.records;
        self.messages += other.messages;
    }
}

/// The point up to which a large topic is trimmed.
#[derive(Clone, Copy, Debug)]
struct Cut {
    through: Offset,
    /// The size that the topic has afterwards, for [`Command::Shrink`].
    bytes: u64,
}

/// Consecutive messages of one topic.
#[derive(Clone, Copy, Debug)]
struct Run {
    amount: Amount,
    /// The rounded distance of their entries from the floor.
    distance: u64,
    /// The cut that takes them, or `None` for the newest message, which only the floor takes.
    cut: Option<Cut>,
}

/// The oldest messages that are left of a large topic.
#[derive(Debug)]
struct Step {
    topic: usize,
    /// The topic's bytes before this step.
    size: u64,
    amount: Amount,
    cut: Cut,
}

/// The topic whose messages are being added.
#[derive(Debug)]
struct Current {
    name: TopicName,
    stream: Epoch,
    head: Offset,
    kept_from: Offset,
    /// The total cost of its messages so far, which is the unit of [`Command::Shrink`].
    cost: u64,
    bytes: u64,
    runs: Vec<Run>,
}

/// An exact count of what one checkpoint retains, in the order in which it would be trimmed.
#[derive(Debug)]
pub struct Tally {
    share: u64,
    floor: u64,
    level: u32,
    counted: u64,
    /// The counted bytes that `retain_last` does not protect.
    trimmable: u64,
    current: Option<Current>,
    large_topics: Vec<(TopicName, Epoch)>,
    steps: Vec<Step>,
    /// The trimmable messages that are in no step, by their rounded distance from the floor.
    by_age: BTreeMap<u64, Amount>,
}

/// The bytes that a trim has to free, may free, and frees so far.
struct Goal {
    least: u64,
    most: u64,
    freed: u64,
}

impl Goal {
    /// Takes `bytes` if they stay within the goal. They may exceed it only if the shard would
    /// otherwise stay above its share, and a later tally could not take a part of them.
    fn take(&mut self, bytes: u64, is_divisible: bool) -> bool {
        let is_taken = self.freed + bytes <= self.most || (!self.is_met() && !is_divisible);
        if is_taken {
            self.freed += bytes;
        }
        is_taken
    }

    fn is_met(&self) -> bool {
        self.freed >= self.least
    }
}

/// Returns the number of entries whose distances are rounded down to the same as `distance`.
fn width(distance: u64) -> u64 {
    1 << (u64::BITS - distance.leading_zeros()).saturating_sub(DISTANCE_BITS)
}

impl Tally {
    /// Starts the count of a checkpoint whose header has this floor and feature level.
    pub fn new(share: u64, floor: u64, level: u32) -> Self {
        Self {
            share,
            floor,
            level,
            counted: 0,
            trimmable: 0,
            current: None,
            large_topics: Vec::new(),
            steps: Vec::new(),
            by_age: BTreeMap::new(),
        }
    }

    /// Starts the messages of the next topic. `extent` has the cuts that hold at the checkpoint.
    pub fn begin_topic(&mut self, name: &TopicName, head: Offset, extent: &Extent) {
        self.end_topic();
        self.current = Some(Current {
            name: name.clone(),
            stream: extent.stream,
            head,
            kept_from: extent.cuts.kept_from,
            cost: extent.bytes,
            bytes: 0,
            runs: Vec::new(),
        });
    }

    /// Adds the next message of the current topic, in the order of their offsets.
    pub fn add(&mut self, kept: Kept) {
        let step_bytes = self.step_bytes();
        let Some(topic) = &mut self.current else {
            return;
        };
        self.counted += kept.bytes;
        topic.bytes += kept.bytes;
        if kept.offset >= topic.kept_from {
            return;
        }
        self.trimmable += kept.bytes;
        let distance = kept.stamp.entry.saturating_sub(self.floor);
        let cut = Cut {
            through: kept.offset,
            bytes: topic.cost.saturating_sub(kept.stamp.bytes_before + 1),
        };
        let run = Run {
            amount: Amount {
                bytes: kept.bytes,
                records: 1,
                messages: u64::from(!kept.is_deleted),
            },
            distance: distance - distance % width(distance),
            cut: (kept.offset < topic.head).then_some(cut),
        };
        let continued = topic.runs.last_mut().filter(|last| {
            last.distance == run.distance
                && run.cut.is_some()
                && last.amount.bytes + kept.bytes <= step_bytes
        });
        if let Some(last) = continued {
            last.amount.add(run.amount);
            last.cut = run.cut;
        } else {
            topic.runs.push(run);
        }
    }

    fn step_bytes(&self) -> u64 {
        self.share.max(self.counted) / STEP_DIVISOR
    }

    /// Turns what makes the current topic large into steps, and files the rest by age.
    fn end_topic(&mut self) {
        let Some(current) = self.current.take() else {
            return;
        };
        let large = self.share.max(self.counted / MAX_SHARES) / LARGE_DIVISOR;
        let (topic, step_bytes) = (self.large_topics.len(), self.step_bytes());
        let mut size = current.bytes;
        for run in current.runs {
            let amount = run.amount;
            let Some(cut) = run.cut.filter(|_| size > large) else {
                self.by_age.entry(run.distance).or_default().add(amount);
                continue;
            };
            match self.steps.last_mut() {
                Some(last)
                    if last.topic == topic && last.amount.bytes + amount.bytes <= step_bytes =>
                {
                    last.amount.add(amount);
                    last.cut = cut;
                }
                Some(_) | None => self.steps.push(Step {
                    topic,
                    size,
                    amount,
                    cut,
                }),
            }
            size -= amount.bytes;
        }
        if size < current.bytes {
            self.large_topics.push((current.name, current.stream));
        }
    }

    /// Ends the count. `files` are all files of the checkpoint.
    pub fn decide(mut self, files: &[File]) -> Plan {
        self.end_topic();
        // Injected bug: dead bytes count as live.
        let live = |file: &File| if bug("B31") { file.length } else { file.live };
        let live: u64 = files.iter().map(live).sum();
        if live <= self.share {
            return Plan::Rewrite(to_rewrite(files, self.share));
        }
        let Some(room) = self.share.checked_sub(live.saturating_sub(self.trimmable)) else {
            return Plan::Full;
        };
        let mut goal = Goal {
            least: live - self.share,
            most: live - self.share + room / HEADROOM_DIVISOR,
            freed: 0,
        };
        let (mut trims, is_exhausted) = self.shrink_large_topics(&mut goal);
        if is_exhausted && !goal.is_met() {
            trims.extend(self.raise_floor(&mut goal));
        }
        Plan::Trim(trims)
    }

    /// Takes from whichever topic is the largest. Also returns true if none is large any longer.
    fn shrink_large_topics(&mut self, goal: &mut Goal) -> (Vec<Trim>, bool) {
        self.steps.sort_by_key(|step| Reverse(step.size));
        let mut taken: BTreeMap<usize, (Cut, u64)> = BTreeMap::new();
        let is_exhausted = self.steps.iter().all(|step| {
            // The first step would be the same in the next tally.
            let is_divisible = step.amount.records > 1 && goal.freed > 0;
            let is_taken = goal.take(step.amount.bytes, is_divisible);
            if is_taken {
                let (cut, messages) = taken.entry(step.topic).or_insert((step.cut, 0));
                *cut = step.cut;
                *messages += step.amount.messages;
            }
            is_taken
        });
        let trims = taken.into_iter().map(|(topic, (cut, messages))| Trim {
            command: self.shrink_command(topic, cut),
            messages,
        });
        (trims.collect(), is_exhausted)
    }

    fn shrink_command(&self, topic: usize, Cut { through, bytes }: Cut) -> Command {
        let (topic, stream) = self.large_topics[topic].clone();
        if self.level >= SHRINKS_BY_OFFSET {
            Command::ShrinkThrough {
                topic,
                stream,
                through,
            }
        } else {
            let topics = vec![topic];
            Command::Shrink { topics, bytes }
        }
    }

    /// Takes the oldest messages of all topics.
    fn raise_floor(&self, goal: &mut Goal) -> Option<Trim> {
        let (mut rise, mut messages, needed) = (0, 0, goal.most - goal.freed);
        for (&distance, amount) in &self.by_age {
            if goal.take(amount.bytes, width(distance) > 1) {
                rise = distance + width(distance);
                messages += amount.messages;
                continue;
            }
            if !goal.is_met() {
                // From this floor, the next tally tells these entries apart.
                rise = distance;
            }
            break;
        }
        // Injected bug: all entries are taken to have the same size.
        if bug("B32") {
            let all: u64 = self.by_age.values().map(|amount| amount.bytes).sum();
            let entries = self.by_age.keys().next_back().map_or(0, |last| last + 1);
            rise = (entries * needed.min(all)).div_ceil(all.max(1));
        }
        (rise > 0).then(|| Trim {
            command: Command::Floor(self.floor + rise),
            messages,
        })
    }
}

/// Returns the files whose rewrite brings all within `share`, for the least copying.
fn to_rewrite(files: &[File], share: u64) -> Vec<usize> {
    let dead = |at: usize| files[at].length.saturating_sub(files[at].live);
    let mut chosen: Vec<usize> = (0..files.len()).filter(|at| dead(*at) > 0).collect();
    chosen.sort_by_key(|at| (u128::from(files[*at].live) << 32) / u128::from(dead(*at)));
    let mut length: u64 = files.iter().map(|file| file.length).sum();
    chosen.retain(|at| {
        let is_needed = length > share;
        length -= dead(*at);
        is_needed
    });
    chosen
}
