use fanfare_checker::Position;
use fanfare_client::{Endpoints, Machine};

use super::super::plan::Plan;
use super::*;

/// Returns a run with one topic and one acked message.
fn run() -> Arc<Shared> {
    let plan = Plan {
        topics: 1,
        ..Plan::new(Endpoints::default())
    };
    let topics = vec!["news".parse().unwrap()];
    let shared = Shared::new(plan, Machine::real(), 1, topics);
    shared.watch.acked(0, at(1), 7);
    Arc::new(shared)
}

fn at(offset: u64) -> Position {
    Position { epoch: 1, offset }
}

/// Returns a subscriber that attached before the message, and did not receive it.
fn without_it(shared: &Arc<Shared>) -> SubscriberTask {
    let mut reader = SubscriberTask::new(shared.clone(), 0);
    for (topic, reading) in reader.readings.values_mut() {
        let watch = &shared.watch;
        watch.attached(*topic, "0", reading, "latest", None, Some(at(0)));
    }
    reader
}

#[tokio::test]
async fn a_subscriber_that_never_attaches_releases_its_permit() {
    let gate = Arc::new(Semaphore::new(1));
    let phase = watch::Sender::new(Phase::Over);
    let reader = SubscriberTask::new(run(), 0);
    let _ended = reader.run(gate.clone(), phase.subscribe()).await;
    assert_eq!(gate.available_permits(), 1);
}

#[test]
fn unread_messages_of_a_disconnected_subscriber_are_not_lost() {
    let shared = run();
    let mut gave_up = without_it(&shared);
    gave_up.stopped = Some(Stopped::Unreachable("refused".to_owned()));
    let mut cut_off = without_it(&shared);
    for (_, reading) in cut_off.readings.values_mut() {
        reading.closed();
    }
    for reader in [gave_up, cut_off] {
        reader.report_losses();
        assert!(reader.is_behind() && reader.left_unread());
    }
    assert_eq!(shared.watch.verdicts(), 0);
    assert_eq!(shared.failed.all()["not connected at the end"], 1);
    let there = without_it(&shared);
    there.report_losses();
    assert!(!there.left_unread());
    assert_eq!(shared.watch.report().count(Verdict::Lost), 1);
}

#[test]
fn an_attached_subscriber_retries_through_any_outage() {
    let mut reader = SubscriberTask::new(run(), 0);
    assert_eq!(reader.first_contact(), Some(CONNECT_TIMEOUT));
    reader.was_attached = true;
    assert_eq!(reader.first_contact(), None);
}
