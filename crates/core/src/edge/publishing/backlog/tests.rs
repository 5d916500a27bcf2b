use std::collections::VecDeque;

use super::*;
use crate::id::NodeId;
use crate::link::{PublishReply, Verdict};
use crate::publishing::tests::{SHARD, draft, ms, receipt, redirect, take_all};

/// Runs a shard for 20 s. `offered` and `capacity` give the drafts of each millisecond. Returns
/// the number of acks, the number of refusals, and the slowest ack.
fn run(offered: impl Fn(u64) -> u32, capacity: impl Fn(u64) -> u32) -> (u32, u32, Duration) {
    let (mut backlog, mut queue) = (Backlog::default(), VecDeque::new());
    let (mut acked, mut refused, mut slowest) = (0, 0, Duration::ZERO);
    for ms in 0..20_000 {
        let now = Duration::from_millis(ms);
        for _ in 0..offered(ms) {
            if backlog.overloaded_until().is_some_and(|until| now < until) {
                refused += 1;
            } else {
                backlog.add();
                queue.push_back(now);
            }
        }
        for submitted in (0..capacity(ms)).map_while(|_| queue.pop_front()) {
            backlog.on_ack(now, submitted);
            backlog.remove();
            acked += 1;
            slowest = slowest.max(now - submitted);
        }
    }
    (acked, refused, slowest)
}

#[test]
fn excess_drafts_are_refused_before_they_time_out() {
    for times in [2, 5] {
        let (acked, refused, slowest) = run(|_| times, |_| 1);
        assert_eq!(acked, 20_000, "the shard is never idle");
        assert!(refused > (times - 1) * 18_000);
        assert!(slowest < Duration::from_secs(4), "{slowest:?}");
    }
}

#[test]
fn a_burst_is_not_refused() {
    let (acked, refused, _) = run(|ms| if ms == 0 { 4_000 } else { 0 }, |_| 1);
    assert_eq!((acked, refused), (4_000, 0));
}

#[test]
fn the_queue_of_a_failover_is_not_refused() {
    let capacity = |ms| if (1_000..4_000).contains(&ms) { 0 } else { 3 };
    let (acked, refused, _) = run(|_| 1, capacity);
    assert_eq!((acked, refused), (20_000, 0));
}

#[test]
fn slow_acks_before_a_stall_do_not_limit_the_next_leader() {
    let mut backlog = Backlog::default();
    (0..100).for_each(|_| backlog.add());
    backlog.on_ack(ms(200), ms(0));
    backlog.on_ack(ms(2_200), ms(0));
    assert_eq!(backlog.overloaded_until(), None);
}

#[test]
fn a_distant_shard_with_little_traffic_accepts_a_batch() {
    let mut backlog = Backlog::default();
    (0..1_000).for_each(|_| backlog.add());
    for at in (200..2_000).step_by(50) {
        backlog.on_ack(ms(at), ms(at - 150));
    }
    assert_eq!(backlog.overloaded_until(), None);
}

#[test]
fn only_a_large_backlog_is_reported() {
    for (drafts, expected) in [
        (SMALL_BACKLOG, vec![]),
        (2 * SMALL_BACKLOG, vec![(SHARD, ms(1_000) + STALLED)]),
    ] {
        let (mut publishing, leader) = (Publishing::default(), NodeId(1));
        for _ in 0..drafts {
            publishing.submit(ms(0), 1, SHARD, draft(0, "bulk", false), ms(30_000), false);
            publishing.leader(ms(0), SHARD, Some(redirect(Some(leader), 1)));
        }
        publishing.tick(ms(0));
        let sent = take_all(&mut publishing, ms(0), leader);
        for (request, at) in sent.iter().zip([600, 1_000]) {
            let (seq, topic) = (request.seq, &request.draft.topic);
            let verdict = Verdict::Placed(receipt(topic, seq));
            publishing.on_response(ms(at), PublishReply { seq, verdict });
        }
        assert_eq!(publishing.overloaded_shards().collect::<Vec<_>>(), expected);
    }
}
