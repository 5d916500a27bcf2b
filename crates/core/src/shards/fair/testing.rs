//! Seeded trees of names, and floods below one of their prefixes.

use super::Tenants;
use crate::name::{TopicName, TopicPattern};
use crate::testing::topic;

pub(super) fn declared(patterns: &[&str]) -> Tenants {
    let patterns: Vec<TopicPattern> = patterns.iter().map(|raw| raw.parse().unwrap()).collect();
    Tenants::new(&patterns)
}

/// A source of numbers that depends only on its seed.
pub(super) struct Dice(pub(super) u64);

impl Dice {
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    pub(super) fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }
}

/// The prefixes under which a flood may invent names.
pub(super) const FLOODED: [&str; 4] = ["noisy", "t.noisy", "t.eu.noisy", "t.eu.7.noisy"];

/// Returns a name of an uneven tree, in which each segment has one of `width` values.
pub(super) fn quiet_name(dice: &mut Dice, width: u64) -> TopicName {
    let mut name = dice.pick(&["t", "t", "t.eu", "t.eu.7", "news"]).to_owned();
    for _ in 0..dice.below(4) {
        // Low numbers are more frequent.
        let bound = dice.below(width) + 1;
        name += &format!(".{}", dice.below(bound));
    }
    topic(&name)
}

/// The number of ways in which [`flood_name`] invents names.
pub(super) const FLOOD_SHAPES: u64 = 6;

/// Returns the name of the nth request of a flood.
pub(super) fn flood_name(prefix: &str, shape: u64, nth: u64) -> TopicName {
    topic(&match shape {
        0 => format!("{prefix}.log"),
        1 => format!("{prefix}.{nth}"),
        2 => format!("{prefix}.{nth}.a.b"),
        3 => format!("{prefix}.{}.{}.{nth}", nth % 5, nth % 300),
        // It moves on to a fresh prefix again and again.
        4 => format!("{prefix}.{}.x.y.z.{}", nth / 100, nth % 7),
        _ if nth.is_multiple_of(2) => format!("$events.{prefix}.{}", nth % 500),
        _ => format!("{prefix}.{}", nth % 500),
    })
}
