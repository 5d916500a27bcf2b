//! Kills a node at each barrier that is specific to a removal or to its planner: the departing
//! node, a successor, or the metadata leader.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_core::id::ShardId;
use fanfare_core::placement;
use fanfare_core::view::{NodeState, View};
use fanfare_server::barrier::Barrier;
use fanfare_server::dev::Times;
use fanfare_tests::cluster::Setup;
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::pb;

use super::disks::refused_start;
use super::membership::{self, removal};
use super::moving::{NODES, Ring, node_at, place_of, planner, story_of};
use super::stage::{Armed, Stop};
use crate::support::{TIMEOUT, contains};

/// The node that is removed.
const LEAVER: usize = 0;

/// The node that a test kills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    /// The node that is being removed.
    Leaver,
    /// The node that gets a replica, or a vote.
    Successor,
    /// The leader of the metadata group.
    Planner,
}

use Victim::{Leaver, Planner, Successor};

/// Configures four nodes with `shards` shards.
fn setup(shards: u32) -> Setup {
    Setup {
        shards,
        times: Some(Times {
            round: Duration::from_millis(200),
            ..Times::default()
        }),
        ..Setup::of(NODES)
    }
}

/// Requests the removal, or cancels it.
async fn remove(ring: &Ring<'_>, stay: bool) -> Result<()> {
    let change = pb::RemoveNodeRequest {
        stay,
        ..removal("n1")
    };
    membership::remove(ring.cluster, 1, change).await
}

/// The only node without a replica of the shard: it will get the leaver's.
fn successor_of(view: &View, shard: ShardId) -> Result<usize> {
    let row = view.shard(shard).context("no such shard")?;
    let has_moved = row.replica_on(node_at(view, LEAVER)?).is_none();
    for at in 1..NODES {
        let node = node_at(view, at)?;
        // Once it is placed, the new replica has the highest id.
        let newest = row.replicas.iter().max_by_key(|replica| replica.id);
        let is_placed = has_moved && newest.is_some_and(|r| r.node == node);
        if is_placed || row.replica_on(node).is_none() {
            return Ok(at);
        }
    }
    bail!("all have it: {row:?}")
}

/// Kills the victim at a barrier, lets the other nodes continue until `next`, and restarts it.
async fn kill(ring: &Ring<'_>, stop: Stop, victim: Victim, next: Option<Barrier>) -> Result<()> {
    let at = match (victim, stop.shard) {
        (Leaver, _) => LEAVER,
        // Four nodes have three votes: the fourth gets the leaver's.
        (Successor, None) => NODES - 1,
        (Successor, Some(shard)) => successor_of(&*ring.cluster.local_view(stop.node)?, shard)?,
        // The metadata leader is the node that reaches these barriers.
        (Planner, _) => stop.node,
    };
    let description = format!("{victim:?} n{} at {:?}", at + 1, stop.barrier);
    ring.traffic.fault("kill", &description);
    ring.cluster.kill(at).await?;
    ring.stage.release_until(next.map(Armed::from));
    ring.traffic.acks(10, TIMEOUT).await?;
    ring.cluster.start_node(at).await
}

async fn each(ring: &Ring<'_>, barrier: Barrier, victims: &[Victim]) -> Result<()> {
    for victim in victims {
        ring.stage.release_until(Some(Armed::from(barrier)));
        let stop = ring.stage.stopped().await?;
        let killed = kill(ring, stop, *victim, None).await;
        killed.with_context(|| format!("{victim:?} at {stop:?}"))?;
    }
    Ok(())
}

/// Waits until the leaver is removed, as the others see it, and holds nothing any more.
async fn gone(ring: &Ring<'_>) -> Result<()> {
    wait::until("the removal", TIMEOUT, || async {
        for at in 1..NODES {
            let view = ring.cluster.local_view(at)?;
            let named = view.nodes.values().find(|node| node.name == "n1");
            let row = named.context("forgotten")?;
            ensure!(row.state == NodeState::Gone, "n1 is {:?}", row.state);
            ensure!(!view.holds_replicas(row.id), "{:?}", view.shards);
            for row in &view.shards {
                ensure!(row.replicas.len() == 3 && row.leaving.is_empty(), "{row:?}");
            }
        }
        Ok(())
    })
    .await
}

#[test]
fn a_removal_survives_a_crash_while_a_placement_is_planned_and_applied() -> Result<()> {
    // Eighteen replicas are moved away: one for each kill and many spares, because the moves
    // continue while a victim restarts.
    story_of(setup(24), async |ring| {
        ring.traffic.endpoints().close(ring.cluster.node(LEAVER));
        ring.stage.release_until(Some(Barrier::Planned.into()));
        remove(ring, false).await?;
        let all = [Leaver, Successor, Planner];
        each(ring, Barrier::Planned, &all).await?;
        each(ring, Barrier::Placed, &all).await?;
        gone(ring).await
    })
}

/// Waits until exactly these nodes vote for the metadata.
async fn voters(ring: &Ring<'_>, wanted: [usize; 3]) -> Result<()> {
    wait::until("the voters of the metadata", TIMEOUT, || async {
        let all: Vec<usize> = (0..NODES).collect();
        let at = planner(ring.cluster, &all).await?;
        let view = ring.cluster.local_view(at)?;
        let mut planned = Vec::new();
        for replica in placement::meta_voters(&view) {
            planned.push(place_of(&view, replica.node)?);
        }
        ensure!(planned == wanted, "{planned:?} are planned");
        let status = ring.cluster.metadata(at)?.status();
        let mut vote = Vec::new();
        for replica in &status.voters {
            let node = view.node_of(*replica).context("a stray voter")?;
            vote.push(place_of(&view, node)?);
        }
        vote.sort_unstable();
        ensure!(vote == wanted && !status.joint, "{vote:?} vote");
        Ok(())
    })
    .await
}

#[test]
fn a_change_of_metadata_voters_survives_a_crash_and_can_be_cancelled() -> Result<()> {
    story_of(setup(2), async |ring| {
        for victim in [Leaver, Successor, Planner] {
            ring.stage.release_until(Some(Barrier::MetaVoters.into()));
            remove(ring, false).await?;
            let stop = ring.stage.stopped().await?;
            // Cancel the removal, because it becomes permanent once the node is empty.
            remove(ring, true).await?;
            let killed = kill(ring, stop, victim, None).await;
            killed.with_context(|| format!("{victim:?} at {stop:?}"))?;
            voters(ring, [0, 1, 2]).await?;
        }
        Ok(())
    })
}

/// There is no successor here: everything has been taken over.
#[test]
fn an_emptied_node_is_removed_whichever_node_crashes_first() -> Result<()> {
    story_of(setup(2), async |ring| {
        ring.traffic.endpoints().close(ring.cluster.node(LEAVER));
        ring.stage.release_until(Some(Barrier::Emptied.into()));
        remove(ring, false).await?;
        let stop = ring.stage.stopped().await?;
        // The next planner pauses there too. Otherwise the removal could finish before this one is
        // back.
        kill(ring, stop, Planner, Some(Barrier::Emptied)).await?;
        ring.stage.stopped().await?;
        ring.cluster.kill(LEAVER).await?;
        ring.stage.release_until(None);
        gone(ring).await?;
        contains(&refused_start(ring.cluster, LEAVER).await?, &["removed"])
    })
}
