//! A sorted map of shared, copy-on-write chunks. A snapshot of it costs one reference count per
//! chunk, and it needs little more memory than its rows.

use std::sync::Arc;

/// Maximum number of rows in a chunk.
const MAX_ROWS: usize = 128;
/// The number of rows by which a chunk grows. Doubling would leave a third of the memory unused.
const GROWTH: usize = 8;

#[derive(Clone, Debug)]
pub(crate) struct ChunkMap<K, V> {
    /// No chunk is empty.
    chunks: Vec<Arc<Vec<(K, V)>>>,
    len: usize,
}

impl<K, V> Default for ChunkMap<K, V> {
    fn default() -> Self {
        let chunks = Vec::new();
        Self { chunks, len: 0 }
    }
}

impl<K: Clone + Ord, V: Clone> ChunkMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the chunk in which a key belongs, and the result of searching it.
    fn find(&self, key: &K) -> (usize, Result<usize, usize>) {
        let next = self.chunks.partition_point(|rows| rows[0].0 <= *key);
        match next.checked_sub(1) {
            Some(at) => (at, self.chunks[at].binary_search_by(|row| row.0.cmp(key))),
            None => (0, Err(0)),
        }
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let (chunk, found) = self.find(key);
        found.ok().map(|at| &self.chunks[chunk][at].1)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, found) = self.find(key);
        let at = found.ok()?;
        Some(&mut Arc::make_mut(&mut self.chunks[chunk])[at].1)
    }

    /// Sets a value, and returns the previous one.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (chunk, found) = self.find(&key);
        if self.chunks.is_empty() {
            self.chunks.push(Arc::default());
        }
        let rows = Arc::make_mut(&mut self.chunks[chunk]);
        let at = match found {
            Ok(at) => return Some(std::mem::replace(&mut rows[at].1, value)),
            Err(at) => at,
        };
        if rows.len() == rows.capacity() {
            rows.reserve_exact(GROWTH);
        }
        rows.insert(at, (key, value));
        self.len += 1;
        if rows.len() >= MAX_ROWS {
            let upper = rows.split_off(MAX_ROWS / 2);
            // An allocator may ignore `shrink_to_fit`, so the lower half is copied, too.
            *rows = rows.to_vec();
            self.chunks.insert(chunk + 1, Arc::new(upper));
        }
        None
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk, found) = self.find(key);
        let at = found.ok()?;
        let rows = Arc::make_mut(&mut self.chunks[chunk]);
        let (_, value) = rows.remove(at);
        self.len -= 1;
        if rows.is_empty() {
            self.chunks.remove(chunk);
        } else if rows.capacity() > 2 * rows.len() + GROWTH {
            rows.shrink_to_fit();
        }
        Some(value)
    }

    /// Removes the rows for whose keys `keep` returns false.
    pub(crate) fn retain(&mut self, keep: impl Fn(&K) -> bool) {
        self.chunks.retain_mut(|rows| {
            if !rows.iter().all(|row| keep(&row.0)) {
                *rows = Arc::new(rows.iter().filter(|row| keep(&row.0)).cloned().collect());
            }
            !rows.is_empty()
        });
        self.len = self.chunks.iter().map(|rows| rows.len()).sum();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.chunks.iter().flat_map(|rows| rows.iter())
    }

    /// Iterates over the rows whose keys are above `key`, or over all rows without a key.
    pub(crate) fn iter_after(&self, key: Option<&K>) -> Rows<'_, K, V> {
        self.iter_skipping(|other| Some(other) <= key)
    }

    /// Iterates over the rows after those for which `skips` returns true, which must be the first.
    pub(crate) fn iter_skipping(&self, skips: impl Fn(&K) -> bool) -> Rows<'_, K, V> {
        let next = self.chunks.partition_point(|rows| skips(&rows[0].0));
        let (before, later) = self.chunks.split_at(next);
        let rows = before.last().map_or(&[][..], |rows| rows);
        Rows {
            current: rows[rows.partition_point(|row| skips(&row.0))..].iter(),
            later: later.iter(),
        }
    }

    /// Iterates over the current rows. Later changes to the map do not affect the iterator.
    pub(crate) fn freeze(&self) -> impl Iterator<Item = (K, V)> + use<K, V> {
        let chunks = self.chunks.clone();
        chunks.into_iter().flat_map(Arc::unwrap_or_clone)
    }
}

pub(crate) struct Rows<'a, K, V> {
    current: std::slice::Iter<'a, (K, V)>,
    later: std::slice::Iter<'a, Arc<Vec<(K, V)>>>,
}

impl<'a, K, V> Iterator for Rows<'a, K, V> {
    type Item = &'a (K, V);

    fn next(&mut self) -> Option<Self::Item> {
        self.current.next().or_else(|| {
            self.current = self.later.next()?.iter();
            self.current.next()
        })
    }
}

#[cfg(test)]
mod tests;
