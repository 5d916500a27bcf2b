//! Faults that leave a node running and partly useful: a blocked direction, a hung disk, and distance.

use std::time::Duration;

use super::{TICK, World};
use crate::disk::Hang;
use crate::links::Block;

impl World {
    /// Blocks the direction from one node to another, until [`Self::unblock`] or [`Self::heal`].
    pub fn block(&mut self, from: usize, to: usize, block: Block) {
        self.faults.set_block(from, to, true);
        let (from, to) = (&self.places[from].name, &self.places[to].name);
        self.fault("block", &format!("{from} {to} {block:?}"), "installed");
        self.links.set(from, to, Some(block));
    }

    /// Repairs a direction that [`Self::block`] has blocked.
    pub fn unblock(&mut self, from: usize, to: usize) {
        self.faults.set_block(from, to, false);
        let (from, to) = (&self.places[from].name, &self.places[to].name);
        if self.links.set(from, to, None) {
            self.fault("block", &format!("{from} {to}"), "healed");
        }
    }

    /// Hangs the disk of node `at` for `time`. A call learns its latency when it begins, so the hang
    /// cannot end earlier.
    pub fn hang_disk(&mut self, at: usize, hang: Hang, time: Duration) {
        let place = &self.places[at];
        self.fault(
            "hung disk",
            &format!("{} {hang:?}", place.name),
            "installed",
        );
        place.disk.hang(hang, self.now() + time);
    }

    /// Sets the round trip between node `at` and all other nodes, or restores the plan's latency.
    /// Clients stay near.
    pub fn set_distance(&mut self, at: usize, round_trip: Option<Duration>) {
        let one_way = round_trip.map(|round_trip| round_trip / 2);
        self.latency = self.latency.max(one_way.unwrap_or_default());
        let name = self.places[at].name.as_str();
        self.fault("distance", &format!("{name} {round_trip:?}"), "installed");
        let longest = one_way.unwrap_or(self.plan.latency.max(TICK));
        for other in self.places.iter().filter(|other| other.name != name) {
            let other = other.name.as_str();
            self.sim
                .set_link_latency(name, other, one_way.unwrap_or(TICK));
            self.sim.set_link_max_message_latency(name, other, longest);
        }
    }
}
