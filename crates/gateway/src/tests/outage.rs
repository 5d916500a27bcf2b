//! A node that cannot serve a topic sends its clients to other nodes.

use fanfare_core::code::Code;

use super::*;

#[tokio::test(start_paused = true)]
async fn streams_end_with_their_cursor() {
    for route in ["sse", "tail"] {
        let fixture = Fixture::start().await;
        fixture.allow_waiting(9);
        let mut events = Events::listen(&fixture, &format!("/v1/{route}?topic=news")).await;
        fixture.cut_off(&["news"]);
        let end = disconnect(events.frame().await);
        assert_eq!(end.code.as_str(), "not_ready");
        assert!(end.cursor.is_some() && end.retry_after_ms.is_some());
        drop(events);
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_websockets_of_a_subscriber_and_of_a_member_are_closed() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(10);
    let mut subscriber = Socket::listen(&fixture, "/v1/ws?topic=news").await;
    let mut member = Socket::greeted(&fixture, HELLO).await;
    member.request("join", 1, "room").await;
    member.frame().await;
    fixture.cut_off(&["news", "$members.room"]);
    assert_eq!(subscriber.ending().await, ("not_ready", 4100));
    assert_eq!(member.ending().await, ("not_ready", 4100));
    drop((subscriber, member));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_websocket_of_a_publisher_is_closed_if_its_messages_find_no_leader() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(9);
    let mut publisher = Socket::greeted(&fixture, HELLO).await;
    fixture.cut_off(&["news"]);
    fixture.refuse_with(Code::NoQuorum);
    let draft = r#"{"type":"publish","id":1,"topic":"news","data":"1"}"#;
    publisher.send_json(draft).await;
    assert_eq!(publisher.error().await.0, Some(1));
    assert_eq!(publisher.ending().await, ("not_ready", 4100));
    drop(publisher);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn long_polls_that_share_a_wait_are_all_refused() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(11);
    let cursor = cursor_of(&[("news", fixture.cluster.publish("news", "1"))]);
    let uri = format!("/v1/poll?topic=news&wait=50&cursor={cursor}");
    fixture.cut_off(&["news"]);
    let polls = tokio::join!(get(&fixture, &uri), get(&fixture, &uri));
    for response in [polls.0, polls.1] {
        assert_eq!(response.status, 503, "{}", response.body);
        assert_eq!(response.json()["advice"], "reroute");
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_poll_that_another_node_would_serve_is_refused_as_a_whole() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(11);
    fixture.cut_off(&["news"]);
    fixture.sleep_secs(9).await;
    for wait in [0, 50] {
        let response = get(&fixture, &format!("/v1/poll?topic=news&wait={wait}")).await;
        let problem = response.json();
        assert_eq!(problem["code"], "not_ready", "{problem}");
        assert_eq!(problem.get("topic"), None, "{problem}");
    }
    fixture.close().await;
}
