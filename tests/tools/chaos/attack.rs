//! Injects and reverts faults. A fault counts as installed only once its effect has been observed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_workload::EventLog;
use fanfare_workload::peer_calls::Rule;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::cluster::{Cluster, ZONE_SIZE};
use super::disks::Rot;
use super::edges::FIRST_TARGET;
use super::fault::Fault;
use super::links::{self, Links};
use super::proxy::ProxyFault;
use super::storm::Storm;
use super::{clock, life, members, network, storage};

/// Errors that a sync may end with: EIO and ENOSPC.
const ERRORS: [i32; 2] = [5, 28];
/// Seconds by which a clock jumps.
const JUMPS: [i64; 6] = [-86_400, -600, -10, 10, 3_600, 86_400];

/// The fault injector.
pub(super) struct Injector {
    rng: StdRng,
    /// The tool that simulates a power loss on volumes.
    powercut: String,
    /// The binary that `roll` upgrades to, if the cluster started with an older one.
    new_binary: Option<PathBuf>,
    events: Arc<EventLog>,
    storm: Storm,
}

/// An active fault.
pub(super) struct Active {
    pub(super) fault: Fault,
    /// Indices of the affected nodes.
    pub(super) targets: Vec<usize>,
    rots: Vec<Rot>,
    strobe: Option<tokio::task::JoinHandle<()>>,
    links: Option<Links>,
}

impl Drop for Active {
    fn drop(&mut self) {
        if let Some(strobe) = &self.strobe {
            strobe.abort();
        }
    }
}

impl Injector {
    pub(super) fn new(
        seed: u64,
        scratch: &Path,
        new_binary: Option<PathBuf>,
        events: Arc<EventLog>,
        storm: Storm,
    ) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed ^ 0xC4A0_5000),
            powercut: scratch.join("lib/powercut").display().to_string(),
            new_binary,
            events,
            storm,
        }
    }

    /// Chooses the nodes for a fault from those that no other fault affects: either the node that
    /// leads the most shards first, or at random. Returns `None` if there are too few.
    pub(super) async fn choose(
        &mut self,
        fault: Fault,
        cluster: &Cluster,
        taken: &[usize],
    ) -> Option<Vec<usize>> {
        if fault == Fault::Join {
            // The spare node is appended, so it gets the next index.
            return cluster.spare.as_ref().map(|_| vec![cluster.nodes.len()]);
        }
        if fault == Fault::Storm {
            return Some(cluster.targets().map(|(at, ..)| at).collect());
        }
        let mut free = cluster.which(|node| node.up && node.healthy);
        if fault.is_for_edge() {
            let edges = (FIRST_TARGET..).zip(&cluster.edges);
            free = edges
                .filter(|(_, edge)| edge.healthy)
                .map(|(at, _)| at)
                .collect();
        }
        free.retain(|at| !taken.contains(at));
        free.shuffle(&mut self.rng);
        // A fault that can cause a leader change targets the node that leads the most shards.
        let may = matches!(fault, Fault::Pause | Fault::Delay | Fault::HalfClose);
        let leaders = fault.changes_leaders() || may;
        if leaders && let Ok(status) = cluster.combined_status(&[]).await {
            free.sort_by_key(|at| std::cmp::Reverse(cluster.led(&status, &[*at]).len()));
        }
        if fault == Fault::KillZone {
            let zone = free.first()? / ZONE_SIZE;
            free.retain(|at| at / ZONE_SIZE == zone);
        }
        let count = match fault {
            Fault::KillZone => ZONE_SIZE,
            Fault::KillMajority | Fault::OneWay | Fault::Bridge => 2,
            Fault::PauseAll | Fault::PowerAll => free.len().max(1),
            Fault::MetadataCut | Fault::Roll => cluster.nodes.len(),
            _ => 1,
        };
        free.truncate(count);
        (free.len() == count).then_some(free)
    }

    /// Injects a fault. An error means that its effect was not observed; it must still be reverted.
    pub(super) async fn inject(
        &mut self,
        fault: Fault,
        targets: &[usize],
        cluster: &mut Cluster,
    ) -> (Active, Result<()>) {
        let mut active = Active {
            fault,
            targets: targets.to_vec(),
            rots: Vec::new(),
            strobe: None,
            links: None,
        };
        let done = self.act(&mut active, cluster).await;
        (active, done)
    }

    async fn act(&mut self, active: &mut Active, cluster: &mut Cluster) -> Result<()> {
        let targets = active.targets.clone();
        let first = targets[0];
        match active.fault {
            Fault::KillLeader | Fault::Kill | Fault::KillMajority => {
                life::kill(cluster, &targets).await
            }
            Fault::KillZone => life::kill_zone(cluster, &targets).await,
            Fault::Pause | Fault::PauseAll => life::pause(cluster, &targets).await,
            Fault::Freeze => life::freeze(&mut cluster.nodes[first]).await,
            Fault::Cpu => life::throttle(&cluster.nodes[first]).await,
            Fault::Restart => life::stop(&mut cluster.nodes[first]).await,
            Fault::Transfer => life::hand_over(cluster, first).await,
            Fault::PartNode => network::part_node(cluster, first).await,
            Fault::PartClients => network::part_clients(&mut cluster.nodes[first]).await,
            Fault::OneWay => {
                let (to, from) = (&cluster.nodes[first], &cluster.nodes[targets[1]]);
                network::drop_from(to, from).await
            }
            Fault::ClosedPort => {
                network::close_port(&cluster.nodes[first], self.rng.random_bool(0.5)).await?;
                life::until_deposed(cluster, first).await
            }
            Fault::Bridge => {
                let (a, b) = (&cluster.nodes[first], &cluster.nodes[targets[1]]);
                // The second rule only sees the packets that the first one lets through.
                let both = (network::drop_from(a, b), network::drop_from(b, a));
                let (one, other) = tokio::join!(both.0, both.1);
                one.and(other)
            }
            Fault::Loss => {
                let percent = self.rng.random_range(5..=30);
                network::lose(&cluster.nodes[first], percent).await
            }
            Fault::Reset => network::reset(&cluster.nodes[first]).await,
            Fault::Narrow => {
                let kbit = self.rng.random_range(256..=2_000);
                network::narrow(&cluster.nodes[first], kbit).await
            }
            Fault::Delay => {
                let least = Duration::from_millis(self.rng.random_range(50..=300));
                let jitter = Duration::from_millis(self.rng.random_range(0..=200));
                let around = links::around(cluster, first);
                let effect = ProxyFault::Delay { least, jitter };
                active.proxy(cluster, &around, effect).await
            }
            Fault::HalfClose => {
                let around = links::around(cluster, first);
                active.proxy(cluster, &around, ProxyFault::HalfClose).await
            }
            Fault::Unanswered => {
                let out = links::out_of(cluster, first);
                let effect = ProxyFault::Calls(Rule::Unanswered);
                active.proxy(cluster, &out, effect).await
            }
            Fault::MetadataCut => {
                let all = links::all(cluster);
                let effect = ProxyFault::Calls(Rule::WithoutMetadata);
                active.proxy(cluster, &all, effect).await
            }
            Fault::FullDisk => storage::fill(cluster, first).await,
            Fault::SlowDisk => {
                let ms = self.rng.random_range(50..=800);
                storage::slow(&cluster.nodes[first], ms).await
            }
            Fault::HungDisk => {
                storage::hang(&cluster.nodes[first]).await?;
                life::until_deposed(cluster, first).await
            }
            Fault::SyncError => {
                let error = ERRORS[self.rng.random_range(0..ERRORS.len())];
                storage::fail_sync(&mut cluster.nodes[first], error).await
            }
            Fault::ReadOnly => storage::read_only(&mut cluster.nodes[first]).await,
            Fault::BitRot => {
                active.rots = vec![storage::rot(cluster, first, &mut self.rng).await?];
                Ok(())
            }
            Fault::HistoryRot => {
                active.rots = storage::rot_history(cluster, first, &mut self.rng).await?;
                Ok(())
            }
            Fault::PowerOne | Fault::PowerAll => {
                storage::cut(cluster, &targets, &self.powercut).await
            }
            Fault::KillEdge | Fault::PauseEdge | Fault::PartEdge => {
                cluster.edges[first - FIRST_TARGET]
                    .inject(active.fault)
                    .await
            }
            Fault::Storm => self.storm.run(cluster).await,
            Fault::Join => members::join(cluster).await,
            Fault::Wipe => members::wipe(cluster, first).await,
            Fault::Roll => {
                members::roll(cluster, self.new_binary.as_deref(), &self.events).await?;
                // The cluster is upgraded only once, because there is no newer binary.
                self.new_binary = None;
                Ok(())
            }
            Fault::Clock => {
                let seconds = JUMPS[self.rng.random_range(0..JUMPS.len())];
                clock::jump(&cluster.nodes[first], seconds).await
            }
            Fault::ClockStrobe => {
                let node = cluster.nodes[first].clone();
                clock::jump(&node, 60).await?;
                active.strobe = Some(tokio::spawn(clock::strobe(node)));
                Ok(())
            }
        }
    }
}

impl Active {
    /// Routes links through proxies and waits until each proxy has affected traffic.
    async fn proxy(
        &mut self,
        cluster: &Cluster,
        pairs: &[(usize, usize)],
        effect: ProxyFault,
    ) -> Result<()> {
        let links = self.links.insert(Links::default());
        links.open(cluster, pairs, effect).await?;
        links.until_applied().await
    }

    /// Reverts the fault. The nodes run again afterwards, but may not be healthy yet.
    pub(super) async fn revert(&mut self, cluster: &mut Cluster) -> Result<()> {
        let first = self.targets[0];
        match self.fault {
            Fault::KillLeader
            | Fault::Kill
            | Fault::KillMajority
            | Fault::KillZone
            | Fault::Restart
            | Fault::PowerOne
            | Fault::PowerAll => life::start(cluster, &self.targets).await,
            Fault::Pause | Fault::PauseAll => life::resume(cluster, &self.targets).await,
            Fault::Freeze => life::thaw(&mut cluster.nodes[first]).await,
            Fault::Cpu => life::unthrottle(&cluster.nodes[first]).await,
            Fault::PartNode => network::join(&mut cluster.nodes[first], "peers").await,
            Fault::PartClients => network::join(&mut cluster.nodes[first], "clients").await,
            // There is nothing to revert.
            Fault::Transfer | Fault::Storm => Ok(()),
            Fault::Roll => members::start_all(cluster).await,
            Fault::Delay | Fault::HalfClose | Fault::Unanswered | Fault::MetadataCut => {
                match self.links.take() {
                    Some(links) => links.close(cluster).await,
                    None => Ok(()),
                }
            }
            Fault::KillEdge | Fault::PauseEdge | Fault::PartEdge => {
                cluster.edges[first - FIRST_TARGET].revert(self.fault).await
            }
            Fault::Join => members::leave(cluster).await,
            Fault::Wipe => members::replace(cluster, first).await,
            Fault::OneWay | Fault::ClosedPort | Fault::Bridge | Fault::Loss | Fault::Reset => {
                for at in &self.targets {
                    network::flush(&cluster.nodes[*at]).await?;
                }
                Ok(())
            }
            Fault::Narrow => network::widen(&cluster.nodes[first]).await,
            Fault::FullDisk => cluster.nodes[first].disk.free(),
            Fault::SlowDisk | Fault::HungDisk => storage::clear_fault(&cluster.nodes[first]),
            Fault::SyncError => {
                storage::clear_fault(&cluster.nodes[first])?;
                life::start(cluster, &self.targets).await
            }
            Fault::ReadOnly => storage::writable(&mut cluster.nodes[first]).await,
            Fault::BitRot => storage::restore(&mut cluster.nodes[first], self.rots.first()).await,
            Fault::HistoryRot => storage::scrub(cluster, first, &self.rots).await,
            Fault::Clock => clock::reset(&cluster.nodes[first]),
            Fault::ClockStrobe => {
                if let Some(strobe) = self.strobe.take() {
                    strobe.abort();
                    // The task was aborted, so an error is expected.
                    drop(strobe.await);
                }
                clock::reset(&cluster.nodes[first])
            }
        }
    }
}

/// The maximum time for the cluster to become healthy after a fault is reverted.
pub(super) const HEALTHY_TIMEOUT: Duration = Duration::from_secs(120);
