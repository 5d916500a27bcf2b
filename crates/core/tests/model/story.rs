//! Runs a plan, logs what happens, and shrinks a failing plan to the shortest one that still fails.

use crate::oracle::Violation;
use crate::plan::Plan;
use crate::sabotage::Sabotage;
use crate::world::World;

/// Runs a plan up to its first violation, and returns the world. With `logs`, the world has the log
/// of everything that happened.
pub(crate) fn play(plan: &Plan, sabotage: Option<Sabotage>, logs: bool) -> World {
    let mut world = World::new(plan, sabotage);
    world.story = logs.then(Vec::new);
    for step in &plan.steps {
        if let Some(story) = &mut world.story {
            story.push(format!("{:?}", step.kind));
        }
        world.step(*step);
        if world.oracle.broken.is_some() {
            return world;
        }
    }
    world.heal();
    world
}

/// Runs a plan and returns its violation, if any.
pub(crate) fn run(plan: &Plan, sabotage: Option<Sabotage>) -> Option<Violation> {
    play(plan, sabotage, false).oracle.broken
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
    let world = play(&short, sabotage, true);
    let proof = &world.oracle.broken.as_ref().unwrap_or(broken).proof;
    let log = world.story.unwrap_or_default().join("\n");
    let Plan {
        seed,
        history,
        size,
        ..
    } = plan;
    format!(
        "seed {seed} breaks {}: {proof}\n{history:?}, {size:?}, {:?}\n{} of {} steps are enough:\n{log}\n\
         repeat: FANFARE_MODEL_FIRST={seed} FANFARE_MODEL_SEEDS=1 cargo test -p fanfare-core -F testing --test model",
        broken.verdict,
        World::new(plan, sabotage).storage,
        short.steps.len(),
        plan.steps.len()
    )
}
