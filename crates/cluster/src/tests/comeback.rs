//! Tests which restarted nodes are accepted and which are refused.

use std::collections::BTreeMap;

use super::net::Cut;
use super::world::{
    Node, World, apply, path, ready, refused_at_startup, stop, stop_all, until, until_row,
    until_started, wait_until,
};
use super::{THREE, policy};
use crate::{ClusterHandle, StartError, check_data};
use fanfare_consensus::loopback::LATENCY;
use fanfare_core::id::{Generation, NodeId};
use fanfare_core::name::TopicPattern;
use fanfare_core::rule::RuleLayer;
use fanfare_core::view::{Command, NodeState, StoreState};
use fanfare_host::{Disk as _, Open};

#[tokio::test(start_paused = true)]
async fn a_restarted_node_comes_back_with_the_next_generation() {
    let (world, mut nodes) = World::three(6, 2).await;
    let id = stop(&mut nodes, "n2").await.node;
    let again = world.boot("n2");
    let handle = again.join().await;
    assert_eq!(
        (handle.identity().node, handle.identity().generation),
        (id, Generation(2))
    );
    for (_, other) in &nodes {
        until(other, |view| view.nodes[&id].generation == Generation(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_recovers_after_a_full_stop() {
    let (world, nodes) = World::three(7, 2).await;
    apply(&nodes[2].1, &policy(77)).await;
    stop_all(nodes).await;
    let nodes = THREE.map(|name| world.boot(name));
    let handles = futures_util::future::join_all(nodes.iter().map(|node| node.join())).await;
    for handle in &handles {
        let view = until_started(handle, 2);
        assert_eq!(view.await.rules.max_topics, 77);
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_with_new_addresses_find_each_other_through_one_valid_seed() {
    let mut world = World::of(&THREE, 81);
    stop_all(world.bootstrap_cluster(1).await).await;
    world.seeds = Some(vec!["n2"]);
    let first = world.boot_moved("n1", "m1:7070");
    let second = world.boot("n2");
    let (one, two) = tokio::join!(first.join(), second.join());
    // Neither its seeds nor its saved view have the leader's new address.
    let third = world.boot_moved("n3", "m3:7070");
    let three = third.join().await;
    for handle in [&one, &two, &three] {
        until_started(handle, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_reports_the_peers_it_cannot_reach() {
    let world = World::of(&THREE, 75);
    stop_all(world.bootstrap_cluster(1).await).await;
    let first = world.boot("n1");
    let handle = first.start().await.unwrap();
    let waits = || first.cluster.waits_for();
    wait_until(|| waits() == "cannot reach n2:7070, n3:7070").await;
    let second = world.boot("n2");
    second.join().await;
    ready(&handle).await.unwrap();
    wait_until(|| waits() == "cannot reach n3:7070").await;
}

#[tokio::test(start_paused = true)]
async fn a_node_reports_that_its_advertised_address_is_wrong() {
    let (world, mut nodes) = World::three(78, 1).await;
    stop(&mut nodes, "n3").await;
    // It can reach the others, but nothing or another node listens at its advertised address.
    for (advertised, expected) in [
        ("n9:7070", "nobody answers at n9:7070, "),
        ("n2:7070", "another node, n2, responds at n2:7070, "),
    ] {
        let again = world.boot_advertising("n3", advertised);
        let handle = again.start().await.unwrap();
        let warning = || again.cluster.address_warning().unwrap_or_default();
        wait_until(|| warning().starts_with(expected)).await;
        assert!(warning().contains("`peer.advertise`"), "{}", warning());
        assert_eq!(again.cluster.waits_for(), "", "it reaches all of them");
        again.kill(Some(handle)).await;
    }
    for (node, _) in &nodes {
        assert_eq!(node.cluster.address_warning(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn every_node_detects_a_skewed_clock() {
    const DAY: u64 = 86_400_000;
    let mut world = World::of(&THREE, 77);
    world.ahead.insert("n3", 3 * DAY);
    let nodes = world.bootstrap_cluster(1).await;
    let off = nodes[2].1.identity().node;
    let about = |ms: i64, days: u64| ms.abs_diff(i64::try_from(days * DAY).unwrap()) < DAY;
    for (_, handle) in &nodes {
        let right = |clocks: &BTreeMap<NodeId, i64>| {
            let mut clocks = clocks.iter();
            clocks.all(|(node, ms)| about(*ms, if *node == off { 3 } else { 0 }))
        };
        wait_until(|| handle.clocks().len() == 3 && right(&handle.clocks())).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_reports_that_its_cluster_is_not_initialized() {
    let world = World::of(&THREE, 76);
    let nodes = THREE.map(|name| world.boot(name));
    let starting = futures_util::future::join_all(nodes.iter().map(Node::start));
    let made = async {
        wait_until(|| nodes.iter().all(|node| node.cluster.has_no_cluster())).await;
        nodes[0].init(1).await.unwrap();
    };
    tokio::join!(starting, made);
    assert!(nodes.iter().all(|node| !node.cluster.has_no_cluster()));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lost_its_data_does_not_suggest_init() {
    let (world, mut nodes) = World::three(81, 1).await;
    stop(&mut nodes, "n2").await;
    world.remove("n2");
    world.net.cut("n2", Cut::All);
    // Block Raft traffic, so that its data loss cannot be recorded.
    for name in ["n1", "n3"] {
        world.net.cut(name, Cut::Groups);
    }
    let again = world.boot("n2");
    let reconnecting = async {
        wait_until(|| again.cluster.has_no_cluster()).await;
        world.net.cut("n2", Cut::Nothing);
        wait_until(|| !again.cluster.has_no_cluster()).await;
        again.stop();
    };
    let (ended, ()) = tokio::join!(again.start(), reconnecting);
    assert!(matches!(ended, Err(StartError::Stopped)));
    again.kill(None).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_wiped_disk_is_refused_at_startup() {
    let (world, mut nodes) = World::three(8, 2).await;
    let id = stop(&mut nodes, "n2").await.node;
    world.remove("n2");
    for attempt in ["recorded", "known"] {
        let why = refused_at_startup(world.boot("n2")).await;
        let lost = matches!(why, StartError::DataLoss { node, .. } if node == id);
        assert!(lost, "{attempt}: {why:?}");
    }
    for (_, other) in &nodes {
        until(other, |view| view.nodes[&id].store == StoreState::DataLoss).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lost_only_its_log_is_refused_at_startup() {
    let (world, mut nodes) = World::three(9, 2).await;
    let id = stop(&mut nodes, "n3").await.node;
    world.remove("n3/store");
    let why = refused_at_startup(world.boot("n3")).await;
    assert!(matches!(why, StartError::LogLost { .. }), "{why:?}");
    until_row(&nodes[0].1, id, |row| row.store == StoreState::DataLoss).await;
}

#[tokio::test(start_paused = true)]
async fn a_log_without_its_marker_is_not_touched() {
    let (world, mut nodes) = World::three(10, 1).await;
    stop(&mut nodes, "n1").await;
    for entry in world.disk.list(&path("n1")).unwrap() {
        if !entry.ends_with("store") {
            world.remove(entry);
        }
    }
    let why = refused_at_startup(world.boot("n1")).await;
    assert!(matches!(why, StartError::MarkerLost { .. }), "{why:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_with_the_disk_of_another_node_does_not_start() {
    let (world, mut nodes) = World::three(11, 2).await;
    stop_all(nodes.split_off(1)).await;
    // An operator can run this check before starting the node.
    let check = |name| check_data(&world.disk, &path("n3"), "", name);
    assert!(
        matches!(check("n2"), Err(StartError::AnotherNode { found, .. }) if found == "n3"),
        "the disk of n3 was accepted for n2"
    );
    check("n3").unwrap();
    let why = refused_at_startup(world.boot_on("n2", "n3")).await;
    let StartError::AnotherNode { name, found, .. } = why else {
        panic!("{why:?}")
    };
    assert_eq!([name, found], ["n2", "n3"]);
    // The correct disks still work, because nothing was recorded or changed.
    let (n2, n3) = (world.boot("n2"), world.boot("n3"));
    let (second, _third) = tokio::join!(n2.join(), n3.join());
    assert_eq!(second.identity().generation, Generation(2));
}

#[tokio::test(start_paused = true)]
async fn a_second_node_with_the_name_of_a_live_one_is_refused_without_harm() {
    let world = World::of(&["n1", "n2"], 12);
    let nodes = world.bootstrap_cluster(1).await;
    // This node uses the name n2 at another address, while the real n2 is alive.
    let twin = world.twin_of("n2");
    let refused = twin.start().await;
    let Err(StartError::NameInUse { node, .. }) = refused else {
        panic!("{:?}", refused.err())
    };
    assert_eq!(node, nodes[1].1.identity().node);
    let view = nodes[0].1.view().borrow().clone();
    for node in view.nodes.values() {
        assert_eq!(node.store, StoreState::ReadWrite);
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_is_seen_by_all_and_ends_with_the_next_start() {
    let (world, mut nodes) = World::three(17, 1).await;
    let (node, handle) = nodes.remove(0);
    let id: NodeId = handle.identity().node;
    handle.drain().await.unwrap();
    until_row(&nodes[0].1, id, |row| row.state == NodeState::Draining).await;
    node.kill(Some(handle)).await;
    let _again = world.boot("n1").join().await;
    until_row(&nodes[0].1, id, |row| row.state == NodeState::Active).await;
}

#[tokio::test(start_paused = true)]
async fn corrupt_metadata_of_a_running_node_is_rewritten_from_memory() {
    let (world, mut nodes) = World::three(12, 2).await;
    stop(&mut nodes, "n3").await;
    let pattern = "rots.while.it.runs";
    let rule = Command::PutRule {
        pattern: pattern.parse().unwrap(),
        rules: RuleLayer::default(),
    };
    apply(&nodes[0].1, &rule).await;
    // After a restart, the two nodes have the entry only on disk.
    stop_all(nodes).await;
    let (one, two) = (world.boot("n1"), world.boot("n2"));
    let handles = tokio::join!(one.join(), two.join());
    let leads = |handle: &ClusterHandle| handle.leader() == Some(handle.identity().node);
    wait_until(|| leads(&handles.0) || leads(&handles.1)).await;
    let (leader, successor, name) = match leads(&handles.0) {
        true => (&handles.0, &handles.1, &two.name),
        false => (&handles.1, &handles.0, &one.name),
    };
    flip(&world, name, pattern);
    // The next leader reads the entry for the node that returns.
    while leads(leader) {
        leader.hand_over().await;
        tokio::time::sleep(LATENCY).await;
    }
    let away = world.boot("n3").join().await;
    let of_it = |(at, _): (&TopicPattern, _)| at.as_str() == pattern;
    until(&away, |view| view.rules.patterns().any(of_it)).await;
    apply(successor, &policy(77)).await;
}

/// Flips a bit of `text` in the log of the node `name`.
fn flip(world: &World, name: &str, text: &str) {
    for segment in world.disk.list(&path(name).join("store/log")).unwrap() {
        let file = world.disk.open(&segment, Open::Write).unwrap();
        let bytes = world.read(segment);
        let found = bytes.windows(text.len()).position(|w| w == text.as_bytes());
        if let Some(at) = found {
            return file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
        }
    }
    panic!("the log has no {text}");
}

#[tokio::test(start_paused = true)]
async fn a_node_initialized_by_mistake_reports_it_once_its_seeds_are_corrected() {
    let mut world = World::of(&THREE, 84);
    let _others = world.bootstrap_cluster(1).await;
    world.seeds = Some(Vec::new());
    let alone = world.boot("n4");
    assert!(alone.cluster.others().is_empty());
    let (handle, made) = tokio::join!(alone.start(), alone.init(1));
    made.unwrap();
    assert_eq!(alone.cluster.remarks(), [""; 0]);
    alone.kill(Some(handle.unwrap())).await;
    world.seeds = Some(vec!["n1"]);
    let again = world.boot("n4");
    again.join().await;
    let warning = || again.cluster.remarks().join("; ");
    wait_until(|| warning().contains("belong to another cluster: n1:7070.")).await;
}
