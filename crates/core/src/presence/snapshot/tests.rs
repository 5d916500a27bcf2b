use std::ops::Range;

use super::*;

fn members(ids: Range<u64>) -> Vec<Member> {
    ids.map(|id| Member {
        id: id.to_string().parse().unwrap(),
        data: None,
    })
    .collect()
}

fn list(ids: Range<u64>) -> MemberList {
    let counts = Some(Counts {
        count: ids.end - ids.start,
        guests: 0,
    });
    MemberList {
        counts,
        members: members(ids),
        ..MemberList::default()
    }
}

#[test]
fn a_member_leaves_only_after_a_new_leader_has_settled() {
    let before = Snapshot::default().after(list(0..3));
    let settling = before.after(MemberList {
        counts: None,
        ..list(2..4)
    });
    assert_eq!(settling.changes_since(&before), (members(3..4), vec![]));
    let settled = settling.after(list(1..4));
    assert_eq!(settled.changes_since(&settling), (vec![], members(0..1)));
}

#[test]
fn the_first_list_has_the_subscriber_exactly_once() {
    let own = members(2..3);
    for listed in [0..2, 0..3] {
        let snapshot = Snapshot::default().after(list(listed));
        assert_eq!(snapshot.first_list(own.first()), (members(0..3), 3));
    }
}

#[test]
fn a_large_topic_has_a_sampled_list_and_exact_changes() {
    let before = Snapshot::default().after(list(0..1_000));
    let large = before.after(list(1..1_002));
    assert_eq!(large.first_list(None), (members(1..101), 1_001));
    assert_eq!(
        large.changes_since(&before),
        (members(1_000..1_002), members(0..1))
    );
    assert!(large.may_be_sampled());
}

#[test]
fn a_truncated_list_causes_no_false_changes() {
    let before = Snapshot::default().after(list(0..3));
    let truncated = before.after(MemberList {
        more: true,
        ..list(5..8)
    });
    assert_eq!(truncated.changes_since(&before), (vec![], vec![]));
    let complete = truncated.after(list(1..9));
    assert_eq!(complete.changes_since(&truncated), (vec![], members(0..1)));
}
