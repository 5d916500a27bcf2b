use super::*;
use crate::testing::{
    add_node_in, bootstrap, cluster, cluster_at, done, refused, set_zone, started,
};
use crate::view::Command;

#[test]
fn a_node_sets_changes_and_clears_its_zone() {
    let mut view = cluster(3, 1);
    for zone in [Some("a"), Some("b"), None] {
        let version = view.version + 1;
        assert_eq!(done(&mut view, &set_zone(2, zone)), version);
        assert_eq!(done(&mut view, &set_zone(2, zone)), version, "repeated");
        assert_eq!(view.nodes[&NodeId(2)].zone.as_deref(), zone);
    }
    for bad in [String::new(), "z".repeat(MAX_NAME + 1)] {
        for command in [set_zone(2, Some(&bad)), add_node_in("n4", Some(&bad))] {
            assert_eq!(refused(&mut view, &command), Refusal::BadNode);
        }
    }
    done(&mut view, &started(2, 2));
    let stale = refused(&mut view, &set_zone(2, Some("a")));
    assert!(matches!(stale, Refusal::OldGeneration { .. }), "{stale:?}");
}

#[test]
fn no_zone_is_stored_below_its_feature_level() {
    let (needs, level) = (level::ZONES, level::ZONES - 1);
    let mut view = cluster_at(level, 3, 1);
    for command in [set_zone(1, Some("a")), add_node_in("n4", Some("a"))] {
        let refusal = refused(&mut view, &command);
        assert_eq!(refusal, Refusal::LevelBelow { needs, level });
    }
    let mut new = bootstrap(1, 1);
    (new.level, new.nodes[0].zone) = (level, Some("a".to_owned()));
    let refusal = refused(&mut View::empty(), &Command::Bootstrap(new));
    assert_eq!(refusal, Refusal::BadBootstrap);
}
