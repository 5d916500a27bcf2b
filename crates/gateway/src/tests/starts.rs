//! Start positions in a URL: one `from` for all topics, or one for each.

use super::*;

/// Three messages in each of three topics, and a query that wants one of `a`, none of `b` and two of `c`.
async fn three_topics() -> (Fixture, String, Vec<String>) {
    let fixture = Fixture::start().await;
    let heads = ["a", "b", "c"].map(|topic| {
        let texts = [1, 2, 3].map(|n| format!("{topic}{n}"));
        let texts = texts.each_ref().map(String::as_str);
        fixture.cluster.publish_all(topic, &texts)
    });
    let [a, b, c] = heads;
    let query = format!(
        "topic=c&from=last:2&topic=b&from={b}&topic=a&from={}",
        a.before()
    );
    let items = vec![
        format!("{a} a3"),
        format!("{} c2", c.before()),
        format!("{c} c3"),
    ];
    (fixture, query, items)
}

#[tokio::test(start_paused = true)]
async fn a_poll_reads_each_topic_from_its_own_position() {
    let (fixture, query, items) = three_topics().await;
    let answer = get(&fixture, &format!("/v1/poll?{query}")).await;
    let mut found = briefs(&answer.poll().items);
    found.sort_by_key(|item| item.split(' ').next_back().map(str::to_owned));
    assert_eq!(found, items);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_reads_each_topic_from_its_own_position() {
    let (fixture, query, items) = three_topics().await;
    let mut events = Events::open(&fixture, &format!("/v1/sse?{query}"), &[]).await;
    let mut socket = Socket::open(&fixture, &format!("/v1/ws?{query}")).await;
    let (mut streamed, mut framed) = (Vec::new(), Vec::new());
    while streamed.len() < items.len() {
        match events.frame().await {
            ServerFrame::Subscribed(_) => {}
            frame => streamed.push(one(frame)),
        }
    }
    while framed.len() < items.len() {
        match socket.frame().await {
            ServerFrame::Items { items, .. } => framed.extend(items.iter().map(brief)),
            ServerFrame::Welcome(_) | ServerFrame::Subscribed(_) => {}
            other => panic!("not items: {other:?}"),
        }
    }
    for mut found in [streamed, framed] {
        found.sort_by_key(|item| item.split(' ').next_back().map(str::to_owned));
        assert_eq!(found, items);
    }
    drop(events);
    socket.close().await;
    fixture.close().await;
}
