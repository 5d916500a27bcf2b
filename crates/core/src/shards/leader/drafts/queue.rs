//! The drafts that wait for a batch, and which of them fit into the next one.

use std::collections::VecDeque;
use std::time::Duration;

use crate::leader::Work;

/// The maximum number of drafts in a batch.
pub(super) const MAX_DRAFTS: usize = 1_000;

#[derive(Debug)]
pub(super) struct Queue<T> {
    works: VecDeque<Work<T>>,
    /// The maximum size of a batch, in bytes. A single draft may be larger.
    max_batch_bytes: u64,
    /// The number and the bytes of the first drafts, which fit into the next batch.
    fitting: usize,
    fitting_bytes: u64,
}

impl<T> Queue<T> {
    pub(super) fn new(max_batch_bytes: u64) -> Self {
        Self {
            works: VecDeque::new(),
            max_batch_bytes,
            fitting: 0,
            fitting_bytes: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.works.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.works.is_empty()
    }

    pub(super) fn push(&mut self, work: Work<T>) {
        self.works.push_back(work);
        self.fill_batch();
    }

    /// Removes and returns the drafts of the next batch.
    pub(super) fn take_batch(&mut self) -> Vec<Work<T>> {
        let batch = self.works.drain(..self.fitting).collect();
        (self.fitting, self.fitting_bytes) = (0, 0);
        self.fill_batch();
        batch
    }

    pub(super) fn take_all(&mut self) -> Vec<Work<T>> {
        (self.fitting, self.fitting_bytes) = (0, 0);
        self.works.drain(..).collect()
    }

    /// Removes and returns the drafts that have timed out.
    pub(super) fn expire(&mut self, now: Duration) -> Vec<Work<T>> {
        let is_late = |work: &Work<T>| work.deadline <= now;
        if !self.works.iter().any(is_late) {
            return Vec::new();
        }
        let (late, others): (Vec<_>, Vec<_>) = self.take_all().into_iter().partition(is_late);
        self.works.extend(others);
        self.fill_batch();
        late
    }

    /// Returns the first draft that does not fit into the next batch.
    pub(super) fn first_left_over(&self) -> Option<&Work<T>> {
        self.works.get(self.fitting)
    }

    fn fill_batch(&mut self) {
        while let Some(work) = self.first_left_over() {
            let bytes = self.fitting_bytes + work.draft.cost();
            if self.fitting == MAX_DRAFTS || (self.fitting > 0 && bytes > self.max_batch_bytes) {
                break;
            }
            (self.fitting, self.fitting_bytes) = (self.fitting + 1, bytes);
        }
    }
}
