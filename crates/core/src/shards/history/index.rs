//! A log index packed into seven bytes, so that it fits in the alignment padding of a topic's
//! history. Most topics of a cluster retain nothing, so their fixed size matters.

/// A 56-bit log index. No log reaches 2^56 entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Index([u8; 7]);

impl Index {
    pub(super) fn new(index: u64) -> Self {
        let [low @ .., _] = index.to_le_bytes();
        Self(low)
    }

    pub(super) fn get(self) -> u64 {
        let [a, b, c, d, e, f, g] = self.0;
        u64::from_le_bytes([a, b, c, d, e, f, g, 0])
    }
}

#[cfg(test)]
mod tests;
