//! Tests the broker over real consensus, with one or several brokers in one process.

#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

mod attach;
mod budget;
mod clients;
mod cluster;
mod divergence;
mod ephemeral;
mod fast_path;
mod handover;
mod hold;
mod outbound;
mod patterns;
mod publish;
mod reads;
mod snapshots;
mod successors;
mod world;
