//! A reader's place in one shard, including the last item of an entry that it has not finished.

use super::{BadCursor, ShardPlace, put_leb128, take_leb128};
use crate::position::{Offset, Position};

/// The entry, topic hash and position of an item, which order the matches of a shard.
pub type ItemKey = (u64, u64, Position);

/// How far a subscriber has read one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    pub place: ShardPlace,
    /// The last item received, if its entry is beyond `place`. A count of items would not do,
    /// because retention can replace several of them with one gap.
    pub inside: Option<ItemKey>,
}

impl Mark {
    pub fn new(place: ShardPlace, last: Option<ItemKey>) -> Self {
        let inside = last.filter(|(entry, ..)| *entry > place.index);
        Self { place, inside }
    }

    pub fn has_passed(&self, key: ItemKey) -> bool {
        let (entry, topic, at) = key;
        let is_inside = self.inside.is_some_and(|inside| {
            // A repair changes the epoch of a topic's messages. Only a topic's end has no offset.
            let (last, is_same_topic) = (inside.2, (entry, topic) == (inside.0, inside.1));
            if is_same_topic && at.offset.min(last.offset) > Offset(0) {
                at.offset <= last.offset
            } else {
                key <= inside
            }
        });
        entry <= self.place.index || is_inside
    }

    /// Returns this mark in the log of a repair, in which the reader continues after `place`.
    ///
    /// The items of a lost entry do not come back. If its index is that of the next entry, that is
    /// the repair, which has none.
    #[must_use]
    pub fn after_repair(self, place: ShardPlace) -> Self {
        let is_next = |(entry, ..): &ItemKey| *entry == place.index.saturating_add(1);
        Self::new(place, self.inside.filter(is_next))
    }

    /// Appends the index, whose lowest bit says whether the rarely used fields follow.
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let ShardPlace {
            repaired,
            index,
            note,
        } = self.place;
        let is_long = repaired != 0 || note != 0 || self.inside.is_some();
        put_leb128(out, index << 1 | u64::from(is_long));
        if is_long {
            put_leb128(
                out,
                u64::from(repaired) << 1 | u64::from(self.inside.is_some()),
            );
            put_leb128(out, note);
        }
        if let Some((entry, topic, position)) = self.inside {
            for number in [entry, topic, position.epoch.0, position.offset.0] {
                put_leb128(out, number);
            }
        }
    }

    pub(super) fn take(body: &mut &[u8]) -> Result<Self, BadCursor> {
        let mut next = || take_leb128(body);
        let first = next()?;
        let (second, note) = match first & 1 {
            0 => (0, 0),
            _ => (next()?, next()?),
        };
        // Each cursor has only one text.
        if first & 1 == 1 && (second, note) == (0, 0) {
            return Err(BadCursor::Number);
        }
        let inside = match second & 1 {
            0 => None,
            _ => Some((next()?, next()?, Position::new(next()?, next()?))),
        };
        let repaired = u32::try_from(second >> 1).map_err(|_| BadCursor::Number)?;
        let place = ShardPlace {
            repaired,
            index: first >> 1,
            note,
        };
        Ok(Self { place, inside })
    }
}
