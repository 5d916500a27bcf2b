//! Divides the file descriptors of the process among clients, peers, operators and the disk.

use fanfare_host::descriptor_limit;

/// Descriptors that sessions leave, if there are many more, and if there are few.
const OTHERS: u64 = 4_096;
const FEW: u64 = 128;
/// What a node needs for its log, its snapshots and its own connections, at least: without a file for its log it
/// ends.
const OWN: u64 = 40;
/// Most connections of the other nodes, and of operators.
const PEERS: u64 = 1_024;
const OPERATORS: u64 = 256;

/// For what there are descriptors. Whoever reaches one port takes none from the others, nor from the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DescriptorBudget {
    pub(crate) sessions: usize,
    /// Of clients: beside sessions some poll, publish, or come to be refused.
    pub(crate) connections: usize,
    pub(crate) peers: usize,
    pub(crate) operators: usize,
}

impl DescriptorBudget {
    /// Of as many descriptors as the system allows, if it says how many.
    pub(crate) fn here() -> Self {
        Self::of(descriptor_limit().unwrap_or(u64::MAX))
    }

    /// Of so many descriptors.
    pub(crate) fn of(descriptors: u64) -> Self {
        let others = OTHERS.min((descriptors / 4).max(FEW)).min(descriptors / 2);
        let (peers, operators) = (PEERS.min(others / 3), OPERATORS.min(others / 16));
        let own = OWN.max(others / 4);
        let count = |left: u64| usize::try_from(left).unwrap_or(usize::MAX).max(1);
        Self {
            sessions: count(descriptors - others),
            connections: count(descriptors.saturating_sub(peers + operators + own)),
            peers: count(peers),
            operators: count(operators),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_left_for_what_must_go_on() {
        let room = |descriptors| {
            let room = DescriptorBudget::of(descriptors);
            let all = room.connections + room.peers + room.operators;
            assert!(room.sessions <= room.connections);
            assert!(all + 40 <= usize::try_from(descriptors).unwrap());
            (room.sessions, room.connections, room.peers, room.operators)
        };
        assert_eq!(room(1_048_576), (1_044_480, 1_046_272, 1_024, 256));
        assert_eq!(room(16_384), (12_288, 14_080, 1_024, 256));
        assert_eq!(room(1_024), (768, 859, 85, 16));
        assert_eq!(room(256), (128, 166, 42, 8));
    }
}
