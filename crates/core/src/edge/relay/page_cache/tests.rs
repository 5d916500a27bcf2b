use super::*;
use crate::testing::topic;

const NOW: Duration = Duration::ZERO;

fn at(offset: u64) -> Position {
    Position::new(7, offset)
}

fn insert(cache: &mut PageCache<()>, after: u64, count: u32, bytes: u64) {
    let span = Span {
        after: at(after),
        first: at(after + 1),
        count,
        ends: None,
    };
    let page = PageRun {
        span,
        run: (),
        last_deletion: 3,
    };
    cache.insert(&topic("news"), page, bytes, NOW);
}

/// Returns the last offset of the page that a reader at `offset` gets.
fn end_for(cache: &PageCache<()>, offset: u64) -> Option<u64> {
    let page = cache.get(&topic("news"), at(offset), LastDeletion::NONE, NOW)?;
    Some(page.span.end().offset.0)
}

#[test]
fn a_page_serves_every_position_in_it_and_replaces_the_pages_within_it() {
    let mut cache = PageCache::new(1 << 20);
    insert(&mut cache, 12, 2, 0);
    insert(&mut cache, 10, 10, 0);
    let ends = [9, 10, 14, 19, 20].map(|offset| end_for(&cache, offset));
    assert_eq!(ends, [None, Some(20), Some(20), Some(20), None]);
    insert(&mut cache, 10, 5, 0);
    assert_eq!(cache.bytes(), ENTRY_BYTES);
}

#[test]
fn a_page_serves_no_other_topic_or_epoch_and_ends_with_a_deletion_or_its_age() {
    let mut cache = PageCache::new(1 << 20);
    insert(&mut cache, 10, 10, 0);
    let serves = |name: &str, position, index, now| {
        let head = at(30);
        let page = cache.get(&topic(name), position, LastDeletion { index, head }, now);
        page.is_some()
    };
    assert!(serves("news", at(12), 3, NOW));
    assert!(!serves("sport", at(12), 3, NOW));
    assert!(!serves("news", Position::new(8, 12), 3, NOW));
    assert!(!serves("news", at(12), 4, NOW));
    assert!(!serves("news", at(12), 3, MAX_AGE));
    cache.trim(MAX_AGE);
    assert_eq!(cache.bytes(), 0);
}

#[test]
fn a_full_cache_drops_its_oldest_pages_but_not_for_one_that_cannot_fit() {
    let limit = 2 * (1_000 + ENTRY_BYTES);
    let mut cache = PageCache::new(limit);
    for (after, bytes) in [(20, 1_000), (10, 1_000), (0, 1_000), (30, limit)] {
        insert(&mut cache, after, 10, bytes);
    }
    let ends = [0, 10, 20, 30].map(|offset| end_for(&cache, offset));
    assert_eq!(ends, [Some(10), Some(20), None, None]);
    assert_eq!(cache.bytes(), limit);
}
