//! The leader's end of all pattern links of a node (docs/adr/022-wildcards-by-log-index.md).
//!
//! One index finds the patterns that an entry matches. A pattern that matches nothing has no state
//! in any shard, and causes no work.

mod backlog;
mod catch_up;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub use backlog::Backlog;
pub use catch_up::CatchUp;

use crate::id::ShardId;
use crate::name::{TopicName, TopicPattern};
use crate::pattern_link::{Follow, PatternIndex, ShardPlace};
use crate::shard::Effects;

/// Above this many unsent bytes on a link, its largest patterns skip, and their readers search.
const MAX_UNSENT_BYTES: u64 = 8 << 20;
/// The maximum number of patterns on a link, which is more than any edge admits.
const MAX_LINK_PATTERNS: usize = 1 << 17;
/// The number of patterns that one step of closing a link removes.
const CLOSE_STEP: usize = 256;

/// Identifies a pattern link on its leader's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(u64);

#[derive(Debug, Default)]
struct Link {
    patterns: BTreeMap<u64, TopicPattern>,
    /// The highest number that the edge has sent.
    newest: u64,
    backlogs: BTreeMap<ShardId, Backlog>,
    /// The sum of [`Backlog::bytes`].
    bytes: u64,
}

impl Link {
    /// Changes a shard's backlog, if the link follows that shard.
    fn edit(&mut self, shard: ShardId, edit: impl FnOnce(&mut Backlog)) {
        if let Some(backlog) = self.backlogs.get_mut(&shard) {
            self.bytes -= backlog.bytes();
            edit(backlog);
            self.bytes += backlog.bytes();
        }
    }

    fn edit_all(&mut self, mut edit: impl FnMut(&mut Backlog)) {
        self.backlogs.values_mut().for_each(&mut edit);
        self.bytes = self.backlogs.values().map(Backlog::bytes).sum();
    }

    /// Lets the patterns with the most bytes skip, if the link is over its limit. That frees at least
    /// a quarter, so that a link with many small patterns does not sort them for each message.
    fn shed(&mut self, limit: u64) {
        if self.bytes <= limit {
            return;
        }
        let mut sizes = BTreeMap::<u64, u64>::new();
        for (number, bytes) in self.backlogs.values().flat_map(Backlog::sizes) {
            *sizes.entry(number).or_default() += bytes;
        }
        let mut sizes = Vec::from_iter(sizes);
        sizes.sort_by_key(|(_, bytes)| Reverse(*bytes));
        for (number, _) in sizes {
            self.edit_all(|backlog| backlog.skip_pattern(number));
            if self.bytes <= limit - limit / 4 {
                return;
            }
        }
    }
}

/// The patterns that edges follow on this node, and what each link has yet to send. It never makes a
/// shard wait. Calls for a link that has closed, or for a shard that it does not follow, do nothing.
#[derive(Debug)]
pub struct PatternFeed {
    index: PatternIndex<(LinkId, u64)>,
    links: BTreeMap<LinkId, Link>,
    max_unsent: u64,
    /// The last number that was given to a link or a catch-up.
    serial: u64,
}

impl Default for PatternFeed {
    fn default() -> Self {
        Self::new(MAX_UNSENT_BYTES)
    }
}

impl PatternFeed {
    /// Creates a feed whose links each hold up to `max_unsent` bytes.
    pub fn new(max_unsent: u64) -> Self {
        Self {
            index: PatternIndex::default(),
            links: BTreeMap::new(),
            max_unsent,
            serial: 0,
        }
    }

    pub fn open(&mut self) -> LinkId {
        self.serial += 1;
        self.links.insert(LinkId(self.serial), Link::default());
        LinkId(self.serial)
    }

    /// Removes some patterns of a link that has ended, and finally the link. Returns true if it must
    /// be called again. Shards can apply entries between the steps.
    pub fn close(&mut self, id: LinkId) -> bool {
        let patterns = self.links.get(&id).map(|link| link.patterns.keys());
        let numbers = Vec::from_iter(patterns.into_iter().flatten().take(CLOSE_STEP).copied());
        if numbers.is_empty() {
            self.links.remove(&id);
        }
        numbers.iter().for_each(|number| self.remove(id, *number));
        !numbers.is_empty()
    }

    /// Adds a pattern. The edge learns from where it is followed with the next [`Self::report`].
    /// Returns false if the edge has broken the protocol, and the link must close.
    pub fn add(&mut self, id: LinkId, number: u64, pattern: TopicPattern) -> bool {
        let link = self.links.get_mut(&id);
        let link = link.filter(|link| number > link.newest);
        let Some(link) = link.filter(|link| link.patterns.len() < MAX_LINK_PATTERNS) else {
            return false;
        };
        self.index.edit(&pattern, |all| {
            all.reserve_exact(1);
            all.push((id, number));
        });
        link.patterns.insert(number, pattern);
        link.newest = number;
        true
    }

    pub fn remove(&mut self, id: LinkId, number: u64) {
        if let Some(link) = self.links.get_mut(&id)
            && let Some(pattern) = link.patterns.remove(&number)
        {
            link.edit_all(|backlog| backlog.remove_pattern(number));
            (self.index).edit(&pattern, |all| all.retain(|one| *one != (id, number)));
        }
    }

    /// Follows a shard from its `head`. If the edge is behind that, nothing of the shard is sent
    /// until the returned catch-up is passed to [`Self::release`].
    pub fn follow(&mut self, id: LinkId, follow: &Follow, head: ShardPlace) -> Option<CatchUp> {
        self.unfollow(id, follow.shard);
        let link = self.links.get_mut(&id)?;
        let mut backlog = Backlog::new(follow.shard, head, link.newest);
        let behind = follow.after.filter(|after| after.order() < head.order());
        let catch_up = behind.map(|after| {
            self.serial += 1;
            backlog.hold(self.serial);
            CatchUp::new(self.serial, follow.shard, after..head, &link.patterns)
        });
        link.backlogs.insert(follow.shard, backlog);
        catch_up
    }

    pub fn unfollow(&mut self, id: LinkId, shard: ShardId) {
        if let Some(link) = self.links.get_mut(&id)
            && let Some(backlog) = link.backlogs.remove(&shard)
        {
            link.bytes -= backlog.bytes();
        }
    }

    /// Makes a catch-up search for the patterns that match a topic from its listing.
    pub fn on_listed(&self, id: LinkId, catch_up: &mut CatchUp, topic: &TopicName) {
        self.index.visit(topic, |(owner, number)| {
            let link = self.links.get(&id).filter(|_| *owner == id);
            if let Some(pattern) = link.and_then(|link| link.patterns.get(number)) {
                catch_up.add(*number, pattern);
            }
        });
    }

    /// Ends a catch-up, however far it has come. The patterns that it has not finished skip.
    pub fn release(&mut self, id: LinkId, catch_up: CatchUp) {
        if let Some(link) = self.links.get_mut(&id) {
            let (shard, serial) = (catch_up.shard, catch_up.serial);
            link.edit(shard, |backlog| backlog.release(serial, catch_up.finish()));
            link.shed(self.max_unsent);
        }
    }

    /// Records the effects of the entry at `head` for the links that `follows` accepts, and returns
    /// those that have something new to send.
    pub fn note(
        &mut self,
        shard: ShardId,
        head: ShardPlace,
        effects: &Effects,
        follows: impl Fn(LinkId) -> bool,
    ) -> BTreeSet<LinkId> {
        let mut changed = BTreeSet::new();
        if effects.repaired {
            changed.extend(self.links.keys().copied().filter(|id| follows(*id)));
            changed.iter().for_each(|id| self.skip(*id, shard, head));
            return changed;
        }
        let placed = effects.placed.iter();
        let placed = placed.map(|(topic, messages)| (topic, Some(messages)));
        let deleted = effects.deleted.iter().map(|(topic, _)| topic);
        let erased = deleted.chain(&effects.erased).map(|topic| (topic, None));
        for (topic, messages) in placed.chain(erased) {
            self.index.visit(topic, |&(id, number)| {
                let Some(link) = self.links.get_mut(&id).filter(|_| follows(id)) else {
                    return;
                };
                changed.insert(id);
                link.shed(self.max_unsent);
                link.edit(shard, |backlog| match messages {
                    Some(messages) => backlog.push(number, head, topic, messages),
                    None => backlog.erase(number, head),
                });
            });
        }
        changed
    }

    /// Makes a link continue at `head`, because the shard got there without applying entries.
    pub fn skip(&mut self, id: LinkId, shard: ShardId, head: ShardPlace) {
        if let Some(link) = self.links.get_mut(&id) {
            link.edit(shard, |backlog| backlog.skip(head));
        }
    }

    /// Makes a link send a run up to at least `head`, even if it has no items. The head must have been
    /// read after the link's last pattern was added, and every entry up to it must have been noted.
    pub fn report(&mut self, id: LinkId, shard: ShardId, head: ShardPlace) {
        if let Some(link) = self.links.get_mut(&id) {
            let newest = link.newest;
            link.edit(shard, |backlog| backlog.report(head, newest));
        }
    }

    /// Takes what a link can send.
    pub fn take(&mut self, id: LinkId) -> Vec<Backlog> {
        let mut taken = Vec::new();
        if let Some(link) = self.links.get_mut(&id) {
            link.edit_all(|backlog| taken.extend(backlog.take()));
        }
        taken
    }
}
