//! Readers that are behind on one topic, on a fake cluster.

use fanfare_core::admission::ReadKind;
use fanfare_core::gap::{LastDeletion, Since};
use fanfare_core::relay::Follow as _;
use fanfare_core::rule::Slow;
use fanfare_core::testing::topic;
use futures_util::future::join_all;

use super::*;
use crate::auth::Client;
use crate::testing::{Fixture, NODES, Subscriber};

/// Returns an edge that has none of a topic's 1,000 messages, and the topic's positions.
async fn history() -> (Fixture, impl Fn(u64) -> Position) {
    let fixture = Fixture::start().await;
    fixture.cluster.retain_all(Slow::CatchUp);
    let head = fixture.cluster.publish_numbers("news", 1..=1_000);
    (fixture, move |offset| Position::new(head.epoch.0, offset))
}

async fn resume(fixture: &Fixture, at: Position) -> Subscriber {
    let client = Client::new(None, false, None);
    let principal = fixture.edge.authenticate(None, client).await.unwrap();
    let from = Some(Since::After(at).into());
    let opening = Subscriber::open_at(&fixture.edge, principal, "news", from);
    opening.await.unwrap()
}

async fn read_all(mut subscriber: Subscriber) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    while lines.last().is_none_or(|line| !line.ends_with(" 1000")) {
        lines.push(subscriber.next_line().await);
    }
    lines
}

async fn load(
    fixture: &Fixture,
    after: Position,
    deletion: LastDeletion,
) -> Result<Arc<EdgeRun>, Refusal> {
    let read = PageRead {
        topic: topic("news"),
        after,
        size: PageRead::RUN,
        leader: false,
        deletion,
    };
    let pages = fixture.sessions().relays().pages();
    let (Loaded::Page(_, mut runs) | Loaded::Runs(mut runs)) =
        pages.load(&read, Sharing::Always).await?;
    Ok(runs.remove(0).run)
}

#[tokio::test(start_paused = true)]
async fn readers_at_different_positions_get_the_same_together_as_alone_from_far_fewer_pages() {
    let (fixture, at) = history().await;
    (fixture.cluster).delete_messages("news", [300, 301, 640].map(&at));
    let starts = Vec::from_iter((0..100).map(|n| at(n * 373 % 1_000)));
    let mut alone = Vec::new();
    for start in &starts {
        alone.push(read_all(resume(&fixture, *start).await).await);
        assert_eq!(fixture.sessions().relays().pages().bytes(), 0);
    }
    let unshared = fixture.cluster.reads().1;

    let crowd = join_all(starts.iter().map(|start| resume(&fixture, *start))).await;
    assert_eq!(join_all(crowd.into_iter().map(read_all)).await, alone);
    let shared = fixture.cluster.reads().1 - unshared;
    assert!(shared * 10 <= unshared, "{shared} of {unshared} pages");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_and_later_readers_get_the_same_run_until_it_expires() {
    let (fixture, at) = history().await;
    let read = |offset| load(&fixture, at(offset), LastDeletion::NONE);
    let concurrent = join_all([0, 0, 50].map(read)).await;
    let later = read(200).await.unwrap();
    for run in concurrent {
        assert!(Arc::ptr_eq(&run.unwrap(), &later));
    }
    assert_eq!(fixture.cluster.reads().1, 1);
    let bytes = || fixture.deps.metrics.tails.get();
    fixture.until("it is counted", || bytes() > 0).await;
    fixture.until("it is freed", || bytes() == 0).await;
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_deletion_of_a_message_or_the_topic_reaches_readers_that_began_before_it() {
    for deletes_topic in [false, true] {
        let (fixture, at) = history().await;
        let mut slow = resume(&fixture, at(4)).await;
        read_all(resume(&fixture, at(0)).await).await;
        assert!(fixture.sessions().relays().pages().bytes() > 0);
        match deletes_topic {
            true => fixture.cluster.delete("news"),
            false => fixture.cluster.delete_messages("news", [at(5)]),
        }
        let relay = fixture.lease("news");
        let knows = || relay.last_deletion().index > 0 || relay.last() != Some(at(1_000));
        fixture.until("the relay knows of it", knows).await;
        assert_eq!(slow.next_line().await, "gap");
        drop((slow, relay));
        fixture.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_knows_of_a_deletion_rejects_the_page_of_one_that_does_not() {
    let (fixture, at) = history().await;
    fixture.cluster.withhold_deletions(NODES[0]);
    fixture.cluster.delete_messages("news", [at(5)]);
    let head = at(1_000);
    let reads = [0, 1].map(|index| load(&fixture, at(0), LastDeletion { index, head }));
    let runs = join_all(reads).await.into_iter();
    let ends = Vec::from_iter(runs.map(|run| run.unwrap().run().end()));
    assert_eq!(ends, [at(256), at(4)]);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_erasure_drops_a_page_that_its_reader_has_not_taken_yet() {
    let (fixture, at) = history().await;
    let mut pending = Box::pin(load(&fixture, at(0), LastDeletion::NONE));
    assert!(pending.as_mut().now_or_never().is_none());
    let relays = fixture.sessions().relays();
    let is_kept = || relays.pages().bytes() > 0;
    fixture.until("the page is read", is_kept).await;
    fixture.cluster.delete_messages("news", [at(5)]);
    relays.clear().await;
    assert_eq!(pending.await.unwrap().run().end(), at(4));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_call_outlives_the_reader_that_began_it_and_fails_once_for_all() {
    let (fixture, at) = history().await;
    fixture.cluster.fail_pages(NODES[0], Some(Code::NotReady));
    let mut readers = Vec::new();
    for _ in 0..5 {
        let mut reader = Box::pin(load(&fixture, at(0), LastDeletion::NONE));
        assert!(reader.as_mut().now_or_never().is_none());
        readers.push(reader);
    }
    for result in join_all(readers.into_iter().skip(1)).await {
        assert_eq!(result.unwrap_err().code, Code::NotReady);
    }
    assert_eq!(fixture.cluster.reads().1, 1);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_full_window_of_reads_delays_a_session_without_sending_it_to_other_replicas() {
    let (fixture, at) = history().await;
    let mut subscriber = resume(&fixture, at(990)).await;
    let enter =
        || (fixture.deps.admission).read(admission::Class::CatchUp, ReadKind::Page, NODES[0]);
    // Places stop counting after a while, so more reads wait than can ever be served in time.
    let mut places = Vec::from_iter((0..2_000).map(|_| Box::pin(enter())));
    let held = Vec::from_iter(places.iter_mut().filter_map(|read| read.now_or_never()));
    let has_retried = || {
        assert_eq!(subscriber.next_line().now_or_never(), None);
        fixture.deps.metrics.pages.get() > 1
    };
    fixture.until("a read is refused", has_retried).await;
    assert_eq!(fixture.cluster.reads().1, 0);
    drop((places, held));
    assert_eq!(read_all(subscriber).await.len(), 10);
    fixture.close().await;
}
