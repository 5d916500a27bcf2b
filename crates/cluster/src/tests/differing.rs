//! Tests the hash of the view that heartbeats carry, which detects a metadata replica that differs.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use super::world::{World, wait_until};

#[tokio::test(start_paused = true)]
async fn nodes_name_the_one_whose_metadata_differs() {
    let (_world, nodes) = World::three(91, 1).await;
    let shared = |at: usize| &nodes[at].0.cluster.shared;
    let remarks = |at: usize| nodes[at].0.cluster.remarks().join("; ");
    wait_until(|| {
        let own = shared(0).view_hash();
        let seen = shared(0).seen();
        let mut others = seen.values().map(|seen| seen.heartbeat.view_hash);
        own.is_some() && seen.len() == 2 && others.all(|hash| hash == own)
    })
    .await;
    assert_eq!(remarks(0), "");

    let spoil = |view: &mut Arc<_>| {
        let view: &mut fanfare_core::view::View = Arc::make_mut(view);
        view.payload_limit += 1;
    };
    shared(2).views.send_modify(spoil);
    *shared(2).view_hash.lock() = crate::shared::CachedHash::default();
    wait_until(|| remarks(0).contains("has different metadata than n3 at")).await;
    wait_until(|| remarks(2).contains("n1") && remarks(2).contains("n2")).await;
}

#[tokio::test(start_paused = true)]
async fn heartbeats_are_built_while_views_are_being_published() {
    let (_world, nodes) = World::three(92, 1).await;
    let (done, finished) = mpsc::channel();
    let (reader, writer) = (
        nodes[0].0.cluster.shared.clone(),
        nodes[0].0.cluster.shared.clone(),
    );
    let heartbeats = thread::spawn(move || (0..20_000).for_each(|_| drop(reader.own_heartbeat())));
    thread::spawn(move || {
        while !heartbeats.is_finished() {
            writer.views.send_if_modified(|_| false);
        }
        done.send(heartbeats.join().is_ok())
    });
    // The runtime's only thread waits here in real time, because a task of the node would join the
    // deadlock.
    assert_eq!(finished.recv_timeout(Duration::from_secs(120)), Ok(true));
}
