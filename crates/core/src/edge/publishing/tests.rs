//! Tests of publishing with redirects, broken links and deadlines.

use super::*;
use crate::id::Term;
use crate::link::Redirect;
use crate::name::TopicName;
use crate::position::Position;
use crate::testing;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
pub(super) const SHARD: ShardId = ShardId(0);

impl Publishing {
    fn submit_unordered(
        &mut self,
        now: Duration,
        stream: StreamId,
        shard: ShardId,
        draft: Draft,
        deadline: Duration,
    ) -> Ticket {
        self.submit(now, stream, shard, draft, deadline, false)
    }
}

pub(super) fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

pub(super) fn draft(id: u64, topic: &str, keyed: bool) -> Draft {
    let id = id.to_be_bytes();
    match keyed {
        true => testing::keyed(topic, id, id),
        false => testing::draft(topic, id),
    }
}

pub(super) fn id_of(draft: &Draft) -> u64 {
    u64::from_be_bytes(draft.content.payload.as_ref().try_into().unwrap())
}

pub(super) fn receipt(topic: &TopicName, offset: u64) -> Receipt {
    testing::receipt(topic, Position::new(1, offset))
}

fn placed(request: &PublishRequest, offset: u64) -> PublishReply {
    PublishReply {
        seq: request.seq,
        verdict: Verdict::Placed(receipt(&request.draft.topic, offset)),
    }
}

fn rerouted(request: &PublishRequest, to: Option<NodeId>, term: u64) -> PublishReply {
    PublishReply {
        seq: request.seq,
        verdict: Verdict::Reroute(redirect(to, term)),
    }
}

pub(super) fn redirect(leader: Option<NodeId>, term: u64) -> Redirect {
    Redirect {
        leader,
        term: Term(term),
    }
}

pub(super) fn take_all(
    publishing: &mut Publishing,
    now: Duration,
    node: NodeId,
) -> Vec<PublishRequest> {
    std::iter::from_fn(|| publishing.take(now, node)).collect()
}

fn ids(requests: &[PublishRequest]) -> Vec<u64> {
    requests.iter().map(|r| id_of(&r.draft)).collect()
}

/// Returns the ticket and the error code (or "ok") of all results so far.
fn outcomes(publishing: &mut Publishing) -> Vec<(u64, &'static str)> {
    let responses = publishing.effects().filter_map(|effect| match effect {
        Effect::Respond(ticket, result) => {
            Some((ticket.0, result.map_or_else(|r| r.code.as_str(), |_| "ok")))
        }
        Effect::FindLeader { .. } => None,
    });
    responses.collect()
}

/// Takes the effects so far, and checks that they are one leader lookup.
fn assert_seeks(publishing: &mut Publishing, bypass_cache: bool) {
    let effects: Vec<_> = publishing.effects().collect();
    assert_eq!(
        effects,
        [Effect::FindLeader {
            shard: SHARD,
            bypass_cache
        }]
    );
}

/// Takes the effects so far, and counts the leader lookups among them.
fn seeks(publishing: &mut Publishing) -> usize {
    let is_seek = |effect: &Effect| matches!(effect, Effect::FindLeader { .. });
    publishing.effects().filter(is_seek).count()
}

/// Returns a state with A as the leader, after sending it one draft per element of `keyed`.
fn sent_to_a(keyed: &[bool]) -> (Publishing, Vec<PublishRequest>) {
    let mut publishing = Publishing::default();
    for (id, keyed) in (1..).zip(keyed) {
        publishing.submit_unordered(ms(0), 7, SHARD, draft(id, "news", *keyed), ms(5_000));
    }
    assert_seeks(&mut publishing, false);
    publishing.leader(ms(0), SHARD, Some(redirect(Some(A), 1)));
    let sent = take_all(&mut publishing, ms(0), A);
    assert_eq!(sent.len(), keyed.len());
    (publishing, sent)
}

#[test]
fn a_redirect_sends_the_rest_of_the_run_again_in_order() {
    let (mut publishing, sent) = sent_to_a(&[false, false, false]);
    publishing.on_response(ms(1), placed(&sent[0], 1));
    publishing.on_response(ms(1), rerouted(&sent[1], Some(B), 2));
    let again = take_all(&mut publishing, ms(1), B);
    assert_eq!(ids(&again), [2, 3]);
    assert!(again.iter().all(|r| r.run == sent[0].run + 1));
    publishing.on_response(ms(2), rerouted(&sent[2], Some(B), 2));
    assert!(
        take_all(&mut publishing, ms(2), B).is_empty(),
        "its refusal was expected"
    );
    publishing.on_response(ms(3), placed(&again[0], 2));
    publishing.on_response(ms(3), placed(&again[1], 3));
    assert_eq!(outcomes(&mut publishing), [(1, "ok"), (2, "ok"), (3, "ok")]);
}

#[test]
fn a_new_run_waits_for_the_responses_of_the_old_one() {
    let (mut publishing, sent) = sent_to_a(&[false, false]);
    publishing.on_response(ms(1), rerouted(&sent[1], Some(B), 2));
    assert!(take_all(&mut publishing, ms(1), B).is_empty());
    publishing.on_response(ms(2), rerouted(&sent[0], Some(B), 2));
    assert_eq!(ids(&take_all(&mut publishing, ms(2), B)), [1, 2]);
}

#[test]
fn a_broken_link_sends_only_keyed_drafts_again() {
    let (mut publishing, _) = sent_to_a(&[true, false, true]);
    let fresh = publishing.submit_unordered(ms(1), 7, SHARD, draft(4, "news", false), ms(5_000));
    publishing.link_lost(ms(1), A);
    assert_eq!(outcomes(&mut publishing), [(2, "outcome_unknown")]);
    publishing.leader(ms(900), SHARD, Some(redirect(Some(B), 2)));
    let again = take_all(&mut publishing, ms(900), B);
    assert_eq!(ids(&again), [1, 3, fresh.0]);
    assert_eq!(
        again[0].draft.key_age_ms, 900,
        "the key grows old while it is held"
    );
    assert_eq!(again[2].draft.key_age_ms, 0);
}

#[test]
fn a_draft_that_may_have_been_proposed_never_fails_definitely() {
    let (mut publishing, _) = sent_to_a(&[true]);
    publishing.link_lost(ms(1), A);
    publishing.leader(ms(1), SHARD, Some(redirect(Some(B), 2)));
    let again = take_all(&mut publishing, ms(1), B);
    let refusal = Refusal::for_publish(Code::Overloaded, "full");
    let verdict = Verdict::Refused(refusal);
    publishing.on_response(
        ms(2),
        PublishReply {
            seq: again[0].seq,
            verdict,
        },
    );
    assert_eq!(outcomes(&mut publishing), [(1, "outcome_unknown")]);
}

#[test]
fn a_draft_that_overtook_an_earlier_one_on_a_lost_link_is_not_acked() {
    let (mut publishing, _) = sent_to_a(&[true, true, true]);
    // The first was refused and the others stored, but the link broke before the responses arrived.
    publishing.link_lost(ms(1), A);
    publishing.leader(ms(1), SHARD, Some(redirect(Some(B), 2)));
    let again = take_all(&mut publishing, ms(1), B);
    for (request, offset) in again.iter().zip([3, 1, 4]) {
        publishing.on_response(ms(2), placed(request, offset));
    }
    let ends = outcomes(&mut publishing);
    assert_eq!(ends, [(1, "ok"), (2, "outcome_unknown"), (3, "ok")]);
}

#[test]
fn the_outcome_at_the_deadline_depends_on_whether_the_draft_was_sent() {
    let (mut publishing, _) = sent_to_a(&[false]);
    publishing.submit_unordered(ms(0), 8, SHARD, draft(2, "news", false), ms(5_000));
    publishing.submit_unordered(ms(0), 8, ShardId(1), draft(3, "chat", false), ms(5_000));
    assert_eq!(
        publishing.next_wake(),
        Some(Publishing::LEADER_SILENCE_TIMEOUT)
    );
    publishing.tick(ms(5_000));
    let mut ends = outcomes(&mut publishing);
    ends.sort_unstable();
    assert_eq!(
        ends,
        [
            (1, "outcome_unknown"),
            (2, "deadline_exceeded"),
            (3, "no_quorum")
        ]
    );
    assert!(publishing.is_empty());
}

#[test]
fn a_redirect_loop_backs_off() {
    let (mut publishing, sent) = sent_to_a(&[false]);
    publishing.on_response(ms(1), rerouted(&sent[0], Some(B), 1));
    let again = take_all(&mut publishing, ms(1), B);
    publishing.on_response(ms(2), rerouted(&again[0], Some(A), 1));
    assert!(take_all(&mut publishing, ms(2), A).is_empty());
    assert_eq!(publishing.effects().count(), 0, "it backs off first");
    let wake = publishing.next_wake().unwrap();
    assert!(wake > ms(2) && wake < ms(50), "{wake:?}");
    publishing.tick(wake);
    assert_seeks(&mut publishing, true);
}

#[test]
fn a_silent_leader_is_left_for_one_of_a_newer_term() {
    let (mut publishing, _) = sent_to_a(&[true, false]);
    publishing.tick(ms(1_000));
    assert_seeks(&mut publishing, true);
    publishing.leader(ms(1_001), SHARD, Some(redirect(Some(A), 1)));
    assert!(
        take_all(&mut publishing, ms(1_001), A).is_empty(),
        "still the leader"
    );
    publishing.tick(ms(2_000));
    assert_eq!(publishing.effects().count(), 1);
    publishing.leader(ms(2_001), SHARD, Some(redirect(Some(B), 2)));
    assert_eq!(outcomes(&mut publishing), [(2, "outcome_unknown")]);
    assert_eq!(ids(&take_all(&mut publishing, ms(2_001), B)), [1]);
}

#[test]
fn a_leader_that_lets_short_deadlines_expire_is_looked_up_again() {
    let (mut publishing, sent) = sent_to_a(&[true]);
    publishing.on_response(ms(0), placed(&sent[0], 1));
    let mut now = ms(0);
    let requested = loop {
        publishing.submit_unordered(now, 7, SHARD, draft(1, "news", true), now + ms(300));
        assert_eq!(take_all(&mut publishing, now, A).len(), 1);
        now += ms(300);
        publishing.tick(now);
        if seeks(&mut publishing) > 0 {
            break now;
        }
        assert!(now < ms(3_000), "no lookup is needed");
    };
    assert!(
        requested >= Publishing::LEADER_SILENCE_TIMEOUT,
        "{requested:?}"
    );
    // Once the leader responds again, there is no lookup for the next second.
    publishing.submit_unordered(now, 7, SHARD, draft(2, "news", true), now + ms(300));
    let sent = take_all(&mut publishing, now, A);
    publishing.on_response(now, placed(&sent[0], 1));
    publishing.submit_unordered(now, 7, SHARD, draft(3, "news", true), now + ms(300));
    take_all(&mut publishing, now, A);
    publishing.tick(now + ms(299));
    assert_eq!(seeks(&mut publishing), 0);
}

#[test]
fn a_stale_leader_is_ignored_until_it_must_have_stepped_down() {
    let (mut publishing, sent) = sent_to_a(&[false, true]);
    publishing.on_response(ms(1), rerouted(&sent[0], Some(B), 2));
    publishing.on_response(ms(1), rerouted(&sent[1], Some(B), 2));
    assert_eq!(ids(&take_all(&mut publishing, ms(1), B)), [1, 2]);
    publishing.link_lost(ms(2), B);
    let mut now = ms(2);
    loop {
        for _ in 0..seeks(&mut publishing) {
            publishing.leader(now, SHARD, Some(redirect(Some(A), 1)));
        }
        if !take_all(&mut publishing, now, A).is_empty() {
            break;
        }
        now = publishing.next_wake().unwrap();
        publishing.tick(now);
    }
    assert!((ms(1_500)..ms(4_000)).contains(&now), "{now:?}");
}

#[test]
fn a_leader_learned_without_a_lookup_gets_the_unsent_drafts() {
    let (mut publishing, sent) = sent_to_a(&[false]);
    publishing.leader(ms(10), SHARD, Some(redirect(Some(B), 2)));
    publishing.submit_unordered(ms(10), 7, SHARD, draft(2, "news", false), ms(5_000));
    assert!(
        take_all(&mut publishing, ms(10), B).is_empty(),
        "A still has a response pending"
    );
    publishing.on_response(ms(11), placed(&sent[0], 1));
    assert_eq!(ids(&take_all(&mut publishing, ms(11), B)), [2]);
}

#[test]
fn the_end_of_a_stream_leaves_nothing_behind() {
    let (mut publishing, sent) = sent_to_a(&[false]);
    publishing.close(7);
    publishing.on_response(ms(1), placed(&sent[0], 1));
    assert!(publishing.is_empty());
    assert!(publishing.shards[&SHARD].lanes.is_empty());
    assert!(publishing.streams.is_empty() && publishing.sent.is_empty());
}

#[test]
fn shutdown_distinguishes_sent_from_unsent_drafts() {
    let (mut publishing, _) = sent_to_a(&[false]);
    publishing.submit_unordered(ms(0), 7, SHARD, draft(2, "news", false), ms(5_000));
    publishing.end();
    assert_eq!(
        outcomes(&mut publishing),
        [(1, "outcome_unknown"), (2, "draining")]
    );
}

#[test]
fn an_unresponsive_shard_leaves_link_capacity_for_others() {
    let mut publishing = Publishing::default();
    let (hung, well) = (SHARD, ShardId(1));
    let later = ms(60_000);
    let count = Publishing::WINDOW as u64 + 10;
    for stream in 0..count {
        publishing.submit_unordered(ms(0), stream, hung, draft(stream, "hung", true), later);
    }
    publishing.submit_unordered(ms(0), count, well, draft(count, "well", true), later);
    for shard in [hung, well] {
        publishing.leader(ms(0), shard, Some(redirect(Some(A), 1)));
    }
    publishing.tick(ms(0));
    let sent = take_all(&mut publishing, ms(0), A);
    let of = |shard| sent.iter().filter(|request| request.shard == shard).count();
    assert_eq!((of(hung), of(well)), (Publishing::WINDOW, 1));
    // Each response makes room for one more draft, until all are sent.
    for (offset, request) in (1..).zip(&sent[..10]) {
        publishing.on_response(ms(1), placed(request, offset));
        assert_eq!(take_all(&mut publishing, ms(1), A).len(), 1);
    }
    publishing.on_response(ms(1), placed(&sent[10], 11));
    assert!(take_all(&mut publishing, ms(1), A).is_empty());
}
