//! Cursors must cover topics whose subscription is still pending, because a socket can break at any
//! time.

use fanfare_core::cursor::Cursor;
use fanfare_core::name::TopicName;
use fanfare_protocol::json::server_frame::ServerFrame;

use super::client::{Socket, subscribed};
use super::ws::fixture;
use fanfare_edge::testing::NODES;

#[tokio::test(start_paused = true)]
async fn the_first_of_several_responses_carries_the_positions_of_the_other_topics() {
    let fixture = fixture().await;
    let mut both = Cursor::default();
    let topics = ["news", "chat"].map(|name| name.parse::<TopicName>().unwrap());
    for topic in &topics {
        both.set(topic.hash64(), fixture.cluster.publish(topic.as_str(), "1"));
    }
    let mut socket = Socket::open(&fixture, "/v1/ws").await;
    let hello = format!(r#"{{"type":"hello","cursor":"{both}"}}"#);
    socket.say(&hello).await;
    for (id, topic) in (2..).zip(&topics) {
        let subscribe = format!(r#"{{"type":"subscribe","id":{id},"topic":"{topic}"}}"#);
        socket.say(&subscribe).await;
    }
    assert!(matches!(socket.frame().await, ServerFrame::Welcome(_)));
    // The socket could break here, so the cursor must cover both topics.
    let ServerFrame::Subscribed(answer) = socket.frame().await else {
        panic!("no answer")
    };
    let cursor: Cursor = answer.cursor.unwrap().parse().unwrap();
    assert_eq!(cursor, both);
    subscribed(socket.frame().await);
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_temporarily_refused_topic_keeps_its_position() {
    let fixture = fixture().await;
    let mut both = Cursor::default();
    let [news, chat] = ["news", "chat"].map(|name| name.parse::<TopicName>().unwrap());
    for topic in [&news, &chat] {
        both.set(topic.hash64(), fixture.cluster.publish(topic.as_str(), "1"));
    }
    let mut socket = Socket::open(&fixture, "/v1/ws").await;
    let hello = format!(r#"{{"type":"hello","cursor":"{both}"}}"#);
    socket.say(&hello).await;
    assert!(matches!(socket.frame().await, ServerFrame::Welcome(_)));
    fixture.allow_waiting(5);
    fixture.cluster.elect(None);
    socket
        .say(r#"{"type":"subscribe","id":2,"topic":"chat"}"#)
        .await;
    let ServerFrame::Error { .. } = socket.frame().await else {
        panic!("not refused")
    };
    fixture.cluster.elect(Some(NODES[0]));
    socket
        .say(r#"{"type":"subscribe","id":3,"topic":"news"}"#)
        .await;
    let ServerFrame::Subscribed(answer) = socket.frame().await else {
        panic!("no answer")
    };
    // The socket could break before the client has subscribed to the other topic again.
    let cursor: Cursor = answer.cursor.unwrap().parse().unwrap();
    assert_eq!(cursor, both);
    socket.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_single_topic_session_gets_cursors_after_a_refusal() {
    let fixture = fixture().await;
    let mut socket = Socket::open(&fixture, "/v1/ws").await;
    socket.say(r#"{"type":"hello"}"#).await;
    assert!(matches!(socket.frame().await, ServerFrame::Welcome(_)));
    fixture.allow_waiting(5);
    let at = fixture.cluster.publish("chat", "1");
    fixture.cluster.elect(None);
    let subscribe = format!(r#"{{"type":"subscribe","id":2,"topic":"chat","from":"{at}"}}"#);
    socket.say(&subscribe).await;
    let ServerFrame::Error { .. } = socket.frame().await else {
        panic!("not refused")
    };
    fixture.cluster.elect(Some(NODES[0]));
    socket
        .say(r#"{"type":"subscribe","id":3,"topic":"news"}"#)
        .await;
    subscribed(socket.frame().await);
    let news: TopicName = "news".parse().unwrap();
    let told = async |socket: &mut Socket| {
        let at = fixture.cluster.publish("news", "2");
        let ServerFrame::Items { cursor, .. } = socket.frame().await else {
            panic!("no items")
        };
        let cursor: Cursor = cursor.expect("there is one topic").parse().unwrap();
        assert_eq!(cursor.get(&news), Some(at));
        cursor.rows().len()
    };
    // The relay reconnects to the leader.
    fixture.allow_waiting(30);
    assert_eq!(
        told(&mut socket).await,
        2,
        "the other topic keeps its position"
    );
    socket
        .say(r#"{"type":"unsubscribe","id":4,"topic":"chat"}"#)
        .await;
    assert!(matches!(socket.frame().await, ServerFrame::Error { .. }));
    assert_eq!(told(&mut socket).await, 1, "it is not wanted any more");
    socket.close().await;
    fixture.close().await;
}
