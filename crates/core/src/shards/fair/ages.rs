//! Sums up pieces by age, in bounded memory.
//!
//! The sums are exact, but a span covers more ages the further it is from the oldest piece. Once
//! the older spans have been trimmed, the next plan therefore splits a wide span into narrow ones.

/// The distance of an age from the oldest is rounded to this many significant bits. The oldest
/// 2,048 ages thus have a span each, and every doubling of the distance adds about 1,024 spans.
const DISTANCE_BITS: u32 = 11;
/// Spans are sorted and joined whenever their number has doubled, which spreads the cost of sorting.
/// Adding a span never starts a sort while there are fewer than this many spans.
const MIN_UNSORTED: usize = 4_096;

/// The totals of the pieces in a range of ages.
#[derive(Clone, Copy, Debug)]
pub(super) struct AgeSpan {
    /// The ages of the oldest and of the newest piece.
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) bytes: u64,
    pub(super) pieces: u64,
    pub(super) messages: u64,
}

impl AgeSpan {
    /// Adds `other`, which must not begin before this span.
    pub(super) fn join(&mut self, other: Self) {
        self.last = self.last.max(other.last);
        self.bytes += other.bytes;
        self.pieces += other.pieces;
        self.messages += other.messages;
    }

    /// Returns true if `other` overlaps this span or rounds to the same age. `other` must not begin
    /// before this span.
    ///
    /// Ages are rounded to multiples of a power of two. The ranges for different values of `oldest`
    /// therefore contain each other, and never overlap partly.
    pub(super) fn is_near(&self, other: &Self, oldest: u64) -> bool {
        let distance = self.first.saturating_sub(oldest);
        let shift = (u64::BITS - distance.leading_zeros()).saturating_sub(DISTANCE_BITS);
        other.first <= self.last || self.first >> shift == other.last >> shift
    }
}

/// The spans of many topics.
#[derive(Debug, Default)]
pub(super) struct Ages {
    spans: Vec<AgeSpan>,
    /// The number of spans after they were last joined.
    joined: usize,
    bytes: u64,
}

impl Ages {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn add(&mut self, span: AgeSpan) {
        self.bytes += span.bytes;
        self.spans.push(span);
        if self.spans.len() >= MIN_UNSORTED.max(2 * self.joined) {
            self.join();
        }
    }

    pub(super) fn append(&mut self, mut other: Self) {
        // Move the shorter list of spans into the longer list. Otherwise a long list would be copied
        // once for every prefix of a deeply nested name.
        if other.spans.len() > self.spans.len() {
            std::mem::swap(self, &mut other);
        }
        other.spans.into_iter().for_each(|span| self.add(span));
    }

    /// Removes and returns the oldest spans, until at most `bytes` are left. No two spans share an
    /// age afterwards, so a cut by age takes exactly the bytes that were counted.
    pub(super) fn take_oldest(&mut self, bytes: u64) -> Vec<AgeSpan> {
        if self.bytes <= bytes {
            return Vec::new();
        }
        self.join();
        let mut count = 0;
        while self.bytes > bytes {
            self.bytes -= self.spans[count].bytes;
            count += 1;
        }
        self.spans.drain(..count).collect()
    }

    fn join(&mut self) {
        self.spans.sort_by_key(|span| span.first);
        let oldest = self.spans.first().map_or(0, |span| span.first);
        self.spans.dedup_by(|next, span| {
            let is_near = span.is_near(next, oldest);
            if is_near {
                span.join(*next);
            }
            is_near
        });
        self.joined = self.spans.len();
    }
}
