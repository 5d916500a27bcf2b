//! Cursors must cover topics whose subscription is still pending, because a socket can break at any
//! time.

use fanfare_core::cursor::Cursor;

use super::*;

/// Returns a socket that has sent `hello` with a cursor for `news` and `chat`, and that cursor.
async fn resuming_two_topics(fixture: &Fixture) -> (Socket, Cursor) {
    let both =
        cursor_of(&["news", "chat"].map(|topic| (topic, fixture.cluster.publish(topic, "1"))));
    let hello = format!(r#"{{"type":"hello","cursor":"{both}"}}"#);
    (Socket::greeted(fixture, &hello).await, both)
}

#[tokio::test(start_paused = true)]
async fn the_first_of_several_responses_carries_the_positions_of_the_other_topics() {
    let fixture = Fixture::start().await;
    let (mut socket, both) = resuming_two_topics(&fixture).await;
    socket.request("subscribe", 2, "news").await;
    socket.request("subscribe", 3, "chat").await;

    // The socket could break here, so the cursor must cover both topics.
    let response = socket.subscribed().await;
    let cursor: Cursor = response.cursor.unwrap().parse().unwrap();
    assert_eq!(cursor, both);
    subscribed(socket.frame().await);
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_temporarily_refused_topic_keeps_its_position() {
    let fixture = Fixture::start().await;
    let (mut socket, both) = resuming_two_topics(&fixture).await;

    fixture.allow_waiting(5);
    fixture.cluster.elect(None);
    socket.request("subscribe", 2, "chat").await;
    socket.error().await;
    fixture.cluster.elect(Some(NODES[0]));
    socket.request("subscribe", 3, "news").await;
    let response = socket.subscribed().await;
    // The socket could break before the client has subscribed to the other topic again.
    let cursor: Cursor = response.cursor.unwrap().parse().unwrap();
    assert_eq!(cursor, both);
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_single_topic_session_gets_cursors_after_a_refusal() {
    let fixture = Fixture::start().await;
    let mut socket = Socket::greeted(&fixture, HELLO).await;
    fixture.allow_waiting(5);
    let at = fixture.cluster.publish("chat", "1");
    fixture.cluster.elect(None);
    let subscribe = format!(r#"{{"type":"subscribe","id":2,"topic":"chat","from":"{at}"}}"#);
    socket.send_json(&subscribe).await;
    socket.error().await;
    fixture.cluster.elect(Some(NODES[0]));
    socket.request("subscribe", 3, "news").await;
    subscribed(socket.frame().await);

    let cursor_rows = async |socket: &mut Socket| {
        let at = fixture.cluster.publish("news", "2");
        let (_, cursor) = socket.items().await;
        let cursor: Cursor = cursor.expect("there is one topic").parse().unwrap();
        assert_eq!(cursor.get(&topic("news")), Some(at));
        cursor.rows().len()
    };
    // The relay reconnects to the leader.
    fixture.allow_waiting(30);
    // The other topic keeps its position until the client gives it up.
    assert_eq!(cursor_rows(&mut socket).await, 2);
    socket.request("unsubscribe", 4, "chat").await;
    assert!(matches!(socket.frame().await, ServerFrame::Error { .. }));
    assert_eq!(cursor_rows(&mut socket).await, 1);
    socket.close().await;
    fixture.close().await;
}
