//! The leader's end of a pattern link, on which an edge follows one pattern in the shards that this
//! node leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;
use fanfare_core::name::TopicPattern;
use fanfare_core::pattern_link::{
    Backlog, Follow, Followed, MatchRequest, Matched, MatchedItem, ShardPlace, needs_upgrade,
};
use fanfare_core::shard::MatchPlan;
use fanfare_host::within;
use tokio::sync::mpsc;

use crate::leadership::Leadership;
use crate::pattern_feed::Unsent;
use crate::shared::Shared;

const CHANNEL_CAPACITY: usize = 16;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The limits of a catch-up for the whole edge. Beyond them, each reader searches at its own pace.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
const CATCH_UP_PAGES: usize = 4;

pub(crate) struct PatternLink {
    shared: Arc<Shared>,
    pattern: TopicPattern,
    unsent: Arc<Unsent>,
    shards: BTreeMap<ShardId, Arc<Leadership>>,
}

impl PatternLink {
    /// Starts a link, which ends when the edge drops either of its channels.
    pub(crate) fn open(
        shared: &Arc<Shared>,
        pattern: TopicPattern,
        requests: mpsc::Receiver<Follow>,
    ) -> mpsc::Receiver<Followed> {
        let (to_edge, events) = mpsc::channel(CHANNEL_CAPACITY);
        let link = Self {
            shared: Arc::clone(shared),
            pattern,
            unsent: Arc::default(),
            shards: BTreeMap::new(),
        };
        let run =
            (shared.links.child_token()).run_until_cancelled_owned(link.run(requests, to_edge));
        shared.deps.tasks().without_panic_handler().spawn(run);
        events
    }

    async fn run(
        mut self,
        mut requests: mpsc::Receiver<Follow>,
        to_edge: mpsc::Sender<Followed>,
    ) -> Option<()> {
        let clock = Arc::clone(&self.shared.deps.groups.clock);
        let mut leaders = self.shared.directory.leaders_changed();
        let mut tick = clock.sleep(PROGRESS_INTERVAL);
        loop {
            let events = tokio::select! { biased;
                () = &mut tick => {
                    tick = clock.sleep(PROGRESS_INTERVAL);
                    let mut events = self.end_deposed();
                    events.push(self.progress());
                    events
                }
                request = requests.recv() => {
                    let Follow { shard, after } = request?;
                    let refused = self.follow(shard, after).err();
                    Vec::from_iter(refused.map(|why| Followed::Ended { shard, why }))
                }
                Ok(()) = leaders.changed() => self.end_deposed(),
                () = self.unsent.news.notified() => self.take_unsent(),
            };
            for event in events {
                to_edge.send(event).await.ok()?;
            }
        }
    }

    fn follow(&mut self, shard: ShardId, after: Option<ShardPlace>) -> Result<(), ReadError> {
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
        let head = state.head_place();
        let new = Backlog::new(head, after);
        let behind = after.filter(|_| new.is_held());
        self.unsent.add(shard, |backlog, _| *backlog = new);
        lead.replica
            .patterns
            .lock()
            .insert(&self.pattern, &self.unsent);
        drop(state);
        if let Some(after) = behind {
            self.catch_up(Arc::clone(&lead), after, head);
        }
        self.shards.insert(shard, lead);
        Ok(())
    }

    /// Searches once for what the edge has missed, so that not each of its readers has to.
    fn catch_up(&self, lead: Arc<Leadership>, after: ShardPlace, head: ShardPlace) {
        let request = MatchRequest {
            shard: lead.shard,
            pattern: self.pattern.clone(),
            after,
            until: Some(head.index),
            min_index: 0,
            limit: u32::MAX,
            bytes: u64::MAX,
        };
        let (shared, unsent) = (Arc::clone(&self.shared), Arc::clone(&self.unsent));
        self.shared.spawn(async move {
            let search = missed_messages(&shared, &lead, request);
            let items = within(&*lead.clock, CATCH_UP_TIMEOUT, search).await;
            let found = items.flatten().map(|items| (after, items));
            unsent.add(lead.shard, |backlog, is_full| {
                backlog.release(head, found.filter(|_| !is_full));
            });
        });
    }

    fn unfollow(&mut self, shard: ShardId) {
        if let Some(lead) = self.shards.remove(&shard) {
            lead.replica
                .patterns
                .lock()
                .remove(&self.pattern, &self.unsent);
            self.unsent.with(shard, std::mem::take);
        }
    }

    fn take_unsent(&self) -> Vec<Followed> {
        let take = |shard| {
            let _between_entries = self.shards.get(&shard)?.replica.patterns.lock();
            Some((shard, self.unsent.with(shard, Backlog::take)?))
        };
        let taken = self.unsent.take_ready().into_iter().filter_map(take);
        taken
            .flat_map(|(shard, backlog)| backlog.into_events(shard))
            .collect()
    }

    /// Sends what is left of the shards that this node no longer serves, and ends them.
    fn end_deposed(&mut self) -> Vec<Followed> {
        let mut events = self.take_unsent();
        let leads = self.shards.values();
        let deposed = leads.filter(|lead| !lead.serves() || lead.over.is_cancelled());
        for shard in Vec::from_iter(deposed.map(|lead| lead.shard)) {
            self.unfollow(shard);
            let why = ReadError::Reroute(self.shared.directory.leader(shard));
            events.push(Followed::Ended { shard, why });
        }
        events
    }

    fn progress(&self) -> Followed {
        let places = self.shards.iter().filter_map(|(&shard, lead)| {
            // The backlog is checked second, so that it has everything up to this head.
            let head = lead.replica.read().head_place();
            Some((
                shard,
                self.unsent.with(shard, |backlog| backlog.progress(head))?,
            ))
        });
        Followed::Progress(places.collect())
    }
}

impl Drop for PatternLink {
    fn drop(&mut self) {
        while let Some((&shard, _)) = self.shards.first_key_value() {
            self.unfollow(shard);
        }
    }
}

/// Returns all messages that a request asks for, or `None` if they are many or have a gap.
async fn missed_messages(
    shared: &Shared,
    lead: &Leadership,
    mut request: MatchRequest,
) -> Option<Vec<Matched>> {
    let MatchPlan::Search(goal) = lead.replica.read().plan_match(&request) else {
        return None;
    };
    let mut items = Vec::new();
    for _ in 0..CATCH_UP_PAGES {
        let page = shared
            .searches
            .page(&lead.replica, &request, goal)
            .await
            .ok()?;
        let is_gap = |one: &Matched| matches!(one.item, MatchedItem::Gap(_));
        if page.gap.is_some() || request.after.note != 0 || page.items.iter().any(is_gap) {
            return None;
        }
        items.extend(page.items);
        if !page.more {
            return Some(items);
        }
        request.after = page.through;
    }
    None
}
