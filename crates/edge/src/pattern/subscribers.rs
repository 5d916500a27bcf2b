//! What the subscribers of one pattern share, apart from its tail.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;

use fanfare_core::name::TopicPattern;
use parking_lot::Mutex;

/// The tasks that wait for a match, by their lease.
#[derive(Default)]
struct Wakers {
    /// Most patterns have one subscriber, for which a map would be wasteful.
    first: Option<(u64, Waker)>,
    others: BTreeMap<u64, Waker>,
}

pub(super) struct Subscribers {
    pub(super) pattern: TopicPattern,
    pub(super) number: u64,
    wakers: Mutex<Wakers>,
    leases: AtomicU64,
}

impl Subscribers {
    pub(super) fn new(pattern: TopicPattern, number: u64) -> Self {
        Self {
            pattern,
            number,
            wakers: Mutex::default(),
            leases: AtomicU64::new(0),
        }
    }

    /// Returns the ID of a new lease.
    pub(super) fn next_lease(&self) -> u64 {
        self.leases.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn register(&self, lease: u64, waker: &Waker) {
        let mut wakers = self.wakers.lock();
        if (wakers.first.as_ref()).is_none_or(|(first, _)| *first == lease) {
            wakers.others.remove(&lease);
            wakers.first = Some((lease, waker.clone()));
        } else {
            wakers.others.insert(lease, waker.clone());
        }
    }

    pub(super) fn unregister(&self, lease: u64) {
        let mut wakers = self.wakers.lock();
        wakers.first.take_if(|(first, _)| *first == lease);
        wakers.others.remove(&lease);
    }

    pub(super) fn wake(&self) {
        let Wakers { first, others } = std::mem::take(&mut *self.wakers.lock());
        for (_, waker) in first.into_iter().chain(others) {
            waker.wake();
        }
    }
}
