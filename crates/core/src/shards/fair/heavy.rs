//! Finds the branches that hold more than a quarter of a pool's limit.

use std::collections::BTreeMap;

use super::tenants::{Tenants, label};

/// A branch is heavy above 1/N of the limit, so only a few siblings can be heavy at once. I2 and the
/// error message of a refusal both say "a quarter", and must change with this value.
const HEAVY_DIVISOR: u64 = 4;
/// The search for heavy branches stops at this depth, so that long names cannot make the search slow.
const MAX_LEVELS: usize = 8;

/// The heavy branches of a pool.
#[derive(Clone, Debug, Default)]
pub(super) struct Heavy {
    tenants: Tenants,
    /// For each depth, the heavy branches with their amounts. The children of the root come first.
    levels: Vec<BTreeMap<String, u64>>,
}

impl Heavy {
    /// Finds the heavy branches. `holders` are names with the amounts that they hold, in any order. A
    /// name may be repeated.
    pub(super) fn find<'a>(
        holders: impl IntoIterator<Item = (&'a str, u64)>,
        limit: u64,
        tenants: &Tenants,
    ) -> Self {
        let with_path = |(name, held): (&'a str, u64)| (tenants.path(name).peekable(), held);
        let mut paths: Vec<_> = holders.into_iter().map(with_path).collect();
        let mut levels = Vec::new();
        while !paths.is_empty() && levels.len() < MAX_LEVELS {
            let mut sums: BTreeMap<&str, u64> = BTreeMap::new();
            for (path, held) in &mut paths {
                if let Some(branch) = path.peek().copied() {
                    *sums.entry(branch).or_default() += *held;
                }
            }
            sums.retain(|_, held| *held > limit / HEAVY_DIVISOR);
            paths.retain_mut(|(path, _)| path.next().is_some_and(|next| sums.contains_key(next)));
            let owned = |(branch, held): (&str, u64)| (branch.to_owned(), held);
            levels.push(sums.into_iter().map(owned).collect());
        }
        Self {
            tenants: tenants.clone(),
            levels,
        }
    }

    /// Returns the heavy branches that a name is under, the shortest first.
    pub(super) fn above<'a>(&self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let path = self.tenants.path(name).zip(&self.levels);
        path.map_while(|(branch, level)| level.contains_key(branch).then_some(branch))
    }

    /// Returns the largest number of heavy branches that any name is under.
    pub(super) fn depth(&self) -> usize {
        self.levels.iter().filter(|level| !level.is_empty()).count()
    }

    /// Returns the name of the branch that fills the pool. The search starts at the root, and descends
    /// to the heaviest child until a branch has no heavy child.
    pub(super) fn heaviest(&self) -> Option<String> {
        let mut found = None;
        for (depth, level) in self.levels.iter().enumerate() {
            let parent = |branch| self.tenants.path(branch).take(depth).last();
            let children = level.iter().filter(|(branch, _)| parent(branch) == found);
            match children.max_by_key(|(_, held)| **held) {
                Some((branch, _)) => found = Some(branch.as_str()),
                None => break,
            }
        }
        found.map(label)
    }
}
