//! Deterministic simulation of whole nodes. One seed determines the network, clocks, disks, faults
//! and load. The nodes, the client library and the checker are the production code.

pub mod backups;
pub mod busy;
pub mod client;
pub mod clock;
mod cpu;
pub mod disk;
mod fault_tracker;
pub mod history;
pub mod links;
pub mod logs;
pub mod net;
mod outbound;
pub mod peer_proxy;
pub mod place;
pub mod plan;
mod porcupine;
pub mod probes;
pub mod random_faults;
mod round_trip;
pub mod run;
pub mod safety;
mod shard_states;
pub mod story;
pub mod users;
pub mod world;

pub use fanfare_workload::grpc::pb;

/// Derives all randomness and clocks of this process from `seed`, including those that the standard
/// library and dependencies get from the OS.
///
/// Only the first call in a process has an effect, so a run that must be reproducible needs its own
/// process.
pub fn seed_process(seed: u64) {
    use rand::{SeedableRng as _, rngs::StdRng};
    if !cfg!(tokio_unstable) {
        panic!("this build cannot be seeded: run cargo in tests/sim, or use .ci/sim");
    }
    static TAMED: std::sync::Once = std::sync::Once::new();
    TAMED.call_once(|| {
        mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
        // The guard must last as long as the process.
        std::mem::forget(mad_turmoil::time::SimClocksGuard::init());
    });
}
