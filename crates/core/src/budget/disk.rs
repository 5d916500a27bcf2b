//! Decides what a shard's leader trims when its files exceed the shard's share of the disk budget.
//!
//! Large topics go first, so that one of them cannot push out everyone's history. After that, the
//! oldest messages of all topics go.

use std::ops::RangeInclusive;

/// A trim frees an extra 1/N of the share, so that files are not rewritten for every new message.
const HEADROOM_DIVISOR: u64 = 8;
/// A topic is large if it holds more than 1/N of the share.
const LARGE_DIVISOR: u64 = 256;

/// Returns the bytes that a trim should free, or `None` if the files are within the share.
pub fn excess(used: u64, share: u64) -> Option<u64> {
    (used > share).then(|| used - share + share / HEADROOM_DIVISOR)
}

/// Returns the size above which a topic is trimmed before the others.
pub fn large_topic(share: u64) -> u64 {
    share / LARGE_DIVISOR
}

/// Returns the largest size, from `lowest` on, to which topics of these sizes must be trimmed to
/// free `needed` bytes, and what that frees. If no size does, it is `lowest`.
pub fn common_size(sizes: &[u64], needed: u64, lowest: u64) -> (u64, u64) {
    let freed = |size: u64| -> u64 { sizes.iter().map(|own| own.saturating_sub(size)).sum() };
    let (mut enough, mut too_large) = (lowest, sizes.iter().copied().fold(lowest, u64::max));
    while enough + 1 < too_large {
        let middle = enough + (too_large - enough) / 2;
        match freed(middle) >= needed {
            true => enough = middle,
            false => too_large = middle,
        }
    }
    (enough, freed(enough))
}

/// Returns the floor that frees about `needed` bytes more than `floor` does. `files` are the entries
/// and the length of each file of messages, oldest first.
pub fn next_floor(
    files: impl Iterator<Item = (RangeInclusive<u64>, u64)>,
    mut floor: u64,
    mut needed: u64,
) -> u64 {
    for (entries, length) in files {
        let (first, end) = (floor.max(*entries.start()), entries.end() + 1);
        if needed == 0 || first >= end {
            continue;
        }
        let part = u128::from(end - first) * u128::from(needed.min(length));
        floor = first + u64::try_from(part.div_ceil(length.max(1).into())).unwrap_or(end - first);
        needed = needed.saturating_sub(length);
    }
    floor
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_topics_are_trimmed_to_a_common_size() {
        assert_eq!(common_size(&[1_000, 400, 100], 500, 50), (500, 500));
        assert_eq!(common_size(&[1_000, 400, 100], 800, 50), (300, 800));
        assert_eq!(common_size(&[1_000, 400, 100], 9_000, 50), (50, 1_350));
        assert_eq!(common_size(&[], 10, 50), (50, 0));
    }

    #[test]
    fn the_floor_passes_the_oldest_files_and_part_of_the_next() {
        let files = || [(0..=99, 1_000), (100..=199, 1_000)].into_iter();
        assert_eq!(next_floor(files(), 0, 1_500), 150);
        assert_eq!(next_floor(files(), 100, 100), 110);
        assert_eq!(next_floor(files(), 0, 9_000), 200);
        assert_eq!(next_floor(files(), 200, 9_000), 200);
    }
}
