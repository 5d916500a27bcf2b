//! Version 4: what feature level 4 adds to the log of a shard.

use fanfare_core::shard::Command;

use crate::log::{assert_log_matches_golden, begin, place};

#[test]
fn a_shard_is_trimmed_to_its_share_by_one_entry() {
    let large = [("large", "a message that is longer than the others")];
    let small = [("b", "1"), ("a", "2"), ("c", "3"), ("a", "4")];
    let log = vec![
        ("begin", 0, begin(4)),
        ("place_large", 1_000, place(&large)),
        ("place_small", 2_000, place(&small)),
        (
            "place_large_again",
            3_000,
            place(&[("large", "and one more")]),
        ),
        ("trim_to", 4_000, Command::TrimTo(400)),
        ("trim_to_nothing_more", 5_000, Command::TrimTo(400)),
        ("place_after", 6_000, place(&[("large", "the next")])),
        ("tick", 3_700_000, Command::Tick),
    ];
    let shard = assert_log_matches_golden("v4", log);
    assert_eq!((shard.topic_count(), shard.bytes()), (4, 0));
}
