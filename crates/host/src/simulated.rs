//! A clock, a disk and a network for tests that run on one thread with Tokio's time paused.
//!
//! Paused time advances only when every task waits, so a slow or busy machine cannot make a timeout
//! expire. That needs everything to wait on Tokio's timers, and nothing on a thread or a socket.

mod clock;
mod disk;
mod manual_clock;
mod network;
mod pipe;
#[cfg(test)]
mod tests;

pub use clock::PausedClock;
pub use disk::InlineDisk;
pub use manual_clock::ManualClock;
pub use network::{Machine, Network};
pub use pipe::pipe;
