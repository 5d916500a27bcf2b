use super::*;
use crate::manifest::Hex;

fn cluster(name: Option<&str>, id: u128, held_at: u64) -> Cluster {
    Cluster {
        id: Hex(id),
        held_at,
        repairs: 0,
        name: name.map(str::to_owned),
    }
}

/// Returns whether `create` and `resume` get the repository. An operator always does.
fn admits(owner: &Owner, other: &Cluster, active_ms: u64) -> [bool; 2] {
    assert_eq!(owner.objection(other, Claim::Explicit, active_ms), None);
    [Claim::Create, Claim::Resume].map(|claim| owner.objection(other, claim, active_ms).is_none())
}

#[test]
fn only_a_later_cluster_of_the_same_name_succeeds_the_owner() {
    let owner = Owner::first(cluster(Some("prod"), 1, 5));
    for (name, id, held_at, is_admitted) in [
        ("prod", 1, 5, true),
        ("prod", 2, 6, true),
        ("prod", 1, 6, true),
        ("prod", 2, 5, false),
        ("prod", 1, 0, false),
        ("staging", 2, 6, false),
    ] {
        let other = cluster(Some(name), id, held_at);
        assert_eq!(admits(&owner, &other, 0), [is_admitted; 2], "{other:?}");
    }
}

#[test]
fn an_owner_that_has_outlived_the_restore_yields_only_to_a_resume() {
    let owner = Owner::first(cluster(Some("prod"), 1, 0));
    assert_eq!(
        admits(&owner, &cluster(Some("prod"), 2, 6), u64::MAX),
        [false, true]
    );
}

#[test]
fn an_owner_without_a_name_yields_only_to_a_snapshot() {
    let owner = Owner::first(cluster(None, 1, 0));
    assert_eq!(
        admits(&owner, &cluster(Some("any"), 2, 6), 0),
        [true, false]
    );
}

#[test]
fn a_repository_that_was_taken_back_stays_so() {
    let copy = Owner::first(cluster(Some("prod"), 2, 6));
    let owner = Owner::new(cluster(Some("prod"), 1, 0), Some(&copy), Claim::Explicit);
    assert_eq!(admits(&owner, &copy.cluster, 0), [false; 2]);
}

#[test]
fn a_former_owner_returns_if_its_name_shows_that_a_copy_has_taken_over() {
    let (unnamed, original) = (
        Owner::first(cluster(None, 1, 0)),
        cluster(Some("prod"), 1, 0),
    );
    for (name, claim, returns) in [
        ("staging", Claim::Create, true),
        ("staging", Claim::Explicit, false),
        ("prod", Claim::Create, false),
    ] {
        let owner = Owner::new(cluster(Some(name), 2, 6), Some(&unnamed), claim);
        assert_eq!(admits(&owner, &original, 0), [returns; 2], "{owner:?}");
    }
}

#[test]
fn the_nodes_that_a_repair_gave_up_are_refused() {
    let before = cluster(Some("prod"), 1, 0);
    let after = Cluster {
        repairs: 1,
        ..before.clone()
    };
    assert_eq!(admits(&Owner::first(before.clone()), &after, 0), [true; 2]);
    assert_eq!(admits(&Owner::first(after), &before, 0), [false; 2]);
}
