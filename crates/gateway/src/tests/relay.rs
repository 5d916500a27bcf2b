//! Failures of a topic's attachment, which its sessions must not notice.

use fanfare_core::relay::LINGER;
use fanfare_edge::testing::neighbour;

use http_body_util::BodyExt as _;

use super::*;

async fn listening(fixture: &Fixture) -> Events {
    let events = Events::listen(fixture, "/v1/sse?topic=news").await;
    fixture.until_attached(1).await;
    events
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_is_followed_from_the_last_position() {
    let fixture = Fixture::start().await;
    let mut events = listening(&fixture).await;
    events.assert_delivers(&fixture, "old leader").await;
    let at = fixture.cluster.publish("news", "last words");
    fixture.cluster.elect(Some(NODES[1]));
    assert_eq!(events.one_item().await, format!("{at} last words"));
    events.assert_delivers(&fixture, "new leader").await;
    // Messages in flight were either delivered or dropped by the old leader. The relay asks the new
    // leader for the rest.
    let (node, _, after) = fixture.cluster.attach_requests().last().unwrap().clone();
    assert_eq!(node, NODES[1]);
    assert!(after >= Some(at.before()), "{after:?}");
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_leaderless_period_pauses_delivery_without_a_retry_storm() {
    let fixture = Fixture::start().await;
    let mut events = listening(&fixture).await;
    fixture.cluster.elect(None);
    fixture.sleep_secs(30).await;
    let attempts = fixture.cluster.attach_requests().len();
    assert!(attempts < 80, "{attempts} attempts");
    fixture.cluster.elect(Some(NODES[2]));
    events.assert_delivers(&fixture, "at last").await;
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_attachment_without_a_response_is_retried_without_affecting_others() {
    let fixture = Fixture::start().await;
    let mut events = listening(&fixture).await;
    let other = &neighbour("news");
    fixture.cluster.ignore(other);
    let uri = format!("/v1/sse?topic={other}");
    let waiting = Events::listen(&fixture, &uri).await;
    let attempts = |name: &str| {
        let all = fixture.cluster.attach_requests();
        all.iter().filter(|row| row.1.as_str() == name).count()
    };
    fixture.until("retries", || attempts(other) >= 3).await;
    assert_eq!(attempts("news"), 1);
    assert_eq!(fixture.deps.metrics.digest_mismatches.get(), 0);
    events.assert_delivers(&fixture, "undisturbed").await;
    drop((events, waiting));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_broken_link_is_replaced() {
    let fixture = Fixture::start().await;
    let mut events = listening(&fixture).await;
    for round in 0..5 {
        fixture.cluster.cut();
        events
            .assert_delivers(&fixture, &format!("after cut {round}"))
            .await;
    }
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_link_is_replaced() {
    let fixture = Fixture::start().await;
    let mut events = listening(&fixture).await;
    events.assert_delivers(&fixture, "before").await;
    fixture.cluster.hush();
    let at = fixture.cluster.publish("news", "delayed");
    fixture.until_attach_requests(2).await;
    assert_eq!(events.one_item().await, format!("{at} delayed"));
    events.assert_delivers(&fixture, "after").await;
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_run_is_detected_at_the_next_one() {
    let fixture = Fixture::start().await;
    let mut events = listening(&fixture).await;
    fixture.cluster.lose_runs(1);
    let lost = fixture.cluster.publish("news", "lost");
    fixture
        .until("it is on its way", || fixture.cluster.lost() == 1)
        .await;
    let next = fixture.cluster.publish("news", "next");
    assert_eq!(events.one_item().await, format!("{lost} lost"));
    assert_eq!(events.one_item().await, format!("{next} next"));
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_silently_lost_subscription_is_detected_by_its_digest() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(5);
    let mut events = listening(&fixture).await;
    fixture.cluster.lose_runs(1);
    let lost = fixture.cluster.publish("news", "lost");
    let begin = fixture.now();
    assert_eq!(events.one_item().await, format!("{lost} lost"));
    let took = fixture.now() - begin;
    assert!(took.as_secs() < 5, "{took:?}");
    assert_eq!(fixture.deps.metrics.digest_mismatches.get(), 1);
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn digests_that_match_leave_everything_alone() {
    let fixture = Fixture::start().await;
    let mut events = listening(&fixture).await;
    for n in 0..10 {
        events.assert_delivers(&fixture, &n.to_string()).await;
        fixture.sleep_secs(1).await;
    }
    assert_eq!(fixture.cluster.attach_requests().len(), 1);
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn messages_missed_without_a_leader_are_fetched_once_for_all_sessions() {
    let fixture = Fixture::start().await;
    let mut all = Vec::new();
    for _ in 0..20 {
        all.push(listening(&fixture).await);
    }
    fixture.cluster.elect(None);
    // This is more than one attach response holds, so the hole is filled from history pages.
    for n in 0..900 {
        fixture.cluster.publish("news", &n.to_string());
    }
    let (_, before) = fixture.cluster.reads();
    fixture.cluster.elect(Some(NODES[0]));
    for events in &mut all {
        for n in 0..900 {
            assert_receives(events, n).await;
        }
    }
    let pages = fixture.cluster.reads().1 - before;
    assert!(pages < 20, "{pages} pages for 20 sessions");
    drop(all);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn each_session_pages_through_a_hole_too_large_for_the_tail() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let mut events = listening(&fixture).await;
    fixture.cluster.elect(None);
    for first in (0..6_000).step_by(500) {
        fixture.cluster.publish_numbers("news", first..first + 500);
    }
    fixture.cluster.elect(Some(NODES[0]));
    for n in 0..6_000 {
        assert_receives(&mut events, n).await;
    }
    events.assert_delivers(&fixture, "live again").await;
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_position_ahead_of_the_topic_is_reported_and_reset() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish("news", "1");
    let ahead = Position::new(head.epoch.0, 7);
    let mut events = Events::open(&fixture, &format!("/v1/sse?topic=news&from={ahead}"), &[]).await;
    assert_eq!(events.subscribed().await, ("gap", Some(ahead), head));
    let gap = format!("position_ahead {ahead}..{head}");
    assert_eq!(events.one_item().await, gap);
    events.assert_delivers(&fixture, "2").await;
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn tails_over_the_nodes_budget_keep_their_newest_run() {
    let fixture = Fixture::with(|config| config.edge.sessions.tail_bytes = 1).await;
    let mut events = listening(&fixture).await;
    let first = fixture.cluster.publish("news", "1");
    for n in 2..=9 {
        assert_receives(&mut events, n - 1).await;
        fixture.cluster.publish("news", &n.to_string());
    }
    assert_receives(&mut events, 9).await;
    let (_, before) = fixture.cluster.reads();
    let mut late = Events::listen(&fixture, &format!("/v1/sse?topic=news&from={first}")).await;
    for n in 2..=9 {
        assert_receives(&mut late, n).await;
    }
    assert!(
        fixture.cluster.reads().1 > before,
        "what is not in the tail came as a page"
    );
    drop((events, late));
    fixture.close().await;
}

async fn assert_receives(events: &mut Events, n: u64) {
    let item = events.one_item().await;
    assert!(item.ends_with(&format!(" {n}")), "{item}");
}

#[tokio::test(start_paused = true)]
async fn a_relay_outlives_its_sessions_for_a_while() {
    let fixture = Fixture::start().await;
    let mut events = listening(&fixture).await;
    events.assert_delivers(&fixture, "1").await;
    let id = events.last_id().to_owned();
    drop(events);
    let missed = fixture.cluster.publish("news", "2");
    fixture.deps.clock.sleep(LINGER / 2).await;
    let reads = fixture.cluster.reads();
    let mut back = Events::open(&fixture, "/v1/sse?topic=news", &[("last-event-id", &id)]).await;
    assert_eq!(back.subscribed().await.0, "recovered");
    assert_eq!(back.one_item().await, format!("{missed} 2"));
    assert_eq!(fixture.cluster.reads(), reads, "the tail served the read");
    drop(back);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_head_requests_are_coalesced() {
    let fixture = Fixture::start().await;
    fixture.cluster.publish("news", "1");
    let polls = (0..50).map(|_| get(&fixture, "/v1/poll?topic=news&from=latest"));
    let responses = futures_util::future::join_all(polls).await;
    assert!(responses.iter().all(|response| response.status == 200));
    assert!(
        fixture.cluster.reads().0 <= 3,
        "{:?}",
        fixture.cluster.reads()
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_request_to_a_silent_leader_times_out() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(5);
    fixture.cluster.mute(NODES[0]);
    let begin = fixture.now();
    let response = get(&fixture, "/v1/poll?topic=news").await;
    assert_eq!(response.status, 503);
    assert_contains(&response.body, "\"not_ready\"");
    let took = (fixture.now() - begin).as_secs();
    assert!((5..7).contains(&took), "{took} s");
    fixture.close().await;
}

/// The only reader of a topic encodes a new run for itself. A later reader finds that run in the
/// relay's tail, and caches its encoding.
#[tokio::test(start_paused = true)]
async fn a_run_is_encoded_alike_for_its_only_reader_and_for_the_cache() {
    const PAYLOADS: [&str; 2] = ["a \"quote\"", "<b>two\nlines"];
    for route in ["ws?", "sse?", "sse?format=html&", "tail?"] {
        let fixture = Fixture::start().await;
        let seen = fixture.cluster.publish("news", "seen");
        let uri = format!("/v1/{route}topic=news&from={seen}");
        let read = async |publish: bool| {
            let published = async {
                fixture.sleep_secs(1).await;
                publish.then(|| fixture.cluster.publish_all("news", &PAYLOADS));
            };
            if route == "ws?" {
                let mut socket = Socket::listen(&fixture, &uri).await;
                published.await;
                return socket.next().await.unwrap().into_data();
            }
            let mut body = respond(&fixture, request(&uri, &[])).await.into_body();
            published.await;
            loop {
                let frame = fixture.wait_budget.soon("the run", body.frame()).await;
                let data = frame.unwrap().unwrap().into_data().unwrap();
                if str::from_utf8(&data).unwrap().contains("lines") {
                    return data;
                }
            }
        };
        let unshared = read(true).await;
        let reads = fixture.cluster.reads();
        assert_eq!(read(false).await, unshared, "{route}");
        assert_eq!(fixture.cluster.reads(), reads, "the tail has the run");
    }
}
