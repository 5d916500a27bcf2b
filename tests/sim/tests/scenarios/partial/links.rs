//! Scenarios with blocked directions between nodes.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_sim::links::Block;
use fanfare_sim::place::name;
use fanfare_sim::plan::Plan;
use fanfare_sim::probes::{Probes, Service};
use fanfare_sim::story::story;
use fanfare_sim::world::World;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::{
    Moves, Placement, await_return, ensure_served, leaders, plan, prepare, services, survey,
};
use crate::{millis, pick, secs};

/// The time after which topics must be served. The fault then lasts for `PROOF_TIME` more.
const SERVED_WITHIN: Duration = secs(20);
const PROOF_TIME: Duration = secs(8);

/// The directions between three nodes, which are counted from the metadata leader.
const DIRECTIONS: [(usize, usize); 6] = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];

/// Directions that are blocked in the same way.
#[derive(Debug)]
struct Fault {
    form: Block,
    directions: Vec<(usize, usize)>,
}

impl Fault {
    /// Returns the fault with these bits of `DIRECTIONS`.
    fn among_three(form: Block, bits: u64, placement: &Placement) -> Self {
        let node = |n: usize| (placement.metadata_leader + n) % 3;
        let chosen = (0..6).filter(|bit| bits >> bit & 1 == 1);
        let directions = chosen.map(|bit| (node(DIRECTIONS[bit].0), node(DIRECTIONS[bit].1)));
        let directions = directions.collect();
        Self { form, directions }
    }

    /// Returns whether the calls of one node to another get responses.
    fn lets_call(&self, from: usize, to: usize) -> bool {
        let loses_responses = self.form == Block::Lost && self.directions.contains(&(to, from));
        !self.directions.contains(&(from, to)) && !loses_responses
    }

    /// Returns whether one of two nodes can call the other. Nobody calls an edge node, and those
    /// are numbered from `nodes`.
    fn leaves_contact(&self, a: usize, b: usize, nodes: usize) -> bool {
        (b < nodes && self.lets_call(a, b)) || (a < nodes && self.lets_call(b, a))
    }

    /// Returns whether a node hears a majority with a ready node, to all of which the leader looks dead.
    /// No node can tell that from a shard without a leader, whose subscribers must stay (N2).
    fn hides(&self, world: &World, leader: usize, from: usize) -> bool {
        let nodes = world.plan.nodes;
        let heard = Vec::from_iter((0..nodes).filter(|it| self.leaves_contact(from, *it, nodes)));
        self.form != Block::RefusedNew
            && 2 * heard.len() > nodes
            && (heard.iter()).any(|it| *it != from && world.places[*it].is_ready())
            && !(heard.iter()).any(|it| self.leaves_contact(*it, leader, nodes))
    }

    fn install(&self, world: &mut World) {
        for &(from, to) in &self.directions {
            world.block(from, to, self.form);
        }
    }
}

/// Checks the service and the status during a fault, and the return of the leaders after it.
fn survive(world: &mut World, placement: &Placement, fault: &Fault) -> Result<()> {
    println!("{fault:?}, metadata at {}", placement.metadata_leader);
    let probes = Probes::begin(world)?;
    let began = world.now();
    fault.install(world);
    world.pass(SERVED_WITHIN + PROOF_TIME)?;
    let mut expected = Vec::new();
    for (shard, replicas) in placement.replicas.iter().enumerate() {
        let is_majority = |holds: &dyn Fn(usize) -> bool| {
            2 * replicas.iter().filter(|node| holds(**node)).count() > replicas.len()
        };
        // A replica that nobody can call may have the shortest log, and then cannot be elected.
        let can_lead = |&node: &usize| {
            is_majority(&|other| fault.lets_call(node, other) && fault.lets_call(other, node))
        };
        let is_called_by_all = |to| (0..world.places.len()).all(|from| fault.lets_call(from, to));
        let candidates = Vec::from_iter(replicas.iter().copied().filter(can_lead));
        if !candidates.is_empty() {
            let through_all = candidates.into_iter().any(is_called_by_all);
            expected.extend(services(world, shard, through_all));
        } else if is_majority(&|other| fault.lets_call(placement.preferred[shard], other)) {
            // The leader can continue, so it must not give up the shard.
            expected.extend(services(world, shard, false));
        }
    }
    let leaders = leaders(world);
    expected.retain(|service| match *service {
        Service::Subscriber { shard, home } => {
            !leaders[shard].is_some_and(|leader| fault.hides(world, leader, home))
        }
        Service::SomeNode { .. } | Service::Node { .. } => true,
    });
    ensure_served(world, &probes, &expected, (began, SERVED_WITHIN))?;
    ensure_reported(world, fault)?;
    world.heal_all();
    let repaired = world.now();
    probes.finish(world)?;
    await_return(world, placement, repaired)
}

/// Fails unless the status of every storage node names the broken links that a node can know, and no
/// others. It must be healthy exactly if all calls work.
fn ensure_reported(world: &mut World, fault: &Fault) -> Result<()> {
    // Nothing is broken for as long as the open connections last.
    if fault.form == Block::RefusedNew {
        return Ok(());
    }
    let (nodes, all) = (world.plan.nodes, world.places.len());
    // Nobody calls an edge node.
    let calls = |from, to| to < nodes && fault.lets_call(from, to);
    let have_contact = |a, b| fault.leaves_contact(a, b, nodes);
    // A node that nobody hears looks dead, and its links are not listed.
    let is_knowable = |&(from, to): &(usize, usize)| {
        (0..nodes).any(|witness| have_contact(witness, from) && have_contact(witness, to))
    };
    let pairs = (0..all).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    let broken = Vec::from_iter(pairs.filter(|(from, to)| !calls(*from, *to)));
    let text = |(from, to)| format!("{} cannot call {}", name(from), name(to));
    for at in 0..nodes {
        let survey = survey(world, at)?;
        let named = Vec::from_iter(survey.faults.iter().map(|fault| &fault.detail));
        let is_true = |said: &&String| broken.iter().any(|link| said.ends_with(&text(*link)));
        let is_named = |link| named.iter().any(|said| said.ends_with(&text(link)));
        let mut knowable = broken.iter().copied().filter(is_knowable);
        let problem = fanfare_cli::first_problem(&survey);
        let is_unhealthy = broken
            .iter()
            .any(|link| link.0 < nodes || is_knowable(link));
        ensure!(
            problem.is_some() == is_unhealthy
                && named.iter().all(is_true)
                && knowable.all(is_named),
            "the status of {} has the problem {problem:?} and the faults {named:?}, but {:?}",
            name(at),
            Vec::from_iter(broken.iter().copied().map(text))
        );
    }
    Ok(())
}

/// Runs one combination. The seed's lowest six bits are the directions, and the next two are the form.
fn three_nodes(default_seed: u64) {
    story(plan(default_seed, 3, 0), |world| {
        let (placement, seed) = (prepare(world)?, world.plan.seed);
        let fault = Fault::among_three(Block::ALL[(seed / 64 % 4) as usize], seed % 64, &placement);
        survive(world, &placement, &fault)
    });
}

/// `.ci/sim` runs this with all seeds of the matrix. By default, two nodes miss each other.
#[test]
fn three_nodes_serve_in_any_combination() {
    three_nodes(0b00_000001);
}

#[test]
fn a_node_whose_peer_port_is_closed_gives_up_its_shards() {
    three_nodes(0b10_010100);
}

#[test]
fn three_nodes_serve_when_each_can_call_only_the_next() {
    three_nodes(0b01_100110);
}

#[test]
fn the_status_is_not_healthy_when_no_node_can_call_another() {
    three_nodes(0b01_111111);
}

/// The seed draws the form, and between a few and half of the directions.
#[test]
fn five_nodes_and_two_edge_nodes_serve_in_any_sample() {
    story(plan(1, 5, 2), |world| {
        let placement = prepare(world)?;
        let mut rng = StdRng::seed_from_u64(world.plan.seed);
        let share = pick(&mut rng, &[0.05, 0.1, 0.2, 0.35, 0.5]);
        let form = pick(&mut rng, &Block::ALL[..3]);
        let pairs = (0..7).flat_map(|from| (0..7).map(move |to| (from, to)));
        let chosen = pairs.filter(|(from, to)| from != to && rng.random_bool(share));
        let directions = chosen.collect();
        survive(world, &placement, &Fault { form, directions })
    });
}

/// A firewall rule often applies to all edge nodes, which must not all become unready.
#[test]
fn edge_nodes_that_miss_one_storage_node_serve_every_topic() {
    story(plan(3, 3, 2), |world| {
        let placement = prepare(world)?;
        let missed = placement.preferred[0];
        let fault = Fault {
            form: Block::Filtered,
            directions: vec![(3, missed), (4, missed)],
        };
        let probes = Probes::begin(world)?;
        let began = world.now();
        fault.install(world);
        world.pass(SERVED_WITHIN + PROOF_TIME)?;
        let all = Vec::from_iter((0..3).flat_map(|shard| services(world, shard, true)));
        ensure_served(world, &probes, &all, (began, SERVED_WITHIN))?;
        let is_ready = |at: usize| world.places[at].is_ready();
        ensure!(is_ready(3) || is_ready(4), "no edge node is ready");
        ensure_reported(world, &fault)?;
        world.heal_all();
        let repaired = world.now();
        probes.finish(world)?;
        await_return(world, &placement, repaired)
    });
}

/// The seed draws the link, whether both of its directions fail, and the times. It also decides the form.
#[test]
fn a_flapping_link_moves_few_leaders_in_any_rhythm() {
    let plan = Plan {
        pace: secs(1),
        ..plan(1, 3, 0)
    };
    story(plan, |world| {
        let (placement, seed) = (prepare(world)?, world.plan.seed);
        let mut rng = StdRng::seed_from_u64(seed);
        let (from, to) = pick(&mut rng, &DIRECTIONS);
        let mut directions = vec![(from, to)];
        directions.extend(rng.random_bool(0.5).then_some((to, from)));
        let form = Block::ALL[(seed % 2) as usize];
        let fault = Fault { form, directions };
        let [broken_ms, whole_ms] = [(); 2].map(|()| rng.random_range(1_000..=8_000));
        let jitter_ms = pick(&mut rng, &[0, 500, 3_000]);
        println!("{fault:?} for {broken_ms} ms, whole for {whole_ms} ms, plus up to {jitter_ms}");
        let (mut moves, end) = (Moves::from(&placement), world.now() + secs(600));
        while world.now() < end {
            fault.install(world);
            moves.watch(world, millis(broken_ms + rng.random_range(0..=jitter_ms)))?;
            world.heal(from, to);
            moves.watch(world, millis(whole_ms + rng.random_range(0..=jitter_ms)))?;
        }
        let counts = moves.counts;
        println!("moves of each shard's leader: {counts:?}");
        ensure!(counts.iter().all(|count| *count <= 5), "moves: {counts:?}");
        Ok(())
    });
}
