//! WebSocket.

use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, frame::coding::CloseCode};

use super::*;

pub(super) async fn open_with_hello(fixture: &Fixture) -> Socket {
    let mut socket = Socket::open(fixture, "/v1/ws").await;
    socket.send_json(r#"{"type":"hello","id":1}"#).await;
    let welcome = socket.welcome().await;
    assert_eq!((welcome.id, welcome.heartbeat_ms), (Some(1), 15_000));
    assert_eq!(
        (welcome.node.as_str(), welcome.limits.max_topics),
        ("n1", 100)
    );
    socket
}

#[tokio::test(start_paused = true)]
async fn a_session_from_hello_to_close() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish("news", "before");
    let mut socket = open_with_hello(&fixture).await;
    socket.request("subscribe", 2, "news").await;
    let answer = socket.subscribed().await;
    assert_eq!(
        (answer.id, answer.answer.as_str(), answer.head),
        (Some(2), "latest", head)
    );
    assert!(answer.cursor.is_some());

    let at = fixture.cluster.publish("news", "hi");
    let (items, cursor) = socket.items(1).await;
    assert_eq!(briefs(&items), [format!("{at} hi")]);
    assert!(cursor.is_some());

    let draft = r#"{"type":"publish","id":3,"topic":"news","data":"mine"}"#;
    socket.send_json(draft).await;
    let (mut acked, mut item) = (None, None);
    while acked.is_none() || item.is_none() {
        match socket.frame().await {
            ServerFrame::Ack { id: 3, ack } => acked = Some(ack),
            frame => item = Some(one(frame)),
        }
    }
    assert_eq!(item, Some(format!("{} mine", at.next())));

    socket.send_json(r#"{"type":"ping","id":4}"#).await;
    assert_eq!(socket.frame().await, ServerFrame::Pong { id: Some(4) });
    socket.request("unsubscribe", 5, "news").await;
    assert!(matches!(socket.frame().await, ServerFrame::Unsubscribed(end) if end.id == Some(5)));
    fixture.cluster.publish("news", "unheard");
    socket.send_json(r#"{"type":"ping","id":6}"#).await;
    assert_eq!(socket.frame().await, ServerFrame::Pong { id: Some(6) });
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn topics_of_the_url_need_no_frame() {
    let fixture = Fixture::start().await;
    let first = fixture.cluster.publish("news", "1");
    fixture.cluster.publish_all("news", &["2", "3"]);
    let mut socket = Socket::open(&fixture, &format!("/v1/ws?topic=news&from={first}")).await;
    socket.welcome().await;
    assert_eq!(subscribed(socket.frame().await).0, "recovered");
    let (items, _) = socket.items(2).await;
    let epoch = first.epoch.0;
    assert_eq!(
        briefs(&items),
        [format!("{epoch}-2 2"), format!("{epoch}-3 3")]
    );
    socket.send_json(r#"{"type":"hello","id":1}"#).await;
    assert_eq!(socket.error().await.0, Some(1));
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_cursor_in_the_url_applies_to_later_subscriptions() {
    let fixture = Fixture::start().await;
    let seen = fixture.cluster.publish("news", "1");
    let other = fixture.cluster.publish("chat", "1");
    let missed = fixture.cluster.publish("news", "2");
    let both = cursor_of(&[("news", seen), ("chat", other)]);
    // Only a frame that carries a per-session cursor differs.
    for (url, hello, answer) in [
        ("", r#"{"type":"hello","id":1}"#.to_owned(), "recovered"),
        (
            "",
            r#"{"type":"hello","cursor":""}"#.to_owned(),
            "recovered",
        ),
        ("&topic=chat", String::new(), "recovered"),
    ] {
        let uri = format!("/v1/ws?cursor={both}&cursors=true{url}");
        let mut socket = Socket::open(&fixture, &uri).await;
        if !hello.is_empty() {
            socket.send_json(&hello).await;
        }
        socket.welcome().await;
        if !url.is_empty() {
            subscribed(socket.frame().await);
        }
        socket.request("subscribe", 2, "news").await;
        let resumed = (answer.to_owned(), Some(seen), missed);
        assert_eq!(subscribed(socket.frame().await), resumed, "{uri} {hello}");
        let (items, cursor) = socket.items(1).await;
        assert_eq!(briefs(&items), [format!("{missed} 2")]);
        assert!(cursor.is_some(), "{uri} {hello}");
        socket.close().await;
    }
    let mut wrong = Socket::open(&fixture, "/v1/ws?from=earliest").await;
    assert_eq!(wrong.ending().await, ("invalid_argument".to_owned(), 4600));
    drop(wrong);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn bad_frames_are_read_no_faster_than_they_are_answered() {
    let fixture = Fixture::start().await;
    let mut socket = Socket::listen_with_room(&fixture, "/v1/ws?topic=news", 1_000).await;
    let mut sent = 0;
    // The server stops reading, so the socket buffer eventually fills.
    while socket.text_soon("{}").await {
        sent += 1;
        assert!(sent < 100_000, "bad frames pile up without bound");
    }
    for _ in 0..sent {
        assert!(matches!(socket.answer().await, ServerFrame::Error { .. }));
    }
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_resume_inside_a_run_of_the_tail_needs_no_request() {
    let fixture = Fixture::start().await;
    let mut keeper = Socket::listen(&fixture, "/v1/ws?topic=news").await;
    let last = fixture.cluster.publish_all("news", &["1", "2", "3", "4"]);
    keeper.items(4).await;
    let reads = fixture.cluster.reads();

    let inside = Position::new(last.epoch.0, 2);
    let mut socket = Socket::open(&fixture, &format!("/v1/ws?topic=news&from={inside}")).await;
    socket.frame().await;
    assert_eq!(
        subscribed(socket.frame().await),
        ("recovered".to_owned(), Some(inside), last)
    );
    let (items, _) = socket.items(2).await;
    assert_eq!(
        briefs(&items),
        [format!("{} 3", inside.next()), format!("{last} 4")]
    );
    assert_eq!(fixture.cluster.reads(), reads, "the tail answered");
    assert_eq!(
        fixture.cluster.attachments(),
        1,
        "sessions share the attachment"
    );
    keeper.close().await;
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn bad_frames_get_errors_and_fatal_ones_end_the_session() {
    let fixture = Fixture::start().await;
    let mut socket = open_with_hello(&fixture).await;
    for (frame, field) in [
        (
            r#"{"type":"publish","id":3,"topic":"news","data":"hi","colour":"red"}"#,
            "colour",
        ),
        (r#"{"type":"subscribe","id":4,"topic":"a..b"}"#, "topic"),
        (r#"{"type":"unsubscribe","id":5,"topic":"news"}"#, "topic"),
    ] {
        socket.send_json(frame).await;
        let (id, problem) = socket.error().await;
        assert!(id.is_some());
        assert_eq!(problem.field.as_deref(), Some(field), "{frame}");
    }
    socket.request("subscribe", 6, "$vault").await;
    assert_eq!(socket.error().await.0, Some(6));
    socket.message(Message::binary(vec![1, 2, 3])).await;
    assert_eq!(socket.ending().await, ("protocol_error".to_owned(), 4605));

    let mut unkind = Socket::open(&fixture, "/v1/ws").await;
    unkind.send_json(r#"{"type":"ping"}"#).await;
    assert_eq!(unkind.ending().await, ("protocol_error".to_owned(), 4605));

    let mut wrong = Socket::open(&fixture, "/v1/ws?topic=news&cursor=nonsense").await;
    assert_eq!(wrong.ending().await, ("bad_cursor".to_owned(), 4602));
    drop((socket, unkind, wrong));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_gets_everything_in_order_and_blocks_no_others() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let mut slow = Socket::listen_with_room(&fixture, "/v1/ws?topic=news", 300).await;
    let mut fast = Socket::listen(&fixture, "/v1/ws?topic=news").await;
    let payload = "y".repeat(2_000);
    let mut last = None;
    for n in 1..=1_500_u64 {
        last = Some(fixture.cluster.publish("news", &payload));
        if n % 100 == 0 {
            fast.items(100).await;
        }
    }
    let epoch = last.unwrap().epoch.0;
    for n in 1..=1_500_u64 {
        // Pings are answered by the reader, and a Pong never lands inside another frame.
        if n % 200 == 0 {
            fixture.sleep_secs(25).await;
        }
        assert_at(&slow.one_item().await, epoch, n);
    }
    fast.close().await;
    slow.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_of_a_conflating_topic_skips_to_the_newest() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::Conflate);
    let mut socket = Socket::listen_with_room(&fixture, "/v1/ws?topic=news", 300).await;
    let payload = "y".repeat(2_000);
    let mut last = fixture.cluster.publish("news", &payload);
    for n in 2..=600_u64 {
        last = fixture.cluster.publish("news", &payload);
        if n % 50 == 0 {
            fixture.deps.clock.sleep(Duration::from_millis(1)).await;
        }
    }
    let mut at = 0;
    let mut gaps = 0;
    while at < last.offset.0 {
        let item = socket.one_item().await;
        let epoch = last.epoch.0;
        if let Some(gap) = item.strip_prefix(&format!("conflated {epoch}-{at}..{epoch}-")) {
            at = gap.parse().unwrap();
            gaps += 1;
        } else {
            assert_at(&item, epoch, at + 1);
            at += 1;
        }
    }
    assert!(gaps > 0, "600 messages are more than its lag");
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_session_of_two_topics_has_cursors_if_it_asks() {
    let fixture = Fixture::start().await;
    let uri = "/v1/ws?topic=a&topic=b&cursors=true";
    let mut socket = Socket::listen(&fixture, uri).await;
    fixture.cluster.publish("a", "1");
    let (_, cursor) = socket.items(1).await;
    let cursor = cursor.expect("asked for");
    let missed = fixture.cluster.publish("b", "2");
    socket.items(1).await;
    drop(socket);

    let mut again =
        Socket::open(&fixture, &format!("/v1/ws?topic=a&topic=b&cursor={cursor}")).await;
    again.frame().await;
    let mut items = Vec::new();
    let mut answers = 0;
    while answers < 2 || items.is_empty() {
        match again.frame().await {
            ServerFrame::Subscribed(answer) => {
                assert_eq!(answer.answer.as_str(), "recovered");
                answers += 1;
            }
            ServerFrame::Items {
                items: some,
                cursor,
            } => {
                assert_eq!(cursor, None, "not asked for");
                items.extend(some);
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(briefs(&items), [format!("{missed} 2")]);
    again.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_close_is_echoed() {
    let fixture = Fixture::start().await;
    let mut socket = Socket::listen(&fixture, "/v1/ws?topic=news").await;
    let close = CloseFrame {
        code: CloseCode::Away,
        reason: "bye".into(),
    };
    socket.message(Message::Close(Some(close.clone()))).await;
    assert_eq!(socket.next().await, Some(Message::Close(Some(close))));
    assert_eq!(socket.next().await, None);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_sends_without_reading_gets_backpressure() {
    let fixture = Fixture::start().await;
    let mut socket = Socket::listen_with_room(&fixture, "/v1/ws?topic=news", 1_000).await;
    let mut asked = 0;
    // The server stops reading, so the socket buffer fills and the server's memory stays bounded.
    while socket.ping_soon().await {
        asked += 1;
        assert!(asked < 100_000, "responses pile up without bound");
    }
    assert!(asked > 100, "{asked}");
    let mut answered = 0;
    while answered < asked {
        match socket.next().await {
            Some(Message::Pong(_)) => answered += 1,
            Some(Message::Ping(_) | Message::Text(_)) => {}
            other => panic!("{answered} of {asked}: {other:?}"),
        }
    }
    socket.send_json(r#"{"type":"ping","id":1}"#).await;
    assert_eq!(socket.frame().await, ServerFrame::Pong { id: Some(1) });
    socket.close().await;
    fixture.close().await;
}

/// On several threads, the relay and the writers race on the same sessions, whose sockets can block
/// at any time.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn relay_and_pumps_on_threads_keep_the_order() {
    let fixture = Fixture::start().await;
    // This test uses the real clock.
    fixture.allow_waiting(3_600);
    fixture.cluster.retain_all(Slow::CatchUp);
    let mut sockets = Vec::new();
    for n in 0..24 {
        let room = 200 + 100 * (n % 8);
        sockets.push(Socket::listen_with_room(&fixture, "/v1/ws?topic=a&topic=b", room).await);
    }
    let count = 1_000_u64;
    let first = fixture.cluster.publish("a", "a 0");
    let other = fixture.cluster.publish("b", "b 0");
    let cluster = fixture.cluster.clone();
    let publisher = tokio::task::spawn_blocking(move || {
        for n in 1..count {
            cluster.publish("a", &format!("a {n}"));
            cluster.publish("b", &format!("b {n}"));
        }
    });
    let read = |mut socket: Socket| async move {
        let mut next = [first, other];
        for _ in 0..2 * count {
            let item = socket.one_item().await;
            let which = usize::from(item.contains(" b "));
            let (at, topic) = (next[which], ["a", "b"][which]);
            assert_eq!(item, format!("{at} {topic} {}", at.offset.0 - 1));
            next[which] = at.next();
        }
        socket.close().await;
    };
    let readers: Vec<_> = sockets.into_iter().map(read).collect();
    futures_util::future::join_all(readers).await;
    publisher.await.unwrap();
    fixture.until_no_sessions().await;
    fixture.deps.stop.cancel();
}
