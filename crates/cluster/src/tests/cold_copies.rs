//! Tests starts from cold copies: the one hold that they lead to, and the directories that must not
//! be among them.

use fanfare_core::id::ShardId;
use fanfare_core::level::HOLD;
use fanfare_core::view::Command;
use fanfare_host::Disk as _;
use futures_util::future::join_all;

use super::THREE;
use super::world::{
    Node, Nodes, World, apply, path, refused_at_startup, stop_all, until, until_started, wait_until,
};
use crate::cold_copy;
use crate::{AdoptCopyError, StartError, adopt_copy, hint};

/// Creates a cluster of three nodes, and stops it.
async fn stopped(seed: u64) -> World {
    let (world, nodes) = World::three(seed, 1).await;
    stop_all(nodes).await;
    world
}

async fn join(world: &World, names: &[&str]) -> Nodes {
    let nodes: Vec<Node> = names.iter().map(|name| world.boot(name)).collect();
    let handles = join_all(nodes.iter().map(Node::join)).await;
    nodes.into_iter().zip(handles).collect()
}

/// Starts and stops all nodes a second time, and then takes these back to before that.
async fn roll_back(world: &World, names: &[&str]) {
    for name in names {
        world.copy(name, format!("{name}.copy"));
    }
    let nodes = join(world, &THREE).await;
    for (_, handle) in &nodes {
        until_started(handle, 2).await;
    }
    stop_all(nodes).await;
    for name in names {
        world.copy(format!("{name}.copy"), name);
    }
}

fn adopt(world: &World, names: &[&str]) {
    for name in names {
        assert_eq!(adopt_copy(&world.disk, &path(name)).unwrap().name, *name);
    }
}

async fn until_no_marker(world: &World, name: &str) {
    let (dir, marker) = (path(name), cold_copy::path(&path(name)));
    wait_until(|| !world.disk.list(&dir).unwrap().contains(&marker)).await;
}

#[tokio::test(start_paused = true)]
async fn all_copies_lead_to_one_hold_and_later_copies_to_another() {
    let world = stopped(90).await;
    roll_back(&world, &THREE).await;
    adopt(&world, &THREE);
    let mut nodes = join(&world, &["n1", "n2"]).await;
    let first = nodes[0].1.view().borrow().clone();
    assert!(first.is_held(), "a copy is registered before its hold");
    let (shard, seconds) = (ShardId(0), first.held_at);
    apply(&nodes[0].1, &Command::ShardRestored { shard, seconds }).await;
    apply(&nodes[0].1, &Command::Resume).await;

    nodes.extend(join(&world, &["n3"]).await);
    let late = nodes[2].1.view().borrow().clone();
    assert_eq!((late.is_held(), late.held_at), (false, first.held_at));
    for name in THREE {
        until_no_marker(&world, name).await;
    }

    stop_all(nodes).await;
    adopt(&world, &THREE);
    for (_, handle) in join(&world, &THREE).await {
        let view = handle.view().borrow().clone();
        assert!(view.is_held() && view.held_at > first.held_at);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_without_a_majority_awaits_its_hold_and_a_forgotten_one_learns_of_it() {
    let world = stopped(91).await;
    adopt(&world, &["n1"]);
    let adopted = world.boot("n1");
    let handle = adopted.start().await.unwrap();
    assert!(handle.awaits_hold() && handle.min_held_at() > 0);
    let forgotten = join(&world, &["n2"]).await;
    until(&forgotten[0].1, |view| view.is_held()).await;
    wait_until(|| !handle.awaits_hold()).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_is_older_than_the_others_is_refused() {
    let world = stopped(92).await;
    roll_back(&world, &["n1"]).await;
    adopt(&world, &["n1"]);
    let nodes = join(&world, &["n2", "n3"]).await;
    let why = refused_at_startup(world.boot("n1")).await;
    assert!(matches!(why, StartError::CopiesDiffer { .. }), "{why:?}");
    assert!(!nodes[0].1.view().borrow().is_held());
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_is_newer_than_the_copies_is_refused_even_if_it_is_adopted() {
    let world = stopped(93).await;
    roll_back(&world, &["n1", "n2"]).await;
    adopt(&world, &["n1", "n2"]);
    let _nodes = join(&world, &["n1", "n2"]).await;
    for _ in 0..2 {
        let why = refused_at_startup(world.boot("n3")).await;
        assert!(matches!(why, StartError::NewerThanCopies { .. }), "{why:?}");
        adopt(&world, &["n3"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_does_not_start_with_a_corrupt_marker() {
    let world = stopped(94).await;
    adopt(&world, &["n1"]);
    let marker = cold_copy::path(&path("n1"));
    let mut bytes = world.read(&marker);
    bytes[16] ^= 1;
    world.write(&marker, &bytes);
    let why = refused_at_startup(world.boot("n1")).await;
    assert!(matches!(why, StartError::ColdCopy { .. }), "{why:?}");
}

#[tokio::test(start_paused = true)]
async fn only_a_complete_copy_of_a_cluster_that_can_be_held_is_adopted() {
    let mut world = World::of(&THREE, 95);
    world.level = HOLD - 1;
    stop_all(world.bootstrap_cluster(1).await).await;
    world.remove(hint::path(&path("n2")));
    let why = |name: &str| adopt_copy(&world.disk, &path(name)).unwrap_err();
    assert!(matches!(why("n1"), AdoptCopyError::LevelBelow { .. }));
    assert!(matches!(why("n2"), AdoptCopyError::NoHint { .. }));
    assert!(matches!(why("n9"), AdoptCopyError::NoData { .. }));
}
