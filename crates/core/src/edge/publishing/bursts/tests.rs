use std::collections::BTreeSet;

use super::*;
use crate::id::NodeId;
use crate::link::{PublishReply, PublishRequest, Verdict};
use crate::publishing::tests::{draft, ms, receipt, redirect, take_all};

const BUSY: usize = BUSY_WITH_ONLY_LEADER;
const LEADER: NodeId = NodeId(1);
const NOW: Duration = Duration::from_secs(1);

fn submit(publishing: &mut Publishing, shard: u32) {
    submit_sized(publishing, shard, 100);
}

fn submit_sized(publishing: &mut Publishing, shard: u32, bytes: usize) {
    let (shard, mut draft) = (ShardId(shard), draft(0, "news", false));
    draft.content.payload = vec![0; bytes].into();
    publishing.submit(NOW, 1, shard, draft, NOW + ms(5_000), false);
    publishing.leader(NOW, shard, Some(redirect(Some(LEADER), 1)));
}

fn send(publishing: &mut Publishing, now: Duration) -> Vec<PublishRequest> {
    publishing.tick(now);
    take_all(publishing, now, LEADER)
}

fn acknowledge(publishing: &mut Publishing, requests: &[PublishRequest]) {
    for PublishRequest { seq, draft, .. } in requests {
        let verdict = Verdict::Placed(receipt(&draft.topic, *seq));
        publishing.on_response(NOW, PublishReply { seq: *seq, verdict });
    }
}

/// Returns an edge that has sent a burst to shard 0, and the requests of that burst.
fn busy() -> (Publishing, Vec<PublishRequest>) {
    let mut publishing = Publishing::default();
    (0..8 * BUSY).for_each(|_| submit(&mut publishing, 0));
    let burst = send(&mut publishing, NOW);
    assert_eq!(burst.len(), 8 * BUSY);
    (publishing, burst)
}

#[test]
fn an_edge_that_is_not_busy_holds_nothing_back() {
    let mut publishing = Publishing::default();
    for _ in 0..BUSY {
        submit(&mut publishing, 0);
        assert_eq!(send(&mut publishing, NOW).len(), 1);
    }
}

#[test]
fn large_drafts_make_an_edge_busy_sooner() {
    let mut publishing = Publishing::default();
    for (bytes, immediate) in [(1 << 20, 32), (16 << 10, 32), (4 << 10, 64), (1 << 10, 128)] {
        (0..immediate).for_each(|_| submit_sized(&mut publishing, 0, bytes));
        assert!(!publishing.awaits_burst(ShardId(0)), "{bytes} bytes");
        submit_sized(&mut publishing, 0, bytes);
        assert!(publishing.awaits_burst(ShardId(0)), "{bytes} bytes");
        let burst = send(&mut publishing, NOW);
        acknowledge(&mut publishing, &burst);
        assert!(publishing.is_empty());
    }
}

#[test]
fn the_next_burst_starts_when_most_of_the_last_is_acknowledged() {
    let (mut publishing, burst) = busy();
    (0..5).for_each(|_| submit(&mut publishing, 0));
    acknowledge(&mut publishing, &burst[..6 * BUSY - 1]);
    assert_eq!(send(&mut publishing, NOW + ms(3)).len(), 0);
    acknowledge(&mut publishing, &burst[6 * BUSY..][..1]);
    assert_eq!(send(&mut publishing, NOW + ms(4)).len(), 5);
}

#[test]
fn a_slow_leader_at_most_doubles_the_wait_of_the_others() {
    let (mut publishing, burst) = busy();
    submit(&mut publishing, 1);
    acknowledge(&mut publishing, &burst[..4 * BUSY]);
    assert_eq!(send(&mut publishing, NOW + ms(3)).len(), 0);
    assert_eq!(publishing.next_wake(), Some(NOW + ms(6)));
    assert_eq!(send(&mut publishing, NOW + ms(6)).len(), 1);
}

#[test]
fn a_stalled_burst_delays_only_the_next() {
    let (mut publishing, _) = busy();
    submit(&mut publishing, 1);
    assert_eq!(send(&mut publishing, NOW).len(), 0);
    let later = NOW + MAX_DELAY;
    assert_eq!(publishing.next_wake(), Some(later));
    for _ in 0..3 {
        let burst = send(&mut publishing, later);
        assert_eq!(burst.len(), 1);
        acknowledge(&mut publishing, &burst);
        submit(&mut publishing, 1);
    }
}

#[test]
fn many_shards_take_turns() {
    let (mut publishing, _) = busy();
    (1..=40).for_each(|shard| submit(&mut publishing, shard));
    let mut served = BTreeSet::new();
    for expected in [16, 16, 8] {
        let burst = send(&mut publishing, NOW + MAX_DELAY);
        assert_eq!(burst.len(), expected);
        served.extend(burst.iter().map(|request| request.shard));
        acknowledge(&mut publishing, &burst);
    }
    assert_eq!(served.len(), 40);
}

#[test]
fn an_expedited_draft_releases_the_earlier_ones_of_its_shard() {
    let (mut publishing, _) = busy();
    for shard in [1, 2, 1] {
        submit(&mut publishing, shard);
    }
    assert_eq!(send(&mut publishing, NOW).len(), 0);
    publishing.expedite(ShardId(1));
    submit(&mut publishing, 1);
    assert_eq!(send(&mut publishing, NOW).len(), 2);
}

#[test]
fn drafts_wait_for_a_burst_only_while_the_cpu_is_busy() {
    let (mut publishing, _) = busy();
    submit(&mut publishing, 0);
    assert_eq!(send(&mut publishing, NOW).len(), 0);
    publishing.set_cpu_busy(false);
    assert_eq!(send(&mut publishing, NOW).len(), 1);
    submit(&mut publishing, 0);
    assert!(!publishing.awaits_burst(ShardId(0)));
}

#[test]
fn with_several_leaders_a_few_drafts_take_turns_and_wait_for_the_whole_burst() {
    let (mut publishing, other) = (Publishing::default(), NodeId(2));
    publishing.submit(
        NOW,
        1,
        ShardId(99),
        draft(0, "news", false),
        NOW + ms(5_000),
        false,
    );
    publishing.leader(NOW, ShardId(99), Some(redirect(Some(other), 1)));
    (1..super::BUSY).for_each(|_| submit(&mut publishing, 0));
    let mut first = send(&mut publishing, NOW);
    first.extend(take_all(&mut publishing, NOW, other));
    assert_eq!(first.len(), super::BUSY);

    (1..=12).for_each(|shard| submit(&mut publishing, shard));
    acknowledge(&mut publishing, &first[1..]);
    publishing.bursts.started = NOW - ms(5);
    publishing.bursts.deadline = NOW + MAX_DELAY;
    assert_eq!(send(&mut publishing, NOW).len(), 0);
    acknowledge(&mut publishing, &first[..1]);
    assert_eq!(send(&mut publishing, NOW).len(), MIN_SHARDS);
}
