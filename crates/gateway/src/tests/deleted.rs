//! Deleted messages arrive as gaps, and no copy of them is served (C36).

use super::grpc::{page, request};
use super::*;

fn at(head: Position, offset: u64) -> Position {
    Position::new(head.epoch.0, offset)
}

/// Deletes messages of `news`, and returns all of its items.
fn delete(fixture: &Fixture, head: Position, offsets: &[u64]) -> Vec<String> {
    let positions = offsets.iter().map(|offset| at(head, *offset));
    fixture.cluster.delete_messages("news", positions);
    let item = |offset| match offsets.contains(&offset) {
        true => format!("deleted {}..{}", at(head, offset - 1), at(head, offset)),
        false => format!("{} {offset}", at(head, offset)),
    };
    (1..=head.offset.0).map(item).collect()
}

async fn take(events: &mut Events, count: usize) -> Vec<String> {
    let mut items = Vec::new();
    while items.len() < count {
        items.push(events.one_item().await);
    }
    items
}

#[tokio::test(start_paused = true)]
async fn every_transport_delivers_gaps_at_the_start_in_a_row_and_at_the_head() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish_numbers("news", 1..=7);
    let all = delete(&fixture, head, &[1, 3, 4, 5, 7]);
    for wait in [0, 25] {
        let uri = format!("/v1/poll?topic=news&from=first&wait={wait}");
        let response = get(&fixture, &uri).await;
        assert_eq!(response.poll().topics[0].answer.as_str(), "recovered");
        assert_eq!(
            (response.items(), response.poll().more),
            (all.clone(), false)
        );
    }
    for route in ["sse", "tail"] {
        let uri = format!("/v1/{route}?topic=news&from=first");
        let mut events = Events::listen(&fixture, &uri).await;
        assert_eq!(take(&mut events, 7).await, all, "{route}");
    }
    let mut socket = Socket::listen(&fixture, "/v1/ws?topic=news&from=first").await;
    assert_eq!(socket.take(7).await, all);
    let next = fixture.cluster.publish("news", "8");
    assert_eq!(socket.one_item().await, format!("{next} 8"));
    socket.close().await;

    let html = get(&fixture, "/v1/poll?topic=news&format=html").await;
    assert_contains(&html.body, "data-reason=\"deleted\"");
    assert_contains(&html.body, "data-missed=\"1\">Message deleted</aside>");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn each_gap_begins_a_grpc_page() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish_numbers("news", 1..=5);
    delete(&fixture, head, &[2, 3, 5]);
    let (mut after, mut pages) = (None, Vec::new());
    loop {
        let response = page(&fixture, request("news", after)).await;
        let gap = response.page.gap.map(|gap| gap.to.offset.0);
        pages.push((gap, response.page.messages.len()));
        after = Some(response.next);
        if !response.more {
            break;
        }
    }
    assert_eq!(pages, [(None, 1), (Some(2), 0), (Some(3), 1), (Some(5), 0)]);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_relay_forgets_a_deleted_message_also_if_its_link_is_silent() {
    for is_silent in [false, true] {
        let fixture = Fixture::start().await;
        let first = fixture.cluster.publish("news", "1");
        let mut stays = Events::listen(&fixture, "/v1/sse?topic=news").await;
        fixture.until_attached(1).await;
        let head = fixture.cluster.publish_numbers("news", 2..=3);
        take(&mut stays, 2).await;
        if is_silent {
            fixture.cluster.hush();
            fixture.cluster.ignore("news");
        }
        let all = delete(&fixture, head, &[2]);
        fixture.sleep_secs(10).await;

        let uri = format!("/v1/sse?topic=news&from={first}");
        let mut late = Events::listen(&fixture, &uri).await;
        assert_eq!(take(&mut late, 2).await, all[1..], "{is_silent}");
        drop((stays, late));
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_missed_messages_passes_on_those_that_were_deleted_meanwhile() {
    // The second number of deletions is more than a relay reads pages for.
    for count in [3, 40] {
        let fixture = Fixture::start().await;
        fixture.cluster.publish("news", "1");
        let mut events = Events::listen(&fixture, "/v1/sse?topic=news").await;
        fixture.until_attached(1).await;
        fixture.allow_waiting(10);
        fixture.cluster.cut();
        let head = fixture.cluster.publish_numbers("news", 2..=count + 2);
        let all = delete(&fixture, head, &Vec::from_iter(3..=count + 2));
        assert_eq!(take(&mut events, all.len() - 1).await, all[1..]);
        events.assert_delivers(&fixture, "next").await;
        drop(events);
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_lacks_a_deletion_is_not_read() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish_numbers("news", 1..=3);
    fixture.cluster.elect(Some(NODES[1]));
    fixture.cluster.withhold_deletions(NODES[0]);
    fixture.allow_waiting(5);
    let all = delete(&fixture, head, &[2]);
    assert_eq!(get(&fixture, "/v1/poll?topic=news").await.items(), all);
    let history = get(&fixture, "/v1/history?topic=news").await.json();
    assert_eq!(history["items"].as_array().unwrap().len(), 2);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_cache_cannot_revalidate_a_poll_that_has_a_deleted_message() {
    let fixture = Fixture::start().await;
    let head = fixture.cluster.publish_numbers("news", 1..=3);
    let uri = "/v1/poll?topic=news";
    let cached = get(&fixture, uri).await;
    let all = delete(&fixture, head, &[2]);
    let fresh = get_with(&fixture, uri, &[("if-none-match", cached.header("etag"))]).await;
    assert_eq!(fresh.items(), all);
    let again = get_with(&fixture, uri, &[("if-none-match", fresh.header("etag"))]).await;
    assert_eq!(again.status, 304);
    fixture.close().await;
}
