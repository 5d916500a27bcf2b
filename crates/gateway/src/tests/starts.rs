//! Start positions in a URL: one `from` for all topics, or one for each.

use super::*;

#[tokio::test(start_paused = true)]
async fn polls_and_streams_read_each_topic_from_its_own_position() {
    let fixture = Fixture::start().await;
    let a = fixture.cluster.publish_all("a", &["a1", "a2", "a3"]);
    let b = fixture.cluster.publish_all("b", &["b1", "b2", "b3"]);
    let c = fixture.cluster.publish_all("c", &["c1", "c2", "c3"]);
    let (a2, c2) = (a.before(), c.before());
    let query = format!("topic=c&from=last:2&topic=b&from={b}&topic=a&from={a2}");
    let expected = [format!("{a} a3"), format!("{c2} c2"), format!("{c} c3")];

    let polled = get(&fixture, &format!("/v1/poll?{query}")).await.items();
    let mut events = Events::open(&fixture, &format!("/v1/sse?{query}"), &[]).await;
    let mut socket = Socket::open(&fixture, &format!("/v1/ws?{query}")).await;
    let (mut streamed, mut framed) = (Vec::new(), Vec::new());
    while streamed.len() < expected.len() {
        match events.frame().await {
            ServerFrame::Subscribed(_) => {}
            frame => streamed.push(one(frame)),
        }
    }
    while framed.len() < expected.len() {
        match socket.frame().await {
            ServerFrame::Items { items, .. } => framed.extend(items.iter().map(brief)),
            ServerFrame::Welcome(_) | ServerFrame::Subscribed(_) => {}
            other => panic!("not items: {other:?}"),
        }
    }
    for (route, mut found) in [("poll", polled), ("sse", streamed), ("ws", framed)] {
        found.sort_by_key(|item| item.split(' ').next_back().map(str::to_owned));
        assert_eq!(found, expected, "{route}");
    }
    drop(events);
    socket.close().await;
    fixture.close().await;
}
