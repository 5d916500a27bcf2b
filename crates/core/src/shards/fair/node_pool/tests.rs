use super::*;
use crate::fair::testing::declared;
use crate::testing::topic;

/// Holds topics under a prefix until one is refused.
fn flood(pool: &NodePool, prefix: &str) -> Vec<Holding> {
    let names = (0..).map(|n| topic(&format!("{prefix}.{n}")));
    let admitted = names.take_while(|name| pool.check(name).is_ok());
    admitted.map(|name| pool.hold(&name)).collect()
}

#[test]
fn a_flood_is_found_in_a_sample_and_stops_an_eighth_before_its_neighbour() {
    let pool = NodePool::new(16_000);
    let noisy = flood(&pool, "t.noisy");
    assert_eq!(noisy.len(), 20_000);
    let named = pool.usage(Pool::EphemeralTopics).prefix;
    assert_eq!(named.as_deref(), Some("t.noisy"));
    let quiet = flood(&pool, "t.quiet");
    assert_eq!(quiet.len(), 2_000);
    drop((noisy, quiet));
    assert_eq!(pool.fill().used, 0);
    assert!(pool.lock().topics.is_empty());
}

#[test]
fn what_a_refused_prefix_grows_by_takes_no_room_from_the_others() {
    let pool = NodePool::new(80);
    let noisy = flood(&pool, "t.noisy");
    for one in &noisy {
        pool.resize(&one.topic, 1, 3);
    }
    assert_eq!(pool.fill().used, 300);
    assert_eq!(flood(&pool, "t.quiet").len(), 10);
    for one in &noisy {
        pool.resize(&one.topic, 3, 1);
    }
    assert!(pool.check(&topic("t.noisy.more")).is_err());
}

#[test]
fn a_declared_tenant_with_a_long_prefix_leaves_room_for_its_neighbour() {
    let pool = NodePool::new(80);
    pool.set_tenants(&declared(&["a.b.c.d.*.>"]));
    let noisy = flood(&pool, "a.b.c.d.noisy");
    assert_eq!(noisy.len(), 110);
    assert_eq!(flood(&pool, "a.b.c.d.quiet").len(), 10);
}

#[test]
fn stopping_the_growth_refuses_the_flood_at_once_and_its_neighbour_later() {
    let pool = NodePool::new(u64::MAX);
    let hold = |n: u64| pool.hold(&topic(&format!("t.noisy.{n}")));
    let _noisy: Vec<Holding> = (0..1_000).map(hold).collect();
    pool.stop_growth(2_000);
    assert!(pool.check(&topic("t.noisy.more")).is_ok());
    pool.stop_growth(10);
    assert!(pool.check(&topic("t.noisy.more")).is_err());
    assert_eq!(flood(&pool, "t.quiet").len(), 100);
}
