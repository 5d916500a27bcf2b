use super::*;
use crate::manifest::{Cluster, Hex};
use crate::testing::{World, id, manifest};
use crate::{Keep, layout, prune};

const TOMORROW_MS: u64 = 86_400_000;

fn of(cluster: u128, started_ms: u64) -> Manifest {
    Manifest {
        cluster: Some(Cluster {
            id: Hex(cluster),
            held_at: 0,
            repairs: 0,
            name: None,
        }),
        ..manifest(id(started_ms), &[started_ms])
    }
}

/// Returns a repository that belongs to cluster 1.
async fn owned() -> World {
    let world = World::new();
    let repository = world.repository();
    let owner = r#"{"cluster": {"id": "1", "held_at": 0}, "latest_held_at": 0}"#;
    repository.write(layout::OWNER, owner.into()).await.unwrap();
    world
}

#[tokio::test(start_paused = true)]
async fn a_partial_foreign_or_future_snapshot_does_not_displace_the_owners_newest() {
    let world = owned().await;
    let repository = world.repository();
    world
        .add(&Manifest {
            missing: vec![1],
            ..of(1, 4)
        })
        .await;
    assert!(matches!(
        newest(&repository, &()).await,
        Err(Error::OnlyPartial)
    ));
    for better in [of(1, TOMORROW_MS), of(2, 3), of(1, 1), of(1, 2)] {
        world.add(&better).await;
        assert_eq!(newest(&repository, &()).await.unwrap(), better);
    }
    let pruned = prune(&repository, Keep::default(), &()).await.unwrap();
    assert_eq!(pruned.deleted, [id(1)]);
}

#[tokio::test(start_paused = true)]
async fn the_snapshots_of_another_cluster_do_not_use_up_what_the_owner_keeps() {
    let world = owned().await;
    for (cluster, time) in [(1, 1), (1, 2), (1, 3), (2, 4), (2, 5)] {
        world.add(&of(cluster, time)).await;
    }
    let keep = Keep {
        last: 2,
        within: None,
    };
    assert_eq!(
        prune(&world.repository(), keep, &()).await.unwrap().deleted,
        [id(1)]
    );
}
