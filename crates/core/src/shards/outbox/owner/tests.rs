use super::Occasion::{Resume, Routine, TakeOver};
use super::*;

/// Returns the view of a cluster that descends from cluster 1.
fn cluster(id: u128, held_at: u64) -> View {
    View {
        cluster: ClusterId(id),
        lineage: Some(ClusterId(1)),
        level: OUTBOX_OWNER,
        held_at,
        ..View::empty()
    }
}

fn claim(
    tables: &mut Tables,
    name: &str,
    view: &View,
    occasion: Occasion,
) -> Result<(), Exclusion> {
    let claimant = Claimant {
        name,
        view,
        is_disposable: name == "dev",
        was_asked: false,
        wall_ms: 0,
    };
    for _ in 0..3 {
        *tables = match claimant.decide(tables, occasion) {
            Decision::Publish => return Ok(()),
            Decision::Stop(exclusion) => return Err(exclusion),
            Decision::Guard => Tables::Unowned,
            Decision::Record(owner) => Tables::Owned(owner),
        };
    }
    panic!("the claim does not settle");
}

fn owned_by(view: &View) -> Tables {
    let mut tables = Tables::Unowned;
    claim(&mut tables, "shop", view, Routine).unwrap();
    tables
}

#[test]
fn a_restore_a_cold_copy_and_a_repair_supersede_the_original() {
    let original = cluster(1, 0);
    let repaired = View {
        next_replica: 1 << 32,
        ..cluster(1, 0)
    };
    for next in [cluster(2, 10), cluster(1, 10), repaired] {
        let older = &mut Tables::Unguarded;
        claim(older, "shop", &next, Routine).unwrap();
        claim(older, "shop", &original, Routine).unwrap_err();
        let tables = &mut owned_by(&original);
        claim(tables, "shop", &next, Routine).unwrap();
        assert!(
            claim(tables, "shop", &original, Routine)
                .unwrap_err()
                .is_superseded
        );
    }
}

#[test]
fn of_two_restores_the_one_that_is_resumed_last_keeps_the_tables() {
    let (earlier, later) = (cluster(2, 10), cluster(3, 20));
    let tables = &mut owned_by(&later);
    claim(tables, "shop", &earlier, Routine).unwrap_err();
    claim(tables, "shop", &earlier, Resume).unwrap();
    claim(tables, "shop", &later, Routine).unwrap_err();
}

#[test]
fn a_copy_with_another_name_must_take_over_explicitly() {
    let copy = View {
        copy_of: Some("shop".to_owned()),
        ..cluster(2, 10)
    };
    for tables in &mut [Tables::Unguarded, owned_by(&cluster(1, 0))] {
        claim(tables, "staging", &copy, Resume).unwrap_err();
        claim(tables, "staging", &copy, Routine).unwrap_err();
        claim(tables, "staging", &copy, TakeOver).unwrap();
        claim(tables, "staging", &copy, Routine).unwrap();
    }
    claim(&mut Tables::Unowned, "staging", &copy, Resume).unwrap();
}

#[test]
fn an_unrelated_cluster_is_refused_but_keeps_its_hooks() {
    let other = View {
        lineage: None,
        ..cluster(2, 10)
    };
    let refused = claim(&mut owned_by(&cluster(1, 0)), "shop", &other, Routine);
    assert!(!refused.unwrap_err().is_superseded);
}

#[test]
fn older_tables_and_those_of_a_disposable_cluster_stay_as_they_are() {
    for (before, name) in [(Tables::Unguarded, "shop"), (Tables::Unowned, "dev")] {
        let mut tables = before.clone();
        claim(&mut tables, name, &cluster(1, 0), Routine).unwrap();
        assert_eq!(tables, before);
    }
}

#[test]
fn older_releases_are_admitted_until_an_upgrade_or_a_decision() {
    let older = View {
        level: OUTBOX_OWNER - 1,
        ..cluster(1, 0)
    };
    let refuses = |tables: &Tables| matches!(tables, Tables::Owned(owner) if owner.refuses_unnamed);
    for (view, occasion) in [(&cluster(1, 0), Routine), (&older, TakeOver)] {
        let tables = &mut owned_by(&older);
        assert!(!refuses(tables));
        claim(tables, "shop", view, occasion).unwrap();
        assert!(refuses(tables));
    }
}
