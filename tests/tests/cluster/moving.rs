//! Moves one replica at a time in a four-node cluster, and verifies the result.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_core::view::{Command, Outcome, Placement, View};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::load::Traffic;
use fanfare_tests::wait;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::stage::{BarrierControl, Stop};
use crate::support::{TIMEOUT, load_plan, verify_load};

pub const NODES: usize = 4;
/// Six shards put 18 replicas on four nodes: two have five and two have four. A move from a fuller
/// node to an emptier one keeps that balance, so the metadata leader does not rebalance.
const SHARDS: u32 = 6;

/// A replica move. The source has a replica of the shard, and the target has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub shard: ShardId,
    pub source: usize,
    pub target: usize,
    /// The metadata leader, which is neither the source nor the target.
    pub planner: usize,
    /// The fourth node. It has a replica, as the planner has.
    pub other: usize,
}

/// A cluster under load whose replicas move, and every replica id that it has assigned.
pub struct Ring<'a> {
    pub cluster: &'a Cluster,
    pub stage: &'a BarrierControl,
    pub traffic: &'a Traffic,
    given: BTreeMap<ReplicaId, (ShardId, NodeId)>,
    /// The last id assigned before the current move.
    newest: ReplicaId,
}

/// Runs a test with four nodes under load and a `BarrierControl`, then verifies the contract.
pub fn story(tell: impl AsyncFnOnce(&mut Ring<'_>) -> Result<()>) -> Result<()> {
    let setup = Setup {
        shards: SHARDS,
        ..Setup::of(NODES)
    };
    story_of(setup, tell)
}

/// Like `story`, with a custom configuration.
pub fn story_of(setup: Setup, tell: impl AsyncFnOnce(&mut Ring<'_>) -> Result<()>) -> Result<()> {
    let stage = Arc::new(BarrierControl::default());
    let setup = Setup {
        barriers: stage.barriers(NODES),
        ..setup
    };
    Cluster::run_with(setup, async |cluster| {
        let traffic = Traffic::start(&load_plan(40, 6, 6, 2), cluster.nodes()).await?;
        traffic.acks(20, TIMEOUT).await?;
        let mut ring = Ring {
            cluster,
            stage: &stage,
            traffic: &traffic,
            given: BTreeMap::new(),
            newest: ReplicaId(0),
        };
        tell(&mut ring).await?;
        stage.release_until(None);
        traffic.acks(20, TIMEOUT).await?;
        verify_load(traffic).await.map(drop)
    })
}

/// Returns the index of a node, derived from its name.
pub fn place_of(view: &View, node: NodeId) -> Result<usize> {
    let row = view.nodes.get(&node).context("no such node")?;
    Ok(row.name.trim_start_matches('n').parse::<usize>()? - 1)
}

/// Returns the id of the node at an index.
pub fn node_at(view: &View, at: usize) -> Result<NodeId> {
    let name = format!("n{}", at + 1);
    let row = view.nodes.values().find(|node| node.name == name);
    Ok(row.with_context(|| format!("no {name}"))?.id)
}

/// Returns the metadata leader once all of these nodes agree on it.
pub async fn planner(cluster: &Cluster, of: &[usize]) -> Result<usize> {
    wait::until("a metadata leader that all nodes know", TIMEOUT, || async {
        let view = cluster.local_view(of[0])?;
        let leader = cluster.metadata(of[0])?.leader().context("no leader")?;
        for at in of {
            let reported = cluster.metadata(*at)?.leader().context("no leader")?;
            ensure!(reported == leader, "{reported} or {leader}");
        }
        let place = place_of(&view, leader)?;
        ensure!(of.contains(&place), "n{} that does not run", place + 1);
        Ok(place)
    })
    .await
}

impl Ring<'_> {
    /// Picks a random move that keeps the balance, between two nodes that do not lead the metadata.
    pub async fn draw(&self, rng: &mut StdRng) -> Result<Move> {
        let planner = planner(self.cluster, &[0, 1, 2, 3]).await?;
        let view = self.cluster.local_view(planner)?;
        let mut held = [0; NODES];
        for replica in view.shards.iter().flat_map(|row| &row.replicas) {
            held[place_of(&view, replica.node)?] += 1;
        }
        let of = |count: usize| -> Vec<usize> {
            let nodes = (0..NODES).filter(|at| *at != planner && held[*at] == count);
            nodes.collect()
        };
        let max_replicas = SHARDS as usize * 3 / NODES + 1;
        let source = *of(max_replicas).choose(rng).context("no node has more")?;
        let target = *of(max_replicas - 1)
            .choose(rng)
            .context("no node has less")?;
        let (from, to) = (node_at(&view, source)?, node_at(&view, target)?);
        let movable = view.shards.iter();
        let movable =
            movable.filter(|row| row.replica_on(from).is_some() && row.replica_on(to).is_none());
        let movable: Vec<ShardId> = movable.map(|row| row.id).collect();
        let shard = *movable.choose(rng).context("no shard to move")?;
        let other = (0..NODES).find(|at| ![source, target, planner].contains(at));
        Ok(Move {
            shard,
            source,
            target,
            planner,
            other: other.context("no fourth node")?,
        })
    }

    /// Records the move in the metadata. The shard's leader executes it.
    pub async fn begin(&mut self, of: Move) -> Result<()> {
        let before = self.cluster.local_view(of.planner)?;
        self.note(&before)?;
        self.newest = ReplicaId(before.next_replica - 1);
        move_replica(self.cluster, of.planner, of.shard, of.source, of.target).await
    }

    /// Records the replica ids of a view, and verifies that none is reused for another shard or
    /// node.
    fn note(&mut self, view: &View) -> Result<()> {
        for row in &view.shards {
            for replica in row.present() {
                let (id, node) = (replica.id, replica.node);
                let known = *self.given.entry(id).or_insert((row.id, node));
                ensure!(
                    known == (row.id, node),
                    "replica {id} was assigned twice: {known:?}, and for {} on {node}",
                    row.id
                );
            }
        }
        Ok(())
    }

    /// Waits until a node's view shows the move as complete: the target has a replica with a new
    /// id, and the source has none.
    pub async fn done(&mut self, of: Move, seen_by: usize) -> Result<()> {
        let newest = self.newest;
        let found = wait::until("the move to be done", TIMEOUT, || async {
            let view = self.cluster.local_view(seen_by)?;
            let row = view.shard(of.shard).context("no such shard")?;
            let new = row.replica_on(node_at(&view, of.target)?);
            let new = new.with_context(|| format!("not placed: {row:?}"))?;
            ensure!(new > newest, "replica {new} is no newer than {newest}");
            ensure!(
                row.replica_on(node_at(&view, of.source)?).is_none(),
                "{row:?}"
            );
            ensure!(row.leaving.is_empty(), "{row:?}");
            Ok(view)
        })
        .await?;
        self.note(&found)
    }

    /// Waits until a node pauses at the armed barrier. Returns `None` if the move completed without
    /// that, which can happen after an unexpected leader change.
    pub async fn stopped(&self, of: Move) -> Result<Option<Stop>> {
        wait::until("a node to reach the barrier", TIMEOUT, || async {
            if let Some(stop) = self.stage.now() {
                return Ok(Some(stop));
            }
            let view = self.cluster.local_view(of.planner)?;
            let row = view.shard(of.shard).context("no such shard")?;
            let gone = row
                .present()
                .all(|r| Some(r.node) != node_at(&view, of.source).ok());
            ensure!(gone, "no node reached the barrier: {row:?}");
            // The barriers after the view change may still be ahead.
            let stored = stored(&self.cluster.data(of.source))?;
            ensure!(
                stored.iter().all(|(shard, _)| *shard != of.shard.0),
                "{stored:?}"
            );
            Ok(None)
        })
        .await
    }

    /// Waits until all nodes see the same stable cluster: every shard has a leader and three
    /// replicas on three nodes, none is leaving or lagging, and each disk has exactly the replicas
    /// in the view.
    pub async fn stable(&mut self) -> Result<()> {
        let found = wait::until("stable", TIMEOUT, || async {
            let found = self.cluster.local_view(0)?;
            for at in 1..NODES {
                let reported = self.cluster.local_view(at)?.version;
                ensure!(
                    reported == found.version,
                    "views {reported}, {}",
                    found.version
                );
            }
            for row in &found.shards {
                let on: BTreeSet<NodeId> = row.present().map(|replica| replica.node).collect();
                ensure!(row.leaving.is_empty(), "{row:?}");
                ensure!(on.len() == 3 && row.replicas.len() == 3, "{row:?}");
            }
            for at in 0..NODES {
                let node = node_at(&found, at)?;
                let rows = found.shards.iter();
                let planned: BTreeSet<(u32, u64)> = rows
                    .filter_map(|row| Some((row.id.0, row.replica_on(node)?.0)))
                    .collect();
                let stored = stored(&self.cluster.data(at))?;
                ensure!(stored == planned, "n{}: {stored:?}, {planned:?}", at + 1);
            }
            self.traffic.ensure_stable().await?;
            Ok(found)
        })
        .await?;
        self.note(&found)
    }
}

/// Shard and id of each replica that has something on a node's disk.
pub fn stored(data: &Path) -> Result<BTreeSet<(u32, u64)>> {
    let mut found = BTreeSet::new();
    for entry in std::fs::read_dir(data.join("replicas"))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if let Some((shard, id)) = name.strip_prefix("shard-").and_then(|s| s.split_once('-')) {
            found.insert((shard.parse()?, id.parse()?));
        }
    }
    Ok(found)
}

/// Records in the metadata, through node `by`, that the shard's replica on one node moves to another.
pub async fn move_replica(
    cluster: &Cluster,
    by: usize,
    shard: ShardId,
    source: usize,
    target: usize,
) -> Result<()> {
    wait::until("the placement", TIMEOUT, || async {
        let view = cluster.local_view(by)?;
        let (from, to) = (node_at(&view, source)?, node_at(&view, target)?);
        ensure!(view.nodes[&to].history_disk > 0, "no disk budget yet");
        let row = view.shard(shard).context("no such shard")?;
        let instead = |node: NodeId| if node == from { to } else { node };
        let command = Command::Place {
            base: view.version,
            rows: vec![Placement {
                shard,
                nodes: row.replicas.iter().map(|r| instead(r.node)).collect(),
                preferred: row.preferred.map(instead),
            }],
        };
        match cluster.metadata(by)?.propose(&command).await? {
            Outcome::Done { .. } | Outcome::Added { .. } => Ok(()),
            Outcome::Refused(refusal) => bail!("{refusal}"),
        }
    })
    .await
}
