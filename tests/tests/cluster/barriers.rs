//! Kills a node at each barrier of a replica move under load: the source, the target, the metadata
//! leader and, where it is the one that acts, the shard's leader. The move must complete with no
//! acked message lost and no replica left over. `removals` covers the barriers specific to
//! removals.
//!
//! By default one victim is killed per barrier, in rotation. `FANFARE_DEATHS=all` (`just barriers`)
//! kills every victim at every barrier. `FANFARE_SEED` selects other victims, shards, nodes and
//! leaders.

use std::io::Write as _;

use anyhow::{Context as _, Result};
use fanfare_server::barrier::Barrier;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tokio::time::Instant;

use super::moving::{Move, NODES, Ring, planner, story};
use super::stage::{Armed, Stop};
use crate::support::TIMEOUT;

/// The node that a test kills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    /// The node with the old replica.
    Source,
    /// The node with the new one.
    Target,
    /// The leader of the metadata group.
    Planner,
    /// The leader of the shard, if it is none of these.
    Leader,
}

use Victim::{Leader, Planner, Source, Target};

/// One kill: its barrier, its victim, and the seed for the remaining choices.
#[derive(Clone, Copy, Debug)]
struct Crash {
    barrier: Barrier,
    victim: Victim,
    seed: u64,
}

impl Crash {
    fn of(barrier: Barrier, victim: Victim) -> Result<Self> {
        let chosen = match std::env::var("FANFARE_SEED") {
            Ok(text) => text.parse().context("FANFARE_SEED is not a number")?,
            Err(_) => 0_u64,
        };
        let seed = chosen * 1_000 + barrier as u64 * 10 + victim as u64;
        Ok(Self {
            barrier,
            victim,
            seed,
        })
    }

    /// Returns the victim's node index.
    fn place(self, of: Move) -> usize {
        match self.victim {
            Source => of.source,
            Target => of.target,
            Planner => of.planner,
            Leader => of.other,
        }
    }

    /// Chooses the shard's leader for the start of the move. Only a departing leader hands over.
    fn leader(self, of: Move, rng: &mut StdRng) -> usize {
        let any = [of.source, of.planner, of.other];
        match (self.barrier, self.victim) {
            (Barrier::HandingOver, _) => of.source,
            (_, Leader) => of.other,
            (_, Source | Target | Planner) => *any.choose(rng).unwrap_or(&of.other),
        }
    }

    /// Returns true if the move completes while the victim is down. A move waits for a replica that
    /// has not caught up.
    fn completes_without_victim(self) -> bool {
        self.victim != Target || self.barrier >= Barrier::VotersChanged
    }
}

/// Moves one replica and kills the victim at its barrier. Verifies that the move continues without
/// the victim or restarts with it, restarts the victim, and waits for full recovery.
async fn kill(ring: &mut Ring<'_>, death: Crash) -> Result<()> {
    let begun = Instant::now();
    let mut rng = StdRng::seed_from_u64(death.seed);
    loop {
        let of = ring.draw(&mut rng).await?;
        let leader = death.leader(of, &mut rng);
        let description = format!("{death:?}, n{} leads it, {of:?}", leader + 1);
        let lived = live(ring, death, of, leader).await;
        let Some(stop) = lived.with_context(|| description.clone())? else {
            // An election changed the leader, so the move skipped the barrier.
            continue;
        };
        let (by, victim, took) = (stop.node + 1, death.place(of) + 1, begun.elapsed());
        let line = format!("{took:>8.1?}  n{by} stopped, n{victim} killed: {description}");
        // The table is optional, so a closed stderr is ignored.
        drop(writeln!(std::io::stderr(), "{line}"));
        return Ok(());
    }
}

/// Runs one attempt with this move. Returns `None` if no node reached the barrier.
async fn live(ring: &mut Ring<'_>, death: Crash, of: Move, leader: usize) -> Result<Option<Stop>> {
    ring.cluster.transfer(of.shard.0, leader).await?;
    ring.stage.release_until(Some(Armed {
        barrier: death.barrier,
        shard: Some(of.shard),
    }));
    ring.begin(of).await?;
    let Some(stop) = ring.stopped(of).await? else {
        ring.stage.release_until(None);
        return Ok(None);
    };
    let victim = death.place(of);
    let description = format!("n{} at {:?}", victim + 1, death.barrier);
    ring.traffic.fault("kill", &description);
    ring.cluster.kill(victim).await?;
    ring.stage.release_until(None);
    ring.traffic.acks(10, TIMEOUT).await?;
    if death.completes_without_victim() {
        let alive: Vec<usize> = (0..NODES).filter(|at| *at != victim).collect();
        let seen_by = planner(ring.cluster, &alive).await?;
        ring.done(of, seen_by).await?;
    }
    ring.cluster.start_node(victim).await?;
    ring.done(of, victim).await?;
    ring.stable().await?;
    Ok(Some(stop))
}

/// Kills each victim at its barrier, one per move. By default only one per barrier is killed.
fn crashes(rows: &[(Barrier, &[Victim])]) -> Result<()> {
    let all = std::env::var("FANFARE_DEATHS").is_ok_and(|deaths| deaths == "all");
    story(async |ring| {
        for &(barrier, victims) in rows {
            let turn = Crash::of(barrier, Source)?.seed / 10;
            let turn = usize::try_from(turn)? % victims.len();
            let victims = if all { victims } else { &victims[turn..=turn] };
            for victim in victims {
                kill(ring, Crash::of(barrier, *victim)?).await?;
            }
        }
        Ok(())
    })
}

/// The victims for barriers at which no other node acts.
const THREE: [Victim; 3] = [Source, Target, Planner];
/// The victims for barriers at which the shard's leader acts.
const FOUR: [Victim; 4] = [Source, Target, Planner, Leader];

#[test]
fn a_move_survives_a_crash_while_the_new_replica_is_added() -> Result<()> {
    crashes(&[
        (Barrier::ReplicaStarted, &THREE),
        (Barrier::LearnerChosen, &FOUR),
        (Barrier::LearnerAdded, &FOUR),
    ])
}

#[test]
fn a_move_survives_a_crash_while_the_voters_change() -> Result<()> {
    crashes(&[
        (Barrier::CaughtUp, &FOUR),
        (Barrier::VotersChanged, &FOUR),
        // The leader that hands over is the source, so there is no fourth victim.
        (Barrier::HandingOver, &THREE),
    ])
}

#[test]
fn a_move_survives_a_crash_while_the_old_replica_is_removed() -> Result<()> {
    crashes(&[
        (Barrier::OldRemoved, &FOUR),
        (Barrier::ViewRecorded, &FOUR),
        // From here on the source alone acts.
        (Barrier::Stopped, &THREE),
        (Barrier::FilesDeleted, &THREE),
    ])
}
