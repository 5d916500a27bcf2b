//! The fault schedule: steps with quiet periods between them, derived from a seed.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::fault::{Fault, Mix};
use super::plan::{Plan, Tier};

/// Power cuts of all nodes in a row.
const CUTS: usize = 20;

/// A set of concurrent faults, and the quiet period before them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub rest: Duration,
    /// Empty for a step without faults.
    pub faults: Vec<Fault>,
    pub hold: Duration,
}

/// The steps of a plan.
pub fn schedule(plan: &Plan) -> Vec<Step> {
    let mut steps = all_steps(plan);
    for step in steps.iter_mut().filter(|_| !plan.has_edges()) {
        step.faults.retain(|fault| !fault.is_for_edge());
    }
    steps
}

fn all_steps(plan: &Plan) -> Vec<Step> {
    let mut rng = StdRng::seed_from_u64(plan.seed);
    if !plan.faults.is_empty() {
        return single(&plan.faults, 4..=8, &mut rng);
    }
    match plan.tier {
        Tier::Smoke => {
            let mut faults = [
                Fault::KillLeader,
                Fault::Pause,
                Fault::PartNode,
                Fault::KillLeader,
                Fault::PowerAll,
            ];
            faults.shuffle(&mut rng);
            // The storm comes first, so that no other fault can explain an election during it.
            let mut steps = vec![alone(Fault::Storm)];
            steps.extend(single(&faults, 5..=10, &mut rng));
            steps
        }
        Tier::Power => single(&[Fault::PowerAll; CUTS], 3..=8, &mut rng),
        Tier::Standard(mix) => mixed(
            mix.unwrap_or(Mix::Everything),
            Duration::from_secs(plan.minutes * 60),
            &mut rng,
        ),
        Tier::Soak => mixed(
            Mix::Everything,
            Duration::from_secs(plan.minutes * 60),
            &mut rng,
        ),
    }
}

/// Returns a short step with only this fault.
pub(super) fn alone(fault: Fault) -> Step {
    Step {
        rest: Duration::from_secs(5),
        faults: vec![fault],
        hold: Duration::from_secs(*fault.seconds().start()),
    }
}

/// Schedules the faults one at a time, each for a short duration.
fn single(faults: &[Fault], rest: std::ops::RangeInclusive<u64>, rng: &mut StdRng) -> Vec<Step> {
    let step = |fault: &Fault| {
        let (shortest, longest) = fault.seconds().into_inner();
        Step {
            rest: seconds(rest.clone(), rng),
            faults: vec![*fault],
            hold: seconds(shortest..=longest.min(12).max(shortest), rng),
        }
    };
    faults.iter().map(step).collect()
}

/// Schedules one to three concurrent faults of a mix per step, and none in a quarter of the steps.
/// Every fault of the mix runs once before any is repeated.
fn mixed(mix: Mix, length: Duration, rng: &mut StdRng) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut pool: Vec<Fault> = Vec::new();
    let mut sum = Duration::ZERO;
    while sum < length {
        let rest = seconds(10..=20, rng);
        let fault_free = mix.faults().is_empty() || (!steps.is_empty() && rng.random_bool(0.25));
        let count = if fault_free {
            0
        } else {
            *[1, 1, 2, 2, 3].choose(rng).unwrap_or(&1)
        };
        let mut faults: Vec<Fault> = Vec::new();
        for _ in 0..count {
            if pool.is_empty() {
                pool = mix.faults().to_vec();
                pool.shuffle(rng);
            }
            faults.extend(pool.pop().filter(|fault| !faults.contains(fault)));
        }
        if let Some(lone) = faults.iter().position(|fault| fault.is_exclusive()) {
            let lone = faults.swap_remove(lone);
            pool.append(&mut faults);
            faults.push(lone);
        }
        // A node joins first, so that it leaves last, after all other faults are reverted.
        faults.sort_by_key(|fault| *fault != Fault::Join);
        let longest = faults.iter().map(|fault| *fault.seconds().end()).max();
        let hold = seconds(2..=longest.unwrap_or(20), rng);
        sum += rest + hold;
        steps.push(Step { rest, faults, hold });
    }
    steps
}

fn seconds(range: std::ops::RangeInclusive<u64>, rng: &mut StdRng) -> Duration {
    Duration::from_secs(rng.random_range(range))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn steps(args: &[&str]) -> Vec<Step> {
        schedule(&Plan::parse_from([&["chaos"][..], args].concat()))
    }

    #[test]
    fn the_seed_determines_the_schedule() {
        let run = ["standard:everything", "5"];
        assert_eq!(steps(&run), steps(&run));
        assert_ne!(steps(&run), steps(&["standard:everything", "6"]));
    }

    #[test]
    fn every_fault_of_a_mix_is_scheduled() {
        for mix in Mix::ALL {
            let steps = steps(&[
                &format!("standard:{}", mix.as_str()),
                "3",
                "--minutes",
                "30",
            ]);
            for fault in mix.faults() {
                let comes = steps.iter().any(|step| step.faults.contains(fault));
                assert!(comes, "{fault} in {}", mix.as_str());
            }
        }
    }

    #[test]
    fn any_faults_can_be_requested() {
        let names: Vec<&str> = Fault::ALL.iter().map(|fault| fault.as_str()).collect();
        let steps = steps(&["smoke", "1", "--faults", &names.join(",")]);
        let requested: Vec<Fault> = steps.iter().flat_map(|s| s.faults.clone()).collect();
        assert_eq!(requested, Fault::ALL);
    }

    #[test]
    fn the_smoke_schedule_is_short() {
        for seed in 1..50_u64 {
            let steps = steps(&["smoke", &seed.to_string()]);
            let length: Duration = steps.iter().map(|step| step.rest + step.hold).sum();
            assert!(length < Duration::from_secs(110), "seed {seed}: {length:?}");
            let leaders = steps.iter().filter(|s| s.faults == [Fault::KillLeader]);
            assert_eq!(leaders.count(), 2);
        }
    }
}
