use std::future::pending;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use fanfare_host::{Operation, within};

use super::*;
use crate::testing::{World, id, table};

const NEWEST: Keep = Keep {
    last: 1,
    within: None,
};
const EXPIRY: Duration = Duration::from_secs(601);

/// Returns a repository with three snapshots. Table 2 is shared with the newest.
async fn three_snapshots() -> World {
    let world = World::new();
    for (time, tables) in [(1, vec![1]), (2, vec![1, 2]), (3, vec![2, 3])] {
        world.add_snapshot(id(time), &tables).await;
    }
    world
}

/// Returns the snapshots, after checking that each has all of its files.
async fn complete_snapshots(world: &World) -> Vec<SnapshotId> {
    let (repository, mut found) = (world.repository(), Vec::new());
    for id in repository.ids().await.unwrap() {
        if let Some(manifest) = repository.manifest(id).await.unwrap() {
            repository.probe_all(&manifest).await.unwrap();
            found.push(id);
        }
    }
    found
}

/// Checks that the snapshots are complete after an interruption, and that another run finishes.
async fn assert_recovers(world: &World) {
    assert!(complete_snapshots(world).await.contains(&id(3)));
    let repository = world.repository();
    repository.clock.sleep(EXPIRY).await;
    prune(&repository, NEWEST, &()).await.unwrap();
    assert_eq!(repository.ids().await.unwrap(), [id(3)]);
    assert_eq!(world.paths(layout::TABLES).await, [table(2), table(3)]);
}

#[tokio::test(start_paused = true)]
async fn old_snapshots_and_leftovers_go_and_shared_tables_and_foreign_files_stay() {
    let world = three_snapshots().await;
    let (repository, foreign) = (world.repository(), "tables/notes.txt".to_owned());
    let unfinished = layout::unfinished(&table(3), 7);
    for path in [&foreign, &table(4), &unfinished, &layout::view(id(4))] {
        let written = repository.write(path, Bytes::from_static(b"x"));
        written.await.unwrap();
    }
    let pruned = prune(&repository, NEWEST, &()).await.unwrap();
    assert_eq!(
        (pruned.kept, pruned.deleted),
        (vec![id(3)], vec![id(1), id(2)])
    );
    assert_eq!((pruned.files, pruned.bytes), (8, 8));
    assert_eq!(repository.ids().await.unwrap(), [id(3)]);
    assert_eq!(complete_snapshots(&world).await, [id(3)]);
    let tables = world.paths(layout::TABLES).await;
    assert_eq!(tables, [table(2), table(3), foreign]);
    assert!(world.paths(layout::LOCKS).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_prune_that_is_killed_at_any_moment_leaves_complete_snapshots() {
    for lifetime in (0..).map(Duration::from_millis) {
        let world = three_snapshots().await;
        let repository = world.repository();
        let ended = within(
            &*repository.clock,
            lifetime,
            prune(&repository, NEWEST, &()),
        )
        .await;
        // The calls that were under way still take effect.
        repository.clock.sleep(Duration::from_secs(1)).await;
        assert_recovers(&world).await;
        if let Some(ended) = ended {
            assert_eq!(ended.unwrap().deleted.len(), 2);
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_prune_whose_store_fails_any_request_leaves_complete_snapshots() {
    for operation in [Operation::Read, Operation::Remove, Operation::SyncDir] {
        for nth in 1.. {
            let world = three_snapshots().await;
            world.faults.fail(operation, nth, io::ErrorKind::TimedOut);
            let ended = prune(&world.repository(), NEWEST, &()).await;
            world.faults.clear_failures();
            assert_recovers(&world).await;
            if ended.is_ok() {
                assert!(nth > 1, "{operation:?}");
                break;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_can_be_pruned() {
    let world = three_snapshots().await;
    (world.faults).fail(Operation::Write, 1, io::ErrorKind::StorageFull);
    prune(&world.repository(), NEWEST, &()).await.unwrap();
    assert_eq!(complete_snapshots(&world).await, [id(3)]);
    assert!(world.paths(layout::LOCKS).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_manifest_or_an_incomplete_newest_snapshot_stops_it() {
    for path in [layout::manifest(id(1)), layout::manifest(id(3)), table(3)] {
        let world = three_snapshots().await;
        let repository = world.repository();
        repository.write(&path, Bytes::new()).await.unwrap();
        let error = prune(&repository, NEWEST, &()).await.unwrap_err();
        let text = error.to_string();
        assert!(
            text.starts_with("nothing was deleted") && text.contains(&path),
            "{text}"
        );
        assert!(repository.manifest(id(2)).await.unwrap().is_some());
        assert_eq!(world.paths(layout::TABLES).await.len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn the_lock_of_a_create_stops_it_until_that_has_expired() {
    let world = three_snapshots().await;
    let (creating, repository) = (world.repository(), world.repository());
    let lock = Lock::new(&creating, Holder::Create, id(4));
    let held = lock.hold(pending::<Result<(), Error>>(), &());
    assert!(
        within(&*creating.clock, Duration::from_secs(1), held)
            .await
            .is_none()
    );
    let refused = prune(&repository, NEWEST, &()).await;
    assert!(matches!(refused, Err(Error::Locked(_))), "{refused:?}");
    assert_eq!(complete_snapshots(&world).await.len(), 3);
    assert_recovers(&world).await;
    assert!(world.paths(layout::LOCKS).await.is_empty());
}

/// Makes the store refuse this many new files, even empty ones.
fn refuse_files(world: &World, count: u64) {
    for nth in 1..=count {
        world
            .faults
            .fail(Operation::Rename, nth, io::ErrorKind::QuotaExceeded);
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_refuses_even_an_empty_lock_can_be_pruned() {
    for refusals in [2, 6, 100] {
        let world = three_snapshots().await;
        refuse_files(&world, refusals);
        prune(&world.repository(), NEWEST, &()).await.unwrap();
        assert_eq!(complete_snapshots(&world).await, [id(3)]);
        assert_eq!(world.paths(layout::TABLES).await, [table(2), table(3)]);
        assert!(world.paths(layout::LOCKS).await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_prune_without_a_lock_yields_to_a_command_that_has_found_room() {
    let world = three_snapshots().await;
    refuse_files(&world, 2);
    let repository = world.repository();
    let lock = Lock::new(&repository, Holder::Prune, id(4));
    let work = async {
        repository.write(&layout::lock(id(5)), Bytes::new()).await?;
        lock.secure().await
    };
    let stopped = lock.hold(work, &()).await;
    assert!(matches!(stopped, Err(Error::LockLost(_))), "{stopped:?}");
}
