use super::*;
use crate::testing::topic;

/// Returns the eighths that a few topics get after this traffic.
fn eighths(traffic: &mut Traffic, name: impl Fn(u64) -> String) -> [u64; 3] {
    for n in 0..1_000 {
        traffic.note(&topic(&name(n)), 10_000);
    }
    ["t.noisy.1", "t.quiet.chat", "news"].map(|name| traffic.headroom(&topic(name), 8))
}

#[test]
fn only_the_neighbours_of_a_flood_have_headroom_and_only_while_it_lasts() {
    let mut traffic = Traffic::default();
    assert_eq!(traffic.headroom(&topic("news"), 8), 0);
    assert_eq!(eighths(&mut traffic, |n| format!("t.noisy.{n}")), [0, 1, 2]);
    let deep = |n| format!("t.noisy.a.b.c.{n}");
    assert_eq!(eighths(&mut traffic, deep), [2, 3, 4]);
    let half = |n| format!("site{}.{n}", n / 50 % 2);
    assert_eq!(eighths(&mut traffic, half), [0, 0, 0]);
}
