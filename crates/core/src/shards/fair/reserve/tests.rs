//! Tests that flood seeded pools, and look at who is refused.

use std::collections::VecDeque;

use super::*;
use crate::fair::testing::{Dice, FLOOD_SHAPES, FLOODED, declared, flood_name, quiet_name};
use crate::name::TopicName;
use crate::testing::topic;

const LIMIT: u64 = 1_600;

/// A pool in which every request holds one unit.
#[derive(Default)]
struct Held {
    names: VecDeque<TopicName>,
    reserve: Reserve,
    tenants: Tenants,
    /// For each name in a random sample of the holders, this many others are left out.
    unsampled: u64,
    searches: u64,
}

impl Held {
    fn fill(&self) -> Fill {
        Fill {
            used: self.names.len() as u64,
            limit: LIMIT,
        }
    }

    fn request(&mut self, name: TopicName) -> Result<(), Crowded> {
        let fill = self.fill();
        self.reserve.refresh(fill, &self.tenants, || {
            self.searches += 1;
            let (mut dice, interval) = (Dice(self.searches), self.unsampled + 1);
            let sample = self.names.iter().filter(move |_| dice.below(interval) == 0);
            sample.map(move |name| (name.as_str(), interval))
        });
        self.reserve.admit(name.as_str(), 1, fill)?;
        self.names.push_back(name);
        Ok(())
    }

    /// Repeats a request until it is refused. Returns the use at that point, and the named prefix.
    fn exhaust(&mut self, name: impl Fn(u64) -> String) -> (u64, Option<String>) {
        let refusal = (0..).find_map(|nth| self.request(topic(&name(nth))).err());
        (self.fill().used, refusal.unwrap().prefix)
    }
}

#[test]
fn after_any_flood_the_others_can_grow_by_an_eighth() {
    for seed in 0..24 {
        let (mut pool, mut dice) = (Held::default(), Dice(seed));
        pool.unsampled = dice.pick(&[0, 3]);
        // Even with that eighth, no branch of theirs is heavy.
        let width = dice.pick(&[1, 40]);
        for _ in 0..LIMIT / 8 {
            pool.request(quiet_name(&mut dice, width)).unwrap();
        }
        for nth in 0..dice.below(LIMIT / 2) {
            pool.request(topic(&format!("other{nth}"))).unwrap();
        }
        let prefix = dice.pick(&FLOODED);
        // It tries every shape, in case one gets further.
        for shape in (0..FLOOD_SHAPES).map(|nth| (seed + nth) % FLOOD_SHAPES) {
            for nth in 0..LIMIT {
                if let Err(crowded) = pool.request(flood_name(prefix, shape, nth)) {
                    assert!(pool.fill().is_at_limit());
                    assert!(crowded.prefix.unwrap().starts_with(prefix), "seed {seed}");
                }
            }
        }
        let named = pool.reserve.usage(Pool::Keys, pool.fill()).prefix;
        assert!(named.unwrap().starts_with(prefix), "seed {seed}");
        for _ in 0..LIMIT / 8 {
            let result = pool.request(quiet_name(&mut dice, width));
            assert_eq!(result, Ok(()), "seed {seed}");
        }
        assert!(pool.searches <= 17, "seed {seed}: {}", pool.searches);
    }
}

#[test]
fn each_heavy_branch_costs_a_name_an_eighth_of_the_reserve() {
    let (mut pool, named) = (Held::default(), |prefix: &str| Some(prefix.to_owned()));
    let deep = pool.exhaust(|n| format!("t.noisy.a.b.c.{n}"));
    assert_eq!(deep, (1_600, named("t.noisy.a.b.c")));
    let fresh = pool.exhaust(|n| format!("t.noisy.{n}"));
    assert_eq!(fresh, (2_000, named("t.noisy")));
    assert_eq!(pool.exhaust(|n| format!("t.{n}")), (2_200, named("t")));
    assert_eq!(pool.exhaust(|n| format!("news{n}")), (2_400, None));
    assert_eq!(Reserve::ceiling(LIMIT), 2_400);
}

#[test]
fn a_declared_tenant_is_told_from_its_neighbours_at_any_depth() {
    let mut pool = Held {
        tenants: declared(&["a.b.c.d.*.>"]),
        ..Held::default()
    };
    let (used, _) = pool.exhaust(|n| format!("a.b.c.d.noisy.{n}"));
    assert_eq!(used, 2_200);
    assert_eq!(pool.request(topic("a.b.c.d.quiet.chat")), Ok(()));
}

#[test]
fn a_flood_that_replaces_another_at_the_same_level_is_found() {
    let mut pool = Held::default();
    pool.exhaust(|n| format!("first.{n}"));
    for nth in 0..LIMIT {
        pool.names.pop_front();
        pool.request(topic(&format!("second.{nth}"))).unwrap();
    }
    let usage = pool.reserve.usage(Pool::Keys, pool.fill());
    assert_eq!(usage.prefix.as_deref(), Some("second"));
}
