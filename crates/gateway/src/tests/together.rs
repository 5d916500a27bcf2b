//! Long polls that wait at the same position.

use futures_util::future::join_all;

use super::*;

async fn opened() -> (Fixture, Position) {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(30);
    let head = fixture.cluster.publish("news", "1");
    // The node follows the topic from now on.
    poll(&fixture, 0, format!("from={head}&wait=1")).await;
    (fixture, head)
}

/// Polls `news` after the given number of seconds. Returns the items and the wait in milliseconds.
async fn poll(fixture: &Fixture, begins: u64, query: String) -> (Vec<String>, u128) {
    fixture.sleep_secs(begins).await;
    let begin = fixture.now();
    let response = get(fixture, &format!("/v1/poll?topic=news&{query}")).await;
    (response.items(), (fixture.now() - begin).as_millis())
}

#[tokio::test(start_paused = true)]
async fn identical_polls_share_one_subscription_and_all_receive() {
    let (fixture, head) = opened().await;
    let polls = (0..50).map(|n| poll(&fixture, n % 3, format!("from={head}&wait=25")));
    let published = async {
        fixture.sleep_secs(5).await;
        assert_eq!(fixture.readers("news"), 1);
        assert_eq!(fixture.deps.metrics.sessions.get(), 50);
        fixture.cluster.publish("news", "2")
    };
    let (responses, at) = tokio::join!(join_all(polls), published);
    for (items, _) in responses {
        assert_eq!(items, [format!("{at} 2")]);
    }
    let metrics = &fixture.deps.metrics;
    assert_eq!(
        (metrics.delivered.get(), metrics.resumes.get()),
        (50, 1 + 50)
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn each_poll_has_its_own_timeout() {
    let (fixture, head) = opened().await;
    let wait = |begins, wait| poll(&fixture, begins, format!("from={head}&wait={wait}"));
    let (first, shorter, longer) = tokio::join!(wait(0, 10), wait(1, 4), wait(1, 20));
    for ((items, took), wait_ms) in [(first, 10_000), (shorter, 4_000), (longer, 20_000)] {
        assert!(items.is_empty());
        assert!(
            (wait_ms * 9 / 10..=wait_ms + 100).contains(&took),
            "{took} ms"
        );
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_other_polls_receive_after_the_first_disconnects() {
    let (fixture, head) = opened().await;
    let wait = |begins| poll(&fixture, begins, format!("from={head}&wait=25"));
    let goes = async {
        tokio::select! { biased;
            _ = wait(0) => panic!("nothing was published"),
            () = fixture.sleep_secs(2) => {}
        }
        fixture.cluster.publish("news", "2")
    };
    let (at, one, another) = tokio::join!(goes, wait(1), wait(1));
    for (items, took) in [one, another] {
        assert_eq!(items, [format!("{at} 2")]);
        assert!(took < 5_000, "only at the end of its wait: {took} ms");
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn polls_with_another_limit_or_other_topics_wait_separately() {
    let (fixture, head) = opened().await;
    let chat = fixture.cluster.publish("chat", "1");
    let both = format!("&topic=chat&from={chat}");
    poll(&fixture, 0, format!("from={head}&wait=1{both}")).await;
    let wait = |begins, more: &str| poll(&fixture, begins, format!("from={head}&wait=25{more}"));
    let published = async {
        fixture.sleep_secs(5).await;
        fixture.cluster.publish("chat", "a");
        fixture.sleep_secs(1).await;
        fixture.cluster.publish_all("news", &["2", "3"]);
    };
    // These two limits have the same slot.
    let polls = [wait(0, &both), wait(1, "&limit=65"), wait(2, "&limit=1")];
    let (responses, ()) = tokio::join!(join_all(polls), published);
    let (a, two, three) = (chat.next(), head.next(), head.next().next());
    assert_eq!(responses[0].0, [format!("{a} a")]);
    assert_eq!(responses[1].0, [format!("{two} 2"), format!("{three} 3")]);
    assert_eq!(responses[2].0, [format!("{two} 2")]);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn each_poll_receives_a_gap() {
    let (fixture, head) = opened().await;
    let wait = |begins| poll(&fixture, begins, format!("from={head}&wait=25"));
    let deleted = async {
        fixture.sleep_secs(3).await;
        fixture.cluster.delete("news");
    };
    let (first, other, ()) = tokio::join!(wait(0), wait(1), deleted);
    assert!(first.0[0].starts_with("epoch_changed"), "{first:?}");
    assert_eq!(first.0, other.0);
    assert!(other.1 < 5_000, "{} ms", other.1);
    assert_eq!(fixture.deps.metrics.gaps.get(), 2);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_poll_at_another_position_gets_its_own_response() {
    let (fixture, head) = opened().await;
    let wait = |from: Position| poll(&fixture, 0, format!("from={from}&wait=25"));
    let others = async {
        fixture.sleep_secs(1).await;
        assert_eq!(wait(head.before()).await.0, [format!("{head} 1")]);
        // This node does not receive the message, so the first poll keeps waiting.
        fixture.cluster.lose_runs(1);
        let two = fixture.cluster.publish("news", "2");
        let published = async {
            fixture.sleep_secs(1).await;
            fixture.cluster.publish("news", "3")
        };
        let ((items, _), three) = tokio::join!(wait(two), published);
        assert_eq!(items, [format!("{three} 3")]);
    };
    let ((first, _), ()) = tokio::join!(wait(head), others);
    assert_eq!(first[0], format!("{} 2", head.next()));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn all_polls_complete_when_their_node_leaves() {
    let (fixture, head) = opened().await;
    let wait = |begins| poll(&fixture, begins, format!("from={head}&wait=25"));
    let leaves = async {
        fixture.sleep_secs(3).await;
        fixture.edge.drain(Duration::ZERO).await;
    };
    let (first, other, ()) = tokio::join!(wait(0), wait(1), leaves);
    assert_eq!((first, other), ((vec![], 3_000), (vec![], 2_000)));
    fixture.close().await;
}
