//! Tests of fan-out to large audiences, the memory budget of tails, and attachments.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use fanfare_core::gap::Policy;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::Follow as _;
use parking_lot::Mutex;

use super::rounds::{Rounds, SESSIONS_PER_ROUND, SESSIONS_PER_TURN, Update};
use super::{Block, Lease, LiveReader};
use crate::config::EdgeConfig;
use crate::testing::{Fixture, NODES};

/// A subscriber that shares a counter with all the others.
#[derive(Default)]
struct Listener {
    all: Arc<AtomicUsize>,
    /// Its position, and how many subscribers had been notified before its first notification.
    at: Mutex<(Option<Position>, usize)>,
    fails: bool,
}

impl LiveReader for Listener {
    fn offer(&self, _: u64, blocks: &[Block], moved: bool) {
        assert!(
            !self.fails || blocks.is_empty(),
            "failure injected by a test"
        );
        let mut at = self.at.lock();
        for block in blocks {
            assert!(at.0.is_none_or(|at| at == block.after()), "{at:?}");
            at.0 = Some(block.end());
        }
        if !blocks.is_empty() || moved {
            let before = self.all.fetch_add(1, Ordering::Relaxed);
            at.1 = if at.1 == 0 { before + 1 } else { at.1 };
        }
    }

    fn rule(&self, _: u64, _: Policy) {}

    fn lost(&self, _: u64, _: &Refusal) {}
}

/// Returns a subscriber that panics when it is offered a message.
pub(super) fn failing_reader() -> Arc<dyn LiveReader> {
    Arc::new(Listener {
        fails: true,
        ..Listener::default()
    })
}

/// Subscribes the given number of subscribers to one topic.
fn crowd(relay: &Lease, all: &Arc<AtomicUsize>, count: u64) -> Vec<Arc<Listener>> {
    let join = |sub| {
        let listener = Arc::new(Listener {
            all: all.clone(),
            ..Listener::default()
        });
        let reader: Arc<dyn LiveReader> = listener.clone();
        relay.join(sub, Arc::downgrade(&reader));
        listener
    };
    (0..count).map(join).collect()
}

#[tokio::test(start_paused = true)]
async fn a_large_audience_does_not_block_the_other_topics_of_its_worker() {
    let fixture = Fixture::start().await;
    let relays = fixture.sessions().relays().clone();
    let large = fixture.lease("crowd");
    let mut quiet = (0..1_000).map(|n| fixture.lease(&format!("quiet.{n}")));
    let quiet = quiet.find(|row| row.worker() == large.worker()).unwrap();
    fixture
        .until("both are attached", || {
            fixture.cluster.attachments() >= 2 && quiet.policy().is_some()
        })
        .await;
    let all = Arc::default();
    let many = crowd(&large, &all, 5_000);
    let one = crowd(&quiet, &all, 1);
    fixture.cluster.publish("crowd", "to all");
    while all.load(Ordering::Relaxed) == 0 {
        tokio::task::yield_now().await;
    }
    let before = all.load(Ordering::Relaxed);
    fixture.cluster.publish(quiet.topic().as_str(), "to one");
    fixture
        .until("all are notified", || all.load(Ordering::Relaxed) == 5_001)
        .await;
    let waited = one[0].at.lock().1 - before;
    // Each worker runs once or twice before the message has reached the relay.
    let max_notified = 4 * SESSIONS_PER_ROUND * relays.workers.len();
    assert!(
        before <= max_notified,
        "{before} were notified in one batch"
    );
    assert!(
        waited <= max_notified,
        "{waited} others were notified first"
    );
    drop((many, one, large, quiet));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_round_ends_when_its_time_is_up_and_the_next_begins_with_another_topic() {
    let fixture = Fixture::start().await;
    let large = fixture.lease("crowd");
    let mut small = (0..1_000).map(|n| fixture.lease(&format!("quiet.{n}")));
    let small = small.find(|row| row.worker() == large.worker()).unwrap();
    let all = Arc::default();
    let (many, one) = (crowd(&large, &all, 100), crowd(&small, &all, 1));
    let mut rounds = Rounds::default();
    for relay in [&large, &small] {
        let update = Update {
            moved: true,
            ..Update::default()
        };
        rounds.add(relay.0.clone(), update);
    }
    let served = [true, true, false]
        .map(|is_late| rounds.go(large.worker(), SESSIONS_PER_ROUND, || is_late));
    assert_eq!(served, [SESSIONS_PER_TURN, 1, SESSIONS_PER_ROUND]);
    drop((many, one, large, small));
    fixture.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn fan_out_over_several_workers_keeps_the_order() {
    let fixture = Fixture::start().await;
    let relay = fixture.lease("crowd");
    fixture.until_attached(1).await;
    let all = Arc::default();
    let many = crowd(&relay, &all, 3_000);
    let mut last = Position::NONE;
    for n in 0..300 {
        last = fixture.cluster.publish("crowd", &n.to_string());
        tokio::task::yield_now().await;
    }
    let at_end = |one: &Arc<Listener>| one.at.lock().0 == Some(last);
    fixture
        .until("all have received everything", || many.iter().all(at_end))
        .await;
    fixture.deps.stop.cancel();
}

#[tokio::test(start_paused = true)]
async fn subscribers_of_a_failed_worker_check_again() {
    let fixture = Fixture::start().await;
    let relay = fixture.lease("crowd");
    fixture.until_attached(1).await;
    let all = Arc::default();
    let mut many = crowd(&relay, &all, 600);
    let reader = failing_reader();
    relay.join(600, Arc::downgrade(&reader));
    many.extend(crowd(&relay, &all, 300));
    fixture.cluster.publish("crowd", "news");
    let is_notified = |one: &Arc<Listener>| one.at.lock().1 > 0;
    fixture
        .until("all have received it or are checking", || {
            many.iter().all(is_notified)
        })
        .await;
    drop((many, reader, relay));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn idle_topics_leave_their_budget_to_busy_ones() {
    let mut config = EdgeConfig::default();
    config.sessions.tail_bytes = 256 << 10;
    let fixture = Fixture::open(config).await;
    let idle = Vec::from_iter((0..8).map(|n| fixture.lease(&format!("idle.{n}"))));
    let busy = fixture.lease("busy");
    fixture.until_attached(9).await;
    let text = "x".repeat(20_000);
    for relay in &idle {
        fixture.cluster.publish(relay.topic().as_str(), &text);
    }
    let mut known = Vec::new();
    for _ in 0..90 {
        known.push(fixture.cluster.publish("busy", &text[..1_000]));
        fixture.sleep_secs(1).await;
    }
    let behind = known[known.len() - 30];
    assert!(
        busy.resume_from(behind).is_some(),
        "its tail has the last 30"
    );
    drop((idle, busy));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_topic_requested_twice_is_attached_once() {
    let fixture = Fixture::start().await;
    let relays = fixture.sessions().relays().clone();
    let relay = relays.lease(&"news".parse().unwrap());
    relays.queue_attach(&relay.0);
    fixture.until_attached(1).await;
    relays.queue_attach(&relay.0);
    fixture.sleep_secs(2).await;
    assert_eq!(fixture.cluster.attachments(), 1);
    drop(relay);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_leader_of_an_older_term_is_abandoned() {
    let fixture = Fixture::start().await;
    let relay = fixture.lease("news");
    fixture.until_attached(1).await;
    // The old leader is unaware of the election, but this node's publishers learn of it.
    let newer = fixture.cluster.replace_leader_silently(NODES[1]);
    let directory = &fixture.sessions().state.directory;
    let shard = directory.shard_of(relay.topic()).unwrap();
    assert!(directory.learn(shard, newer));
    fixture.until_attach_requests(2).await;
    assert_eq!(fixture.cluster.attach_requests()[1].0, NODES[1]);
    drop(relay);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_delivery_is_counted_once_per_audience_and_not_without_subscribers() {
    let fixture = Fixture::start().await;
    let relay = fixture.lease("crowd");
    fixture.until_attached(1).await;
    let counted = || -> u64 { fixture.deps.metrics.deliveries.get().counts.iter().sum() };
    let first = fixture.cluster.publish("crowd", "to nobody");
    fixture
        .until("it came", || relay.last() == Some(first))
        .await;
    let all = Arc::default();
    let many = crowd(&relay, &all, 500);
    fixture.cluster.publish("crowd", "to all");
    fixture
        .until("all are notified", || all.load(Ordering::Relaxed) == 500)
        .await;
    fixture.until("it is counted", || counted() > 0).await;
    assert_eq!(counted(), 1);
    drop((many, relay));
    fixture.close().await;
}
