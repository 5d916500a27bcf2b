use super::*;

const NOW: Duration = Duration::from_secs(7);
const LIMIT: Duration = NOW.saturating_add(Scheduler::<char>::MAX_LIMIT);

fn start(scheduler: &mut Scheduler<char>, now: Duration, expected: &str) -> RoundId {
    let Next::Round(round, shards) = scheduler.next(now) else {
        panic!("no round started for {expected}");
    };
    assert_eq!(String::from_iter(shards), expected);
    round
}

#[test]
fn a_batch_on_an_idle_node_does_not_wait() {
    let mut scheduler = Scheduler::default();
    for _ in 0..3 {
        assert_eq!(scheduler.next(NOW), Next::Idle);
        assert!(scheduler.request('a'));
        let round = start(&mut scheduler, NOW, "a");
        assert!(!scheduler.end_turn(round, NOW), "nobody is waiting");
    }
}

#[test]
fn batches_that_are_ready_during_a_round_share_the_next() {
    let mut scheduler = Scheduler::default();
    scheduler.request('a');
    let round = start(&mut scheduler, NOW, "a");
    assert!(scheduler.request('b'));
    assert!(!scheduler.request('a'));
    assert_eq!(scheduler.next(NOW), Next::WaitUntil(LIMIT));
    assert!(scheduler.end_turn(round, NOW));
    start(&mut scheduler, NOW, "ba");
}

#[test]
fn a_slow_shard_does_not_delay_the_others_of_its_round() {
    let mut scheduler = Scheduler::default();
    scheduler.request('a');
    scheduler.request('s');
    let round = start(&mut scheduler, NOW, "as");
    scheduler.request('a');
    assert!(scheduler.end_turn(round, NOW));
    start(&mut scheduler, NOW, "a");
}

#[test]
fn a_stalled_round_delays_the_next_only_until_its_deadline() {
    let mut scheduler = Scheduler::default();
    scheduler.request('s');
    let stalled = start(&mut scheduler, NOW, "s");
    scheduler.request('a');
    let round = start(&mut scheduler, LIMIT, "a");
    scheduler.request('b');
    assert!(
        !scheduler.end_turn(stalled, NOW),
        "it belongs to an earlier round"
    );
    assert!(scheduler.end_turn(round, NOW));
}

#[test]
fn the_wait_for_a_stalled_round_follows_the_pace_of_earlier_ones() {
    let ms = Duration::from_millis;
    let mut scheduler = Scheduler::default();
    scheduler.request('a');
    let round = start(&mut scheduler, NOW, "a");
    let mut now = NOW + ms(2);
    scheduler.end_turn(round, now);
    scheduler.request('s');
    for limit in [8, 16, 32, 50, 50] {
        start(&mut scheduler, now, "s");
        scheduler.request('s');
        assert_eq!(scheduler.next(now), Next::WaitUntil(now + ms(limit)));
        now += ms(limit);
    }
}
