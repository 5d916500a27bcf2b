//! What has begun and is not over, in the order in which it began: whoever comes later can wait for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A clone of its `Arc` is the same tally. Who begins something says how much there may be.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    open: Mutex<Open>,
    one_is_over: Notify,
}

#[derive(Debug, Default)]
struct Open {
    next: u64,
    numbers: BTreeSet<u64>,
}

/// Something is over when this is dropped.
#[derive(Debug)]
pub(crate) struct Ticket {
    tally: Arc<Tally>,
    number: u64,
}

impl Tally {
    /// Something begins.
    pub(crate) fn begin(self: &Arc<Self>) -> Ticket {
        let mut open = self.open.lock();
        let number = open.next;
        open.next += 1;
        open.numbers.insert(number);
        Ticket {
            tally: self.clone(),
            number,
        }
    }

    /// How much is not over.
    pub(crate) fn len(&self) -> usize {
        self.open.lock().numbers.len()
    }

    /// Waits until fewer than `most` are not over. Safe to cancel.
    pub(crate) async fn below(&self, most: usize) {
        loop {
            let over = self.one_is_over.notified();
            if self.len() < most {
                return;
            }
            over.await;
        }
    }

    /// Until all that has begun before is over. Safe to cancel.
    pub(crate) async fn earlier(&self) {
        let next = self.open.lock().next;
        loop {
            // It hears of everything from here on, before it is polled, too.
            let over = self.one_is_over.notified();
            let first = self.open.lock().numbers.first().copied();
            if first.is_none_or(|first| first >= next) {
                return;
            }
            over.await;
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.tally.open.lock().numbers.remove(&self.number);
        self.tally.one_is_over.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn one_waits_for_what_began_before_and_not_for_what_came_later() {
        let tally = Arc::<Tally>::default();
        let (first, second) = (tally.begin(), tally.begin());
        let mut waiting = std::pin::pin!(tally.earlier());
        assert!(waiting.as_mut().now_or_never().is_none());
        let later = tally.begin();
        drop(first);
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(second);
        assert!(waiting.as_mut().now_or_never().is_some());
        assert_eq!(tally.len(), 1);
        drop(later);
        assert!(tally.earlier().now_or_never().is_some());
    }
}
