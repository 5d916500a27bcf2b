//! Deterministic simulation of whole nodes. One seed determines the network, clocks, disks, faults
//! and load. The nodes, the client library and the checker are the production code.

pub mod book;
pub mod clock;
pub mod disk;
pub mod finals;
pub mod logs;
pub mod net;
pub mod peer_proxy;
pub mod people;
pub mod place;
pub mod plan;
pub mod publisher;
pub mod reader;
pub mod run;
pub mod safety;
pub mod story;
mod troubles;
pub mod unrest;
mod visit;
pub mod world;

/// The generated client of `fanfare.v1`.
#[expect(clippy::all, reason = "generated")]
pub mod pb {
    tonic::include_proto!("fanfare.v1");
}

/// Derives all randomness and clocks of this process from `seed`, including those that the standard
/// library and dependencies get from the OS.
///
/// Only the first call in a process has an effect, so a run that must be reproducible needs its own
/// process.
pub fn tame(seed: u64) {
    use rand::{SeedableRng as _, rngs::StdRng};
    static TAMED: std::sync::Once = std::sync::Once::new();
    TAMED.call_once(|| {
        mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
        // The guard must last as long as the process.
        std::mem::forget(mad_turmoil::time::SimClocksGuard::init());
    });
}
