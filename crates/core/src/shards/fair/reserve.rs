//! The rule of a pool that refuses (I2).
//!
//! Below its limit, the pool admits everything. Above it lies a reserve of four eighths of the limit,
//! and a name gets one eighth less for each heavy branch that it is under. Whatever names a flood
//! invents below its prefix, it therefore stops an eighth before its neighbours do.

use std::fmt;

use super::heavy::Heavy;
use super::tenants::{Tenants, label};
use super::usage::{Fill, Pool, Usage};

#[cfg(test)]
mod tests;

/// The number of parts of the reserve. Each heavy branch on a path costs one part, which is why I2
/// needs names that differ within their first four segments.
const PARTS: u64 = 4;
/// A part is 1/N of the limit: the room that I2 promises the neighbours of a flood. With all parts,
/// a pool can reach one and a half times its limit.
const PART_DIVISOR: u64 = 8;
/// The heavy branches are found again once 1/N of the limit has changed. A search is too slow for
/// every request, and at this interval its result is off by only a quarter of a part.
const REFRESH_DIVISOR: u64 = 32;

/// Why a pool has refused a name. It is displayed as the end of the error's detail.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Crowded {
    /// The longest heavy prefix of the refused name. It reveals nothing about the names of others.
    pub prefix: Option<String>,
}

impl Crowded {
    /// Returns true if `name` is the prefix or is under it. Every name is under the root.
    pub(crate) fn covers(&self, name: &str) -> bool {
        self.prefix.as_deref().is_none_or(|prefix| {
            let rest = name.strip_prefix(prefix);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        })
    }
}

impl fmt::Display for Crowded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.prefix {
            Some(prefix) => write!(f, " (`{prefix}` holds over a quarter of it)"),
            None => Ok(()),
        }
    }
}

/// Decides who may use a pool beyond its limit. Call [`Self::refresh`] and then [`Self::admit`] for
/// each request. Both cost next to nothing below the limit.
#[derive(Clone, Debug, Default)]
pub struct Reserve {
    heavy: Heavy,
    /// The fill of the pool when the heavy branches were found.
    found_at: Option<Fill>,
    /// The amount admitted since `found_at`. The holders can change by this much while the fill
    /// stays the same, because other names release what they hold.
    admitted: u64,
}

impl Reserve {
    /// Returns the use from which a pool with this limit admits nothing.
    pub fn ceiling(limit: u64) -> u64 {
        Self::bound(limit, 0)
    }

    /// Returns the use from which the pool refuses a name that is under `depth` heavy branches.
    pub(crate) fn bound(limit: u64, depth: usize) -> u64 {
        limit.saturating_add(limit / PART_DIVISOR * PARTS.saturating_sub(depth as u64))
    }

    /// Returns the limit with which the deepest of the heavy branches is refused from `used` on.
    pub(super) fn limit_that_stops_at(&self, used: u64) -> u64 {
        let parts = PARTS.saturating_sub(self.heavy.depth() as u64);
        used.saturating_mul(PART_DIVISOR) / (PART_DIVISOR + parts)
    }

    /// Returns true if [`Self::refresh`] would ask for the holders.
    pub fn is_outdated(&self, fill: Fill) -> bool {
        let has_changed = |then: Fill| {
            let change = self.admitted.max(then.used.abs_diff(fill.used));
            then.limit != fill.limit || change > fill.limit / REFRESH_DIVISOR
        };
        fill.is_at_limit() && self.found_at.is_none_or(has_changed)
    }

    /// Makes the next [`Self::refresh`] ask for the holders, because they or the tenants have changed.
    pub fn invalidate(&mut self) {
        self.found_at = None;
    }

    /// Finds the heavy branches, if that is due. `holders` returns topics, prefixes or patterns with
    /// what each holds, in any order. A sample with scaled amounts will do.
    pub fn refresh<'a, I>(&mut self, fill: Fill, tenants: &Tenants, holders: impl FnOnce() -> I)
    where
        I: IntoIterator<Item = (&'a str, u64)>,
    {
        if self.is_outdated(fill) {
            self.heavy = Heavy::find(holders(), fill.limit, tenants);
            (self.found_at, self.admitted) = (Some(fill), 0);
        }
    }

    /// Decides whether `name` may add `amount` to the pool. `fill` does not include it yet.
    pub fn admit(&mut self, name: &str, amount: u64, fill: Fill) -> Result<(), Crowded> {
        let above = || self.heavy.above(name);
        if fill.is_at_limit() && fill.used >= Self::bound(fill.limit, above().count()) {
            let prefix = above().last().map(label);
            return Err(Crowded { prefix });
        }
        self.admitted = self.admitted.saturating_add(amount);
        Ok(())
    }

    /// Like [`Self::admit`], but the names under the most heavy branches get no part of the
    /// reserve. A flood therefore stops at the limit itself.
    pub(crate) fn admit_lighter(
        &mut self,
        name: &str,
        amount: u64,
        fill: Fill,
    ) -> Result<(), Crowded> {
        if fill.is_at_limit() && self.heavy.above(name).count() >= self.heavy.depth() {
            let prefix = self.heavy.above(name).last().map(label);
            return Err(Crowded { prefix });
        }
        self.admit(name, amount, fill)
    }

    /// Describes the pool for the operator.
    pub fn usage(&self, pool: Pool, fill: Fill) -> Usage {
        let heavy = fill.is_at_limit().then_some(&self.heavy);
        Usage {
            pool,
            fill,
            prefix: heavy.and_then(Heavy::heaviest),
            trimmed_ago: None,
        }
    }
}
