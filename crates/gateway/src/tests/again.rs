//! Sessions that unsubscribe from a topic and subscribe to it again.

use fanfare_core::cursor::Cursor;
use fanfare_core::name::TopicName;
use fanfare_protocol::json::server_frame::ServerFrame;

use super::client::{Socket, briefs, subscribed};
use super::ws::fixture;

#[tokio::test(start_paused = true)]
async fn resubscribing_does_not_replay_the_topic() {
    let fixture = fixture().await;
    let seen = fixture.cluster.publish("news", "1");
    let mut head = fixture.cluster.publish_all("news", &["2", "3"]);
    let news: TopicName = "news".parse().unwrap();
    let mut cursor = Cursor::default();
    cursor.set(news.hash64(), seen);
    let of_hello = (
        "/v1/ws".to_owned(),
        format!(r#"{{"type":"hello","cursor":"{cursor}"}}"#),
    );
    let of_url = (
        format!("/v1/ws?cursor={cursor}"),
        r#"{"type":"hello"}"#.to_owned(),
    );
    for (url, hello) in [of_hello, of_url] {
        let mut socket = Socket::open(&fixture, &url).await;
        socket.say(&hello).await;
        assert!(matches!(socket.frame().await, ServerFrame::Welcome(_)));
        let enter = r#"{"type":"subscribe","id":2,"topic":"news"}"#;
        socket.say(enter).await;
        let answer = ("recovered".to_owned(), Some(seen), head);
        assert_eq!(subscribed(socket.frame().await), answer, "{url}");
        let missed = head.offset.0 - seen.offset.0;
        socket.items(usize::try_from(missed).unwrap()).await;

        let leave = r#"{"type":"unsubscribe","id":3,"topic":"news"}"#;
        socket.say(leave).await;
        assert!(matches!(socket.frame().await, ServerFrame::Unsubscribed(_)));
        let again = r#"{"type":"subscribe","id":4,"topic":"news","from":"latest"}"#;
        socket.say(again).await;
        let answer = ("latest".to_owned(), None, head);
        assert_eq!(subscribed(socket.frame().await), answer, "{url}");
        head = fixture.cluster.publish("news", "new");
        let (items, _) = socket.items(1).await;
        assert_eq!(briefs(&items), [format!("{head} new")]);
        socket.close().await;
    }
    fixture.close().await;
}
