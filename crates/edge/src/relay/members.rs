//! The subscriptions that read a topic live.
//!
//! The topic's own worker serves a small audience. A large one is split into one list per worker.

use std::any::Any;
use std::sync::{Arc, Weak};

use fanfare_core::gap::Policy;
use fanfare_core::receipt::Refusal;

use super::filter::{Filter, Index};
use super::run::Block;

/// The length of a list at which another worker takes a share.
const SPLIT_AT: usize = 512;

/// A session as its relays see it.
pub(crate) trait LiveReader: Any + Send + Sync {
    /// Offers new blocks to the subscription `sub`. They are written at once if it is up to date,
    /// and otherwise its pump is woken. `moved` means that the tail has also changed in another
    /// way, which always wakes the pump.
    fn offer(&self, sub: u64, blocks: &[Block], moved: bool);
    /// Sets the rules that apply to the subscription from now on.
    fn rule(&self, sub: u64, policy: Policy);
    /// Ends the subscription, because its topic is no longer available.
    fn lost(&self, sub: u64, why: &Refusal);
}

/// A subscription on a list.
#[derive(Clone)]
pub(super) struct Member {
    key: u64,
    /// The subscription's id within its session.
    sub: u64,
    /// `None` once it has left.
    reader: Option<Weak<dyn LiveReader>>,
}

impl Member {
    /// Returns the subscription's id and its session, unless either is gone.
    pub(super) fn reach(&self) -> Option<(u64, Arc<dyn LiveReader>)> {
        Some((self.sub, self.reader.as_ref()?.upgrade()?))
    }
}

/// Identifies an entry, so that its subscription can remove it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberKey {
    pub(super) list: usize,
    key: u64,
}

/// All live subscriptions of one topic.
#[derive(Default)]
pub(super) struct Members {
    /// The first list belongs to the topic's own worker, and the others to the following workers.
    /// The last list is never empty.
    lists: Vec<List>,
    next_key: u64,
}

/// The subscriptions that one worker serves, by ascending key.
#[derive(Default)]
struct List {
    members: Arc<Vec<Member>>,
    /// The number of entries that have left. They are removed once they are half of the list, which
    /// makes leaving take amortized constant time.
    gone: usize,
    /// Present once a subscription has had a filter.
    index: Option<Box<Index>>,
}

impl Members {
    /// Adds a subscription to the shortest list. There are at most `workers` lists.
    pub(super) fn join(
        &mut self,
        sub: u64,
        reader: Weak<dyn LiveReader>,
        workers: usize,
    ) -> MemberKey {
        let shortest = self.lists.iter().enumerate().min_by_key(|row| row.1.len());
        let list = match shortest {
            Some((list, row)) if row.len() < SPLIT_AT || self.lists.len() >= workers => list,
            Some(_) | None => {
                self.lists.push(List::default());
                self.lists.len() - 1
            }
        };
        let key = self.next_key;
        self.next_key += 1;
        let reader = Some(reader);
        Arc::make_mut(&mut self.lists[list].members).push(Member { key, sub, reader });
        if let Some(index) = self.index(list) {
            index.add_unfiltered(key);
        }
        MemberKey { list, key }
    }

    pub(super) fn set_filter(&mut self, place: MemberKey, filter: Filter) {
        if let Some(List { members, index, .. }) = self.lists.get_mut(place.list) {
            let present = members.iter().filter(|member| member.reader.is_some());
            let new = || Box::new(Index::new(filter.index, present.map(|member| member.key)));
            index
                .get_or_insert_with(new)
                .set_keys(place.key, filter.keys);
        }
    }

    pub(super) fn index(&mut self, list: usize) -> Option<&mut Index> {
        self.lists.get_mut(list)?.index.as_deref_mut()
    }

    /// Like [`list`](Self::list), for the subscriptions that have one of the keys.
    pub(super) fn select(&mut self, list: usize, keys: &[u64]) -> Arc<Vec<Member>> {
        let all = self.list(list);
        let selected = self.index(list).map(|index| index.select(keys));
        let Some(selected) = selected.filter(|some| some.len() < self.lists[list].len()) else {
            return all;
        };
        let find = |key| all.binary_search_by_key(key, |member| member.key).ok();
        Arc::new(
            selected
                .iter()
                .filter_map(find)
                .map(|at| all[at].clone())
                .collect(),
        )
    }

    pub(super) fn leave(&mut self, place: MemberKey) {
        if let Some(list) = self.lists.get_mut(place.list) {
            list.leave(place.key);
        }
        while self.lists.last().is_some_and(|list| list.len() == 0) {
            self.lists.pop();
        }
    }

    /// Returns the number of lists.
    pub(super) fn lists(&self) -> usize {
        self.lists.len()
    }

    /// Returns a snapshot of one list.
    pub(super) fn list(&self, list: usize) -> Arc<Vec<Member>> {
        let list = self.lists.get(list);
        list.map(|list| list.members.clone()).unwrap_or_default()
    }
}

impl List {
    fn len(&self) -> usize {
        self.members.len() - self.gone
    }

    fn leave(&mut self, key: u64) {
        let Ok(at) = self.members.binary_search_by_key(&key, |member| member.key) else {
            return;
        };
        let members = Arc::make_mut(&mut self.members);
        if members[at].reader.take().is_none() {
            return;
        }
        if let Some(index) = &mut self.index {
            index.remove(key);
        }
        self.gone += 1;
        if self.gone * 2 >= members.len() {
            members.retain(|member| member.reader.is_some());
            members.shrink_to(members.len() * 2);
            self.gone = 0;
        }
    }
}

#[cfg(test)]
mod tests;
