//! NDJSON tail.

use super::*;

/// Reads a line, which must be a message with a cursor. Returns its summary and that cursor.
async fn message(tail: &mut Events) -> (String, String) {
    let frame = tail.frame().await;
    let ServerFrame::Items { cursor, .. } = frame.clone() else {
        panic!("not a message: {frame:?}")
    };
    (one(frame), cursor.unwrap())
}

#[tokio::test(start_paused = true)]
async fn each_line_of_a_single_topic_carries_its_cursor() {
    let fixture = Fixture::start().await;
    let first = fixture.cluster.publish("news", "1");
    let mut tail = Events::open(&fixture, "/v1/tail?topic=news&from=earliest", &[]).await;
    assert_eq!(tail.headers["content-type"], "application/x-ndjson");
    assert_eq!(tail.headers["x-accel-buffering"], "no");
    let frame = tail.frame().await;
    assert!(matches!(&frame, ServerFrame::Subscribed(it) if it.cursor.is_some()));
    assert_eq!(subscribed(frame).0, "recovered");
    assert_eq!(message(&mut tail).await.0, format!("{first} 1"));
    fixture.cluster.publish("news", "2");
    let (_, cursor) = message(&mut tail).await;
    drop(tail);
    let missed = fixture.cluster.publish("news", "3");
    let mut tail = Events::listen(&fixture, &format!("/v1/tail?topic=news&cursor={cursor}")).await;
    assert_eq!(tail.one_item().await, format!("{missed} 3"));
    drop(tail);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_tail_sends_heartbeats_and_a_leaving_node_ends_it() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(7);
    let mut tail = Events::listen(&fixture, "/v1/tail?topic=a&topic=b&heartbeat=5").await;
    assert_eq!(tail.frame().await, ServerFrame::Heartbeat);
    let ended = async {
        let end = disconnect(tail.frame().await);
        assert_eq!(end.code.as_str(), "draining");
        assert!(end.cursor.is_some());
        assert!(tail.item().await.is_none());
        drop(tail);
    };
    tokio::join!(fixture.edge.drain(Duration::from_secs(1)), ended);
    fixture.close().await;
}
