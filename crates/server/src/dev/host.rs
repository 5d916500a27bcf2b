//! Runs one node on its own runtime, with a disk that discards unsynced writes when the node is
//! killed.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_cluster::ClusterHandle;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_host::{Disk, DiskLayer, RealDisk, VolatileDisk};
use parking_lot::{Condvar, Mutex};
use tokio::runtime::Runtime;

use super::Phase;
use crate::config::Config;
use crate::node::{Deps, Mode, Node, NodeInspector, Removed};

/// How long a node may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for blocking work when a runtime is dropped.
const DROP_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts, pauses and stops one node.
pub(super) struct Host {
    config: Config,
    mode: Mode,
    workers: usize,
    faults: Option<Arc<dyn DiskLayer>>,
    running: Option<Running>,
}

struct Running {
    runtime: Runtime,
    node: Node,
    disk: VolatileDisk,
    paused: Option<Arc<Gate>>,
}

/// Blocks the worker threads of a paused node.
#[derive(Default)]
struct Gate {
    open: Mutex<bool>,
    moved: Condvar,
}

impl Gate {
    fn wait(&self) {
        let mut open = self.open.lock();
        self.moved.wait_while(&mut open, |open| !*open);
    }

    fn open(&self) {
        *self.open.lock() = true;
        self.moved.notify_all();
    }
}

impl Host {
    pub(super) fn new(
        config: Config,
        mode: Mode,
        workers: usize,
        faults: Option<Arc<dyn DiskLayer>>,
    ) -> Self {
        Self {
            config,
            mode,
            workers,
            faults,
            running: None,
        }
    }

    pub(super) fn start(&mut self) -> Result<()> {
        ensure!(
            self.running.is_none(),
            "{} is already running",
            self.config.name
        );
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(self.workers)
            .thread_name(&self.config.name)
            .enable_all()
            .build()?;
        let disk = VolatileDisk::new(Arc::new(RealDisk));
        let mode = self.mode.clone();
        let config = self.config.clone();
        let below: Arc<dyn Disk> = match &self.faults {
            Some(faults) => faults.wrap(Arc::new(disk.clone())),
            None => Arc::new(disk.clone()),
        };
        let started = runtime.block_on(async move {
            let deps = Deps {
                disk: below,
                ..Deps::real(&config).await?
            };
            Node::start(config, deps, mode).await
        });
        let node = match started {
            Ok(node) => node,
            Err(why) => {
                power_off(&disk);
                runtime.shutdown_timeout(DROP_TIMEOUT);
                return Err(why);
            }
        };
        self.running = Some(Running {
            runtime,
            node,
            disk,
            paused: None,
        });
        Ok(())
    }

    pub(super) fn ready(&self) -> Result<()> {
        let running = self.running()?;
        let ready = running
            .runtime
            .block_on(async { tokio::time::timeout(READY_TIMEOUT, running.node.ready()).await });
        match ready {
            Ok(Ok(())) => Ok(()),
            Ok(Err(fatal)) => bail!("{} ended: {:#}", self.config.name, fatal.0),
            Err(_) => {
                let (name, why) = (&self.config.name, running.node.health().explain().err());
                let why = why.unwrap_or_else(|| "its startup has not finished".to_owned());
                bail!("{name} is still not ready after {READY_TIMEOUT:?}: {why}")
            }
        }
    }

    pub(super) fn kill(&mut self) -> Result<()> {
        let running = self.running.take().context("the node is not running")?;
        end(running);
        Ok(())
    }

    pub(super) fn stop(&mut self) -> Result<()> {
        self.resume().ok();
        let running = self.running.take().context("the node is not running")?;
        let Running {
            runtime,
            node,
            disk,
            ..
        } = running;
        runtime.block_on(node.shutdown(self.config.shutdown.grace));
        // Tasks that are still running must not write any more, because the node may be started
        // again.
        power_off(&disk);
        runtime.shutdown_timeout(DROP_TIMEOUT);
        Ok(())
    }

    pub(super) fn transfer(&self, shard: ShardId, to: NodeId) -> Result<bool> {
        Ok(self.running()?.node.transfer(shard, to))
    }

    /// Returns the node's handle to the metadata, or an error if it has not joined yet.
    pub(super) fn metadata(&self) -> Result<ClusterHandle> {
        let handle = self.running()?.node.metadata();
        handle.with_context(|| format!("{} has not joined yet", self.config.name))
    }

    /// Parks every worker of the runtime in a task that waits for the gate.
    pub(super) fn pause(&mut self) -> Result<()> {
        let workers = self.workers;
        let running = self.running.as_mut().context("the node is not running")?;
        ensure!(running.paused.is_none(), "the node is already paused");
        let gate = Arc::new(Gate::default());
        for _ in 0..workers {
            let gate = Arc::clone(&gate);
            running.runtime.spawn(async move { gate.wait() });
        }
        running.paused = Some(gate);
        Ok(())
    }

    pub(super) fn resume(&mut self) -> Result<()> {
        let running = self.running.as_mut().context("the node is not running")?;
        running
            .paused
            .take()
            .context("the node is not paused")?
            .open();
        Ok(())
    }

    /// Returns the node's phase between actions.
    pub(super) fn phase(&self) -> Phase {
        match &self.running {
            None => Phase::Down,
            Some(running) if running.paused.is_some() => Phase::Paused,
            Some(_) => Phase::Up,
        }
    }

    /// Returns a handle to the node's state, unless the node is down or paused.
    pub(super) fn inspector(&self) -> Option<NodeInspector> {
        let running = self.running.as_ref()?;
        running.paused.is_none().then(|| running.node.inspector())
    }

    /// Returns the reason if the node has stopped by itself, unless it was removed from its
    /// cluster.
    pub(super) fn ended(&self) -> Option<String> {
        use futures_util::FutureExt as _;
        let running = self.running.as_ref()?;
        let fatal = running.node.ended().now_or_never()?;
        if fatal.0.is::<Removed>() {
            return None;
        }
        Some(format!("{} ended: {:#}", self.config.name, fatal.0))
    }

    fn running(&self) -> Result<&Running> {
        self.running
            .as_ref()
            .with_context(|| format!("{} is not running", self.config.name))
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            end(running);
        }
    }
}

/// Simulates a power loss. If the real disk hangs, this gives up and the directory stays locked.
fn power_off(disk: &VolatileDisk) {
    let (done, is_off) = mpsc::sync_channel(1);
    let disk = disk.clone();
    std::thread::spawn(move || {
        disk.kill();
        // The receiver is gone if this took too long.
        done.send(()).ok();
    });
    if is_off.recv_timeout(DROP_TIMEOUT).is_err() {
        tracing::warn!("the disk hangs: the node's data directory stays locked");
    }
}

/// Kills a node: cuts its power and drops its runtime without a shutdown.
fn end(running: Running) {
    let Running {
        runtime,
        node,
        disk,
        paused,
    } = running;
    power_off(&disk);
    if let Some(gate) = paused {
        gate.open();
    }
    drop(node);
    runtime.shutdown_timeout(DROP_TIMEOUT);
}
