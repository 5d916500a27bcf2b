//! Whole nodes in a simulated world that one seed decides: network, clocks, disks, faults and load. The
//! nodes, the client library and the checker are the product's own.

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

/// Has all chance and all clocks of this process come from `seed`: what the standard library and others
/// ask of the machine too. Only the first seed of a process counts: what must be repeated exactly runs
/// in a process of its own.
pub fn tame(seed: u64) {
    use rand::{SeedableRng as _, rngs::StdRng};
    static TAMED: std::sync::Once = std::sync::Once::new();
    TAMED.call_once(|| {
        mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
        // For as long as the process lives.
        std::mem::forget(mad_turmoil::time::SimClocksGuard::init());
    });
}
