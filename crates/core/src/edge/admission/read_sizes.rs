//! Predicts the size of a read, which only its response reveals, from the flow's earlier reads.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::flow::FlowId;

/// The number of flows and kinds of reads that are remembered. A newer one replaces an older one, which
/// is then predicted from the average of all flows.
const SLOTS: usize = 4_096;
/// The average of all flows covers about this many reads.
const AVERAGED_READS: u64 = 16;

/// What a read returns. One client's reads of one kind tend to have similar sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    Position,
    Members,
    State,
    Page,
}

#[derive(Debug)]
pub(super) struct ReadSizes {
    /// The hash of a flow and a kind, and the predicted bytes.
    slots: Vec<(u64, u64)>,
    averages: [u64; 4],
}

impl Default for ReadSizes {
    fn default() -> Self {
        Self {
            slots: vec![(0, 0); SLOTS],
            averages: [0; 4],
        }
    }
}

fn slot_of(flow: FlowId, kind: ReadKind) -> (usize, u64) {
    let hash = xxh3_64_with_seed(&flow.to_le_bytes(), kind as u64);
    (hash as usize % SLOTS, hash)
}

impl ReadSizes {
    /// Returns the bytes that the flow's own earlier reads predict, if any are remembered.
    pub(super) fn of_flow(&self, flow: FlowId, kind: ReadKind) -> Option<u64> {
        let (at, hash) = slot_of(flow, kind);
        let (known, bytes) = self.slots[at];
        (known == hash).then_some(bytes)
    }

    pub(super) fn predict(&self, flow: FlowId, kind: ReadKind) -> u64 {
        (self.of_flow(flow, kind)).unwrap_or(self.averages[kind as usize])
    }

    /// Records a response. The prediction rises at once and falls slowly, so that a flow cannot hide
    /// large reads among small ones.
    pub(super) fn on_response(&mut self, flow: FlowId, kind: ReadKind, bytes: u64) {
        let before = self.of_flow(flow, kind).unwrap_or(0);
        let (at, hash) = slot_of(flow, kind);
        self.slots[at] = (hash, bytes.max(before - before / 4));
        let average = &mut self.averages[kind as usize];
        *average = (*average * (AVERAGED_READS - 1) + bytes) / AVERAGED_READS;
    }
}
