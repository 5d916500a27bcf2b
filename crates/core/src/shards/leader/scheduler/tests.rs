use super::*;

const NOW: Duration = Duration::from_secs(7);
const LIMIT: Duration = NOW.saturating_add(Scheduler::<char>::MAX_LIMIT);
const BUSY: bool = true;
const FREE: bool = false;

fn start(scheduler: &mut Scheduler<char>, now: Duration, expected: &str) -> RoundId {
    let Next::Round(round, shards) = scheduler.next(now, BUSY) else {
        panic!("no round started for {expected}");
    };
    assert_eq!(String::from_iter(shards), expected);
    round
}

#[test]
fn a_batch_on_an_idle_node_does_not_wait() {
    let mut scheduler = Scheduler::default();
    for _ in 0..3 {
        assert_eq!(scheduler.next(NOW, BUSY), Next::Idle);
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
    assert_eq!(scheduler.next(NOW, BUSY), Next::WaitUntil(LIMIT));
    assert!(scheduler.end_turn(round, NOW));
    start(&mut scheduler, NOW, "ba");
}

#[test]
fn a_slow_shard_does_not_delay_the_others_of_its_round() {
    let mut scheduler = Scheduler::default();
    for shard in "abcs".chars() {
        scheduler.request(shard);
    }
    let round = start(&mut scheduler, NOW, "abcs");
    scheduler.request('a');
    assert!(!scheduler.end_turn(round, NOW) && !scheduler.end_turn(round, NOW));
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
        assert_eq!(scheduler.next(now, BUSY), Next::WaitUntil(now + ms(limit)));
        now += ms(limit);
    }
}

#[test]
fn with_a_free_cpu_and_quick_commits_every_round_starts_at_once() {
    let mut scheduler = Scheduler::<char>::default();
    let first = scheduler.start_at_once(NOW, FREE).unwrap();
    let now = NOW + Duration::from_millis(3);
    scheduler.end_turn(first, now);
    for _ in 0..100 {
        assert!(scheduler.start_at_once(now, FREE).is_some());
    }
    assert_eq!(scheduler.start_at_once(now, BUSY), None);
}

#[test]
fn with_a_free_cpu_rounds_are_spread_over_a_slow_commit() {
    let (mut scheduler, mut now) = (Scheduler::default(), NOW);
    for _ in 0..20 {
        let round = scheduler.start_at_once(now, FREE).unwrap();
        now += Duration::from_millis(80);
        scheduler.end_turn(round, now);
    }
    assert!(scheduler.start_at_once(now, FREE).is_some());
    assert_eq!(scheduler.start_at_once(now, FREE), None);
    scheduler.request('a');
    let Next::WaitUntil(start) = scheduler.next(now, FREE) else {
        panic!("the round did not wait");
    };
    assert_eq!((start - now).as_millis(), 4);
    assert_eq!(
        scheduler.start_at_once(start, FREE),
        None,
        "a waiting shard is not overtaken"
    );
    assert!(matches!(scheduler.next(start, FREE), Next::Round(..)));
}

#[test]
fn a_busy_node_stops_gathering_while_its_rounds_have_one_shard() {
    let mut scheduler = Scheduler::default();
    assert_eq!(scheduler.start_at_once(NOW, BUSY), None);
    for _ in 0..4 {
        scheduler.request('a');
        let round = start(&mut scheduler, NOW, "a");
        scheduler.end_turn(round, NOW);
    }
    assert!(scheduler.start_at_once(NOW, BUSY).is_some());
}
