//! Tests of what is kept of unused streams, and of eviction when there are too many.

use super::*;

const SECRET: Secret = Secret([7; 32]);

fn name(n: u64) -> TopicName {
    format!("user.{n}").parse().unwrap()
}

fn remnant(epoch: u64, used_ms: u64) -> Remnant {
    Remnant {
        epoch: Epoch(epoch),
        next: Offset(epoch + 1),
        chain: 0,
        used_ms,
        end: None,
    }
}

#[test]
fn a_remnant_is_found_only_with_its_name_and_secret() {
    let mut remnants = Remnants::default();
    assert_eq!(remnants.keep(&SECRET, &name(1), remnant(5, 9)), None);
    assert_eq!(remnants.get(&SECRET, &name(1)), Some(&remnant(5, 9)));
    assert_eq!(remnants.get(&SECRET, &name(2)), None);
    assert_eq!(remnants.get(&Secret([8; 32]), &name(1)), None);
    let before = remnants.clone();
    assert_eq!(remnants.take(&SECRET, &name(1)), Some(remnant(5, 9)));
    assert!(remnants.is_empty());
    assert_eq!(before.len(), 1, "a clone sees no change");
}

#[test]
fn the_hash_of_a_name_is_part_of_the_format() {
    let key = RemnantKey::new(&SECRET, &name(1));
    let mut whole = SECRET.0.to_vec();
    whole.extend_from_slice(b"user.1");
    assert_eq!(key.0, xxhash_rust::xxh3::xxh3_128(&whole));
}

#[test]
fn eviction_drops_the_least_recently_used_and_returns_their_highest_epoch() {
    let mut remnants = Remnants::default();
    let max_remnants = Remnants::MAX as u64;
    for n in 0..max_remnants {
        // The first topics have the highest epochs.
        let remnant = remnant(2 * max_remnants - n, n);
        assert_eq!(remnants.keep(&SECRET, &name(n), remnant), None);
    }
    let gone = remnants.keep(&SECRET, &name(max_remnants), remnant(1, max_remnants));
    assert_eq!(gone, Some(Epoch(2 * max_remnants)));
    let left = max_remnants + 1 - (max_remnants / 8 + 1);
    assert_eq!(remnants.len() as u64, left);
    assert_eq!(remnants.get(&SECRET, &name(max_remnants / 8)), None);
    assert!(remnants.get(&SECRET, &name(max_remnants / 8 + 1)).is_some());
    assert!(remnants.get(&SECRET, &name(max_remnants)).is_some());
}
