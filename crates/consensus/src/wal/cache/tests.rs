use std::sync::Arc;

use super::*;
use crate::wal::ReadProgress;

fn fill(cache: &mut Cache, replica: u64, indexes: std::ops::Range<u64>, serial: u64) {
    for (index, serial) in indexes.zip(serial..) {
        let payload = Bytes::from(vec![7; 100]);
        let parsed: Parsed = Arc::new(index);
        cache.insert(replica, index, serial, (1, payload, Some(parsed)));
    }
}

#[test]
fn the_oldest_entry_is_evicted_first_across_replicas() {
    let mut cache = Cache::new(usize::MAX);
    fill(&mut cache, 1, 0..10, 1);
    fill(&mut cache, 2, 0..10, 11);
    fill(&mut cache, 1, 10..20, 21);
    let came = [(1, 0..10), (2, 0..10), (1, 10..20)];
    let came = came.map(|(replica, indexes)| indexes.map(move |index| (replica, index)));
    let came: Vec<(u64, u64)> = came.into_iter().flatten().collect();
    while cache.get(2, 4).is_some() {
        cache.limit = cache.memory() - 1;
        cache.evict(|_, _| true);
        let here = |(replica, index): &&(u64, u64)| cache.get(*replica, *index).is_some();
        let left = came.iter().filter(here).count();
        assert!(came[came.len() - left..].iter().all(|entry| here(&entry)));
    }
    cache.limit = 0;
    cache.evict(|replica, index| (replica, index) != (2, 7));
    assert!(cache.get(2, 6).is_none() && cache.get(2, 7).is_some());
}

#[test]
fn an_applied_command_is_released_and_its_bytes_are_kept() {
    let mut cache = Cache::new(usize::MAX);
    fill(&mut cache, 1, 0..1, 1);
    let before = cache.memory();
    let parsed = cache.take_parsed(1, 0).unwrap();
    assert_eq!(Arc::strong_count(&parsed), 1);
    assert!(cache.take_parsed(1, 0).is_none());
    assert!(cache.memory() < before - PARSED);
    assert_eq!(cache.get(1, 0).unwrap().payload.len(), 100);
}

#[test]
fn removed_entries_are_not_counted() {
    let mut cache = Cache::new(usize::MAX);
    fill(&mut cache, 1, 0..10, 1);
    fill(&mut cache, 1, 5..7, 11);
    cache.take_parsed(1, 3);
    cache.cut(1, 6);
    cache.purge(1, 2);
    fill(&mut cache, 2, 0..3, 21);
    cache.purge(2, u64::MAX);
    cache.cut(1, 0);
    assert_eq!(
        (cache.memory(), cache.oldest.len(), cache.replicas.len()),
        (0, 0, 0)
    );
}

#[test]
fn entries_that_all_readers_have_passed_are_evicted_except_for_the_newest() {
    let mut cache = Cache::new(1 << 20);
    let [idle, busy] = [1, 2].map(|replica| {
        let (readers, reader) = (Readers::default(), ReadProgress::default());
        readers.add(&reader);
        cache.set_readers(replica, readers);
        fill(&mut cache, replica, 0..500, replica * 500);
        reader
    });
    let has = |cache: &Cache, replica, index| cache.get(replica, index).is_some();
    idle.pass(9);
    busy.pass(499);
    cache.evict(|_, _| true);
    assert!(!has(&cache, 1, 9) && has(&cache, 1, 10) && has(&cache, 2, 0));

    drop(idle);
    cache.evict(|_, index| index < 20);
    assert!(!has(&cache, 1, 19) && has(&cache, 1, 20));
    cache.evict(|_, _| true);
    assert!(has(&cache, 1, 20 + MAX_EARLY_EVICTIONS as u64));
    (0..100).for_each(|_| cache.evict(|_, _| true));
    assert!(!has(&cache, 2, 300) && has(&cache, 2, 400));
}
