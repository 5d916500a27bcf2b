//! Tests two clusters with different names, and addresses that lead from one to the other.

use super::THREE;
use super::world::{World, path, refused, stop, until};
use crate::{Admission, InitError, StartError, check_data};

/// Asserts that the error names both clusters.
fn assert_wrong_cluster(why: &StartError) {
    let other = matches!(why, StartError::OtherCluster { found, name, .. }
        if (found.as_str(), name.as_str()) == ("prod", "staging"));
    assert!(other, "{why:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_seeds_point_to_another_cluster_does_not_join_it() {
    let mut world = World::of(&THREE, 80).admitting(Admission::Open);
    world.cluster = "prod";
    let nodes = world.bootstrap_cluster(1).await;
    world.cluster = "staging";
    assert_wrong_cluster(&refused(world.boot("n4")).await);
    // A node is also refused if its name exists in the other cluster.
    assert_wrong_cluster(&refused(world.twin_of("n2")).await);
    assert_eq!(nodes[0].1.view().borrow().nodes.len(), 3);
    world.cluster = "prod";
    world.boot("n4").join().await;
}

#[tokio::test(start_paused = true)]
async fn the_cluster_name_comes_from_other_members_if_the_seed_has_none() {
    let mut world = World::of(&THREE, 81).admitting(Admission::Open);
    world.cluster = "prod";
    let mut nodes = world.bootstrap_cluster(1).await;
    stop(&mut nodes, "n1").await;
    // Older releases report no cluster name.
    world.cluster = "";
    let _old = world.boot("n1").join().await;
    world.seeds = Some(vec!["n1"]);
    world.cluster = "staging";
    assert_wrong_cluster(&refused(world.boot("n4")).await);
    world.cluster = "prod";
    world.boot("n5").join().await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_whose_members_report_no_name_still_admits_nodes() {
    let mut world = World::of(&THREE, 82).admitting(Admission::Open);
    let nodes = world.bootstrap_cluster(1).await;
    world.cluster = "prod";
    world.boot("n4").join().await;
    until(&nodes[0].1, |view| view.node_named("n4").is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn data_is_not_served_under_another_clusters_name() {
    let mut world = World::of(&[], 83);
    world.cluster = "prod";
    let node = world.boot("solo");
    let (handle, made) = tokio::join!(node.start(), node.init(1));
    made.unwrap();
    node.kill(Some(handle.unwrap())).await;
    world.cluster = "staging";
    // An operator can run this check before stopping the node.
    let dir = path("solo");
    let check = |dir, cluster| check_data(&world.disk, dir, cluster, "solo");
    assert!(matches!(
        check(&dir, "staging"),
        Err(StartError::OtherName { .. })
    ));
    assert!(check(&dir, "prod").is_ok());
    assert!(check(&dir.join("none"), "staging").is_ok());
    let why = refused(world.boot("solo")).await;
    assert!(
        matches!(&why, StartError::OtherName { found, name, .. } if (found.as_str(), name.as_str()) == ("prod", "staging")),
        "{why:?}"
    );
    world.cluster = "prod";
    world.boot("solo").join().await;
}

#[tokio::test(start_paused = true)]
async fn nodes_with_different_cluster_names_do_not_form_a_cluster() {
    let mut world = World::of(&["n1", "n2"], 84);
    world.cluster = "prod";
    let one = world.boot("n1");
    world.cluster = "staging";
    let two = world.boot("n2");
    let making = async {
        let refused = one.init(1).await;
        one.stop();
        two.stop();
        refused
    };
    let (_, _, made) = tokio::join!(one.cluster.start(), two.cluster.start(), making);
    assert!(
        matches!(&made, Err(InitError::OtherCluster { found, .. }) if found == "staging"),
        "{made:?}"
    );
}
