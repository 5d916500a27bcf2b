//! Lets a real process, such as the `fanfare` command, reach a cluster on simulated time.

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use fanfare_host::simulated::PausedClock;
use fanfare_host::{Clock, RealClock};
use futures_util::future::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

use crate::wire::machine;

/// How far simulated time advances at once while a process runs.
const STEP: Duration = Duration::from_millis(5);

thread_local! {
    static PROCESSES: Cell<usize> = const { Cell::new(0) };
    static SKIPPED_MS: Cell<u64> = const { Cell::new(0) };
}

/// The clock of a test on simulated time. While a process runs, its wall time skips ahead to the
/// real one. On a busy machine it would otherwise fall behind the times that the process reads.
pub(super) struct TestClock(PausedClock);

impl TestClock {
    pub(super) fn start() -> Self {
        SKIPPED_MS.set(0);
        Self(PausedClock::starting_at(RealClock::new().wall_ms()))
    }
}

impl Clock for TestClock {
    fn now(&self) -> Duration {
        self.0.now()
    }

    fn wall_ms(&self) -> u64 {
        if PROCESSES.get() > 0 {
            let behind = RealClock::new().wall_ms().saturating_sub(self.0.wall_ms());
            SKIPPED_MS.set(SKIPPED_MS.get().max(behind));
        }
        self.0.wall_ms() + SKIPPED_MS.get()
    }

    fn sleep_until(&self, at: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep_until(at)
    }
}

/// Keeps simulated time in step with real time, so that the timeouts of a process and those of the
/// nodes agree. After a stall the nodes catch up step by step, so they still do not notice it.
/// On real time this does nothing.
pub struct Pacer(Option<AbortOnDropHandle<()>>);

impl Pacer {
    /// Paces the time until this is dropped.
    pub fn start() -> Self {
        let (real, simulated) = (std::time::Instant::now(), tokio::time::Instant::now());
        let pace = async move {
            loop {
                if let Some(ahead) = (simulated.elapsed() + STEP).checked_sub(real.elapsed()) {
                    // Tokio does not advance paused time while a blocking task runs.
                    drop(tokio::task::spawn_blocking(move || std::thread::sleep(ahead)).await);
                }
                tokio::time::sleep(STEP).await;
            }
        };
        let is_simulated = machine::is_simulated();
        PROCESSES.set(PROCESSES.get() + usize::from(is_simulated));
        Self(is_simulated.then(|| AbortOnDropHandle::new(tokio::spawn(pace))))
    }
}

impl Drop for Pacer {
    fn drop(&mut self) {
        // The last reading must be later than the end of the process.
        machine::current().clock.wall_ms();
        PROCESSES.set(PROCESSES.get() - usize::from(self.0.is_some()));
    }
}

/// Forwards the connections to a real address to the same address on the simulated network.
pub(super) async fn open(address: SocketAddr) -> Result<()> {
    let listener = TcpListener::bind(address).await?;
    drop(tokio::spawn(async move {
        while let Ok((real, _)) = listener.accept().await {
            // Without a pacer, the timeouts of whoever connected would expire at random.
            if PROCESSES.get() > 0 {
                drop(tokio::spawn(forward(real, address)));
            }
        }
    }));
    Ok(())
}

async fn forward(mut real: TcpStream, address: SocketAddr) -> Result<()> {
    real.set_nodelay(true)?;
    let mut simulated = machine::connect(&address.to_string()).await?;
    tokio::io::copy_bidirectional(&mut real, &mut simulated).await?;
    Ok(())
}
