use super::*;
use crate::testing::{done, finish_moves, place_on, running_cluster, set_zones};

fn place(view: &mut View, shard: u32, nodes: &[u64]) {
    let command = place_on(view, shard, nodes);
    done(view, &command);
}

#[test]
fn a_zone_is_listed_with_the_groups_that_would_stop_with_it() {
    let mut view = running_cluster(5, 2);
    place(&mut view, 0, &[1, 3, 4]);
    place(&mut view, 1, &[1, 2, 3]);
    finish_moves(&mut view);
    assert_eq!((all(&view, &[]), exposed_shards(&view)), (vec![], 0));

    set_zones(&mut view, &["a", "a", "b"]);
    let a = Zone {
        name: "a".to_owned(),
        nodes: vec![NodeId(1), NodeId(2)],
        majority_of_shards: vec![ShardId(1)],
        majority_of_metadata: true,
    };
    let b = Zone {
        name: "b".to_owned(),
        nodes: vec![NodeId(3)],
        majority_of_shards: Vec::new(),
        majority_of_metadata: false,
    };
    assert_eq!(all(&view, &[1, 2, 3].map(NodeId)), [a, b]);
    assert_eq!(exposed_shards(&view), 1);
    assert!(!all(&view, &[])[0].majority_of_metadata, "as planned");
}

#[test]
fn a_moving_shard_is_exposed_until_its_old_replica_has_left() {
    let mut view = running_cluster(4, 1);
    set_zones(&mut view, &["a", "a", "b", "c"]);
    place(&mut view, 0, &[1, 2, 3]);
    finish_moves(&mut view);
    place(&mut view, 0, &[1, 4, 3]);
    assert_eq!(exposed_shards(&view), 1);
    finish_moves(&mut view);
    assert_eq!(exposed_shards(&view), 0);
    place(&mut view, 0, &[2, 4, 3]);
    assert_eq!(exposed_shards(&view), 0, "it moves within a zone");
}
