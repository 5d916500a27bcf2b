//! Tests cluster creation.

use super::net::Loss;
use super::world::{World, apply, ready, until, until_started, wait_until};
use super::{THREE, leader_report, policy};
use crate::{InitError, StartError};
use fanfare_core::id::{Generation, ShardId};
use fanfare_rpc::members::Stage;

#[tokio::test(start_paused = true)]
async fn init_creates_a_cluster_and_every_node_gets_its_view() {
    let (_world, nodes) = World::three(1, 4).await;
    for (node, handle) in &nodes {
        let view = until_started(handle, 1).await;
        assert_eq!(view.shards.len(), 4);
        assert!(view.shards.iter().all(|row| row.replicas.len() == 3));
        let me = &view.nodes[&handle.identity().node];
        assert_eq!(
            (me.name.as_str(), me.disk),
            (node.name.as_str(), handle.identity().disk)
        );
        assert_eq!(view.cluster, handle.identity().cluster);
        assert_eq!(handle.status().voters.len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_node_forms_a_cluster() {
    let world = World::of(&[], 2);
    let node = world.boot("solo");
    let (handle, made) = tokio::join!(node.start(), node.init(16));
    let handle = handle.unwrap();
    let view = ready(&handle).await.unwrap();
    assert_eq!(view.cluster, made.unwrap());
    assert_eq!(view.shards.len(), 16);
    apply(&handle, &policy(9)).await;
    node.kill(Some(handle)).await;

    let handle = world.boot("solo").join().await;
    assert_eq!(handle.identity().generation, Generation(2));
    let view = until(&handle, |view| view.is_bootstrapped()).await;
    assert_eq!(view.rules.max_topics, 9);
}

#[tokio::test(start_paused = true)]
async fn of_five_nodes_three_vote_and_all_hold_the_view() {
    let world = World::of(&["n1", "n2", "n3", "n4", "n5"], 3);
    let nodes = world.bootstrap_cluster(8).await;
    let (_, last) = &nodes[4];
    assert_eq!(last.status().voters.len(), 3);
    // A learner must be able to propose.
    let version = apply(last, &policy(5)).await;
    for (_, handle) in &nodes {
        until(handle, |view| view.version >= version).await;
    }
}

#[tokio::test(start_paused = true)]
async fn init_requires_all_seeds_to_be_empty_and_reachable() {
    let world = World::of(&THREE, 13);
    let (n1, n2) = (world.boot("n1"), world.boot("n2"));
    let (s1, s2) = (n1.start(), n2.start());
    let alone = async {
        let refused = n1.init(4).await;
        assert!(
            matches!(&refused, Err(InitError::SeedSilent { seed, .. }) if seed == "n3:7070"),
            "{refused:?}"
        );
        assert!(matches!(n1.init(0).await, Err(InitError::Shards { .. })));
        assert_eq!(
            n1.cluster.stage(),
            Some(Stage::Empty),
            "nothing is left of it"
        );
        let n3 = world.boot("n3");
        let (s3, made) = tokio::join!(n3.start(), n1.init(4));
        made.unwrap();
        (n3, s3)
    };
    let (_s1, _s2, (_n3, _s3)) = tokio::join!(s1, s2, alone);
    let again = n1.init(4).await;
    assert!(matches!(again, Err(InitError::Member { .. })), "{again:?}");

    let late = world.boot("n4");
    let (ended, refused) = tokio::join!(late.cluster.start(), async {
        let refused = late.init(4).await;
        late.stop();
        refused
    });
    assert!(matches!(ended, Err(StartError::Stopped)));
    assert!(
        matches!(refused, Err(InitError::SeedTaken { .. })),
        "{refused:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_init_can_be_resumed() {
    let world = World::of(&THREE, 14);
    let nodes = THREE.map(|name| world.boot(name));
    world.net.lose(Loss::Adoptions, "n3");
    let starting = futures_util::future::join_all(nodes.iter().map(|node| node.start()));
    let making = async {
        let cut = nodes[0].init(4).await;
        assert!(
            matches!(&cut, Err(InitError::Adopt { name, .. }) if name == "n3"),
            "{cut:?}"
        );
        world.net.stop_losing();
        nodes[0].init(4).await.unwrap()
    };
    let (handles, cluster) = tokio::join!(starting, making);
    for handle in handles {
        let view = ready(&handle.unwrap()).await.unwrap();
        assert_eq!((view.cluster, view.nodes.len()), (cluster, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn an_adoption_that_is_cancelled_while_it_writes_the_marker_completes() {
    let world = World::of(&THREE, 15);
    let nodes = THREE.map(|name| world.boot(name));
    let starting = futures_util::future::join_all(nodes.iter().map(|node| node.start()));
    let making = async {
        // A node begins to write its marker as soon as it has its hint.
        tokio::select! {
            biased;
            () = wait_until(|| nodes[1].cluster.shared.hint().is_some()) => {}
            ended = nodes[0].init(4) => panic!("init was not cancelled: {ended:?}"),
        }
        nodes[0].init(4).await.unwrap()
    };
    let (handles, cluster) = tokio::join!(starting, making);
    for handle in handles {
        let view = ready(&handle.unwrap()).await.unwrap();
        assert_eq!((view.cluster, view.nodes.len()), (cluster, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_with_a_leader_is_recorded_as_begun() {
    let (_world, nodes) = World::three(16, 3).await;
    let view = nodes[0].1.view().borrow().clone();
    let row = view.shard(ShardId(1)).unwrap();
    let home = row.replicas[0];
    let at = nodes
        .iter()
        .find(|(_, h)| h.identity().node == home.node)
        .unwrap();
    let report = leader_report(row.id, home.id, 2, []);
    at.0.replicas.send_replace(vec![report]);
    for (_, handle) in &nodes {
        let view = until(handle, |view| view.shards[1].begun).await;
        assert!(!view.shards[0].begun && !view.shards[2].begun);
    }
}
