use super::*;
use crate::testing::topic;

const SHARE: u64 = 409_600;

/// Frees `bytes` from streams that are given with their sizes, the oldest first.
fn trims(streams: impl IntoIterator<Item = (String, u64)>, bytes: u64) -> Trims {
    let held = (0..).zip(streams).map(|(turn, (name, bytes))| Held {
        topic: topic(&name),
        bytes,
        turn,
    });
    let mut held: Vec<Held> = held.collect();
    held.sort_by(|one, other| one.topic.cmp(&other.topic));
    choose_trims(&held, bytes, SHARE, &Tenants::default())
}

#[test]
fn a_large_stream_is_trimmed_first_and_small_ones_by_age() {
    let streams = [("old", 90), ("large", 5_000), ("new", 80)];
    let streams = streams.map(|(name, bytes)| (name.to_owned(), bytes));
    let dropped = |bytes| trims(streams.clone(), bytes).topics;
    assert_eq!(dropped(500), [(topic("large"), 500)]);
    assert_eq!(
        dropped(3_450),
        [(topic("old"), 90), (topic("large"), 3_400)]
    );
}

#[test]
fn many_small_streams_of_one_prefix_lose_their_oldest_and_a_larger_neighbour_nothing() {
    let quiet = [("t.quiet.typing".to_owned(), SHARE / 3)];
    let flood = (0..3_000).map(|n| (format!("t.noisy.{n}.typing"), 100));
    let trims = trims(quiet.into_iter().chain(flood), 30_000);
    let oldest = (0..300).map(|n| (topic(&format!("t.noisy.{n}.typing")), 100));
    assert_eq!(trims.topics, oldest.collect::<Vec<_>>());
    assert_eq!(trims.heaviest.as_deref(), Some("t.noisy"));
}
