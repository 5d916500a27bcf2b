//! Tests data directories that are incomplete or are stale copies.

use std::time::Duration;

use super::net::Cut;
use super::world::{
    Nodes, World, apply, leader_first, path, ready, refused, several_rounds, stop, until,
    wait_until,
};
use super::{THREE, policy};
use crate::StartError;
use crate::renewals::Renewed;
use fanfare_consensus::{Identity, StoreMismatch};
use fanfare_core::id::Generation;
use fanfare_core::view::{StoreState, View};
use fanfare_rpc::members::{Envelope, Heartbeat};

/// Creates a cluster of three nodes, and stops n2.
async fn n2_stopped(seed: u64) -> (World, Nodes) {
    let (world, mut nodes) = World::three(seed, 1).await;
    stop(&mut nodes, "n2").await;
    (world, nodes)
}

/// Starts a node, and stops it once it is registered.
async fn join_then_stop(world: &World, name: &str) {
    let node = world.boot(name);
    let handle = node.join().await;
    node.kill(Some(handle)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_is_refused_until_its_missing_log_is_restored() {
    let (world, _nodes) = n2_stopped(60).await;
    world.copy("n2/store/log", "aside");
    world.remove("n2/store/log");
    let why = refused(world.boot("n2")).await;
    let StartError::LogLost { why, .. } = why else {
        panic!("{why:?}")
    };
    assert!(matches!(why, StoreMismatch::LogGone { .. }), "{why:?}");
    world.copy("aside", "n2/store/log");
    join_then_stop(&world, "n2").await;
}

#[tokio::test(start_paused = true)]
async fn a_metadata_replica_continues_without_its_directory() {
    let (world, _nodes) = n2_stopped(61).await;
    world.remove("n2/store/replicas");
    join_then_stop(&world, "n2").await;
}

#[tokio::test(start_paused = true)]
async fn a_node_starts_without_its_view_hint() {
    let (world, _nodes) = n2_stopped(62).await;
    let hint = crate::hint::path(&path("n2"));
    world.remove(&hint);
    join_then_stop(&world, "n2").await;
    // A hint from another cluster is ignored too.
    let other = World::of(&THREE, 63);
    drop(other.bootstrap_cluster(1).await);
    world.write(hint, &other.read(crate::hint::path(&path("n3"))));
    join_then_stop(&world, "n2").await;
}

#[tokio::test(start_paused = true)]
async fn a_marker_can_be_restored_from_the_log_directory_or_a_backup() {
    let (world, _nodes) = n2_stopped(64).await;
    world.copy("n2/identity", "old");
    join_then_stop(&world, "n2").await;
    join_then_stop(&world, "n2").await;
    world.remove("n2/identity");
    let why = refused(world.boot("n2")).await;
    let copy = path("n2/store/log/identity");
    let message = why.to_string();
    assert!(
        message.contains(&format!("cp {}", copy.display())),
        "{message}"
    );
    world.copy(copy, "n2/identity");
    join_then_stop(&world, "n2").await;
    world.copy("old", "n2/identity");
    let handle = world.boot("n2").join().await;
    assert_eq!(handle.identity().generation, Generation(5));
}

#[tokio::test(start_paused = true)]
async fn a_directory_restored_from_a_backup_never_runs() {
    let (world, nodes) = n2_stopped(65).await;
    world.copy("n2", "backup");
    // After one more start, the backup's next generation equals the current one.
    join_then_stop(&world, "n2").await;
    world.copy("backup", "n2");
    for _ in 0..4 {
        let why = refused(world.boot("n2")).await;
        let (first, second) = (Generation(1), Generation(2));
        assert!(
            matches!(&why, StartError::OldCopy { found, known, .. } if (*found, *known) == (first, second)),
            "{why:?}"
        );
    }
    apply(&nodes[0].1, &policy(5)).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_refused_while_its_original_runs() {
    let (world, nodes) = World::three(66, 1).await;
    world.copy("n2", "twin");
    for _ in 0..3 {
        let why = refused(world.twin_of("n2")).await;
        assert!(
            matches!(&why, StartError::Copied { address, .. } if address == "n2:7070"),
            "{why:?}"
        );
    }
    let view = nodes[0].1.view().borrow().clone();
    assert_eq!(view.node_named("n2").unwrap().generation, Generation(1));
    wait_until(|| nodes[1].1.duplicate_names() > 0).await;
    assert_eq!(
        nodes[0].1.duplicate_names(),
        0,
        "no other node has its name"
    );
}

/// Returns the lowest renewal count that the other nodes know for `start`.
fn min_known_renewals(nodes: &Nodes, start: Identity) -> u64 {
    let others = nodes.iter().map(|(_, handle)| handle);
    let others = others.filter(|handle| handle.identity().node != start.node);
    let known = others.map(|handle| handle.shared().renewals.of(start.node, start.generation));
    known.min().unwrap()
}

/// Copies the directory of n2 for its twin while n2 runs, and stops n2 once the others know a
/// higher renewal count. Returns n2's identity and the copy's count.
async fn outdated_twin(world: &World, nodes: &mut Nodes) -> (Identity, u64) {
    let last = nodes[1].1.identity();
    wait_until(|| min_known_renewals(nodes, last) > 0).await;
    world.copy("n2", "twin");
    // Read the count from the copy, because the others may not have received it yet.
    let copied = Renewed::read(&world.disk, &path("twin")).unwrap().count;
    // The copy runs into the original once, as a service that keeps restarting would.
    let why = refused(world.twin_of("n2")).await;
    assert!(matches!(why, StartError::Copied { .. }), "{why:?}");
    wait_until(|| min_known_renewals(nodes, last) > copied).await;
    // Stop n2 as if it had crashed.
    stop(nodes, "n2").await;
    (last, copied)
}

async fn assert_twin_is_outdated(world: &World) {
    let why = refused(world.twin_of("n2")).await;
    let outdated = matches!(why, StartError::OriginalRanAfterCopy { .. });
    assert!(outdated, "{why:?}");
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_running_node_is_refused_while_the_original_is_down() {
    let (world, mut nodes) = World::three(73, 1).await;
    outdated_twin(&world, &mut nodes).await;
    for _ in 0..3 {
        assert_twin_is_outdated(&world).await;
    }
    join_then_stop(&world, "n2").await;
    let why = refused(world.twin_of("n2")).await;
    assert!(matches!(why, StartError::OldCopy { .. }), "{why:?}");
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_refused_after_a_rolling_restart_of_the_other_nodes() {
    let (world, mut nodes) = World::three(82, 1).await;
    let (last, copied) = outdated_twin(&world, &mut nodes).await;
    for name in ["n1", "n3"] {
        world.restart(&mut nodes, name).await;
        wait_until(|| min_known_renewals(&nodes, last) > copied).await;
    }
    assert_twin_is_outdated(&world).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_refused_even_if_its_heartbeat_arrives_first() {
    let (world, mut nodes) = World::three(78, 1).await;
    let (last, _) = outdated_twin(&world, &mut nodes).await;
    // Simulate a copy that started while isolated, kept running, and now sends heartbeats.
    let next = last.next();
    for (node, handle) in &nodes {
        let envelope = Envelope {
            cluster: next.cluster,
            to: handle.identity().node,
            from: next.node,
            generation: next.generation,
        };
        let heartbeat = Heartbeat {
            generation: next.generation,
            ..Heartbeat::default()
        };
        let response = node.cluster.members().heartbeat(envelope, heartbeat).await;
        assert!(response.is_ok(), "{response:?}");
    }
    assert_twin_is_outdated(&world).await;
}

#[tokio::test(start_paused = true)]
async fn a_current_log_is_accepted_with_stale_files_restored_next_to_it() {
    let (world, nodes) = n2_stopped(79).await;
    world.copy("n2", "old");
    let node = world.boot("n2");
    let handle = node.join().await;
    let last = handle.identity();
    wait_until(|| min_known_renewals(&nodes, last) > 0).await;
    node.kill(Some(handle)).await;
    world.copy("old/identity", "n2/identity");
    world.copy("old/renewed", "n2/renewed");
    join_then_stop(&world, "n2").await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_renews_its_directory_constantly_recovers_from_every_crash() {
    let mut world = World::of(&THREE, 74);
    world.times.renew = Duration::from_millis(100);
    let mut nodes = world.bootstrap_cluster(1).await;
    stop(&mut nodes, "n2").await;
    for _ in 0..5 {
        join_then_stop(&world, "n2").await;
    }
    // Without the renewal file, the count is not checked.
    world.remove("n2/renewed");
    join_then_stop(&world, "n2").await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_started_in_isolation_is_refused_on_reconnect() {
    let (world, nodes) = n2_stopped(67).await;
    world.copy("n2", "backup");
    join_then_stop(&world, "n2").await;
    world.copy("backup", "n2");
    // The node is isolated for longer than it waits for a response.
    world.net.cut("n2", Cut::All);
    let node = world.boot("n2");
    let handle = node.start().await.unwrap();
    world.net.cut("n2", Cut::Nothing);
    let ended = ready(&handle).await;
    assert!(
        matches!(ended, Err(StartError::OldCopy { .. })),
        "{ended:?}"
    );
    node.kill(Some(handle)).await;
    let why = refused(world.boot("n2")).await;
    assert!(matches!(why, StartError::OldCopy { .. }), "{why:?}");
    until(&nodes[0].1, |view| {
        view.node_named("n2").unwrap().generation == Generation(2)
    })
    .await;
}

/// Starts a node several times while it is isolated.
async fn start_alone(world: &World, name: &str) {
    world.net.cut(name, Cut::All);
    for _ in 0..3 {
        let node = world.boot(name);
        let handle = node.start().await.unwrap();
        several_rounds().await;
        node.kill(Some(handle)).await;
    }
    world.net.cut(name, Cut::Nothing);
}

#[tokio::test(start_paused = true)]
async fn isolated_restarts_do_not_make_a_stale_copy_acceptable() {
    let (world, _nodes) = n2_stopped(71).await;
    world.copy("n2", "backup");
    join_then_stop(&world, "n2").await;
    world.copy("n2", "newest");
    world.copy("backup", "n2");
    start_alone(&world, "n2").await;
    let why = refused(world.boot("n2")).await;
    assert!(matches!(why, StartError::OldCopy { .. }), "{why:?}");
    // The real directory still works after as many isolated starts.
    world.copy("newest", "n2");
    start_alone(&world, "n2").await;
    join_then_stop(&world, "n2").await;
}

#[tokio::test(start_paused = true)]
async fn the_real_directory_is_accepted_after_a_start_with_an_empty_one() {
    let (world, nodes) = n2_stopped(68).await;
    world.copy("n2", "aside");
    // Simulate a volume that is not mounted.
    world.remove("n2");
    for _ in 0..2 {
        let why = refused(world.boot("n2")).await;
        assert!(matches!(why, StartError::DataLoss { .. }), "{why:?}");
    }
    let store = |view: &View| view.node_named("n2").unwrap().store;
    until(&nodes[0].1, |view| store(view) == StoreState::DataLoss).await;
    world.copy("aside", "n2");
    join_then_stop(&world, "n2").await;
    until(&nodes[0].1, |view| store(view) == StoreState::ReadWrite).await;
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_node_clears_its_data_loss_state_on_reconnect() {
    let (world, nodes) = World::three(69, 1).await;
    world.net.cut("n2", Cut::All);
    let store = |view: &View| view.node_named("n2").unwrap().store;
    // Another machine with this name waits while the real node counts as alive. After that, the
    // disk is recorded as missing.
    let why = refused(world.twin_of("n2")).await;
    assert!(matches!(why, StartError::DataLoss { .. }), "{why:?}");
    until(&nodes[0].1, |view| store(view) == StoreState::DataLoss).await;
    world.net.cut("n2", Cut::Nothing);
    for (_, handle) in &nodes {
        until(handle, |view| {
            view.version > 4 && store(view) == StoreState::ReadWrite
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_rolled_back_metadata_replica_is_replaced() {
    let (world, mut nodes) = World::three(70, 1).await;
    leader_first(&mut nodes);
    let (name, old) = (nodes[1].0.name.clone(), nodes[1].1.status());
    let store = format!("{name}/store");
    world.copy(&store, "kept");
    for topic_limit in 1..20 {
        apply(&nodes[0].1, &policy(topic_limit)).await;
    }
    let last = nodes[0].1.view().borrow().version;
    let handle = &nodes[1].1;
    until(handle, |view| view.version >= last).await;
    let id = handle.identity().node;
    let before = handle.view().borrow().meta_on(id);
    stop(&mut nodes, &name).await;
    world.copy("kept", store);
    let handle = world.boot(&name).start().await.unwrap();
    let view = until(&handle, |view| {
        view.meta_on(id) > before && view.nodes[&id].generation == Generation(2)
    });
    assert_eq!(view.await.rules.max_topics, 19, "{old:?}");
}
