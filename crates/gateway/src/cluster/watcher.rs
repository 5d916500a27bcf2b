//! Brings one client from the member list that it knows to the current one.
//!
//! Clients that know the same snapshot share the difference and its encodings. A slow client keeps
//! its older snapshot, so its changes are combined instead of queued.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;

use fanfare_core::presence::{Member, MemberId, Snapshot};
use parking_lot::Mutex;

/// The most members in one [`Changes`], which bounds what a client is sent at once.
const MAX_CHANGES: usize = 256;

/// Members that have joined or left, or a new number of guests.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) joined: Vec<Member>,
    pub(crate) left: Vec<Member>,
    pub(crate) guests: Option<u64>,
    encodings: Mutex<Vec<(&'static str, Arc<dyn Any + Send + Sync>)>>,
}

impl Changes {
    /// Returns these changes in a format, and encodes them if no other listener has done so.
    pub(crate) fn encoded<T: Send + Sync + 'static>(
        &self,
        format: &'static str,
        encode: impl FnOnce() -> T,
    ) -> Arc<T> {
        let mut encodings = self.encodings.lock();
        let mut cached = encodings.iter().filter(|(name, _)| *name == format);
        if let Some(encoded) = cached.find_map(|(_, encoded)| Arc::clone(encoded).downcast().ok()) {
            return encoded;
        }
        let encoded = Arc::new(encode());
        encodings.push((format, encoded.clone()));
        encoded
    }

    fn new(joined: Vec<Member>, left: Vec<Member>) -> Arc<Self> {
        Arc::new(Self {
            joined,
            left,
            ..Self::default()
        })
    }

    /// Removes a client's own member. Returns `None` if nothing remains.
    fn without(self: &Arc<Self>, own: Option<&MemberId>) -> Option<Arc<Self>> {
        let is_other = |member: &&Member| Some(&member.id) != own;
        if self
            .joined
            .iter()
            .chain(&self.left)
            .all(|member| is_other(&member))
        {
            return Some(Arc::clone(self));
        }
        let others = |members: &[Member]| members.iter().filter(is_other).cloned().collect();
        (self.joined.len() + self.left.len() > 1)
            .then(|| Self::new(others(&self.joined), others(&self.left)))
    }
}

/// One pass over the watchers of a topic.
pub(super) struct Round<'a> {
    current: &'a Arc<Snapshot>,
    differences: Vec<(Arc<Snapshot>, Vec<Arc<Changes>>)>,
    /// The number of guests, unless it is too early to report it again.
    guests: Option<Arc<Changes>>,
    pub(super) has_reported_guests: bool,
}

impl<'a> Round<'a> {
    pub(super) fn new(current: &'a Arc<Snapshot>, with_guests: bool) -> Self {
        let guests = Some(current.counts().guests);
        Self {
            current,
            differences: Vec::new(),
            guests: with_guests.then(|| {
                Arc::new(Changes {
                    guests,
                    ..Changes::default()
                })
            }),
            has_reported_guests: false,
        }
    }

    fn changes_since(&mut self, known: &Arc<Snapshot>) -> &[Arc<Changes>] {
        let cached = self
            .differences
            .iter()
            .position(|(from, _)| Arc::ptr_eq(from, known));
        let at = cached.unwrap_or_else(|| {
            let (joined, left) = self.current.changes_since(known);
            let left = left
                .chunks(MAX_CHANGES)
                .map(|part| Changes::new(Vec::new(), part.to_vec()));
            let joined = joined
                .chunks(MAX_CHANGES)
                .map(|part| Changes::new(part.to_vec(), Vec::new()));
            self.differences
                .push((Arc::clone(known), left.chain(joined).collect()));
            self.differences.len() - 1
        });
        &self.differences[at].1
    }
}

type Listener = Box<dyn FnMut(&Changes) -> bool + Send>;

/// What one client knows.
pub(super) struct Watcher {
    /// The client's list, once it has taken `pending`.
    known: Arc<Snapshot>,
    pending: VecDeque<Arc<Changes>>,
    guests: u64,
    own: Option<MemberId>,
    listener: Listener,
}

impl Watcher {
    pub(super) fn new(known: Arc<Snapshot>, own: Option<MemberId>, listener: Listener) -> Self {
        Self {
            guests: known.counts().guests,
            known,
            pending: VecDeque::new(),
            own,
            listener,
        }
    }

    /// Passes on as much as the listener takes. Returns true if the client is up to date.
    pub(super) fn catch_up(&mut self, round: &mut Round<'_>) -> bool {
        if self.flush() && !Arc::ptr_eq(&self.known, round.current) {
            let changes = round.changes_since(&self.known).iter();
            self.pending
                .extend(changes.filter_map(|changes| changes.without(self.own.as_ref())));
            self.known = Arc::clone(round.current);
            self.flush();
        }
        let guests = round.current.counts().guests;
        if self.guests != guests && round.guests.as_deref().is_some_and(&mut self.listener) {
            (self.guests, round.has_reported_guests) = (guests, true);
        }
        self.pending.is_empty() && self.guests == guests
    }

    fn flush(&mut self) -> bool {
        while self
            .pending
            .front()
            .is_some_and(|changes| (self.listener)(changes))
        {
            self.pending.pop_front();
        }
        self.pending.is_empty()
    }
}
