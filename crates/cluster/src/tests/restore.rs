//! Tests the creation of a cluster from the view of a snapshot.

use fanfare_core::restore::{Refusal, Source};
use fanfare_core::testing::running_cluster;
use futures_util::future::join_all;

use super::THREE;
use super::net::Loss;
use super::world::{World, ready};
use crate::InitError;

fn source() -> Source {
    let mut view = running_cluster(5, 4);
    view.rules.max_topics = 9;
    Source {
        view,
        snapshot_ms: 1,
        shard_bytes: vec![0; 4],
        only: None,
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_restore_is_continued_by_a_restore_and_never_by_init() {
    let world = World::of(&THREE, 15);
    let nodes = THREE.map(|name| world.boot(name));
    world.net.lose(Loss::Adoptions, "n3");
    let restoring = async {
        let cut = nodes[0].cluster.restore(source()).await.unwrap_err();
        assert!(matches!(cut, InitError::Adopt { .. }), "{cut:?}");
        assert!(!cut.is_final());
        world.net.stop_losing();
        let init = nodes[0].init(4).await;
        assert!(matches!(init, Err(InitError::Member { .. })), "{init:?}");
        nodes[0].cluster.restore(source()).await.unwrap()
    };
    let starting = join_all(nodes.iter().map(|node| node.start()));
    let (handles, first) = tokio::join!(starting, restoring);
    assert!(first.is_new);
    for (node, handle) in nodes.iter().zip(handles) {
        let view = ready(&handle.unwrap()).await.unwrap();
        assert_eq!((view.cluster, view.rules.max_topics), (first.cluster, 9));
        assert_eq!((view.nodes.len(), view.unloaded_shards().count()), (3, 4));
        let again = node.cluster.restore(source()).await.unwrap();
        assert_eq!((again.cluster, again.is_new), (first.cluster, false));
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_init_has_created_is_not_restored() {
    let (_world, nodes) = World::three(16, 4).await;
    let refused = nodes[0].0.cluster.restore(source()).await;
    assert!(
        matches!(refused, Err(InitError::Restore(Refusal::OtherCluster))),
        "{refused:?}"
    );
}
