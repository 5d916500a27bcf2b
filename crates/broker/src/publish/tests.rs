use fanfare_core::leader::Ticket as _;
use fanfare_core::testing::{draft, publish_request};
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
        link.work(request, Duration::ZERO)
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

#[tokio::test(start_paused = true)]
async fn a_full_queue_of_drafts_and_their_verdicts_each_pass_in_one_turn() {
    let link = Arc::new(PublishLink::new(Arc::default()));
    let (drafts, requests) = mpsc::channel(PUBLISH_QUEUE);
    for seq in 0..PUBLISH_QUEUE as u64 {
        drafts
            .try_send(publish_request(seq, draft("news", "x")))
            .unwrap();
    }

    let groups = Mutex::new(Vec::new());
    let take = |_, works: Vec<Work>| groups.lock().push(works.len());
    link.read(requests, || Duration::ZERO, take).now_or_never();
    assert_eq!(*groups.lock(), [PUBLISH_QUEUE]);

    // The dropped tickets have redirected their drafts.
    let (verdicts, responses) = mpsc::channel(PUBLISH_QUEUE);
    link.write(verdicts).now_or_never();
    assert_eq!(responses.len(), PUBLISH_QUEUE);
}
