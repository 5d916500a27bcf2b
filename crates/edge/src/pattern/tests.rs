//! Pattern relays on a fake cluster.

use super::*;
use crate::auth::Client;
use crate::config::EdgeConfig;
use crate::testing::{Fixture, NODES, Subscriber};

async fn subscribe(fixture: &Fixture, pattern: &str) -> Result<Subscriber, Code> {
    let principal = fixture
        .edge
        .authenticate(None, Client::default())
        .await
        .unwrap();
    Subscriber::open(&fixture.edge, principal, pattern)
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
        .send_modify(|view| Arc::make_mut(view).level = matching::LEVEL - 1);
    assert_eq!(subscribe(&fixture, ">").await.err(), Some(Code::NotReady));
    fixture.close().await;
}
