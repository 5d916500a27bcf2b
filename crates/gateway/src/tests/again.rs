//! Sessions that unsubscribe from a topic and subscribe to it again.

use super::*;

#[tokio::test(start_paused = true)]
async fn resubscribing_does_not_replay_the_topic() {
    let fixture = Fixture::start().await;
    let seen = fixture.cluster.publish("news", "1");
    let mut head = fixture.cluster.publish_all("news", &["2", "3"]);
    let cursor = cursor_of(&[("news", seen)]);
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
        socket.send_json(&hello).await;
        socket.welcome().await;
        socket.request("subscribe", 2, "news").await;
        let answer = ("recovered".to_owned(), Some(seen), head);
        assert_eq!(subscribed(socket.frame().await), answer, "{url}");
        let missed = head.offset.0 - seen.offset.0;
        socket.items(usize::try_from(missed).unwrap()).await;

        socket.request("unsubscribe", 3, "news").await;
        assert!(matches!(socket.frame().await, ServerFrame::Unsubscribed(_)));
        let again = r#"{"type":"subscribe","id":4,"topic":"news","from":"latest"}"#;
        socket.send_json(again).await;
        let answer = ("latest".to_owned(), None, head);
        assert_eq!(subscribed(socket.frame().await), answer, "{url}");
        head = fixture.cluster.publish("news", "new");
        let (items, _) = socket.items(1).await;
        assert_eq!(briefs(&items), [format!("{head} new")]);
        socket.close().await;
    }
    fixture.close().await;
}
