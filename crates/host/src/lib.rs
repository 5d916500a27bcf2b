//! Interfaces to the host machine: clock, randomness, disk, listeners, connectors and tasks.
//!
//! This crate has the traits and their real implementations, which tests and simulations replace.
//! It contains nothing specific to fanfare.

mod cancelled;
mod client_tasks;
mod clock;
mod count;
mod cpu_delay;
mod cpu_load;
mod disk;
mod dns;
mod escape;
#[cfg(any(test, feature = "testing"))]
mod faulty;
#[cfg(any(test, feature = "testing"))]
pub mod golden;
#[cfg(any(test, feature = "testing"))]
mod journal;
mod log_throttle;
#[cfg(any(test, feature = "testing"))]
mod memory;
mod net;
mod peer_certificate;
#[cfg(any(test, feature = "testing"))]
mod power_cut;
mod rng;
mod rounds;
mod shared_task;
#[cfg(any(test, feature = "testing"))]
pub mod simulated;
pub mod system;
mod tasks;
mod tls;
mod volatile;

pub use cancelled::Cancelled;
pub use client_tasks::{ClientTasks, TaskOrigin};
pub use clock::{Clock, RealClock, within};
pub use count::{Counter, Gauge, Histogram, HistogramSnapshot};
pub use cpu_delay::cpu_delay;
pub use cpu_load::{CpuLoad, CpuUse, NodeClock};
pub use disk::{
    DirLock, Disk, DiskLayer, File, HeldDir, Open, Operation, RealDisk, Space, as_blocking_thread,
    begin, create_replacing, may_block, read_file, replace_file, run_blocking, run_blocking_for,
};
pub use escape::escape_controls;
#[cfg(any(test, feature = "testing"))]
pub use faulty::{Faults, FaultyDisk, StallGuard};
#[cfg(any(test, feature = "testing"))]
pub use journal::JournalDisk;
pub use log_throttle::LogThrottle;
#[cfg(any(test, feature = "testing"))]
pub use memory::MemDisk;
pub use net::{Connector, Listener, Socket, Stream, TcpConnector, TcpListener};
pub use peer_certificate::PeerCertificate;
#[cfg(any(test, feature = "testing"))]
pub use power_cut::PowerCut;
pub use rng::{Rng, SeededRng, SystemRng};
pub use rounds::RequestCoalescer;
pub use shared_task::SharedTask;
pub use system::{MemoryUse, descriptor_limit, memory_use};
pub use tasks::{FailPoints, Panicked, Tasks};
pub use tls::{
    Alpn, BadCertificate, Certificate, Cleartext, Credentials, MutualConnector, TlsAcceptor,
    TlsConnector,
};
pub use volatile::{PowerLost, VolatileDisk};
