use super::Rows::{Blocking, Damaged, Sound, Unknown};
use super::*;

fn others(first: Rows, second: Rows) -> [(ReplicaId, Rows); 2] {
    [(ReplicaId(1), first), (ReplicaId(2), second)]
}

#[test]
fn leadership_goes_only_to_a_replica_with_better_rows() {
    assert_eq!(
        successor(Blocking, &others(Damaged, Sound)),
        Some(ReplicaId(2))
    );
    assert_eq!(
        successor(Blocking, &others(Damaged, Unknown)),
        Some(ReplicaId(1))
    );
    assert_eq!(successor(Damaged, &others(Damaged, Blocking)), None);
}

#[test]
fn the_sound_replicas_take_turns_as_the_source() {
    let sources = [0, 1, 2].map(|attempts| source(&others(Sound, Sound), attempts));
    assert_eq!(sources, [1, 2, 1].map(|id| Some(ReplicaId(id))));
    assert_eq!(source(&others(Damaged, Sound), 0), Some(ReplicaId(2)));
    assert_eq!(source(&others(Damaged, Unknown), 0), None);
}

#[test]
fn a_replica_keeps_appending_while_it_can_hope_for_a_sound_copy() {
    assert!(!refuses_appends(&others(Sound, Blocking), true));
    assert!(!refuses_appends(&others(Sound, Sound), false));
    assert!(refuses_appends(&others(Sound, Sound), true));
    assert!(!refuses_appends(&others(Damaged, Unknown), false));
    assert!(refuses_appends(&others(Damaged, Unknown), true));
    assert!(refuses_appends(&others(Damaged, Blocking), false));
}
