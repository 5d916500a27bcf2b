//! Interfaces to the host machine: clock, randomness, disk, listeners, connectors and tasks.
//!
//! This crate has the traits and their real implementations, which tests and simulations replace.
//! It contains nothing specific to fanfare.

mod chance;
mod clock;
mod count;
mod disk;
mod escape;
mod faulty;
#[cfg(unix)]
pub mod golden;
mod journal;
mod memory;
mod net;
mod power_cut;
mod rounds;
mod seldom;
mod shown;
mod tasks;
mod tls;
mod usage;
mod volatile;

pub use chance::{Rng, SeededRng, SystemRng};
pub use clock::{Clock, FastClock, RealClock, within};
pub use count::{Counter, Gauge, Histogram, Taken};
#[cfg(unix)]
pub use disk::RealDisk;
pub use disk::{
    DirLock, Disk, File, HeldDir, Open, Space, as_thread, begin, beside, beside_of, create_anew,
    may_block, read_file, replace_file,
};
pub use escape::escape_controls;
pub use faulty::{Faults, FaultyDisk, Held, Operation};
pub use journal::JournalDisk;
pub use memory::MemDisk;
pub use net::{Connector, Listener, Socket, Stream, TcpConnector, TcpListener};
pub use power_cut::PowerCut;
pub use rounds::Rounds;
pub use seldom::Seldom;
pub use shown::Shown;
pub use tasks::{Panicked, Tasks, Trials};
pub use tls::{
    BadCertificate, Certificate, Cleartext, Credentials, MutualConnector, Secured, TlsConnector,
};
pub use usage::{MemoryUse, descriptor_limit, memory_use};
pub use volatile::{PowerLost, VolatileDisk};
