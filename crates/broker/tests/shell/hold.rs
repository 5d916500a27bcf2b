//! Tests that the shard of a held cluster begins new epochs before it serves.

use std::time::Duration;

use fanfare_core::position::Position;

use crate::world::{N1, SHARD, World, eventually};

impl World {
    /// Begins a hold at this time, and waits until the shard is restored and has a leader again.
    pub(crate) async fn hold(&self, seconds: u64) {
        self.change(|view| {
            view.held_at = 0;
            view.begin_hold(seconds, None);
        });
        let is_restored = || self.view.borrow().pending_repair(SHARD).is_none();
        eventually("the shard is restored", is_restored).await;
        self.leader().await;
    }

    async fn commit_news(&self) -> Position {
        let mut publisher = self.publisher(self.leader().await);
        publisher.commit("news", "x").await
    }
}

#[tokio::test(start_paused = true)]
async fn each_hold_begins_one_new_epoch_even_if_the_clock_has_gone_back() {
    let mut world = World::new(3).await;
    let mut last = world.commit_news().await;
    for seconds in [900, 500] {
        world.hold(seconds).await;
        let first = world.commit_news().await;
        assert!(first.epoch > last.epoch, "{first} after {last}");
        assert_eq!(first.offset, last.next().offset);
        let leader = world.leader().await;
        world.restart(leader).await;
        last = world.commit_news().await;
        assert_eq!(last, first.next());
    }
}

#[tokio::test(start_paused = true)]
async fn the_replicas_of_a_cold_copy_start_only_once_the_view_has_its_hold() {
    let mut world = World::unplaced(0).await;
    world.options.min_held_at = 1;
    world.start(N1).await;
    world.place(1);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(world.status(N1).is_none());
    world.hold(500).await;
    assert_eq!(world.commit_news().await.offset.0, 1);
}
