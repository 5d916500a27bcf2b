//! Injects random faults from the seed, alternating with periods without faults.

use std::time::Duration;

use anyhow::Result;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use crate::disk::{Fullness, Hang, MESSAGES, ROWS};
use crate::links::Block;
use crate::peer_proxy::Rule;
use crate::plan::Kind;
use crate::world::{DATA, LOG, World};

/// The latency of a call on a slow disk.
const SLOW: Duration = Duration::from_millis(800);
/// The time for the replacement of a lost replica to become a voter, despite other faults.
const REBUILD_TIME: Duration = Duration::from_secs(25);

/// Injects and heals faults for the duration that the plan gives. None remains afterwards.
pub fn inject(world: &mut World) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(world.plan.seed.wrapping_add(1));
    let end = world.now() + world.plan.fault_time;
    let ms = |rng: &mut StdRng, from, to| Duration::from_millis(rng.random_range(from..to));
    // A second corruption before the first replica is rebuilt could destroy a majority.
    let mut rots = world.now();
    while world.now() < end {
        let mut kinds = world.plan.faults.clone();
        kinds.retain(|kind| *kind != Kind::Rot || world.now() >= rots);
        let count = if rng.random_bool(0.3) { 2 } else { 1 };
        for kind in kinds.sample(&mut rng, count) {
            begin(world, &mut rng, *kind);
            if *kind == Kind::Rot {
                rots = world.now() + REBUILD_TIME;
            }
            let between = ms(&mut rng, 0, 1_500);
            world.pass(between)?;
        }
        let bad = ms(&mut rng, 200, 8_000);
        world.pass(bad)?;
        heal(world)?;
        let good = ms(&mut rng, 100, 6_000);
        world.pass(good)?;
    }
    Ok(())
}

fn begin(world: &mut World, rng: &mut StdRng, kind: Kind) {
    let nodes = world.places.len();
    let (one, other) = (rng.random_range(0..nodes), rng.random_range(0..nodes));
    // Damage to a history file stays unnoticed until the file is read. Together with a later
    // corruption on another node it could destroy a majority, so all corruption then hits one node.
    let rots_tables = |kind: &Kind| matches!(kind, Kind::RotMessages | Kind::RotRows);
    let is_confined =
        (kind == Kind::Rot || rots_tables(&kind)) && world.plan.faults.iter().any(rots_tables);
    let one = if is_confined {
        world.plan.seed as usize % nodes
    } else {
        one
    };
    let is_whole = world.places[one].is_on() && !world.places[one].lacks_data();
    match kind {
        Kind::Kill if world.places[one].is_on() => world.kill(one),
        Kind::KillAll => {
            for at in 0..nodes {
                if world.places[at].is_on() {
                    world.kill(at);
                }
            }
        }
        Kind::Restart if world.places[one].is_on() => world.stop(one),
        Kind::NoLog if is_whole => world.start_without(one, LOG),
        // A single empty node would found a new cluster.
        Kind::NoDisk if is_whole && nodes > 1 => world.start_without(one, DATA),
        // With fewer than three copies, none may be corrupted.
        Kind::Rot if is_whole && nodes > 2 => drop(world.rot(one, "kept.")),
        Kind::RotRows if is_whole && nodes > 2 => drop(world.rot_tables(one, ROWS, 2)),
        // One other copy is enough to heal messages.
        Kind::RotMessages if is_whole && nodes > 1 => drop(world.rot_tables(one, MESSAGES, 3)),
        Kind::Kill
        | Kind::Restart
        | Kind::NoLog
        | Kind::NoDisk
        | Kind::Rot
        | Kind::RotRows
        | Kind::RotMessages => {}
        Kind::FullDisk => {
            use Fullness::{FailingWrites, ReserveUsedUp, WithinReserve};
            let fullness = [WithinReserve, ReserveUsedUp, FailingWrites][rng.random_range(0..3)];
            let place = &world.places[one];
            place.disk.set_fullness(fullness);
            world.fault(
                "full disk",
                &format!("{} {fullness:?}", place.name),
                "installed",
            );
        }
        Kind::Cut => {
            // Cut one node off from all others, or two nodes from each other.
            let all = rng.random_bool(0.6);
            for at in (0..nodes).filter(|at| *at != one && (all || *at == other)) {
                world.cut(one, at);
            }
        }
        Kind::OneWay => {
            let (all, out) = (rng.random_bool(0.5), rng.random_bool(0.5));
            for at in (0..nodes).filter(|at| *at != one && (all || *at == other)) {
                match out {
                    true => world.cut_one_way(one, at),
                    false => world.cut_one_way(at, one),
                }
            }
        }
        Kind::Block => {
            let (all, out) = (rng.random_bool(0.5), rng.random_bool(0.5));
            let block = Block::ALL[rng.random_range(0..Block::ALL.len())];
            for at in (0..nodes).filter(|at| *at != one && (all || *at == other)) {
                match out {
                    true => world.block(one, at, block),
                    false => world.block(at, one, block),
                }
            }
        }
        Kind::HungDisk => {
            let hang = [Hang::Syncs, Hang::Writes][rng.random_range(0..2)];
            let time = Duration::from_millis(rng.random_range(500..12_000));
            world.hang_disk(one, hang, time);
        }
        Kind::Hold => {
            for at in (0..nodes).filter(|at| *at != one) {
                world.hold(one, at);
            }
        }
        Kind::Skew => {
            let wrong = [-3_600_000, -600_000, 600_000, 86_400_000][rng.random_range(0..4)];
            world.places[one].clock.set_skew(wrong);
            world.fault("clock", &world.places[one].name, "installed");
        }
        Kind::SlowDisk => {
            world.places[one].disk.set_lag(SLOW);
            world.fault("slow disk", &world.places[one].name, "installed");
        }
        Kind::SlowLog => {
            world.places[one].disk.slow_log(SLOW);
            world.fault("slow log", &world.places[one].name, "installed");
        }
        Kind::SlowReads => {
            world.places[one].disk.slow_reads(SLOW);
            world.fault("slow reads", &world.places[one].name, "installed");
        }
        Kind::Calls => {
            let rules = [
                (None, Rule::WithoutMetadata),
                (Some(one), Rule::WithoutMetadata),
                (Some(one), Rule::Unanswered),
                (None, Rule::Unanswered),
            ];
            let (of, rule) = rules[rng.random_range(0..rules.len())];
            world.set_calls(of, rule);
        }
    }
}

/// Heals all faults, and waits for any node that is shutting down gracefully.
pub fn heal(world: &mut World) -> Result<()> {
    world.heal_all();
    if world.plan.proxies {
        world.set_calls(None, Rule::Whole);
    }
    for at in 0..world.places.len() {
        let place = world.places[at].clone();
        while place.disk.hangs_at(world.now()) {
            world.step()?;
        }
        place.disk.set_lag(world.plan.disk_lag);
        place.disk.set_fullness(Fullness::Roomy);
        if place.lacks_data() {
            world.put_back(at);
        }
        if place.is_on() {
            continue;
        }
        let end = world.now() + Duration::from_secs(30);
        while !place.is_off() && world.now() < end {
            world.step()?;
        }
        anyhow::ensure!(place.is_off(), "{} does not stop", place.name);
        world.revive(at);
    }
    Ok(())
}
