//! The order in which topics in memory lose messages when a budget is used up.
//!
//! The largest entries go first. If all entries are small, the one with the lowest *turn* goes
//! first, such as the earliest time of expiry. Finding the next entry needs no scan of all entries.

use std::collections::{BTreeMap, BTreeSet};

/// The sort key of an entry: its size, and its turn among entries of about the same size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rank {
    pub bytes: u64,
    pub turn: u64,
}

/// An entry counts as small if it holds less than about the budget divided by this number.
const SMALL_DIVISOR: u64 = 256;

/// Keys, ordered by size class (a power of two) and then by turn.
#[derive(Clone, Debug)]
pub struct Order<K> {
    sizes: BTreeMap<u32, BTreeSet<(u64, K)>>,
}

impl<K> Default for Order<K> {
    fn default() -> Self {
        Self {
            sizes: BTreeMap::new(),
        }
    }
}

/// Returns the size class of `bytes`: the exponent of the next higher power of two, or 0 for none.
fn size_class(bytes: u64) -> u32 {
    u64::BITS - bytes.leading_zeros()
}

/// Returns the upper bound of the next smaller size class, or `None` if `bytes` is small compared
/// with `budget`. An entry need not shrink below that bound before others are evicted.
#[must_use]
pub fn stage(bytes: u64, budget: u64) -> Option<u64> {
    let size_class = size_class(bytes);
    (size_class > self::size_class(budget / SMALL_DIVISOR)).then(|| (1_u64 << (size_class - 1)) - 1)
}

impl<K: Ord + Clone> Order<K> {
    /// Moves `key` from one rank to another. `None` means that it is not in the order.
    pub fn change(&mut self, key: &K, from: Option<Rank>, to: Option<Rank>) {
        let at = |rank: Option<Rank>| rank.map(|rank| (size_class(rank.bytes), rank.turn));
        let (from, to) = (at(from), at(to));
        if from == to {
            return;
        }
        if let Some((size_class, turn)) = from
            && let Some(same_class) = self.sizes.get_mut(&size_class)
        {
            same_class.remove(&(turn, key.clone()));
            if same_class.is_empty() {
                self.sizes.remove(&size_class);
            }
        }
        if let Some((size_class, turn)) = to {
            let same_class = self.sizes.entry(size_class).or_default();
            same_class.insert((turn, key.clone()));
        }
    }

    /// Returns the key to evict first.
    pub fn first(&self, budget: u64) -> Option<&K> {
        let small_class = size_class(budget / SMALL_DIVISOR);
        let large = self.sizes.range(small_class + 1..).next_back();
        let small = || {
            let firsts = self
                .sizes
                .range(1..small_class + 1)
                .map(|(_, same_class)| same_class.first());
            firsts.flatten().min()
        };
        let first = large.map_or_else(small, |(_, same_class)| same_class.first());
        first.map(|(_, key)| key)
    }

    /// Returns the size class of the largest entries, for comparison with another order, or 0 if
    /// all entries are small.
    pub fn large(&self, budget: u64) -> u32 {
        let largest = self
            .sizes
            .last_key_value()
            .map_or(0, |(size_class, _)| *size_class);
        match largest > size_class(budget / SMALL_DIVISOR) {
            true => largest,
            false => 0,
        }
    }

    /// Returns the lowest turn of all entries, including empty ones.
    pub fn first_turn(&self) -> Option<u64> {
        let firsts = self
            .sizes
            .values()
            .filter_map(|same_class| same_class.first());
        firsts.map(|(turn, _)| *turn).min()
    }

    /// Iterates over all entries, including empty ones, by turn and then by key.
    pub fn by_turn(&self) -> impl Iterator<Item = (u64, &K)> {
        let mut rest: Vec<_> = self.sizes.values().map(BTreeSet::iter).collect();
        let heads = rest.iter_mut().enumerate();
        let mut heads: BTreeMap<&(u64, K), usize> = heads
            .filter_map(|(at, rest)| Some((rest.next()?, at)))
            .collect();
        std::iter::from_fn(move || {
            let ((turn, key), at) = heads.pop_first()?;
            let next = rest.get_mut(at).and_then(Iterator::next);
            heads.extend(next.map(|next| (next, at)));
            Some((*turn, key))
        })
    }
}

#[cfg(test)]
mod tests;
