//! A simulated host with one CPU: a Tokio runtime whose paused clock advances by the cost of each
//! poll. All tasks therefore wait for each other in Tokio's own run queue.
//!
//! turmoil cannot provide this, because it builds the runtimes and keeps their clocks in step.

#[cfg_attr(not(tokio_unstable), expect(dead_code, reason = "needs the hooks"))]
pub(crate) mod chain;
mod link;
mod socket;

use std::cell::Cell;
use std::io;
use std::time::Duration;

use fanfare_host::CpuUse;
use futures_util::FutureExt as _;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, advance, sleep_until};

pub use link::Link;
pub(crate) use socket::{COPY_COST, ENCODE_COST, Sockets};

thread_local! {
    /// The CPU of the host that is running.
    static CURRENT: Cell<Option<Cpu>> = const { Cell::new(None) };
}

#[derive(Clone, Copy)]
struct Cpu {
    origin: Instant,
    slowdown: u32,
    /// The sum of all costs, without the slowdown.
    spent: Duration,
    /// The same sum with the slowdown.
    worked: Duration,
}

/// Returns the time of the running host, if it has a CPU.
pub(crate) fn now() -> Option<Duration> {
    CURRENT.get().map(|cpu| cpu.origin.elapsed())
}

/// Returns what the running host's CPU has done so far. Without one, work takes no time.
pub(crate) fn used() -> CpuUse {
    CpuUse {
        workers: 1,
        worked: CURRENT.get().map_or(Duration::ZERO, |cpu| cpu.worked),
        is_contended: false,
    }
}

/// Keeps the running host busy, if it has a CPU.
pub(crate) fn spend(cost: Duration) {
    if let Some(mut cpu) = CURRENT.get().filter(|cpu| cpu.slowdown > 0) {
        cpu.spent += cost;
        cpu.worked += cost * cpu.slowdown;
        CURRENT.set(Some(cpu));
        // The first poll moves the clock, and the rest would only yield.
        advance(cost * cpu.slowdown).now_or_never();
    }
}

/// A machine that runs only within [`Host::run_until`]. Dropping it ends its tasks.
pub(crate) struct Host {
    runtime: Runtime,
    pub(crate) sockets: Sockets,
    cpu: Cpu,
    busy_until: Duration,
}

impl Host {
    /// Creates a host whose clock shows `now`. Its work takes no time until it has a slowdown.
    #[cfg_attr(
        not(tokio_unstable),
        expect(unused_variables, reason = "for the hooks")
    )]
    pub(crate) fn new(name: String, sockets: Sockets, now: Duration) -> io::Result<Self> {
        let mut builder = Builder::new_current_thread();
        #[cfg(tokio_unstable)]
        {
            use tokio::runtime::{RngSeed, UnhandledPanic};
            /// What a poll costs apart from the work that it declares.
            const POLL_COST: Duration = Duration::from_micros(5);
            builder
                .rng_seed(RngSeed::from_bytes(&rand::random::<[u8; 32]>()))
                .unhandled_panic(UnhandledPanic::ShutdownRuntime)
                .on_before_task_poll(move |task| {
                    chain::before_poll(&name, task);
                    spend(POLL_COST);
                })
                .on_after_task_poll(|_| chain::after_poll());
        }
        let runtime = builder.enable_time().start_paused(true).build()?;
        // In a seeded process all runtimes have the same origin, so the network can compare their times.
        let origin = runtime.block_on(async { Instant::now() });
        runtime.block_on(advance(now));
        Ok(Self {
            runtime,
            sockets,
            cpu: Cpu {
                origin,
                slowdown: 0,
                spent: Duration::ZERO,
                worked: Duration::ZERO,
            },
            busy_until: now,
        })
    }

    /// Sets the factor by which all costs are multiplied.
    pub(crate) fn set_slowdown(&mut self, slowdown: u32) {
        self.cpu.slowdown = slowdown;
    }

    /// Returns the sum of all costs, without the slowdown.
    pub(crate) fn spent(&self) -> Duration {
        self.cpu.spent
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.runtime.spawn(task)
    }

    /// Runs the host's tasks until `end`, or until `work` is done.
    ///
    /// A busy host runs on until Tokio next checks its timers, which is also when a real one checks
    /// its sockets. It then stands still until the other hosts have reached its time.
    pub(crate) fn run_until<T>(
        &mut self,
        end: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        if self.busy_until >= end {
            return None;
        }
        CURRENT.set(Some(self.cpu));
        let done = self.runtime.block_on(async {
            unconstrained(async { self.sockets.wake_readers() }).await;
            let done = tokio::select! { biased;
                () = sleep_until(self.cpu.origin + end) => None,
                done = work => Some(done),
            };
            self.busy_until = self.cpu.origin.elapsed();
            done
        });
        self.cpu = CURRENT.take().expect("it was set above");
        done
    }
}
