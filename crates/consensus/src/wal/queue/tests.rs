use fanfare_host::MemDisk;
use futures_util::FutureExt as _;

use super::*;
use crate::testing::{DIR, inline, never, options, sized_entry};
use crate::{Store, StoreOptions};

fn job(urgent: bool) -> Job {
    let mut job = Job::new(1, vec![Record::new(RecordKind::Committed, 1, 1)]);
    job.urgent = urgent;
    job
}

#[test]
fn the_writer_is_woken_once_and_only_when_it_has_work() {
    let mut waiting = QueueState::default();
    assert!(!waiting.push(job(true)), "the writer is busy");
    waiting.writer_state = WriterState::SleepingUntilUrgentJob;
    assert!(!waiting.push(job(false)), "the writer will check soon");
    assert!(waiting.push(job(true)));
    assert!(!waiting.push(job(true)), "the writer is already woken");
    waiting.writer_state = WriterState::SleepingUntilAnyJob;
    assert!(
        waiting.push(job(false)),
        "nothing else would trigger the write"
    );
}

#[tokio::test(start_paused = true)]
async fn only_entries_wait_for_room_in_the_queue() {
    let options = StoreOptions {
        queue_bytes: 1_000,
        ..options()
    };
    let store = Store::open(Arc::new(inline(&MemDisk::new())), DIR, options, never()).unwrap();
    let is_queued = |replica, record| {
        let job = Job::new(replica, vec![record]);
        matches!(store.log().submit(job).now_or_never(), Some(Ok(())))
    };
    assert_eq!(store.log().backlog(), Duration::ZERO);
    assert!(is_queued(1, sized_entry(0, 1_000)));
    assert!(store.log().backlog() > Duration::ZERO);
    assert!(!is_queued(1, sized_entry(1, 1)));
    assert!(is_queued(2, Record::vote(vec![1].into())));
    assert!(is_queued(2, Record::committed(None)));
    store.close().await;
}
