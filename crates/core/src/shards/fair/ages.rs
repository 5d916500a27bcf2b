//! Exact amounts by age, in bounded memory.
//!
//! Ages near the oldest one are told apart, and later ones less and less. So what cannot be divided
//! now can be after everything older has been trimmed.

/// The distance of an age from the oldest is rounded to this many significant bits.
const DISTANCE_BITS: u32 = 11;
/// Runs are sorted and joined whenever their number has doubled, and has reached this one.
const MIN_UNSORTED: usize = 4_096;

/// What is trimmed together.
#[derive(Clone, Copy, Debug)]
pub(super) struct AgeSpan {
    /// The ages of its oldest and of its newest piece.
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) bytes: u64,
    pub(super) pieces: u64,
    pub(super) messages: u64,
}

impl AgeSpan {
    /// Adds a run that does not begin earlier.
    pub(super) fn join(&mut self, other: Self) {
        self.last = self.last.max(other.last);
        self.bytes += other.bytes;
        self.pieces += other.pieces;
        self.messages += other.messages;
    }

    /// Returns true if a run that does not begin earlier need not be told apart from this one.
    /// The ranges are aligned, so those of different values of `oldest` contain each other.
    pub(super) fn is_near(&self, other: &Self, oldest: u64) -> bool {
        let distance = self.first.saturating_sub(oldest);
        let shift = (u64::BITS - distance.leading_zeros()).saturating_sub(DISTANCE_BITS);
        other.first <= self.last || self.first >> shift == other.last >> shift
    }
}

/// The runs of many topics.
#[derive(Debug, Default)]
pub(super) struct Ages {
    runs: Vec<AgeSpan>,
    /// The number of runs after they were last joined.
    joined: usize,
    bytes: u64,
}

impl Ages {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn add(&mut self, run: AgeSpan) {
        self.bytes += run.bytes;
        self.runs.push(run);
        if self.runs.len() >= MIN_UNSORTED.max(2 * self.joined) {
            self.join();
        }
    }

    pub(super) fn append(&mut self, mut other: Self) {
        // Moving the smaller one keeps long chains of prefixes cheap.
        if other.runs.len() > self.runs.len() {
            std::mem::swap(self, &mut other);
        }
        other.runs.into_iter().for_each(|run| self.add(run));
    }

    /// Removes the oldest runs until at most `bytes` are left. No age is in two of them, or also in
    /// one that is left.
    pub(super) fn take_oldest(&mut self, bytes: u64) -> Vec<AgeSpan> {
        if self.bytes <= bytes {
            return Vec::new();
        }
        self.join();
        let mut count = 0;
        while self.bytes > bytes {
            self.bytes -= self.runs[count].bytes;
            count += 1;
        }
        self.runs.drain(..count).collect()
    }

    fn join(&mut self) {
        self.runs.sort_by_key(|run| run.first);
        let oldest = self.runs.first().map_or(0, |run| run.first);
        self.runs.dedup_by(|next, run| {
            let is_near = run.is_near(next, oldest);
            if is_near {
                run.join(*next);
            }
            is_near
        });
        self.joined = self.runs.len();
    }
}
