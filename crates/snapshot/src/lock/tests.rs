use std::future::pending;
use std::io;

use fanfare_host::Operation;

use super::*;
use crate::testing::{World, id};

const HOUR: Duration = Duration::from_secs(3_600);

/// Holds a lock for a time, and then dies without removing it.
async fn die_after(repository: &Repository, holder: Holder, time: Duration) {
    let lock = Lock::new(repository, holder, id(1));
    let held = lock.hold(pending::<Result<(), Error>>(), &());
    assert!(within(&*repository.clock, time, held).await.is_none());
}

/// Returns how long a `create` waits for its turn.
async fn time_to_turn(repository: &Repository) -> Duration {
    let (lock, began) = (
        Lock::new(repository, Holder::Create, id(2)),
        now(repository),
    );
    lock.hold(lock.wait_for_turn(&()), &()).await.unwrap();
    repository.clock.now() - began.monotonic
}

#[tokio::test(start_paused = true)]
async fn create_waits_for_a_prune_that_lives_and_ten_minutes_for_one_that_has_died() {
    let world = World::new();
    let (pruning, creating) = (world.repository(), world.repository());
    let waiting = async {
        creating.clock.sleep(Duration::from_secs(1)).await;
        time_to_turn(&creating).await
    };
    let ((), waited) = tokio::join!(die_after(&pruning, Holder::Prune, HOUR), waiting);
    let expected = HOUR + EXPIRY - RENEW_EVERY * 2..HOUR + EXPIRY + RENEW_EVERY;
    assert!(expected.contains(&waited), "{waited:?}");
    assert_eq!(world.paths(layout::LOCKS).await, [layout::lock(id(1))]);
}

#[tokio::test(start_paused = true)]
async fn create_does_not_wait_for_another_create() {
    let world = World::new();
    die_after(&world.repository(), Holder::Create, POLL_INTERVAL).await;
    assert!(time_to_turn(&world.repository()).await < POLL_INTERVAL);
}

#[tokio::test(start_paused = true)]
async fn the_work_ends_before_a_lock_that_cannot_be_renewed_expires() {
    let world = World::new();
    for renewal in 2..=6 {
        (world.faults).fail(Operation::Rename, renewal, io::ErrorKind::TimedOut);
    }
    let repository = world.repository();
    let lock = Lock::new(&repository, Holder::Create, id(1));
    let ended = lock.hold(pending::<Result<(), Error>>(), &()).await;
    assert!(matches!(ended, Err(Error::LockLost(_))), "{ended:?}");
    assert!((RENEW_EVERY * 5..EXPIRY).contains(&repository.clock.now()));
    assert!(world.paths(layout::LOCKS).await.is_empty());
}
