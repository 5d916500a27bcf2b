//! Proposes the presence events of a shard. `core::presence::Rooms::next_events` decides which.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::name::TopicName;
use fanfare_core::presence::EventBudget;
use fanfare_core::shard::{Announcement, Command};

use super::Leadership;

/// Bounds how long applying one entry delays the shard's publishers.
const MAX_ENTRY_BYTES: usize = 64 << 10;
/// The pause after an entry, in which changes collect for the next one.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
/// The interval between checks of conditions that send no signal.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Leadership {
    /// Proposes one entry at a time, until the leadership ends.
    pub(crate) async fn run_announcements(self: Arc<Self>) {
        self.over
            .run_until_cancelled(Box::pin(self.announce()))
            .await;
    }

    /// Marks the rooms whose topic of events the shard's pools have no room for.
    async fn admit_events(&self, rooms: &mut [Announcement]) {
        // This reads the missing rows together. If it fails, only the limit of applying holds.
        drop(self.replica.load(rooms.iter().map(topic_of), true).await);
        for room in rooms {
            let Ok(shard) = self.replica.read_urgently(&room.events).await else {
                return;
            };
            let admitted = self.pools.lock().admit_events(&room.events, &shard);
            room.is_refused = admitted.is_err();
        }
    }

    async fn announce(&self) {
        let mut view = self.deps.view.clone();
        loop {
            let hooks_version = view.borrow_and_update().hooks.version;
            let standing = self.standing();
            let budget = EventBudget {
                bytes: MAX_ENTRY_BYTES.min(self.group.largest_entry() / 2),
                allows_arrivals: standing.has_room
                    && !standing.is_history_full
                    && !standing.are_buffers_full,
            };
            let must_poll = {
                let shard = self.replica.read();
                let hooks = shard.hooks();
                hooks.version < hooks_version || (hooks.has_presence() && !budget.allows_arrivals)
            };
            let mut rooms = self.next_events(budget);
            if !rooms.is_empty() {
                self.admit_events(&mut rooms).await;
                let wall_ms = self.clock.wall_ms();
                self.commit(Command::Announce { wall_ms, rooms }).await;
                self.clock.sleep(BATCH_INTERVAL).await;
            } else if must_poll {
                self.clock.sleep(POLL_INTERVAL).await;
            } else {
                tokio::select! { biased;
                    () = self.presence.has_events.notified() => {}
                    Ok(()) = view.changed() => {}
                }
            }
        }
    }
}

fn topic_of(room: &Announcement) -> &TopicName {
    &room.events
}
