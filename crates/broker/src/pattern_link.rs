//! The leader's end of a pattern link, on which an edge follows all its patterns in the shards that
//! this node leads.

mod catch_up;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;
use fanfare_core::pattern_feed::Backlog;
use fanfare_core::pattern_link::{Follow, FollowUpdate, Followed, needs_upgrade};
use parking_lot::MutexGuard;
use tokio::sync::mpsc;

use crate::leadership::Leadership;
use crate::pattern_feed::LinkHandle;
use crate::shared::Shared;

const CHANNEL_CAPACITY: usize = 16;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct PatternLink {
    shared: Arc<Shared>,
    handle: LinkHandle,
    shards: BTreeMap<ShardId, Arc<Leadership>>,
}

impl PatternLink {
    /// Starts a link, which ends when the edge drops either of its channels.
    pub(crate) fn open(
        shared: &Arc<Shared>,
        updates: mpsc::Receiver<FollowUpdate>,
    ) -> mpsc::Receiver<Followed> {
        let (to_edge, events) = mpsc::channel(CHANNEL_CAPACITY);
        let id = shared.pattern_feed.lock().open();
        let link = Self {
            shared: Arc::clone(shared),
            handle: LinkHandle {
                id,
                feed: Arc::clone(&shared.pattern_feed),
                news: Arc::default(),
            },
            shards: BTreeMap::new(),
        };
        let run =
            (shared.links.child_token()).run_until_cancelled_owned(link.run(updates, to_edge));
        shared.deps.tasks().without_panic_handler().spawn(run);
        events
    }

    async fn run(
        mut self,
        mut updates: mpsc::Receiver<FollowUpdate>,
        to_edge: mpsc::Sender<Followed>,
    ) -> Option<()> {
        let clock = Arc::clone(&self.shared.deps.groups.clock);
        let mut leaders = self.shared.directory.leaders_changed();
        let mut tick = clock.tick(PROGRESS_INTERVAL);
        loop {
            let events = tokio::select! { biased;
                () = &mut tick => {
                    tick = clock.tick(PROGRESS_INTERVAL);
                    self.report();
                    self.end_deposed()
                }
                update = updates.recv() => self.update(update?)?,
                Ok(()) = leaders.changed() => self.end_deposed(),
                () = self.handle.news.notified() => self.take_unsent(),
                () = to_edge.closed() => return None,
            };
            for event in events {
                to_edge.send(event).await.ok()?;
            }
        }
    }

    /// Applies an update, and returns the events to send. Returns `None` if the link must close.
    fn update(&mut self, update: FollowUpdate) -> Option<Vec<Followed>> {
        let (id, has_added) = (self.handle.id, !update.added.is_empty());
        // The lock is taken for each pattern, because shards need it to apply entries.
        for number in update.removed {
            self.handle.feed.lock().remove(id, number);
        }
        for (number, pattern) in update.added {
            let is_added = self.handle.feed.lock().add(id, number, pattern);
            is_added.then_some(())?;
        }
        if has_added {
            self.report();
        }
        let mut events = Vec::new();
        for follow in update.shards {
            let (shard, refused) = (follow.shard, self.follow(&follow).err());
            events.extend(refused.map(|why| Followed::Ended { shard, why }));
        }
        events.extend(self.take_unsent());
        Some(events)
    }

    fn follow(&mut self, follow: &Follow) -> Result<(), ReadError> {
        let shard = follow.shard;
        self.unfollow(shard);
        let directory = &self.shared.directory;
        let lead = directory.lead(shard);
        let lead = lead.filter(|lead| lead.serves() && lead.replica.read().begun());
        let lead = lead.ok_or_else(|| ReadError::Reroute(directory.leader(shard)))?;
        // The lock keeps entries from being applied between reading the head and joining the feed.
        let state = lead.replica.read();
        if !state.is_paged() {
            return Err(ReadError::Refused(needs_upgrade()));
        }
        let (link, head) = (&self.handle, state.head_place());
        let behind = link.feed.lock().follow(link.id, follow, head);
        lead.replica.patterns.lock().insert(link);
        drop(state);
        if let Some(behind) = behind {
            let (shared, lead) = (Arc::clone(&self.shared), Arc::clone(&lead));
            (self.shared).spawn(catch_up::run(shared, lead, link.clone(), behind));
        }
        self.shards.insert(shard, lead);
        Ok(())
    }

    fn unfollow(&mut self, shard: ShardId) {
        if let Some(lead) = self.shards.remove(&shard) {
            lead.replica.patterns.lock().remove(self.handle.id);
            self.handle.feed.lock().unfollow(self.handle.id, shard);
        }
    }

    /// Makes each shard that this node serves send a run up to its head.
    fn report(&self) {
        for (&shard, lead) in self.shards.iter().filter(|(_, lead)| is_served(lead)) {
            // An entry is noted under the shard's lock, so the feed has everything up to this head.
            let head = lead.replica.read().head_place();
            self.handle.feed.lock().report(self.handle.id, shard, head);
        }
    }

    fn take_unsent(&self) -> Vec<Followed> {
        let taken = self.handle.feed.lock().take(self.handle.id);
        taken.into_iter().flat_map(Backlog::into_events).collect()
    }

    /// Sends what is left of the shards that this node no longer serves, and ends them.
    fn end_deposed(&mut self) -> Vec<Followed> {
        let mut events = self.take_unsent();
        let deposed = self.shards.values().filter(|lead| !is_served(lead));
        for shard in Vec::from_iter(deposed.map(|lead| lead.shard)) {
            self.unfollow(shard);
            let why = ReadError::Reroute(self.shared.directory.leader(shard));
            events.push(Followed::Ended { shard, why });
        }
        events
    }
}

impl Drop for PatternLink {
    fn drop(&mut self) {
        while let Some((&shard, _)) = self.shards.first_key_value() {
            self.unfollow(shard);
        }
        let mut feed = self.handle.feed.lock();
        while feed.close(self.handle.id) {
            MutexGuard::bump(&mut feed);
        }
    }
}

fn is_served(lead: &Leadership) -> bool {
    lead.serves() && !lead.over.is_cancelled()
}
