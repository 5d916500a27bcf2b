//! Server-sent events.

use fanfare_core::rule::{Html, RuleLayer};
use fanfare_http::StreamReset;
use fanfare_protocol::sse::{Event, SseItem};
use tokio_util::sync::CancellationToken;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_polyfill_resumes_from_the_last_id_in_its_url() {
    let fixture = Fixture::start().await;
    let url = "/v1/sse?topic=news&from=earliest";
    let mut stream = Events::listen(&fixture, url).await;
    let mut ids = Vec::new();
    for text in ["1", "2", "3"] {
        stream.assert_delivers(&fixture, text).await;
        ids.push(stream.last_id().to_owned());
    }

    let back = format!("{url}&lastEventId={}&r=5347023947", ids[0]);
    let mut polyfill = Events::listen(&fixture, &back).await;
    assert!(polyfill.one_item().await.ends_with(" 2"));

    // A browser that reconnects by itself sends a newer cursor in the header.
    let mut browser = Events::open(&fixture, &back, &[("last-event-id", &ids[1])]).await;
    browser.subscribed().await;
    assert!(browser.one_item().await.ends_with(" 3"));
    drop((stream, polyfill, browser));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_sends_its_subscribe_result_and_then_messages() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish("news", "before");
    let mut events = Events::open(&fixture, "/v1/sse?topic=news", &[]).await;

    assert_eq!(events.headers["content-type"], "text/event-stream");
    assert_eq!(events.headers["cache-control"], "no-store, no-transform");
    assert_eq!(events.headers["x-accel-buffering"], "no");
    let Some(SseItem::Retry(ms)) = events.item().await else {
        panic!("retry comes first")
    };
    assert!((1_000..=3_000).contains(&ms));
    assert_eq!(events.subscribed().await, ("latest", None, head));
    for n in 1..=3 {
        events.assert_delivers(&fixture, &format!("n{n}")).await;
    }
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_browser_that_comes_back_gets_what_it_missed() {
    let fixture = Fixture::start().await;
    fixture.cluster.publish("news", "before");
    let uri = "/v1/sse?topic=news&topic=chat.7";
    let mut events = Events::listen(&fixture, uri).await;
    events.assert_delivers(&fixture, "seen").await;
    let id = events.last_id().to_owned();
    drop(events);
    let missed = fixture.cluster.publish("news", "missed");
    let born = fixture.cluster.publish("chat.7", "born");

    let mut events = Events::open(&fixture, uri, &[("last-event-id", &id)]).await;
    let mut items = Vec::new();
    for _ in 0..4 {
        items.push(match events.frame().await {
            ServerFrame::Subscribed(it) => format!("{} {}", it.topic, it.answer),
            frame => one(frame),
        });
    }
    items.sort();
    let mut expected = [
        format!("{missed} missed"),
        format!("{born} born"),
        "chat.7 recovered".to_owned(),
        "news recovered".to_owned(),
    ];
    expected.sort();
    assert_eq!(items, expected);
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_missing_topic_starts_with_its_first_message() {
    let fixture = Fixture::start().await;
    let mut events = Events::open(&fixture, "/v1/sse?topic=later", &[]).await;
    let (response, _, head) = events.subscribed().await;
    assert_eq!((response, head.offset.0), ("latest", 0));
    let at = fixture.cluster.publish("later", "first");
    assert!(at.epoch > head.epoch && at.offset.0 == 1);
    assert_eq!(events.one_item().await, format!("{at} first"));

    fixture.cluster.delete("later");
    let gap = events.one_item().await;
    assert!(gap.starts_with(&format!("epoch_changed {at}..")), "{gap}");
    let again = fixture.cluster.publish("later", "again");
    assert_eq!(events.one_item().await, format!("{again} again"));
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_temporary_refusal_is_a_short_stream_and_a_permanent_one_is_a_status() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(5);
    fixture.cluster.elect(None);
    let mut events = Events::open(&fixture, "/v1/sse?topic=news", &[]).await;

    let Some(SseItem::Retry(_)) = events.item().await else {
        panic!("a delay is advised")
    };
    let event = events.event().await;
    assert_eq!(
        (event.name.as_deref(), &event.id),
        (Some("$disconnect"), &None)
    );
    let end = disconnect(event.into_frame().unwrap());
    assert_eq!(end.code.as_str(), "not_ready");
    assert!(events.item().await.is_none());

    for query in [
        "topic=$vault",
        "topic=a..b",
        "topic=news&cursor=nonsense",
        "",
    ] {
        let response = get(&fixture, &format!("/v1/sse?{query}")).await;
        assert_eq!(response.status, 400, "{query}");
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_stream_sends_heartbeats() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(20);
    let mut events = Events::listen(&fixture, "/v1/sse?topic=news&heartbeat=5").await;
    let begin = fixture.now();
    for beat in 1..=3 {
        assert_eq!(events.item().await, Some(SseItem::Comment));
        let lived = (fixture.now() - begin).as_secs();
        assert!(
            (5 * beat..=6 * beat + 1).contains(&lived),
            "beat {beat} after {lived} s"
        );
    }
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_sends_every_stream_its_cursor() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(2);
    let mut events = Events::listen(&fixture, "/v1/sse?topic=news").await;
    events.assert_delivers(&fixture, "last").await;
    let cursor = events.last_id().to_owned();
    let ended = async {
        let event = events.event().await;
        assert_eq!(event.id.as_deref(), Some(cursor.as_str()));
        let end = disconnect(event.into_frame().unwrap());
        assert_eq!(end.code.as_str(), "draining");
        assert!(end.retry_after_ms.is_some());
        assert!(events.item().await.is_none());
        drop(events);
    };
    tokio::join!(fixture.edge.drain(Duration::from_secs(2)), ended);

    let mut late = Events::open(&fixture, "/v1/sse?topic=news", &[]).await;
    assert_eq!(disconnect(late.frame().await).code.as_str(), "draining");
    drop(late);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_not_read_costs_a_bounded_queue_and_loses_nothing() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let mut events = Events::listen(&fixture, "/v1/sse?topic=news").await;
    let payload = "x".repeat(1_000);
    for _ in 0..2_000 {
        fixture.cluster.publish("news", &payload);
        tokio::task::yield_now().await;
    }
    let last = fixture.cluster.publish("news", "last");
    for offset in 1..=2_000 {
        assert_at(&events.one_item().await, last.epoch.0, offset);
    }
    assert_eq!(events.one_item().await, format!("{last} last"));
    assert!(
        fixture.cluster.reads().1 > 0,
        "what left the tail came as pages"
    );
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn html_that_is_no_longer_allowed_is_escaped_for_all() {
    let fixture = Fixture::start().await;
    let cluster = &fixture.cluster;
    let rule = |html| RuleLayer {
        html: Some(html),
        ..RuleLayer::default()
    };
    let assert_escaped = |event: Event, n: u32| {
        assert_eq!(event.name, None);
        assert!(event.data.starts_with("<article class=\"fanfare-message\""));
        assert_contains(&event.data, &format!("&lt;b&gt;{n}&lt;/b&gt;"));
        assert!(!event.data.contains("<b>"), "{}", event.data);
    };
    cluster.set_rules(">", rule(Html::Verbatim));
    let uri = "/v1/sse?topic=news&format=html";
    let mut old = Events::open(&fixture, uri, &[]).await;
    assert_eq!(old.event().await.name.as_deref(), Some("$subscribed"));
    fixture.until_attached(1).await;
    let first = cluster.publish_as("news", "text/html", &["<b>1</b>"]);
    assert_contains(&old.event().await.data, "<b>1</b>");

    cluster.set_rules(">", rule(Html::Escape));
    fixture.until_attached(1).await;
    cluster.publish_as("news", "text/html", &["<b>2</b>"]);
    assert_escaped(old.event().await, 2);

    // Bytes that were cached under the old rule are not sent to new subscribers.
    let late = format!("{uri}&from={}", first.before());
    let mut new = Events::listen(&fixture, &late).await;
    for n in 1..=2 {
        assert_escaped(new.event().await, n);
    }
    drop((old, new));
    fixture.close().await;
}

/// Opens a stream that is never read. Returns the time until the server resets it.
async fn unread(fixture: &Fixture, uri: &str, then: impl Future<Output = ()>) -> Duration {
    let token = CancellationToken::new();
    let request = Request::get(uri).extension(StreamReset::new(token.clone()));
    let events = Events::of(fixture, request).await;
    fixture.cluster.publish("news", "unread");
    let begin = fixture.now();
    then.await;
    fixture
        .until("the stream is closed", || token.is_cancelled())
        .await;
    let lived = fixture.now() - begin;
    // hyper does the same once the stream's task has ended.
    drop(events);
    lived
}

#[tokio::test(start_paused = true)]
async fn a_stream_whose_client_stops_reading_is_closed() {
    let fixture = Fixture::start().await;
    for uri in ["/v1/sse?topic=news", "/v1/tail?topic=news"] {
        let lived = unread(&fixture, uri, std::future::ready(())).await;
        assert!((60..65).contains(&lived.as_secs()), "{uri}: {lived:?}");
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_ended_stream_whose_client_stops_reading_is_closed_too() {
    let fixture = Fixture::start().await;
    let drained = async {
        let drained = fixture.edge.drain(Duration::from_secs(1));
        let soon = tokio::time::timeout(Duration::from_secs(2), drained).await;
        assert!(soon.is_err(), "its session is still there");
    };
    let lived = unread(&fixture, "/v1/sse?topic=news", drained).await;
    assert!((60..65).contains(&lived.as_secs()), "{lived:?}");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_page_that_asks_for_it_sees_heartbeats() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(20);
    for format in ["json", "html"] {
        let uri = format!("/v1/sse?topic=news&heartbeat=5&heartbeats=true&format={format}");
        let mut events = Events::listen(&fixture, &uri).await;
        let cursor = events.last_id().to_owned();
        for _ in 0..2 {
            let beat = events.event().await;
            assert_eq!(beat.name.as_deref(), Some("$heartbeat"));
            assert_eq!(beat.into_frame(), Ok(ServerFrame::Heartbeat));
        }
        assert_eq!(events.last_id(), cursor, "it moves nothing");
        drop(events);
    }
    fixture.close().await;
}
