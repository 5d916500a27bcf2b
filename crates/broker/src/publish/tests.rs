use fanfare_core::leader::Ticket as _;
use fanfare_core::testing::{draft, publish_request};
use fanfare_rpc::batch::Outbox;
use futures_util::FutureExt as _;

use super::*;

#[test]
fn a_closed_run_stays_closed_and_the_next_is_open() {
    let mut runs = ClosedRuns::default();
    runs.close(ShardId(1), 7, 3);
    assert!(runs.is_closed(ShardId(1), 7, 3));
    assert!(runs.is_closed(ShardId(1), 7, 2));
    assert!(!runs.is_closed(ShardId(1), 7, 4));
    assert!(!runs.is_closed(ShardId(2), 7, 3));
    runs.close(ShardId(1), 7, 1);
    assert!(
        runs.is_closed(ShardId(1), 7, 3),
        "a late response from an old run reopens nothing"
    );
}

#[test]
fn a_refusal_does_not_block_drafts_of_a_later_run() {
    let link = Arc::new(PublishLink::new(Arc::default()));
    let work = |seq, run| {
        let request = PublishRequest {
            run,
            in_order: true,
            ..publish_request(seq, draft("news", "x"))
        };
        link.accept(request, Duration::ZERO)
    };
    let full = Refusal::for_publish(Code::StorageFull, "full");
    work(1, 1).ticket.refuse(full);
    assert!(work(2, 1).ticket.check_order().is_err());
    // Another node has led in the meantime and appended those drafts.
    assert_eq!(work(3, 2).ticket.check_order(), Ok(()));
}

#[test]
fn closed_runs_are_bounded() {
    let mut runs = ClosedRuns::default();
    for stream in 0..ClosedRuns::MAX_ROWS as u64 + 5 {
        runs.close(ShardId(0), stream, 1);
    }
    assert_eq!(runs.rows.len(), ClosedRuns::MAX_ROWS);
    assert_eq!(runs.age.len(), ClosedRuns::MAX_ROWS);
    assert!(!runs.is_closed(ShardId(0), 4, 1));
    assert!(runs.is_closed(ShardId(0), 5, 1));
}

#[test]
fn a_link_stops_reading_at_its_limit_and_continues_after_verdicts() {
    let (edge, drafts) = Outbox::new(|_| 0);
    let mut requests = (0..).map(|seq| publish_request(seq, draft("news", "x")));
    edge.fill(MAX_IN_FLIGHT + MAX_COUNT, None, || requests.next());
    let groups = Arc::new(Mutex::new(Vec::new()));
    let shard = Arc::clone(&groups);
    let take = move |_, works: Vec<Work>| shard.lock().push(works);
    let mut verdicts = PublishLink::new(Arc::default()).serve(drafts, || Duration::ZERO, take);
    let sizes = || groups.lock().iter().map(Vec::len).collect::<Vec<_>>();

    assert_eq!(verdicts.next().now_or_never(), None);
    assert_eq!(sizes(), [MAX_COUNT; MAX_IN_FLIGHT / MAX_COUNT]);

    // The dropped tickets redirect their drafts.
    groups.lock().pop();
    let redirects = verdicts.next().now_or_never().flatten().unwrap();
    assert_eq!(redirects.len(), MAX_COUNT);
    assert_eq!(verdicts.next().now_or_never(), None);
    assert!(edge.close().is_empty());
}
