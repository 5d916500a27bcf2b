use super::*;

fn job(urgent: bool) -> Job {
    let mut job = Job::new(
        1,
        vec![Record::new(super::super::RecordKind::Committed, 1, 1)],
    );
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
