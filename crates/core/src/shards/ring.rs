//! A queue of shared, copy-on-write chunks. Cloning it costs one reference count per chunk, and a
//! change copies only the affected chunk.

use std::collections::VecDeque;
use std::sync::Arc;

/// A FIFO queue with access by index. All chunks except the first and the last hold `N` items.
#[derive(Clone, Debug)]
pub(crate) struct Ring<T, const N: usize> {
    chunks: VecDeque<Arc<VecDeque<T>>>,
    len: usize,
}

impl<T, const N: usize> Default for Ring<T, N> {
    fn default() -> Self {
        Self {
            chunks: VecDeque::new(),
            len: 0,
        }
    }
}

impl<T: Clone, const N: usize> Ring<T, N> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn push(&mut self, item: T) {
        self.len += 1;
        if let Some(last) = self.chunks.back_mut()
            && last.len() < N
        {
            Arc::make_mut(last).push_back(item);
            return;
        }
        self.chunks.push_back(Arc::new(VecDeque::from([item])));
    }

    pub(crate) fn pop(&mut self) -> Option<T> {
        let first = self.chunks.front_mut()?;
        let item = Arc::make_mut(first).pop_front();
        if first.is_empty() {
            self.chunks.pop_front();
        }
        self.len -= usize::from(item.is_some());
        item
    }

    pub(crate) fn first(&self) -> Option<&T> {
        self.chunks.front()?.front()
    }

    pub(crate) fn last(&self) -> Option<&T> {
        self.chunks.back()?.back()
    }

    /// Returns the item at index `place`, where the oldest item is 0.
    pub(crate) fn get(&self, place: usize) -> Option<&T> {
        let first = self.chunks.front()?.len();
        match place.checked_sub(first) {
            None => self.chunks.front()?.get(place),
            Some(rest) => self.chunks.get(1 + rest / N)?.get(rest % N),
        }
    }

    /// Iterates from index `place` on, oldest first.
    pub(crate) fn iter_from(&self, place: usize) -> impl Iterator<Item = &T> {
        (place..self.len).map_while(|at| self.get(at))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }
}

impl<T: Clone, const N: usize> FromIterator<T> for Ring<T, N> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut ring = Self::default();
        items.into_iter().for_each(|item| ring.push(item));
        ring
    }
}

#[cfg(test)]
mod tests;
