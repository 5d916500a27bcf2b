//! Tests a metadata replica whose view differs from the others'.

use std::sync::Arc;

use super::THREE;
use super::world::{World, reached};

#[tokio::test]
async fn nodes_name_the_one_whose_metadata_differs() {
    let world = World::of(&THREE, 91);
    let nodes = world.found(1).await;
    let shared = |at: usize| &nodes[at].0.cluster.shared;
    let remarks = |at: usize| nodes[at].0.cluster.remarks().join("; ");
    reached(|| {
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
    reached(|| remarks(0).contains("has other metadata than n3 at")).await;
    reached(|| remarks(2).contains("n1") && remarks(2).contains("n2")).await;
}
