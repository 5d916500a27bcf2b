//! Shared test helpers: a minimal state machine, an in-memory network and an in-process cluster.

mod cases;
mod clock;
mod cluster;
mod counted_files;
mod counter;
mod disk;
mod network;
mod power;

pub(crate) use cases::{power_cut_outcomes, setting};
pub(crate) use clock::TestClock;
pub(crate) use cluster::{Cluster, GROUP, WAIT, soon};
pub(crate) use counted_files::CountedFiles;
pub(crate) use counter::{Counter, Numbers, PANIC};
pub(crate) use disk::{
    DIR, LOG, WRITES, append, at, bytes_of, commit, damaged, files_below, inline, log_options,
    never, open_log, open_snapshots, open_store, open_store_on, options, put_file, sized_entry,
};
pub(crate) use network::TestNetwork;
