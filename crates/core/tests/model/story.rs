//! Runs a plan, logs what happens, and shrinks a failing plan to the shortest one that still fails.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::oracle::Violation;
use crate::plan::{Plan, Step};
use crate::sabotage::Sabotage;
use crate::world::World;

/// Runs a plan. Returns the situations that it reached, and its violation, if any.
pub(crate) fn survey(plan: &Plan) -> (BTreeMap<&'static str, u64>, Option<Violation>) {
    let mut world = World::new(plan, None, false);
    play(&mut world, &plan.steps);
    (world.oracle.reached, world.oracle.broken)
}

/// Runs a plan and returns its violation, if any.
pub(crate) fn run(plan: &Plan, sabotage: Option<Sabotage>) -> Option<Violation> {
    let mut world = World::new(plan, sabotage, sabotage.is_some());
    play(&mut world, &plan.steps);
    world.oracle.broken
}

fn play(world: &mut World, steps: &[Step]) {
    for step in steps {
        if world.story.is_some() {
            let description = format!("{:?}", step.kind);
            world
                .story
                .iter_mut()
                .for_each(|story| story.push(description.clone()));
        }
        world.step(*step);
        if world.oracle.broken.is_some() {
            return;
        }
    }
    world.heal();
}

/// Runs a plan and returns the log of everything that happened.
pub(crate) fn run_with_log(plan: &Plan, sabotage: Option<Sabotage>) -> Vec<String> {
    let mut world = World::new(plan, sabotage, sabotage.is_some());
    world.story = Some(Vec::new());
    play(&mut world, &plan.steps);
    world.story.unwrap_or_default()
}

/// Removes steps for as long as the same violation occurs.
pub(crate) fn shorten(plan: &Plan, sabotage: Option<Sabotage>, broken: &Violation) -> Plan {
    let mut best = plan.clone();
    let mut piece = best.steps.len().div_ceil(2);
    let mut tries = 600;
    while piece > 0 && tries > 0 {
        let mut at = 0;
        while at < best.steps.len() && tries > 0 {
            let mut shorter = best.clone();
            let end = (at + piece).min(shorter.steps.len());
            shorter.steps.drain(at..end);
            tries -= 1;
            if run(&shorter, sabotage).is_some_and(|b| b.verdict == broken.verdict) {
                best = shorter;
            } else {
                at += piece;
            }
        }
        piece /= 2;
    }
    best
}

/// Returns the report for a failing seed.
pub(crate) fn report(plan: &Plan, sabotage: Option<Sabotage>, broken: &Violation) -> String {
    let short = shorten(plan, sabotage, broken);
    let proof = run(&short, sabotage).map_or_else(|| broken.proof.clone(), |b| b.proof);
    let mut text = format!(
        "seed {} breaks {}: {proof}\n{:?}\n{} of {} steps are enough:\n",
        plan.seed,
        broken.verdict,
        plan.size,
        short.steps.len(),
        plan.steps.len()
    );
    for line in run_with_log(&short, sabotage) {
        writeln!(text, "{line}").expect("writing to a string cannot fail");
    }
    writeln!(
        text,
        "repeat: FANFARE_MODEL_FIRST={} FANFARE_MODEL_SEEDS=1 cargo test -p fanfare-core --test model",
        plan.seed
    )
    .expect("writing to a string cannot fail");
    text
}
