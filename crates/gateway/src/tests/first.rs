//! `from=first` reads a topic from its first message, or reports a gap if that is gone.

use fanfare_core::gap::{Answer, Since};
use fanfare_rpc::public::Event;

use super::grpc::{page, request, start, subscribe};
use super::*;

/// `whole` has both its messages. `cut` has only the last of three.
async fn topics() -> (Fixture, Position, Position) {
    let fixture = Fixture::start().await;
    fixture.cluster.set_rules("cut", retain(1));
    let whole = fixture.cluster.publish_all("whole", &["1", "2"]);
    let cut = fixture.cluster.publish_all("cut", &["1", "2", "3"]);
    (fixture, whole, cut)
}

fn gap_and_rest(cut: Position) -> [String; 2] {
    let gap = format!("trimmed {}..{}", cut.stream_start(), cut.before());
    [gap, format!("{cut} 3")]
}

/// Asserts the `answer` of a poll's first topic, and its items.
async fn assert_polls(fixture: &Fixture, query: &str, answer: &str, items: &[String]) {
    let response = get(fixture, &format!("/v1/poll?from=first&{query}")).await;
    assert_eq!(response.poll().topics[0].answer.as_str(), answer, "{query}");
    assert_eq!(response.items(), items, "{query}");
}

#[tokio::test(start_paused = true)]
async fn polls_start_at_the_first_message_or_with_a_gap() {
    let (fixture, whole, cut) = topics().await;
    let all = [format!("{} 1", whole.before()), format!("{whole} 2")];
    for wait in [0, 25] {
        let query = |topic| format!("topic={topic}&wait={wait}");
        assert_polls(&fixture, &query("whole"), "recovered", &all).await;
        assert_polls(&fixture, &query("cut"), "gap", &gap_and_rest(cut)).await;
    }
    assert_polls(&fixture, "topic=none", "latest", &[]).await;
    let uri = "/v1/poll?topic=whole&topic=cut&topic=none&from=first";
    assert_eq!(get(&fixture, uri).await.items().len(), 4);
    let uri = "/v1/poll?topic=cut&from=first&format=html&follow=5";
    let page = get(&fixture, uri).await;
    assert_contains(&page.body, "data-missed=\"2\"");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_expired_topic_is_a_gap_and_a_recreated_one_starts_again() {
    let (fixture, whole, _) = topics().await;
    fixture.cluster.pass_an_hour();
    let gap = format!("trimmed {}..{whole}", whole.stream_start());
    assert_polls(&fixture, "topic=whole", "gap", &[gap]).await;
    fixture.cluster.delete("whole");
    assert_polls(&fixture, "topic=whole", "latest", &[]).await;
    let new = format!("{} new", fixture.cluster.publish("whole", "new"));
    assert_polls(&fixture, "topic=whole", "recovered", &[new]).await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn streams_start_with_the_gap_also_while_others_follow_the_topic() {
    let (fixture, _, cut) = topics().await;
    let answer = ("gap", Some(cut.stream_start()), cut);
    let mut streams = Vec::new();
    // A position that was trimmed gives the same gap.
    for from in [cut.stream_start().to_string(), "first".to_owned()] {
        let uri = format!("/v1/sse?topic=cut&from={from}");
        let mut events = Events::open(&fixture, &uri, &[]).await;
        assert_eq!(events.subscribed().await, answer);
        for item in gap_and_rest(cut) {
            assert_eq!(events.one_item().await, item);
        }
        streams.push(events);
    }

    let mut by_frame = Socket::greeted(&fixture, HELLO).await;
    by_frame
        .send_json(r#"{"type":"subscribe","id":2,"topic":"cut","from":"first"}"#)
        .await;
    let mut by_url = Socket::open(&fixture, "/v1/ws?topic=cut&from=first").await;
    by_url.frame().await;
    for mut socket in [by_frame, by_url] {
        assert_eq!(subscribed(socket.frame().await), answer);
        assert_eq!(socket.take(2).await, gap_and_rest(cut));
        socket.close().await;
    }
    drop(streams);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn grpc_sessions_and_pages_start_with_the_gap() {
    let (fixture, _, cut) = topics().await;
    let page = page(&fixture, request("cut", Some(Position::NONE))).await;
    let gap = page.page.gap.unwrap();
    assert_eq!(
        (gap.from, gap.missed, page.next),
        (cut.stream_start(), Some(2), cut)
    );

    let mut events = subscribe(&fixture, vec![start("cut", Some(Since::FIRST))]).await;
    let Some(Event::Subscribed(subscribed)) = events.recv().await else {
        panic!("not subscribed")
    };
    assert_eq!(subscribed.answer, Answer::Gap(gap));
    fixture.close().await;
}
