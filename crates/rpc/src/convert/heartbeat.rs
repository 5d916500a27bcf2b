//! Conversions for the heartbeats between nodes.

use fanfare_core::checksums::{Mark, StateChecksums};
use fanfare_core::id::ReplicaId;
use fanfare_core::readiness::Reach;

use super::Malformed;
use super::wire::{Micros, Wire, wire};
use crate::members::{HandOver, Heartbeat, ReplicaStatus, ViewHash};
use crate::pb::peer as pb;
use crate::pb::peer::replica_status::{Behind, Mark as Marked, Voters};

wire! {
    Heartbeat as {
        generation, view, leader, replicas, full, hand_over, sync: sync_us, reach, rules, store_gone, version, wall_ms, renewals,
        access, view_hash, free_bytes, key_digests
    } = pb::Beat {
        generation, view, leader, replicas in Bounded, full, hand_over, sync_us in Micros, reach, rules, store_gone, version,
        wall_ms, renewals, access, view_hash, free_bytes, key_digests
    }
    (String, u32) as (section, digest) = pb::SectionDigest { section, digest }
    HandOver = pb::HandOver { shard, term, successor }
    ViewHash = pb::ViewHash { version, crc }
    Reach = pb::Reach { led, informed }
    ReplicaStatus as {
        shard, replica, term, leads, applied, behind, checksums: StateChecksums { marks, diverged: unlike },
        voters, bytes, damaged
    } = pb::ReplicaStatus {
        shard, replica, term, leads, applied, behind, marks, unlike, voters, bytes, damaged
    }
    // The number of entries by which a replica lags.
    (ReplicaId, u64) as (replica, entries) = Behind { replica, entries }
    Mark = Marked { index, chain }
    Vec<ReplicaId> as replicas = Voters { replicas }
}

/// The wire form of a list whose length is limited when it is decoded.
struct Bounded(Vec<pb::ReplicaStatus>);

impl Wire<Bounded> for Vec<ReplicaStatus> {
    fn to_wire(&self) -> Bounded {
        Bounded(self.to_wire())
    }

    fn from_wire(Bounded(raw): Bounded) -> Result<Self, Malformed> {
        match raw.len() > Heartbeat::MAX_REPLICAS {
            true => Err(Malformed::new("", "too many")),
            false => Self::from_wire(raw),
        }
    }
}
