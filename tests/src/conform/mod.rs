//! Client conformance tests: transcripts played to drivers, real nodes behind a relay that breaks
//! connections, and random scenarios (`clients/conformance`).

mod batch;
mod door;
mod driver;
mod json;
mod link;
mod plan;
mod player;
mod random;
mod relay;
mod runs;
mod script;
mod socket;
mod spelling;
mod steps;
mod torture;
mod witness;

pub use plan::Plan;
pub use random::run_seeds;
pub use runs::play_all;
pub use torture::torture;
