//! A relay follows a missing topic across leaders, and survives a subscriber that panics.

use std::sync::Arc;

use fanfare_core::relay::Follow;
use fanfare_core::rule::Slow;

use crate::auth::Client;
use crate::testing::{Fixture, NODES, Subscriber, neighbour};

async fn subscribe(fixture: &Fixture) -> Subscriber {
    let edge = &fixture.edge;
    let principal = edge.authenticate(None, Client::default()).await.unwrap();
    let subscriber = Subscriber::open(edge, principal, "news").await.unwrap();
    fixture.until_attached(1).await;
    subscriber
}

async fn receives(fixture: &Fixture, subscriber: &mut Subscriber, text: &str) {
    let at = fixture.cluster.publish("news", text);
    assert_eq!(subscriber.next_line().await, format!("{at} {text}"));
}

/// Creates and deletes another topic of the same shard a few times, which advances the shard's
/// counter.
fn others_come_and_go(fixture: &Fixture, topic: &str) {
    let other = neighbour(topic);
    for _ in 0..3 {
        fixture.cluster.publish(&other, "here");
        fixture.cluster.delete(&other);
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_of_a_missing_topic_follows_the_counter_across_leaders() {
    let fixture = Fixture::start().await;
    let mut subscriber = subscribe(&fixture).await;
    let relay = fixture.lease("news");
    let first = Follow::last(&*relay).unwrap();
    others_come_and_go(&fixture, "news");
    fixture.cluster.elect(Some(NODES[1]));
    fixture
        .until("the new leader's counter is known", || {
            relay.resume_from(first).is_some_and(|now| now.head > first)
        })
        .await;
    fixture.cluster.elect(Some(NODES[2]));
    fixture.until_attach_requests(3).await;
    let (_, _, after) = fixture.cluster.attach_requests().pop().unwrap();
    assert!(after > Some(first), "{after:?}, first {first}");
    drop(relay);
    receives(&fixture, &mut subscriber, "born").await;
    drop(subscriber);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_counter_of_a_missing_topic_stays_current_under_one_leader() {
    let fixture = Fixture::start().await;
    let relay = fixture.lease("news");
    fixture
        .until("the relay is attached", || Follow::last(&*relay).is_some())
        .await;
    let first = Follow::last(&*relay).unwrap();
    others_come_and_go(&fixture, "news");
    let day = std::time::Duration::from_secs(24 * 3_600);
    fixture.deps.clock.sleep(day / 20).await;
    let now = relay.resume_from(first).unwrap();
    assert!(now.head > first, "{now:?}");
    drop(relay);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_actor_returns_its_link_credit() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let mut subscriber = subscribe(&fixture).await;
    let relay = fixture.lease("news");
    let bomb = super::tests::failing_reader();
    let key = relay.join(0, Arc::downgrade(&bomb));
    // More than a link's whole credit.
    let large = "x".repeat(60_000);
    for _ in 0..80 {
        let at = fixture.cluster.publish("news", &large);
        assert_eq!(subscriber.next_line().await, format!("{at} {large}"));
        fixture
            .until("the relay is attached again", || {
                fixture.cluster.attachments() == 1 && relay.resume_from(at).is_some()
            })
            .await;
    }
    relay.leave(key);
    drop(relay);
    receives(&fixture, &mut subscriber, "after all").await;
    assert_eq!(fixture.cluster.reads().1, 0, "all of it came live");
    drop(subscriber);
    fixture.close().await;
}
