//! Tests of what is kept of unused streams, and of eviction when there are too many.

use super::*;

const SECRET: Secret = Secret([7; 32]);

fn name(n: u64) -> TopicName {
    format!("user.{n}").parse().unwrap()
}

fn trace(epoch: u64, used_ms: u64) -> Trace {
    Trace {
        epoch: Epoch(epoch),
        next: Offset(epoch + 1),
        chain: 0,
        used_ms,
    }
}

#[test]
fn a_trace_is_found_only_with_its_name_and_secret() {
    let mut traces = Traces::default();
    assert_eq!(traces.keep(&SECRET, &name(1), trace(5, 9)), None);
    assert_eq!(traces.get(&SECRET, &name(1)), Some(&trace(5, 9)));
    assert_eq!(traces.get(&SECRET, &name(2)), None);
    assert_eq!(traces.get(&Secret([8; 32]), &name(1)), None);
    let before = traces.clone();
    assert_eq!(traces.take(&SECRET, &name(1)), Some(trace(5, 9)));
    assert!(traces.is_empty());
    assert_eq!(before.len(), 1, "a clone sees no change");
}

#[test]
fn the_hash_of_a_name_is_part_of_the_format() {
    let key = TraceKey::new(&SECRET, &name(1));
    let mut whole = SECRET.0.to_vec();
    whole.extend_from_slice(b"user.1");
    assert_eq!(key.0, xxhash_rust::xxh3::xxh3_128(&whole));
}

#[test]
fn eviction_drops_the_least_recently_used_and_returns_their_highest_epoch() {
    let mut traces = Traces::default();
    let max_traces = Traces::MAX as u64;
    for n in 0..max_traces {
        // The first topics have the highest epochs.
        let trace = trace(2 * max_traces - n, n);
        assert_eq!(traces.keep(&SECRET, &name(n), trace), None);
    }
    let gone = traces.keep(&SECRET, &name(max_traces), trace(1, max_traces));
    assert_eq!(gone, Some(Epoch(2 * max_traces)));
    let left = max_traces + 1 - (max_traces / 8 + 1);
    assert_eq!(traces.len() as u64, left);
    assert_eq!(traces.get(&SECRET, &name(max_traces / 8)), None);
    assert!(traces.get(&SECRET, &name(max_traces / 8 + 1)).is_some());
    assert!(traces.get(&SECRET, &name(max_traces)).is_some());
}
