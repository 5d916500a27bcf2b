use super::super::tests::failing_reader;
use super::*;

fn here(members: &Members) -> Vec<u64> {
    let mut here = Vec::new();
    for list in 0..members.lists() {
        here.extend(members.list(list).iter().filter_map(|m| Some(m.reach()?.0)));
    }
    here.sort_unstable();
    here
}

#[test]
fn a_removed_subscriber_is_not_notified_and_its_slot_is_freed() {
    let mut members = Members::default();
    let reader = failing_reader();
    let places: Vec<MemberKey> = (0..100)
        .map(|sub| members.join(sub, Arc::downgrade(&reader), 4))
        .collect();
    for sub in (0..100).filter(|sub| sub % 3 != 0) {
        members.leave(places[sub]);
        members.leave(places[sub]);
    }
    let kept: Vec<u64> = (0..100).filter(|sub| sub % 3 == 0).collect();
    assert_eq!(here(&members), kept);
    assert!(members.list(0).len() < 2 * kept.len());
    let late = members.join(100, Arc::downgrade(&reader), 4);
    for sub in kept {
        members.leave(places[usize::try_from(sub).unwrap()]);
    }
    assert_eq!(here(&members), [100]);
    members.leave(late);
    assert_eq!(members.lists(), 0);
}

#[test]
fn large_audiences_use_all_workers_and_small_ones_use_one() {
    let mut members = Members::default();
    let reader = failing_reader();
    let crowd = 10 * SPLIT_AT as u64;
    let mut places = Vec::new();
    for sub in 0..crowd {
        let few = sub <= SPLIT_AT as u64;
        assert!(members.lists() <= 1 || !few, "{sub} need one worker");
        places.push(members.join(sub, Arc::downgrade(&reader), 4));
    }
    let shares = [0, 1, 2, 3].map(|list| members.list(list).len());
    assert!(
        shares.iter().all(|share| *share >= 2 * SPLIT_AT),
        "{shares:?}"
    );
    assert_eq!(here(&members), (0..crowd).collect::<Vec<_>>());
    places.into_iter().for_each(|place| members.leave(place));
    assert_eq!(members.lists(), 0);
}
