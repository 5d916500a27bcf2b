//! A map for mostly consecutive indexes.
//!
//! Values are stored in *rows*, which here are short arrays of values with consecutive indexes. The
//! overhead for each value is therefore small, and adding or removing many values never copies the
//! whole map.

use std::collections::{BTreeMap, VecDeque};

/// The maximum number of consecutive values in one of the map's arrays, which are called rows.
const ROW: usize = 256;
/// The memory overhead of each array of values: its `VecDeque` and key, in a B-tree whose nodes are
/// half full.
const HEAD: usize = 96;

/// A map from indexes to values.
pub(super) struct ByIndex<T> {
    /// The arrays of consecutive values, keyed by the index of their first value.
    rows: BTreeMap<u64, VecDeque<T>>,
    /// The number of values for which the arrays in `rows` have allocated memory.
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

/// Converts a distance from the start of the array `row` to a position in the array, or to the
/// array's length if the distance is beyond its end.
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
mod tests;
