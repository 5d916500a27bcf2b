//! The part of a cursor that belongs to a pattern: one mark in the log of each shard.

use xxhash_rust::xxh3::xxh3_64;

use super::replay::{self, Baseline, Replay, ReplayTime, ShardReplay};
use super::{BadCursor, Cursor, Mark, ShardPlace, put_leb128, take, take_leb128};
use crate::code::Code;
use crate::gap::Since;
use crate::id::ClusterId;
use crate::name::TopicPattern;
use crate::receipt::Refusal;
use crate::seek::StartAt;

/// How far a subscriber has read a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternPlace {
    /// A checksum of the cluster's lineage, because the indexes of other logs would look valid.
    cluster: u32,
    pub marks: Vec<Mark>,
    replay: Option<Box<Replay>>,
}

impl PatternPlace {
    /// Creates a place from that of each shard.
    pub fn new(lineage: ClusterId, shards: &[ShardPlace]) -> Self {
        Self {
            cluster: crc32c::crc32c(&lineage.0.to_be_bytes()),
            marks: shards.iter().map(|place| Mark::new(*place, None)).collect(),
            replay: None,
        }
    }

    /// Returns true for a place from [`Cursor::start_pattern`], which has no marks yet.
    pub fn requests_replay(&self) -> bool {
        self.marks.is_empty() && self.replay.is_some()
    }

    /// Begins the replay that this place requests, at the wall time `now_ms`.
    #[must_use]
    pub fn begin_replay(self, lineage: ClusterId, baselines: Vec<Baseline>, now_ms: u64) -> Self {
        let time = self.replay.and_then(|replay| replay.time);
        let time = time.map(|time| ReplayTime {
            age_ms: now_ms.saturating_sub(time.wall_ms),
            ..time
        });
        let start = |baseline: &Baseline| {
            let start = ShardPlace {
                repaired: baseline.repaired,
                ..ShardPlace::default()
            };
            baseline.restrict(start, baseline.index)
        };
        let starts = Vec::from_iter(baselines.iter().map(start));
        Self {
            replay: Some(Box::new(Replay { time, baselines })),
            ..Self::new(lineage, &starts)
        }
    }

    /// Returns the replay of a shard, until the reader has passed its baseline.
    pub fn replay_of(&self, shard: usize) -> Option<ShardReplay> {
        let replay = self.replay.as_ref()?;
        let (time, baseline) = (replay.time, *replay.baselines.get(shard)?);
        baseline
            .is_ahead_of(self.marks[shard].place)
            .then_some(ShardReplay { time, baseline })
    }

    pub(super) fn open_replay(&self) -> Option<&Replay> {
        self.replay
            .as_deref()
            .filter(|replay| !replay.is_over(&self.marks))
    }

    pub fn has_same_cluster(&self, other: &Self) -> bool {
        self.cluster == other.cluster && self.marks.len() == other.marks.len()
    }
}

fn hash(pattern: &TopicPattern) -> u64 {
    xxh3_64(pattern.as_str().as_bytes())
}

impl Cursor {
    fn find_pattern(&self, hash: u64) -> Result<usize, usize> {
        self.patterns.binary_search_by_key(&hash, |row| row.0)
    }

    /// Returns the number of patterns.
    pub fn pattern_count(&self) -> usize {
        self.patterns.len()
    }

    /// Returns the place of `pattern`, if the cursor has one.
    pub fn pattern(&self, pattern: &TopicPattern) -> Option<&PatternPlace> {
        Some(&self.patterns[self.find_pattern(hash(pattern)).ok()?].1)
    }

    pub fn marks_mut(&mut self, pattern: &TopicPattern) -> &mut [Mark] {
        match self.find_pattern(hash(pattern)) {
            Ok(at) => &mut self.patterns[at].1.marks,
            Err(_) => &mut [],
        }
    }

    pub fn set_pattern(&mut self, pattern: &TopicPattern, place: PatternPlace) {
        self.set_pattern_by_hash(hash(pattern), place);
    }

    pub(super) fn set_pattern_by_hash(&mut self, hash: u64, place: PatternPlace) {
        match self.find_pattern(hash) {
            Ok(at) => self.patterns[at].1 = place,
            Err(at) => self.patterns.insert(at, (hash, place)),
        }
    }

    /// Copies the place of `pattern` from another cursor, unless this one already has it.
    pub fn adopt_pattern(&mut self, pattern: &TopicPattern, other: &Self) {
        if let (None, Some(place)) = (self.pattern(pattern), other.pattern(pattern)) {
            self.set_pattern(pattern, place.clone());
        }
    }

    /// Makes `pattern` start at `from`, unless the cursor has a place for it.
    pub fn start_pattern(&mut self, pattern: &TopicPattern, from: StartAt) -> Result<(), Refusal> {
        let wall_ms = match from {
            StartAt::Since(Since::Latest) => return Ok(()),
            StartAt::Since(Since::Earliest) => None,
            StartAt::Since(Since::FIRST) => Some(0),
            StartAt::Time(wall_ms) => Some(wall_ms),
            StartAt::Since(Since::Last(_) | Since::After(_)) => {
                let why = "a pattern starts at `latest`, `earliest`, `first` or a time, or after a cursor";
                return Err(Refusal::new(Code::InvalidArgument, why).field("from"));
            }
        };
        if self.pattern(pattern).is_none() {
            let replay = Replay {
                time: wall_ms.map(|wall_ms| ReplayTime { wall_ms, age_ms: 0 }),
                baselines: Vec::new(),
            };
            let place = PatternPlace {
                cluster: 0,
                marks: Vec::new(),
                replay: Some(Box::new(replay)),
            };
            self.set_pattern(pattern, place);
        }
        Ok(())
    }

    pub fn remove_pattern(&mut self, pattern: &TopicPattern) {
        self.patterns.retain(|row| row.0 != hash(pattern));
    }
}

/// Appends the patterns, which extend to the checksum.
pub(super) fn put_all(out: &mut Vec<u8>, patterns: &[(u64, PatternPlace)], with_replays: bool) {
    for (hash, place) in patterns {
        out.reserve(64 + 4 * place.marks.len());
        out.extend_from_slice(&hash.to_be_bytes());
        out.extend_from_slice(&place.cluster.to_be_bytes());
        put_leb128(out, place.marks.len() as u64);
        place.marks.iter().for_each(|mark| mark.put(out));
        if with_replays {
            replay::put(out, place.open_replay(), &place.marks);
        }
    }
}

/// Reads one or more patterns.
pub(super) fn take_all(
    body: &mut &[u8],
    with_replays: bool,
) -> Result<Vec<(u64, PatternPlace)>, BadCursor> {
    // A mark of one byte takes far more memory, so the length of the text is too loose a limit.
    let mut allowed_marks: u64 = 2_048;
    let mut patterns: Vec<(u64, PatternPlace)> = Vec::new();
    while patterns.is_empty() || !body.is_empty() {
        let hash = u64::from_be_bytes(take(body)?);
        if patterns.last().is_some_and(|last| last.0 >= hash) {
            return Err(BadCursor::Order);
        }
        let cluster = u32::from_be_bytes(take(body)?);
        let count = take_leb128(body)?;
        allowed_marks = allowed_marks
            .checked_sub(count.max(64))
            .ok_or(BadCursor::Number)?;
        let marks = (0..count)
            .map(|_| Mark::take(body))
            .collect::<Result<Vec<_>, _>>()?;
        let replay = if with_replays {
            replay::take(body, &marks)?
        } else {
            None
        };
        patterns.push((
            hash,
            PatternPlace {
                cluster,
                marks,
                replay,
            },
        ));
    }
    Ok(patterns)
}
