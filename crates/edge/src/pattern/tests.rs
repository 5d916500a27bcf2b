//! Pattern relays on a fake cluster.

use super::*;
use crate::config::EdgeConfig;
use crate::fetch::FetchRequest;
use crate::testing::{Fixture, NODES, Subscriber};

/// Returns an anonymous user if `name` is an address, and otherwise a user with that subject.
async fn user(fixture: &Fixture, name: &str) -> Principal {
    let address = name.parse().ok();
    let client = Client::new(address, false, None);
    let mut principal = fixture.edge.authenticate(None, client).await.unwrap();
    principal.rights.subject = address.is_none().then(|| name.into());
    principal
}

async fn subscribe(fixture: &Fixture, pattern: &str) -> Result<Subscriber, Code> {
    subscribe_as(fixture, "192.0.2.1", pattern).await
}

async fn subscribe_as(fixture: &Fixture, name: &str, pattern: &str) -> Result<Subscriber, Code> {
    Subscriber::open(&fixture.edge, user(fixture, name).await, pattern)
        .await
        .map_err(|why| why.code)
}

#[tokio::test(start_paused = true)]
async fn a_pattern_continues_after_a_new_leader_and_a_broken_or_silent_link() {
    let fixture = Fixture::start().await;
    let cluster = &fixture.cluster;
    cluster.publish("orders.1", "too early");
    let mut subscriber = subscribe(&fixture, "orders.>").await.unwrap();
    let faults: [&dyn Fn(); 3] = [
        &|| cluster.elect(Some(NODES[1])),
        &|| cluster.cut(),
        &|| cluster.hush(),
    ];
    for (n, fault) in faults.into_iter().enumerate() {
        fault();
        cluster.publish("other", "no match");
        let position = cluster.publish(&format!("orders.{n}"), &n.to_string());
        fixture.sleep_secs(6).await;
        assert_eq!(subscriber.next_line().await, format!("{position} {n}"));
    }
    drop(subscriber);
    fixture
        .until("the relay has stopped", || {
            fixture.deps.metrics.patterns.get() == 0
        })
        .await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn more_patterns_than_fit_into_one_update_move_to_a_new_leader_without_searches() {
    let fixture = Fixture::start().await;
    let mut subscriber = subscribe(&fixture, "orders.>").await.unwrap();
    let relays = &fixture.edge.sessions.common().patterns;
    let lease = |n: usize| relays.lease(None, &format!("t.{n}.>").parse().unwrap());
    let idle = Vec::from_iter((0..2_100).map(|n| lease(n).unwrap()));
    let mut last = subscribe(&fixture, "news.>").await.unwrap();
    fixture.cluster.elect(Some(NODES[1]));
    let order = fixture.cluster.publish("orders.1", "paid");
    let news = fixture.cluster.publish("news.1", "rain");
    fixture.sleep_secs(2).await;
    assert_eq!(subscriber.next_line().await, format!("{order} paid"));
    assert_eq!(last.next_line().await, format!("{news} rain"));
    assert_eq!(fixture.deps.metrics.pages.get(), 0);
    drop((subscriber, last, idle));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn only_different_patterns_that_are_in_use_count_towards_the_limit() {
    let mut config = EdgeConfig::default();
    config.sessions.patterns = 1;
    let fixture = Fixture::open(config).await;
    let first = subscribe(&fixture, "a.>").await.unwrap();
    assert!(subscribe(&fixture, "a.>").await.is_ok());
    assert_eq!(
        subscribe(&fixture, "b.>").await.err(),
        Some(Code::Overloaded)
    );
    drop(first);
    assert!(subscribe(&fixture, "b.>").await.is_ok());
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_pattern_is_not_ready_without_a_leader_or_before_the_upgrade() {
    let fixture = Fixture::start().await;
    fixture.cluster.elect(None);
    assert_eq!(subscribe(&fixture, ">").await.err(), Some(Code::NotReady));
    fixture.cluster.elect(Some(NODES[2]));
    assert!(subscribe(&fixture, ">").await.is_ok());
    fixture
        .view
        .send_modify(|view| Arc::make_mut(view).level = pattern_link::LEVEL - 1);
    assert_eq!(subscribe(&fixture, ">").await.err(), Some(Code::NotReady));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_user_who_takes_all_patterns_that_it_can_leaves_some_for_others() {
    for (greedy, other) in [("anna", "ben"), ("192.0.2.1", "192.0.2.2")] {
        let mut config = EdgeConfig::default();
        // Half of this limit is too small to have a reserve.
        config.sessions.patterns = 15;
        let fixture = Fixture::open(config).await;
        let open = async |name, pattern: &str| subscribe_as(&fixture, name, pattern).await;
        drop(open(greedy, "idle.>").await.unwrap());
        let mut held = Vec::new();
        for n in 0..8 {
            held.push(open(greedy, &format!("news.{n}.>")).await.unwrap());
        }
        for pattern in ["new.>", "idle.>"] {
            assert_eq!(open(greedy, pattern).await.err(), Some(Code::RateLimited));
        }
        held.push(open(other, "new.>").await.unwrap());
        assert!(open(greedy, "new.>").await.is_ok());
        drop(held);
        assert!(open(greedy, "idle.>").await.is_ok());
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn api_keys_have_a_reserve_of_patterns_that_users_cannot_take() {
    let mut config = EdgeConfig::default();
    config.sessions.patterns = 4;
    let fixture = Fixture::open(config).await;
    let open = async |name: &str, pattern: &str| subscribe_as(&fixture, name, pattern).await;
    let mut held = Vec::new();
    for name in ["anna", "ben", "carl", "dora"] {
        held.push(open(name, &format!("user.{name}.>")).await.unwrap());
    }
    assert_eq!(open("eve", "a.>").await.err(), Some(Code::Overloaded));
    let backend = open("$key.shop", "a.>").await.unwrap();
    assert_eq!(open("$key.shop", "b.>").await.err(), Some(Code::Overloaded));
    drop(backend);
    for pattern in ["a.>", "b.>"] {
        assert_eq!(open("eve", pattern).await.err(), Some(Code::Overloaded));
    }
    drop(held);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_message_that_exceeds_the_budget_of_the_tail_needs_no_search() {
    let mut config = EdgeConfig::default();
    config.sessions.tail_bytes = 100;
    let fixture = Fixture::open(config).await;
    let mut subscriber = subscribe(&fixture, "orders.>").await.unwrap();
    let position = fixture.cluster.publish("orders.1", "paid");
    assert_eq!(subscriber.next_line().await, format!("{position} paid"));
    assert_eq!(fixture.deps.metrics.pages.get(), 0);
    drop(subscriber);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_short_poll_searches_only_the_shards_that_have_new_entries() {
    let fixture = Fixture::start().await;
    let (principal, patterns) = (user(&fixture, "anna").await, ["orders.>".parse().unwrap()]);
    let mut cursor: Option<Cursor> = None;
    // This returns the number of items, and that of all searches so far.
    let mut poll = async || {
        fixture.cluster.publish("other", "no match");
        let request = FetchRequest {
            patterns: &patterns,
            cursor: cursor.as_ref(),
            limit: 10,
            ..FetchRequest::default()
        };
        let page = fixture.edge.fetch(&principal, &request).await.unwrap();
        assert!(!page.more);
        cursor = Some(page.cursor.parse().unwrap());
        (page.items.len(), fixture.deps.metrics.pages.get())
    };
    assert_eq!(poll().await, (0, 0));
    assert_eq!(poll().await, (0, 1));
    fixture.cluster.publish("orders.1", "paid");
    assert_eq!(poll().await.0, 1);
    fixture.close().await;
}
