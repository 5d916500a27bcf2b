//! Tests of attachments that are detached while the leader still counts them, or are lost silently.

use super::*;

const HOME: ShardId = ShardId(0);

fn at(offset: u64) -> Position {
    Position::new(7, offset)
}

fn second(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Returns a leader's digest for these topics and the offsets up to which each was sent.
fn leader_digest(rows: &[(u64, u64)]) -> (u64, u64) {
    let mut all = Digest::default();
    rows.iter()
        .for_each(|(topic, offset)| all.add(*topic, at(*offset)));
    (all.count, all.sum)
}

/// Attaches topics 1 to `count`, each with its number as the ID, at position 7-10.
fn following(count: u64) -> AttachmentTracker<u64> {
    let mut following = AttachmentTracker::default();
    for topic in 1..=count {
        following.on_attach_request(AttachId(topic), HOME, topic, topic, second(0));
        assert_eq!(
            following.moved(AttachId(topic), at(10), second(0)),
            Some(topic)
        );
    }
    following
}

/// Delivers a digest. Returns true if the shard must attach again.
fn on_digest(following: &mut AttachmentTracker<u64>, rows: &[(u64, u64)], now: u64) -> bool {
    let (count, sum) = leader_digest(rows);
    following.digest(HOME, count, sum, second(now))
}

#[test]
fn a_digest_from_before_a_detach_arrived_is_no_error() {
    let mut edge = following(100);
    // Each second another topic is detached, which the leader has not seen yet.
    for gone in 1..=50 {
        assert_eq!(edge.detach_locally(AttachId(gone)), Some(gone));
        let counted: Vec<_> = (gone..=100).map(|topic| (topic, 10)).collect();
        assert!(!on_digest(&mut edge, &counted, gone));
    }
    assert_eq!(
        (edge.count(), edge.rows.len()),
        (50, 51),
        "the others are forgotten"
    );
}

#[test]
fn a_detached_topic_advances_until_the_leader_sees_the_detach() {
    let mut edge = following(3);
    edge.detach_locally(AttachId(1));
    edge.detach_locally(AttachId(2));
    assert_eq!(
        edge.moved(AttachId(2), at(11), second(1)),
        None,
        "it has no subscriber"
    );
    assert!(!on_digest(&mut edge, &[(2, 11), (3, 10)], 1));
    assert_eq!(edge.moved(AttachId(2), at(12), second(2)), None);
    assert!(!on_digest(&mut edge, &[(2, 12), (3, 10)], 2));
    // The leader ends it instead, so it is no longer counted.
    assert_eq!(edge.ended(AttachId(2)), None);
    assert!(!on_digest(&mut edge, &[(3, 10)], 3));
    assert!(!on_digest(&mut edge, &[(3, 10)], 4));
}

#[test]
fn a_topic_reattached_at_once_is_counted_once_or_twice() {
    let mut edge = following(2);
    edge.detach_locally(AttachId(1));
    edge.on_attach_request(AttachId(9), HOME, 1, 1, second(0));
    assert!(
        !on_digest(&mut edge, &[(1, 10), (2, 10)], 1),
        "only the old one is live there"
    );
    assert_eq!(edge.moved(AttachId(9), at(10), second(1)), Some(1));
    assert!(
        !on_digest(&mut edge, &[(1, 10), (2, 10)], 2),
        "only the new one is"
    );
    assert!(!on_digest(&mut edge, &[(1, 10), (2, 10)], 3));
    assert!(edge.has(AttachId(9)) && !edge.has(AttachId(1)));
}

#[test]
fn a_silently_lost_attachment_is_found_while_others_detach() {
    let mut edge = following(5);
    // A run of topic 5 was sent but never arrived.
    edge.detach_locally(AttachId(1));
    assert!(!on_digest(
        &mut edge,
        &[(1, 10), (2, 10), (3, 10), (4, 10), (5, 11)],
        1
    ));
    edge.detach_locally(AttachId(2));
    assert!(on_digest(
        &mut edge,
        &[(2, 10), (3, 10), (4, 10), (5, 11)],
        2
    ));
    assert_eq!(edge.of(HOME), [AttachId(3), AttachId(4), AttachId(5)]);
}

#[test]
fn an_occasional_wrong_digest_is_tolerated() {
    let mut edge = following(1);
    let (right, wrong) = ([(1, 10)], [(1, 11)]);
    assert!(!on_digest(&mut edge, &wrong, 1));
    assert!(!on_digest(&mut edge, &right, 2));
    assert!(!on_digest(&mut edge, &wrong, 3));
    assert!(on_digest(&mut edge, &wrong, 4));
    assert!(edge.silent(second(7)).is_empty());
    assert_eq!(edge.silent(second(8)), BTreeSet::from([HOME]));
}

#[test]
fn the_number_of_remembered_detaches_is_bounded() {
    let max_leaving = AttachmentTracker::<u64>::MAX_LEAVING as u64;
    let mut edge = following(max_leaving + 10);
    for gone in 1..=max_leaving + 10 {
        edge.detach_locally(AttachId(gone));
    }
    assert_eq!(edge.rows.len() as u64, max_leaving);
    assert!(edge.silent(second(3)).is_empty());
    assert_eq!(edge.rows.len() as u64, max_leaving);
    // The leader has no attachments of the shard left, so it sends no more digests.
    assert!(edge.silent(second(4)).is_empty());
    assert!(edge.rows.is_empty() && edge.shards.is_empty());
}

#[test]
fn missing_digests_and_late_responses_are_distinguished() {
    let mut edge = following(1);
    edge.on_attach_request(AttachId(2), ShardId(1), 2, 2, second(0));
    assert!(edge.silent(second(3)).is_empty());
    assert_eq!(edge.silent(second(4)), BTreeSet::from([HOME]));
    assert!(edge.late(second(5)).is_empty());
    assert_eq!(edge.late(second(6)), [AttachId(2)]);
}

#[test]
fn an_attachment_without_any_message_is_renewed_after_an_hour() {
    let mut edge = following(1);
    edge.on_attach_request(AttachId(2), HOME, 2, 2, second(0));
    edge.moved(AttachId(2), at(0), second(0));
    assert!(edge.late(second(3_600)).is_empty());
    assert_eq!(edge.late(second(3_601)), [AttachId(2)]);
}
