//! A map for mostly consecutive indexes.
//!
//! Values are stored in short rows, so the overhead for each value is small, and adding or removing
//! many never copies the rest.

use std::collections::{BTreeMap, VecDeque};

/// The maximum number of values in a row.
const ROW: usize = 256;
/// The memory overhead of a row: its header, in a B-tree whose nodes are half full.
const HEAD: usize = 96;

/// A map from indexes to values.
pub(super) struct ByIndex<T> {
    /// The rows, keyed by the index of their first value.
    rows: BTreeMap<u64, VecDeque<T>>,
    /// The total capacity of all rows.
    room: usize,
}

impl<T> Default for ByIndex<T> {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            room: 0,
        }
    }
}

/// Clamps `distance` to the length of `row`.
fn within<T>(distance: u64, row: &VecDeque<T>) -> usize {
    usize::try_from(distance).map_or(row.len(), |at| at.min(row.len()))
}

impl<T> ByIndex<T> {
    /// Inserts a value, and returns the one that it replaced.
    pub(super) fn insert(&mut self, index: u64, value: T) -> Option<T> {
        if let Some((first, row)) = self.rows.range_mut(..=index).next_back() {
            let at = usize::try_from(index - first).unwrap_or(usize::MAX);
            if let Some(there) = row.get_mut(at) {
                return Some(std::mem::replace(there, value));
            }
            if at == row.len() && at < ROW {
                self.room -= row.capacity();
                row.push_back(value);
                self.room += row.capacity();
                return None;
            }
        }
        let row = VecDeque::from([value]);
        self.room += row.capacity();
        self.rows.insert(index, row);
        None
    }

    pub(super) fn get(&self, index: u64) -> Option<&T> {
        let (first, row) = self.rows.range(..=index).next_back()?;
        row.get(usize::try_from(index - first).ok()?)
    }

    pub(super) fn get_mut(&mut self, index: u64) -> Option<&mut T> {
        let (first, row) = self.rows.range_mut(..=index).next_back()?;
        row.get_mut(usize::try_from(index - first).ok()?)
    }

    pub(super) fn first(&self) -> Option<(u64, &T)> {
        let (first, row) = self.rows.first_key_value()?;
        Some((*first, row.front()?))
    }

    pub(super) fn last(&self) -> Option<(u64, &T)> {
        let (first, row) = self.rows.last_key_value()?;
        Some((first + row.len() as u64 - 1, row.back()?))
    }

    /// Iterates over the values in `from..to`, in order.
    pub(super) fn range(&self, from: u64, to: u64) -> impl DoubleEndedIterator<Item = (u64, &T)> {
        let before = self.rows.range(..=from).next_back();
        let begin = before.map_or(from, |(first, _)| *first);
        let rows = self.rows.range(begin..to.max(begin));
        rows.flat_map(move |(&first, row)| {
            let end = within(to - first, row);
            let start = within(from.saturating_sub(first), row).min(end);
            let some = row.range(start..end).enumerate();
            some.map(move |(nth, value)| (first + (start + nth) as u64, value))
        })
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &T)> {
        self.range(0, u64::MAX)
    }

    /// Removes the values at `from` and above, passing each to `gone`.
    pub(super) fn cut(&mut self, from: u64, mut gone: impl FnMut(T)) {
        if let Some((first, row)) = self.rows.range_mut(..from).next_back() {
            let kept = within(from - first, row);
            row.drain(kept..).for_each(&mut gone);
        }
        for row in self.rows.split_off(&from).into_values() {
            self.room -= row.capacity();
            row.into_iter().for_each(&mut gone);
        }
    }

    /// Removes the values up to and including `upto`, passing each to `gone`.
    pub(super) fn purge(&mut self, upto: u64, mut gone: impl FnMut(T)) {
        while let Some(entry) = self.rows.first_entry() {
            let first = *entry.key();
            if first > upto {
                return;
            }
            let mut row = entry.remove();
            self.room -= row.capacity();
            let dead = within((upto - first).saturating_add(1), &row);
            row.drain(..dead).for_each(&mut gone);
            if !row.is_empty() {
                self.room += row.capacity();
                self.rows.insert(first + dead as u64, row);
                return;
            }
        }
    }

    /// Returns the memory used by the map, excluding anything that its values point to.
    pub(super) fn memory(&self) -> usize {
        self.room * size_of::<T>() + self.rows.len() * HEAD
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Insert(u64),
        Append(u64),
        Cut(u64),
        Purge(u64),
    }

    fn step() -> impl Strategy<Value = Step> {
        let at = 0..2_000_u64;
        prop_oneof![
            1 => at.clone().prop_map(Step::Insert),
            6 => (1..400_u64).prop_map(Step::Append),
            1 => at.clone().prop_map(Step::Cut),
            1 => at.prop_map(Step::Purge),
        ]
    }

    proptest! {
        #[test]
        fn behaves_like_a_map(steps in prop::collection::vec(step(), 1..40), from in 0..2_500_u64, to in 0..2_500_u64) {
            let mut map = ByIndex::default();
            let mut plain = BTreeMap::new();
            let mut value = 0;
            let mut next = || { value += 1; value };
            for step in steps {
                let (mut gone, mut wanted) = (Vec::new(), Vec::new());
                match step {
                    Step::Insert(at) => {
                        let new = next();
                        gone.extend(map.insert(at, new));
                        wanted.extend(plain.insert(at, new));
                    }
                    Step::Append(count) => {
                        let first = plain.last_key_value().map_or(7, |(at, _)| at + 1);
                        for at in first..first + count {
                            let new = next();
                            gone.extend(map.insert(at, new));
                            wanted.extend(plain.insert(at, new));
                        }
                    }
                    Step::Cut(from) => {
                        map.cut(from, |old| gone.push(old));
                        wanted.extend(plain.split_off(&from).into_values());
                    }
                    Step::Purge(upto) => {
                        map.purge(upto, |old| gone.push(old));
                        let kept = plain.split_off(&(upto + 1));
                        wanted.extend(std::mem::replace(&mut plain, kept).into_values());
                    }
                }
                prop_assert_eq!(gone, wanted);
                let room: usize = map.rows.values().map(VecDeque::capacity).sum();
                prop_assert_eq!(map.room, room);
                prop_assert!(map.rows.values().all(|row| !row.is_empty()));
            }
            let all = |found: Option<(u64, &i32)>| found.map(|(at, value)| (at, *value));
            let plainly = |found: Option<(&u64, &i32)>| found.map(|(at, value)| (*at, *value));
            prop_assert_eq!(all(map.first()), plainly(plain.first_key_value()));
            prop_assert_eq!(all(map.last()), plainly(plain.last_key_value()));
            prop_assert!(map.iter().eq(plain.iter().map(|(at, value)| (*at, value))));
            prop_assert_eq!(map.get(from), plain.get(&from));
            prop_assert_eq!(map.get_mut(to).copied(), plain.get(&to).copied());
            let some = plain.range(from..to.max(from)).map(|(at, value)| (*at, value));
            prop_assert!(map.range(from, to).eq(some.clone()));
            prop_assert!(map.range(from, to).rev().eq(some.rev()));
        }
    }

    #[test]
    fn consecutive_indexes_use_little_more_memory_than_their_values() {
        let mut map = ByIndex::default();
        for index in 0..100_000_u64 {
            map.insert(index, [index; 3]);
        }
        assert!(map.memory() <= 100_000 * 25, "{} bytes", map.memory());
        map.purge(99_990, drop);
        assert!(map.memory() <= 256 * 24 + HEAD, "{} bytes", map.memory());
    }
}
