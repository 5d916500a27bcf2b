//! A burst of messages for idle readers, with no later message that would wake them.

use super::*;

/// The number of messages in a burst. Each has half a kilobyte.
const BURST: u64 = 1_000;
const BATCH: usize = 200;
/// A socket buffer that is large enough for a whole burst.
const LARGE_BUFFER: usize = 16 << 20;

/// Publishes in batches that each fill a session's send window. A session that is woken once for
/// several batches must continue without another wake-up.
fn burst(fixture: &Fixture, topic: &str) -> Position {
    let payload = format!("{topic} {}", "x".repeat(500));
    let batch = [&*payload; BATCH];
    let mut last = Position::NONE;
    for _ in 0..BURST / BATCH as u64 {
        last = fixture.cluster.publish_all(topic, &batch);
    }
    Position::new(last.epoch.0, last.offset.0 + 1 - BURST)
}

async fn assert_receives(socket: &mut Socket, first: Position, count: u64) {
    for offset in first.offset.0..first.offset.0 + count {
        assert_at(&socket.one_item().await, first.epoch.0, offset);
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_is_delivered_without_delay() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    // One client reads everything at once, and the other a little at a time.
    for room in [LARGE_BUFFER, 64 << 10] {
        let mut socket = Socket::listen_with_room(&fixture, "/v1/ws?topic=news", room).await;
        for _ in 0..3 {
            let first = burst(&fixture, "news");
            assert_receives(&mut socket, first, BURST).await;
        }
        socket.close().await;
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_resuming_client_gets_all_missed_messages_at_once() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let seen = fixture.cluster.publish("news", "seen");
    let uri = format!("/v1/ws?topic=news&from={seen}");
    let first = burst(&fixture, "news");
    // This is read from history pages, because there is no tail yet.
    let mut keeper = Socket::listen_with_room(&fixture, &uri, LARGE_BUFFER).await;
    assert_receives(&mut keeper, first, BURST).await;
    // This is read from the tail, which holds most of the second burst.
    let second = burst(&fixture, "news");
    assert_receives(&mut keeper, second, BURST).await;
    let pages = fixture.cluster.reads().1;
    let inside = Position::new(second.epoch.0, second.offset.0 + BURST / 2);
    let uri = format!("/v1/ws?topic=news&from={}", inside.before());
    let mut back = Socket::listen_with_room(&fixture, &uri, LARGE_BUFFER).await;
    assert_receives(&mut back, inside, BURST / 2).await;
    assert_eq!(fixture.cluster.reads().1, pages, "the tail has it");
    keeper.close().await;
    back.close().await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn topics_behind_a_burst_do_not_wait_for_it() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let mut socket =
        Socket::listen_with_room(&fixture, "/v1/ws?topic=news&topic=chat", LARGE_BUFFER).await;
    burst(&fixture, "news");
    burst(&fixture, "chat");
    let items = socket.take(2 * BURST as usize).await;
    for topic in [" news ", " chat "] {
        let count = items.iter().filter(|item| item.contains(topic)).count();
        assert_eq!(count as u64, BURST, "{topic}");
    }
    socket.close().await;
    fixture.close().await;
}

/// A topic that needs history pages is served even while another topic always has new messages.
#[tokio::test(start_paused = true)]
async fn a_busy_topic_does_not_keep_another_from_its_pages() {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let seen = fixture.cluster.publish("chat", "seen");
    let first = burst(&fixture, "chat");
    let head = fixture.cluster.publish("news", "head");
    let cursor = cursor_of(&[("chat", seen), ("news", head)]);
    let uri = format!("/v1/sse?topic=news&topic=chat&cursor={cursor}");
    let mut events = Events::listen(&fixture, &uri).await;
    let (mut next, mut others) = (first, 0);
    while next.offset.0 < first.offset.0 + BURST {
        let item = events.one_item().await;
        if item.starts_with(&format!("{next} ")) {
            next = next.next();
        } else {
            others += 1;
            assert!(others < 10 * BURST, "{next} is blocked by the busy topic");
        }
        // The busy topic has a new message each time it is checked.
        fixture.cluster.publish("news", "again");
        tokio::task::yield_now().await;
    }
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_resumes_mid_burst_after_its_last_frame() {
    let fixture = Fixture::start().await;
    let uri = "/v1/ws?topic=news&topic=chat";
    let mut socket =
        Socket::listen_with_room(&fixture, &format!("{uri}&cursors=true"), LARGE_BUFFER).await;
    let payload = "x".repeat(500);
    // One run that needs several frames.
    let last = fixture.cluster.publish_all("news", &[&*payload; 60]);
    let (items, cursor) = socket.items().await;
    let (had, cursor) = (items.len(), cursor.expect("asked for"));
    drop(socket);
    let mut back = Socket::open(&fixture, &format!("{uri}&cursor={cursor}")).await;
    let mut missed = Vec::new();
    while had + missed.len() < 60 {
        if let ServerFrame::Items { items, .. } = back.next_response().await {
            missed.extend(briefs(&items));
        }
    }
    let next = Position::new(last.epoch.0, last.offset.0 - 59 + had as u64);
    assert!(missed[0].starts_with(&format!("{next} ")), "{missed:.40?}");
    assert_eq!(had + missed.len(), 60);
    back.close().await;
    fixture.close().await;
}
