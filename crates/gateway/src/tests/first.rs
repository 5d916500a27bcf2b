//! `from=first` reads a topic from its first message, or reports a gap if that is gone.

use fanfare_core::gap::{Answer, Since};
use fanfare_core::rule::RuleLayer;
use fanfare_rpc::public::Event;

use super::grpc::{page, request, start, subscribe};
use super::ws::open_with_hello;
use super::*;

/// `whole` has both its messages. `cut` has only the last of three.
async fn topics() -> (Fixture, Position, Position) {
    let fixture = Fixture::start().await;
    let layer = RuleLayer {
        retain_count: Some(1),
        ..RuleLayer::default()
    };
    fixture.cluster.set_rules("cut", layer);
    let whole = fixture.cluster.publish_all("whole", &["1", "2"]);
    let cut = fixture.cluster.publish_all("cut", &["1", "2", "3"]);
    (fixture, whole, cut)
}

fn gap_and_rest(cut: Position) -> [String; 2] {
    let gap = format!("trimmed {}..{}", cut.stream_start(), cut.before());
    [gap, format!("{cut} 3")]
}

async fn poll(fixture: &Fixture, query: &str) -> (String, Vec<String>) {
    let response = get(fixture, &format!("/v1/poll?from=first&{query}")).await;
    let body = response.poll();
    (
        body.topics[0].answer.as_str().to_owned(),
        briefs(&body.items),
    )
}

#[tokio::test(start_paused = true)]
async fn polls_start_at_the_first_message_or_with_a_gap() {
    let (fixture, whole, cut) = topics().await;
    for wait in [0, 25] {
        let all = vec![format!("{} 1", whole.before()), format!("{whole} 2")];
        let polled = poll(&fixture, &format!("topic=whole&wait={wait}")).await;
        assert_eq!(polled, ("recovered".to_owned(), all));
        let polled = poll(&fixture, &format!("topic=cut&wait={wait}")).await;
        assert_eq!(polled, ("gap".to_owned(), gap_and_rest(cut).to_vec()));
    }
    assert_eq!(
        poll(&fixture, "topic=none").await,
        ("latest".to_owned(), vec![])
    );
    assert_eq!(
        poll(&fixture, "topic=whole&topic=cut&topic=none")
            .await
            .1
            .len(),
        4
    );
    let page = get(
        &fixture,
        "/v1/poll?topic=cut&from=first&format=html&follow=5",
    )
    .await;
    assert_contains(&page.body, "data-missed=\"2\"");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_expired_topic_is_a_gap_and_a_recreated_one_starts_again() {
    let (fixture, whole, _) = topics().await;
    fixture.cluster.pass_an_hour();
    let gap = format!("trimmed {}..{whole}", whole.stream_start());
    assert_eq!(
        poll(&fixture, "topic=whole").await,
        ("gap".to_owned(), vec![gap])
    );
    fixture.cluster.delete("whole");
    assert_eq!(
        poll(&fixture, "topic=whole").await,
        ("latest".to_owned(), vec![])
    );
    let new = format!("{} new", fixture.cluster.publish("whole", "new"));
    assert_eq!(
        poll(&fixture, "topic=whole").await,
        ("recovered".to_owned(), vec![new])
    );
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn streams_start_with_the_gap_also_while_others_follow_the_topic() {
    let (fixture, _, cut) = topics().await;
    let answer = ("gap".to_owned(), Some(cut.stream_start()), cut);
    let mut events = Events::open(&fixture, "/v1/sse?topic=cut&from=first", &[]).await;
    assert_eq!(subscribed(events.frame().await), answer);
    assert_eq!(
        [events.one_item().await, events.one_item().await],
        gap_and_rest(cut)
    );

    let mut by_frame = open_with_hello(&fixture).await;
    by_frame
        .send_json(r#"{"type":"subscribe","id":2,"topic":"cut","from":"first"}"#)
        .await;
    let mut by_url = Socket::open(&fixture, "/v1/ws?topic=cut&from=first").await;
    by_url.frame().await;
    for mut socket in [by_frame, by_url] {
        assert_eq!(subscribed(socket.frame().await), answer);
        assert_eq!(briefs(&socket.items(2).await.0), gap_and_rest(cut));
        socket.close().await;
    }
    drop(events);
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
