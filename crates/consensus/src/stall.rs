//! The state of a *stalled* replica: one that votes and appends, but applies no entries, because its
//! state is damaged. openraft regards the skipped entries as applied, so the replica must not serve.
//! They stay in the log, because only a snapshot of applied entries lets it be purged.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

#[derive(Debug, Default)]
pub(crate) struct Stall {
    is_stalled: watch::Sender<bool>,
    is_sealed: AtomicBool,
    refuses_appends: AtomicBool,
}

impl Stall {
    pub(crate) fn is_stalled(&self) -> bool {
        *self.is_stalled.borrow()
    }

    pub(crate) fn set(&self, is_stalled: bool) {
        if !is_stalled {
            self.refuse_appends(false);
        }
        (self.is_stalled).send_if_modified(|old| std::mem::replace(old, is_stalled) != is_stalled);
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<bool> {
        self.is_stalled.subscribe()
    }

    pub(crate) fn refuse_appends(&self, refuses: bool) {
        self.refuses_appends.store(refuses, Ordering::Relaxed);
    }

    pub(crate) fn refuses_appends(&self) -> bool {
        self.refuses_appends.load(Ordering::Relaxed) && self.is_stalled()
    }

    /// Keeps the replica from beginning a snapshot until the guard is dropped. Its own could end at
    /// the same entry as the one that it receives, and would then take that one's place.
    pub(crate) fn seal(&self) -> Sealed<'_> {
        self.is_sealed.store(true, Ordering::SeqCst);
        Sealed(self)
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.is_sealed.load(Ordering::SeqCst)
    }
}

pub(crate) struct Sealed<'a>(&'a Stall);

impl Drop for Sealed<'_> {
    fn drop(&mut self) {
        self.0.is_sealed.store(false, Ordering::SeqCst);
    }
}
