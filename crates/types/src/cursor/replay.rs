//! What a cursor holds while a pattern is read from `earliest` or from a time.

use super::{BadCursor, Mark, ShardPlace, put_leb128, take_leb128};

/// The state of a shard when a replay began. With it, any replica can tell the messages that were
/// already gone from those that the reader has missed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Baseline {
    /// The shard's head, as in a [`ShardPlace`].
    pub repaired: u32,
    pub index: u64,
    pub running_ms: u64,
    pub rules_version: u64,
    /// The lowest entry that the disk budget allowed.
    pub floor: u64,
    /// The last entry with a message of a forgotten topic.
    pub forgotten_index: u64,
}

impl Baseline {
    /// Returns true if a reader at `place` is still replaying.
    pub fn is_ahead_of(&self, place: ShardPlace) -> bool {
        place.repaired == self.repaired && place.index < self.index
    }

    /// Restricts a place before the baseline to replicas that have applied `read_at`. Other replicas and
    /// the caches of edges may have messages that were gone, which would leave holes without a gap.
    pub fn restrict(&self, place: ShardPlace, read_at: u64) -> ShardPlace {
        if self.is_ahead_of(place) && place.index < read_at {
            place.advanced(place.index, Some(read_at))
        } else {
            place
        }
    }
}

/// The time at which a replay starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplayTime {
    pub wall_ms: u64,
    /// How long ago that was when the baselines were taken.
    pub age_ms: u64,
}

/// The replay of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardReplay {
    /// `None` for `earliest`.
    pub time: Option<ReplayTime>,
    pub baseline: Baseline,
}

/// The replay of all shards. It has no baselines until a node has begun it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Replay {
    pub(super) time: Option<ReplayTime>,
    pub(super) baselines: Vec<Baseline>,
}

impl Replay {
    pub(super) fn is_over(&self, marks: &[Mark]) -> bool {
        let mut shards = self.baselines.iter().zip(marks);
        !marks.is_empty() && !shards.any(|(baseline, mark)| baseline.is_ahead_of(mark.place))
    }
}

const NO_REPLAY: u64 = 0;
const FROM_EARLIEST: u64 = 1;
const FROM_TIME: u64 = 2;

/// Appends a replay. A shard that has passed its baseline takes one byte.
pub(super) fn put(out: &mut Vec<u8>, replay: Option<&Replay>, marks: &[Mark]) {
    let mut put = |numbers: &[u64]| numbers.iter().for_each(|number| put_leb128(out, *number));
    let Some(replay) = replay else {
        return put(&[NO_REPLAY]);
    };
    match replay.time {
        None => put(&[FROM_EARLIEST]),
        Some(time) => put(&[FROM_TIME, time.wall_ms, time.age_ms]),
    }
    for (baseline, mark) in replay.baselines.iter().zip(marks) {
        if baseline.is_ahead_of(mark.place) {
            put(&[
                baseline.index - mark.place.index,
                baseline.running_ms,
                baseline.rules_version,
                baseline.floor,
                baseline.forgotten_index,
            ]);
        } else {
            put(&[0]);
        }
    }
}

pub(super) fn take(body: &mut &[u8], marks: &[Mark]) -> Result<Option<Box<Replay>>, BadCursor> {
    let mut next = || take_leb128(body);
    let time = match next()? {
        NO_REPLAY => return Ok(None),
        FROM_EARLIEST => None,
        FROM_TIME => Some(ReplayTime {
            wall_ms: next()?,
            age_ms: next()?,
        }),
        _ => return Err(BadCursor::Number),
    };
    let mut baselines = Vec::with_capacity(marks.len());
    for Mark { place, .. } in marks {
        baselines.push(match next()? {
            0 => Baseline::default(),
            ahead => Baseline {
                repaired: place.repaired,
                index: place.index.checked_add(ahead).ok_or(BadCursor::Number)?,
                running_ms: next()?,
                rules_version: next()?,
                floor: next()?,
                forgotten_index: next()?,
            },
        });
    }
    let replay = Replay { time, baselines };
    // Each cursor has only one text.
    if replay.is_over(marks) {
        return Err(BadCursor::Number);
    }
    Ok(Some(Box::new(replay)))
}
