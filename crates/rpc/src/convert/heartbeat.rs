//! Conversions for the heartbeats between nodes.

use fanfare_core::checksums::{Mark, StateChecksums};
use fanfare_core::fitness::{Condition, EdgeFault, Link, Unfit};
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::readiness::Reach;
use fanfare_core::replica_lag::Replication;

use super::Malformed;
use super::wire::{Micros, Millis, Wire, wire};
use crate::members::{HandOver, Heartbeat, ReplicaStatus, ViewHash};
use crate::pb::peer as pb;
use crate::pb::peer::replica_status::{Behind, Mark as Marked, Voters};

wire! {
    Heartbeat as {
        generation, view, leader, replicas, full, hand_over, sync: sync_us, reach, rules, store_gone, version, wall_ms, renewals,
        access, view_hash, free_bytes, key_digests, condition
    } = pb::Beat {
        generation, view, leader, replicas in Bounded, full, hand_over, sync_us in Micros, reach, rules, store_gone, version,
        wall_ms, renewals, access, view_hash, free_bytes, key_digests, condition
    }
    Condition as { links, edge_faults, stall: stall_ms, votes_only, unfit }
        = pb::Condition { links, edge_faults, stall_ms in Millis, votes_only, unfit }
    (NodeId, Link) as (node, Link { unanswered: unanswered_ms, unheard: unheard_ms, round_trip: round_trip_us })
        = pb::condition::Link { node, unanswered_ms in Millis, unheard_ms in Millis, round_trip_us in Micros }
    EdgeFault = pb::condition::EdgeFault { target, edge, edge_name }
    (String, u32) as (section, digest) = pb::SectionDigest { section, digest }
    HandOver = pb::HandOver { shard, term, successor }
    ViewHash = pb::ViewHash { version, crc }
    Reach = pb::Reach { led, informed, missed }
    ReplicaStatus as {
        shard, replica, term, leads, applied, behind, checksums: StateChecksums { marks, diverged: unlike },
        voters, bytes, damaged, replication
    } = pb::ReplicaStatus {
        shard, replica, term, leads, applied, behind, marks, unlike, voters, bytes, damaged, replication
    }
    // The number of entries by which a replica lags.
    (ReplicaId, u64) as (replica, entries) = Behind { replica, entries }
    Replication = pb::replica_status::Replication { purged, lacking, to_copy }
    (ReplicaId, u64) as (replica, bytes) = pb::replica_status::Lacking { replica, bytes }
    Mark = Marked { index, chain }
    Vec<ReplicaId> as replicas = Voters { replicas }
}

/// A later release may know more reasons, and its heartbeats must still be accepted.
impl Wire<String> for Option<Unfit> {
    fn to_wire(&self) -> String {
        self.map_or("", Unfit::name).to_owned()
    }

    fn from_wire(raw: String) -> Result<Self, Malformed> {
        Ok(Unfit::ALL.into_iter().find(|reason| reason.name() == raw))
    }
}

/// Most replicas have no sizes to report, and then add nothing to a heartbeat.
impl Wire<Option<pb::replica_status::Replication>> for Replication {
    fn to_wire(&self) -> Option<pb::replica_status::Replication> {
        (*self != Self::default()).then(|| self.into())
    }

    fn from_wire(raw: Option<pb::replica_status::Replication>) -> Result<Self, Malformed> {
        raw.unwrap_or_default().try_into()
    }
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
