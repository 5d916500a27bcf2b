//! Decides what a shard does when its files exceed its share of the disk budget.
//!
//! A trim cannot be undone, so it follows only from a [`Tally`] of every retained message.
//! [`fair`](crate::fair) decides which topics lose messages.

use crate::extent::{Extent, Stamp};
use crate::fair::{Cut, Piece, Planner, Reach, Tenants};
use crate::injected::bug;
use crate::level::{FAIR_POOLS, SHRINKS_BY_OFFSET};
use crate::name::TopicName;
use crate::position::{Epoch, Offset};
use crate::shard::Command;

#[cfg(test)]
mod tests;

/// A trim frees the excess plus 1/N of the capacity that is not protected, so that the files are
/// not counted and rewritten for every new message.
///
/// Freeing much more would break guarantee I1: topics that together hold up to 40 % of the share
/// lose nothing to a flood. Trims take from the largest branch, so the flood must stay above 40 %.
/// After a trim to 87.5 % of the share, it still holds 47.5 %.
const HEADROOM_DIVISOR: u64 = 8;
/// However many bytes are protected, other messages may still take 1/N of the share.
///
/// A trim leaves 7/8 of that space in use, or about 22 % of the share. That covers the 20 % which
/// guarantee I1 promises the other topics while one prefix fills the shard with protected bytes.
const UNPROTECTED_DIVISOR: u64 = 4;

/// A stored message that its topic retains.
#[derive(Clone, Copy, Debug)]
pub struct Kept {
    pub offset: Offset,
    pub stamp: Stamp,
    /// The bytes that the message takes in its file after a rewrite.
    pub bytes: u64,
    /// True if the message is deleted. Its content is no longer stored, so readers lose nothing if the
    /// message is trimmed.
    pub is_deleted: bool,
}

/// The size of one file of messages, or the total size of all files of rows.
#[derive(Clone, Copy, Debug)]
pub struct File {
    pub length: u64,
    /// The length that the file would have without its dead bytes.
    pub live: u64,
}

/// How the leader carries out a trim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Propose(Command),
    /// Trim the messages before the log entry `entry` in the topics that [are under](Tenants::is_under)
    /// `prefix`.
    ///
    /// The topics can be too many to list in a plan, so the leader finds those that [may
    /// lose](Extent::may_lose_below) a message, and proposes [`Command::Cut`] for them.
    CutPrefix {
        prefix: String,
        entry: u64,
    },
}

/// A trim, and the number of counted messages that the trim removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trim {
    pub action: Action,
    pub messages: u64,
}

/// The decision on how to bring a shard's files within their [capacity](Contents::capacity).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plan {
    /// All retained messages fit, once the files with these indexes are rewritten.
    Rewrite(Vec<usize>),
    /// The leader makes these trims in order. If they free too little, the next round trims again.
    Trim(Vec<Trim>),
    /// The protected bytes alone exceed the share, and below the feature level `FAIR_POOLS` the
    /// capacity cannot exceed the share. No trim could free enough space, so all publishes are refused
    /// instead.
    Full,
}

/// A summary of what a shard's files contain, according to a count.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The bytes of the rows, of the values and of what `retain_last` keeps.
    pub protected: u64,
    /// The topics and prefixes that hold the protected bytes.
    pub holders: Vec<(String, u64)>,
    /// The bytes that the files may take. The capacity exceeds the share if over three quarters of
    /// the share are protected.
    pub capacity: u64,
    /// The name of the branch that is mainly responsible for filling the shard's share, or `None`
    /// if no branch holds over a quarter of the share.
    pub heaviest: Option<String>,
}

/// A message up to which a single topic can be trimmed, with what a command needs to make that trim.
#[derive(Clone, Copy, Debug)]
struct Mark {
    stream: Epoch,
    through: Offset,
    /// The total message cost that the topic may retain after the trim. [`Command::Shrink`] takes this
    /// size instead of an offset.
    bytes: u64,
}

/// The topic whose messages are being added.
#[derive(Debug, Default)]
struct Current {
    stream: Epoch,
    head: Offset,
    kept_from: Offset,
    /// The total cost of all messages ever published to the stream. Subtracting a message's
    /// `bytes_before` gives the cost of that message and all later ones. To trim the message,
    /// [`Command::Shrink`] is given a limit just below that cost.
    cost: u64,
}

/// An exact count of what one checkpoint retains.
#[derive(Debug)]
pub struct Tally {
    share: u64,
    level: u32,
    /// The bytes of the counted messages that `retain_last` does not protect. `newest_entry` is the log
    /// entry of the newest such message.
    trimmable: u64,
    newest_entry: u64,
    current: Current,
    planner: Planner<Mark>,
}

impl Tally {
    /// Starts the count of a checkpoint whose header has this feature level.
    pub fn new(share: u64, level: u32, tenants: &Tenants) -> Self {
        let tenants = if level >= FAIR_POOLS {
            tenants.clone()
        } else {
            Tenants::each_topic()
        };
        Self {
            share,
            level,
            trimmable: 0,
            newest_entry: 0,
            current: Current::default(),
            planner: Planner::new(share, tenants),
        }
    }

    /// Starts counting the next topic in name order. Call this for topics without messages too.
    /// `extent` must already reflect every trim that applies to the topic at the checkpoint.
    pub fn begin_topic(&mut self, name: &TopicName, head: Offset, extent: &Extent, row_bytes: u64) {
        self.planner.begin_topic(name);
        // The cost of the topic's values stands in for their size on disk. The estimate is close enough
        // to tell which topics hold the protected bytes.
        self.planner.add_protected(row_bytes + extent.values.bytes);
        self.current = Current {
            stream: extent.stream,
            head,
            kept_from: extent.cuts.kept_from,
            cost: extent.bytes,
        };
    }

    /// Adds the next message of the current topic, in the order of their offsets.
    pub fn add(&mut self, kept: Kept) {
        let topic = &self.current;
        if kept.offset >= topic.kept_from {
            return self.planner.add_protected(kept.bytes);
        }
        self.trimmable += kept.bytes;
        self.newest_entry = self.newest_entry.max(kept.stamp.entry);
        let mark = Mark {
            stream: topic.stream,
            through: kept.offset,
            bytes: topic.cost.saturating_sub(kept.stamp.bytes_before + 1),
        };
        self.planner.add(Piece {
            age: kept.stamp.entry,
            bytes: kept.bytes,
            messages: u64::from(!kept.is_deleted),
            // A trim of a single topic can end only at a piece with a mark. Give the newest message
            // none, so that such a trim never empties the topic. A trim of a whole prefix or shard
            // can still remove the message.
            mark: (kept.offset < topic.head).then_some(mark),
        });
    }

    /// Ends the count. `files` are all files of the checkpoint.
    pub fn decide(self, files: &[File]) -> (Plan, Contents) {
        // Injected bug: dead bytes count as live.
        let live = |file: &File| if bug("B31") { file.length } else { file.live };
        let live: u64 = files.iter().map(live).sum();
        let protected = live.saturating_sub(self.trimmable);
        let mut capacity = self.share;
        if self.level >= FAIR_POOLS {
            capacity = capacity.max(protected + self.share / UNPROTECTED_DIVISOR);
        }
        let order = self.planner.finish();
        let plan = if live <= capacity {
            Plan::Rewrite(to_rewrite(files, capacity))
        } else if protected > capacity {
            Plan::Full
        } else {
            let least = live - capacity;
            let most = least + (capacity - protected) / HEADROOM_DIVISOR;
            let trims = order.cuts(least, most).into_iter().map(|mut cut| {
                // Injected bug: all entries are taken to have the same size.
                if let Reach::All { below } | Reach::Prefix { below, .. } = &mut cut.reach
                    && bug("B32")
                {
                    *below = ((self.newest_entry + 1) * most).div_ceil(self.trimmable);
                }
                to_trim(cut, self.level)
            });
            Plan::Trim(trims.collect())
        };
        let owned = |(name, bytes): (&str, u64)| (name.to_owned(), bytes);
        let contents = Contents {
            protected,
            holders: order.protected().map(owned).collect(),
            capacity,
            heaviest: order.heaviest(),
        };
        (plan, contents)
    }
}

fn to_trim(Cut { reach, messages }: Cut<Mark>, level: u32) -> Trim {
    let action = match reach {
        Reach::Topic { topic, through } if level >= SHRINKS_BY_OFFSET => {
            Action::Propose(Command::ShrinkThrough {
                topic,
                stream: through.stream,
                through: through.through,
            })
        }
        Reach::Topic { topic, through } => Action::Propose(Command::Shrink {
            topics: vec![topic],
            bytes: through.bytes,
        }),
        Reach::Prefix { prefix, below } => Action::CutPrefix {
            prefix,
            entry: below,
        },
        Reach::All { below } => Action::Propose(Command::Floor(below)),
    };
    Trim { action, messages }
}

/// Returns the indexes of the files to rewrite so that the total length is within `share`. The files
/// that free the most space for each copied byte come first.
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
