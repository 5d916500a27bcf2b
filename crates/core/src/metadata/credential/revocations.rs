//! The table of revoked subjects. A tenant has a row under [`TenantName::subject`].
//!
//! Every revocation creates a new version of the view while readers hold the old one. The table is
//! therefore split into buckets that versions share, and a change copies only one bucket.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::name::TopicPattern;
use crate::quota::TenantName;

/// Clocks that differ by more than this disagree.
pub const CLOCK_TOLERANCE_MS: u64 = 10_000;

/// The revocation of one subject's tokens. All times are wall-clock times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Revoked {
    /// Tokens that were issued up to this second are refused.
    pub at_ms: u64,
    /// The time by which all of those tokens have expired, except for those of dialects.
    pub until_ms: u64,
    /// When tokens without an issue time are accepted again, if the operator has limited that.
    pub ends_ms: Option<u64>,
    /// What `at_ms` is according to another clock, if one disagreed.
    pub other_ms: Option<u64>,
}

impl Revoked {
    /// Creates a revocation without a limit on its duration.
    pub fn new(at_ms: u64, until_ms: u64) -> Self {
        Self {
            at_ms,
            until_ms,
            ..Self::default()
        }
    }

    /// Returns true if this revokes a token. `iat` has whole seconds, so a token from the same second
    /// as the revocation counts as issued before it.
    pub fn covers(self, issued_ms: Option<u64>, wall_ms: u64) -> bool {
        let row = self.as_of(wall_ms);
        match issued_ms {
            Some(issued) => issued / 1_000 <= row.at_ms / 1_000,
            None => wall_ms < row.end_ms(),
        }
    }

    /// Returns the time from which tokens that expire, but have no issue time, are accepted again.
    pub fn end_ms(self) -> u64 {
        self.ends_ms.unwrap_or(self.until_ms)
    }

    /// Returns the revocation with the date that applies now. Nobody knows which of two clocks was
    /// right, but no revocation was made in the future. So the later date applies only once it has
    /// come, which neither locks a user out nor spares a token, whichever clock was wrong.
    #[must_use]
    pub fn as_of(self, wall_ms: u64) -> Self {
        let (early, late) = self.dates();
        self.moved_to(if is_future(late, wall_ms) {
            early
        } else {
            late
        })
    }

    /// Returns true if the revocation is dated in the future, so that it refuses new tokens too.
    pub fn is_ahead(self, wall_ms: u64) -> bool {
        is_future(self.dates().0, wall_ms)
    }

    /// Returns the time after which the row may make room for another.
    pub fn expiry_ms(self) -> u64 {
        self.moved_to(self.dates().1).until_ms
    }

    /// Returns the row after a further revocation of its subject. That does not shorten this one,
    /// but postpones it if it is dated in the future.
    #[must_use]
    pub(crate) fn renewed(self, new: Self) -> Self {
        let future = Some(self.dates().1).filter(|late| is_future(*late, new.at_ms));
        let other_ms = new.other_ms.max(future);
        if self.is_ahead(new.at_ms) {
            return Self { other_ms, ..new };
        }
        let old = self.as_of(new.at_ms);
        Self {
            at_ms: old.at_ms.max(new.at_ms),
            until_ms: old.until_ms.max(new.until_ms),
            ends_ms: new.ends_ms.map(|end| end.max(old.end_ms())),
            other_ms,
        }
    }

    /// Returns the earlier and the later date, which are equal unless clocks disagreed.
    fn dates(self) -> (u64, u64) {
        let other = self.other_ms.unwrap_or(self.at_ms);
        (other.min(self.at_ms), other.max(self.at_ms))
    }

    fn moved_to(self, at_ms: u64) -> Self {
        let moved = |time: u64| time.saturating_add(at_ms).saturating_sub(self.at_ms);
        if self.other_ms.is_none() {
            return self;
        }
        Self {
            at_ms,
            until_ms: moved(self.until_ms),
            ends_ms: self.ends_ms.map(moved),
            other_ms: None,
        }
    }
}

fn is_future(time_ms: u64, wall_ms: u64) -> bool {
    time_ms > wall_ms.saturating_add(CLOCK_TOLERANCE_MS)
}

/// Revocations by subject. Empty buckets are removed, so tables with the same rows are equal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revocations {
    buckets: BTreeMap<u8, Arc<Bucket>>,
    /// The union of the buckets' depths. Every publish checks its token, and this tells which
    /// prefixes of its grants can be revoked at all.
    depths: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Bucket {
    rows: BTreeMap<Arc<str>, Revoked>,
    /// The earliest expiry of the rows, so that a search for expired rows can skip the bucket.
    first_expiry_ms: u64,
    /// The [`depth_bit`] of each tenant that has a row.
    depths: u64,
}

impl Bucket {
    fn summarize(&mut self) {
        let expiries = self.rows.values().map(|row| row.expiry_ms());
        self.first_expiry_ms = expiries.min().unwrap_or(u64::MAX);
        let tenants = self
            .rows
            .keys()
            .filter_map(|key| TenantName::from_subject(key));
        let dots = tenants.map(|tenant| tenant.as_str().matches('.').count());
        self.depths = dots.fold(0, |all, dots| all | depth_bit(dots));
    }
}

/// Returns the bit of the prefixes that have this many dots. The deepest share one.
fn depth_bit(dots: usize) -> u64 {
    1 << dots.min(63)
}

fn bucket_of(subject: &str) -> u8 {
    xxh3_64(subject.as_bytes()).to_le_bytes()[0]
}

impl Revocations {
    /// Returns the revocation of a subject, which may have expired.
    pub fn get(&self, subject: &str) -> Option<Revoked> {
        let bucket = self.buckets.get(&bucket_of(subject))?;
        bucket.rows.get(subject).copied()
    }

    /// Returns a revoked tenant that one of the patterns begins with, and whose row `applies`.
    pub fn find_tenant<'a>(
        &self,
        patterns: impl IntoIterator<Item = &'a TopicPattern>,
        applies: impl Fn(Revoked) -> bool,
    ) -> Option<&'a str> {
        if self.depths == 0 {
            return None;
        }
        // The grants of a token usually share their tenant.
        let mut previous = "";
        for pattern in patterns {
            let literals = pattern.prefix();
            for (dots, (end, _)) in literals.match_indices('.').enumerate() {
                let tenant = &literals[..end];
                if self.depths & depth_bit(dots) == 0 || tenant == previous {
                    continue;
                }
                previous = tenant;
                if self
                    .get(&TenantName::subject_of(tenant))
                    .is_some_and(&applies)
                {
                    return Some(tenant);
                }
            }
        }
        None
    }

    /// Returns the number of subjects.
    pub fn count(&self) -> usize {
        self.buckets.values().map(|bucket| bucket.rows.len()).sum()
    }

    /// Iterates over all rows, in no particular order.
    pub fn rows(&self) -> impl Iterator<Item = (&str, Revoked)> {
        let rows = self.buckets.values().flat_map(|bucket| &bucket.rows);
        rows.map(|(subject, row)| (&**subject, *row))
    }

    /// Returns the first `limit` rows whose subjects follow `after`, and whether there are more.
    pub fn page(&self, after: &str, limit: usize) -> (Vec<(&str, Revoked)>, bool) {
        let mut rows = Vec::from_iter(self.rows().filter(|(subject, _)| *subject > after));
        let more = rows.len() > limit;
        if more {
            rows.select_nth_unstable_by_key(limit, |(subject, _)| *subject);
            rows.truncate(limit);
        }
        rows.sort_unstable_by_key(|(subject, _)| *subject);
        (rows, more)
    }

    /// Returns all rows sorted by subject, which is the order in which they are stored.
    pub fn sorted(&self) -> Vec<(Arc<str>, Revoked)> {
        let rows = self.buckets.values().flat_map(|bucket| &bucket.rows);
        let mut rows: Vec<_> = rows
            .map(|(subject, row)| (Arc::clone(subject), *row))
            .collect();
        rows.sort_by(|a, b| a.0.cmp(&b.0));
        rows
    }

    /// Adds or replaces the row of a subject.
    pub(crate) fn insert(&mut self, subject: &str, row: Revoked) {
        let bucket = Arc::make_mut(self.buckets.entry(bucket_of(subject)).or_default());
        bucket.rows.insert(subject.into(), row);
        bucket.summarize();
        self.update_depths();
    }

    /// Removes the row of a subject.
    pub(crate) fn remove(&mut self, subject: &str) {
        let number = bucket_of(subject);
        let Some(bucket) = self.buckets.get_mut(&number).map(Arc::make_mut) else {
            return;
        };
        bucket.rows.remove(subject);
        bucket.summarize();
        if bucket.rows.is_empty() {
            self.buckets.remove(&number);
        }
        self.update_depths();
    }

    /// Returns true if any row has expired by `wall_ms`.
    pub(crate) fn has_expired(&self, wall_ms: u64) -> bool {
        let mut buckets = self.buckets.values();
        buckets.any(|bucket| bucket.first_expiry_ms <= wall_ms)
    }

    /// Removes the rows that have expired by `wall_ms`.
    pub(crate) fn remove_expired(&mut self, wall_ms: u64) {
        self.buckets.retain(|_, bucket| {
            if bucket.first_expiry_ms <= wall_ms {
                let bucket = Arc::make_mut(bucket);
                bucket.rows.retain(|_, row| row.expiry_ms() > wall_ms);
                bucket.summarize();
            }
            !bucket.rows.is_empty()
        });
        self.update_depths();
    }

    fn update_depths(&mut self) {
        let buckets = self.buckets.values();
        self.depths = buckets.fold(0, |all, bucket| all | bucket.depths);
    }
}

impl FromIterator<(Arc<str>, Revoked)> for Revocations {
    fn from_iter<I: IntoIterator<Item = (Arc<str>, Revoked)>>(rows: I) -> Self {
        let mut buckets = BTreeMap::<u8, Bucket>::new();
        for (subject, row) in rows {
            let bucket = buckets.entry(bucket_of(&subject)).or_default();
            bucket.rows.insert(subject, row);
        }
        let buckets = buckets.into_iter().map(|(number, mut bucket)| {
            bucket.summarize();
            (number, Arc::new(bucket))
        });
        let mut table = Self {
            buckets: buckets.collect(),
            depths: 0,
        };
        table.update_depths();
        table
    }
}

#[cfg(test)]
mod tests;
