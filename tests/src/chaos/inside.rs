//! One run inside its own namespaces: starts the cluster and clients, injects and reverts faults,
//! runs the checker and writes the report. There is no teardown, because the kernel destroys
//! everything in the namespaces when this process exits.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_checker::Event;
use fanfare_workload::{EventLog, save, verify};

use super::attack::{Attacker, HEALTHY_TIMEOUT, Wound};
use super::cluster::{Cluster, SHARDS};
use super::docker::{self, Daemon};
use super::fault::Fault;
use super::fault_effects::FaultEffects;
use super::members::Broken;
use super::outcome::{Figures, Span};
use super::plan::Plan;
use super::report::{Colour, Report, Tries, Usage};
use super::sampler::{LeaderChanges, sample_forever};
use super::schedule::{Step, alone, schedule};
use super::screen::Screen;
use super::traffic;
use crate::load::Window;
use crate::load::clients::record_replicas;
use crate::load::pauses::pauses;
use crate::process;

/// The label for concurrent faults, whose pauses cannot be attributed to one of them.
const SEVERAL: &str = "several";
/// The time allowed for everything other than the steps of a run.
const REST: Duration = Duration::from_secs(900);

/// The exit code if containers cannot run on this machine.
pub(super) const UNAVAILABLE: u8 = 69;

/// Executes a run, writes its report and returns the exit code.
pub async fn inside(plan: &Plan, scratch: &Path) -> Result<u8> {
    let screen = Screen::new();
    let daemon = match Daemon::start(scratch).await {
        Ok(daemon) => daemon,
        Err(why) => {
            let why = format!("{why:#}").replace('\n', " ");
            screen.print_line(&format!("NOT run: no daemon can be started here: {why}"));
            return Ok(UNAVAILABLE);
        }
    };
    let dir = match &plan.dir {
        Some(dir) => dir.join(plan.name()),
        None => docker::workspace()?.join("target/chaos").join(plan.name()),
    };
    std::fs::create_dir_all(&dir)?;
    let steps = schedule(plan);
    let length: Duration = steps
        .iter()
        .map(|step| step.rest + step.hold + HEALTHY_TIMEOUT)
        .sum();
    let carried = carry_out(plan, &steps, scratch, &dir, &screen);
    let carried = tokio::time::timeout(length + REST, carried);
    let report = match carried.await.context("the run takes too long").flatten() {
        Ok(report) => report,
        Err(why) => {
            logs(&dir).await;
            screen.print_line(&format!("{}: {why:#}", Colour::Inconclusive));
            screen.print_line(&format!("logs: {}", dir.display()));
            return Ok(Colour::Inconclusive.code());
        }
    };
    drop(daemon);
    let json = serde_json::to_string_pretty(&report.json())?;
    std::fs::write(dir.join("report.txt"), format!("{report}\n"))?;
    std::fs::write(dir.join("report.json"), &json)?;
    screen.print_line(&format!("report, observations and logs: {}", dir.display()));
    let text = if plan.json { json } else { report.to_string() };
    std::io::Write::write_all(&mut std::io::stdout(), format!("{text}\n").as_bytes())?;
    Ok(report.colour().code())
}

/// Saves the container logs that are available.
async fn logs(dir: &Path) {
    for name in ["n1", "n2", "n3", "n4"] {
        let log = docker::logs(name, "all")
            .await
            .unwrap_or_else(|e| format!("{e:#}"));
        // The run has failed already.
        drop(std::fs::write(dir.join(format!("{name}.log")), log));
    }
}

async fn carry_out(
    plan: &Plan,
    steps: &[Step],
    scratch: &Path,
    dir: &Path,
    screen: &Screen,
) -> Result<Report> {
    screen.print_line("image and disks");
    docker::image(&process::binary()?).await?;
    docker::shims(scratch).await?;
    let planned = steps.iter().flat_map(|step| step.faults.iter().copied());
    let clocks = planned.clone().any(Fault::is_of_clocks);
    let old = plan.old_binary.as_deref();
    let cluster = Cluster::start(scratch, clocks, old).await?;
    screen.print_line("three nodes are up");
    let nodes: Vec<_> = cluster.nodes.iter().map(|node| node.node.clone()).collect();
    let accepted_invalid = Arc::default();
    let mut clients = traffic::start(plan, &nodes, &accepted_invalid).await?;
    let events = clients.env.events.clone();
    let seen = LeaderChanges::default();
    let named = cluster.nodes.iter();
    let named = named.map(|node| (node.name.clone(), node.node.clone()));
    let sampler = tokio::spawn(sample_forever(
        named.collect(),
        events.clone(),
        seen.clone(),
    ));
    let watch = tokio::spawn(screen.clone().watch(events.clone(), traffic::setup()));
    let new_binary = old.map(|_| process::binary()).transpose()?;
    let mut siege = Siege {
        attacker: Attacker::new(plan.seed, scratch, new_binary, events.clone()),
        effects: FaultEffects::new(events.clone()),
        cluster,
        events: events.clone(),
        screen: screen.clone(),
        tries: BTreeMap::new(),
        owed: BTreeSet::new(),
        windows: Vec::new(),
        recoveries: Vec::new(),
        usage: BTreeMap::new(),
        wrongs: Vec::new(),
    };
    if let Err(why) = siege.carry_out(steps).await {
        // The observations so far are still useful for debugging.
        save(dir, &events.take(), &traffic::setup())?;
        return Err(why);
    }
    screen.now("healed");
    clients.users.freeze();
    tokio::time::sleep(traffic::HEAL + Duration::from_secs(3)).await;
    siege.look_after().await?;
    sampler.abort();
    screen.now("reading everything");
    let behind = clients.finish().await?;
    watch.abort();
    let behind = behind.iter().map(|lack| format!("never at head: {lack}"));
    siege.wrongs.extend(behind);
    let accepted = accepted_invalid.load(Ordering::Relaxed);
    if accepted > 0 {
        let wrong = format!("{accepted} drafts to a pattern were acked");
        siege.wrongs.push(wrong);
    }
    screen.print_line("final dumps");
    let durable = &traffic::topics()[..traffic::DURABLE];
    if let Err(why) = record_replicas(&events, &nodes[0], durable).await {
        siege.wrongs.push(format!("no final dump: {why:#}"));
    }
    let lines = events.take();
    screen.print_line(&format!("judging {} observations", lines.len()));
    save(dir, &lines, &traffic::setup())?;
    let usage = siege.usage(dir).await?;
    let faults: Vec<Span> = siege.windows.iter().map(|w| (w.from, w.to)).collect();
    let changes = seen.changes();
    Ok(Report {
        command: plan.command(),
        seed: plan.seed,
        commit: commit().await,
        length: events.now(),
        planned: planned.collect(),
        // An old release may have no presence.
        verifies_presence: plan.people > 0 && old.is_none(),
        tries: siege.tries,
        checked: verify(&lines, traffic::setup()),
        figures: Figures::of(&lines, &faults),
        pauses: pauses(&lines, &siege.windows, SHARDS),
        recoveries: siege.recoveries,
        leader_changes: changes.len() as u64,
        terms: changes.iter().map(|change| change.terms).sum(),
        usage,
        wrongs: siege.wrongs,
        troubles: Vec::new(),
    })
}

/// Returns the commit that the source was built from, if it is known.
async fn commit() -> String {
    let Ok(root) = docker::workspace() else {
        return String::new();
    };
    let root = root.display().to_string();
    let args = ["-C", &root, "describe", "--always", "--dirty"];
    let output = docker::run("git", &args).await;
    output.map_or("unknown".to_owned(), |text| text.trim().to_owned())
}

/// Executes the fault steps of a run in order.
struct Siege {
    attacker: Attacker,
    effects: FaultEffects,
    cluster: Cluster,
    events: Arc<EventLog>,
    screen: Screen,
    tries: BTreeMap<Fault, Tries>,
    /// Faults that have not run yet because other faults occupied all nodes.
    owed: BTreeSet<Fault>,
    windows: Vec<Window>,
    recoveries: Vec<Duration>,
    usage: BTreeMap<String, (u64, u64)>,
    wrongs: Vec<String>,
}

impl Siege {
    /// Runs all steps, then each skipped fault on its own. Stops if the cluster does not recover.
    async fn carry_out(&mut self, steps: &[Step]) -> Result<()> {
        let mut well = true;
        for step in steps {
            well = well && self.step(step).await?;
        }
        for fault in std::mem::take(&mut self.owed) {
            well = well && self.step(&alone(fault)).await?;
        }
        Ok(())
    }

    /// Runs one step. Returns false if the cluster did not recover, in which case later steps would
    /// prove nothing about their faults.
    async fn step(&mut self, step: &Step) -> Result<bool> {
        self.screen.now("calm");
        tokio::time::sleep(step.rest).await;
        self.look_after().await?;
        let before = self.cluster.until_healthy(HEALTHY_TIMEOUT).await?;
        let from = self.events.now();
        let mut wounds: Vec<(Wound, bool)> = Vec::new();
        for fault in &step.faults {
            let wound = self.inflict(*fault, &wounds).await;
            wounds.extend(wound);
        }
        tokio::time::sleep(step.hold).await;
        for (wound, _) in wounds.iter_mut().rev() {
            self.effects.hang_up(wound.fault, &self.cluster, false);
            if let Err(why) = wound.heal(&mut self.cluster).await {
                let why = why.context(format!("healing {}", wound.fault));
                self.is_broken(&why).then_some(()).ok_or(why)?;
                return Ok(false);
            }
            self.effects
                .healed(wound.fault, &wound.victims, &self.cluster);
            self.note(wound.fault, &wound.victims, "healed");
        }
        let healed = self.events.now();
        self.screen.now("healing");
        let after = match self.cluster.until_healthy(HEALTHY_TIMEOUT).await {
            Ok(after) => after,
            Err(why) => {
                let names: Vec<&str> = step.faults.iter().map(|fault| fault.as_str()).collect();
                let wrong = format!("not calm after {}: {why:#}", names.join(" and "));
                self.screen.print_line(&wrong);
                self.wrongs.push(wrong);
                return Ok(false);
            }
        };
        self.effects.recover(&self.cluster);
        let to = self.events.now();
        if !wounds.is_empty() {
            self.recoveries.push(to - healed);
        }
        let reelected = after.reelected_since(&before);
        let mut touched = BTreeSet::new();
        for (wound, installed) in &wounds {
            let led = self.cluster.led(&before, &wound.victims);
            let tries = self.tries.entry(wound.fault).or_default();
            tries.reelected_since += u64::from(*installed && !led.is_disjoint(&reelected));
            touched.extend(led);
            if wound.fault == Fault::Join {
                touched.extend(before.changed(&after));
            }
        }
        self.windows.push(Window {
            name: match wounds.as_slice() {
                [] => return Ok(true),
                [(wound, _)] => wound.fault.as_str(),
                _ => SEVERAL,
            },
            subject: String::new(),
            from,
            to,
            touched,
        });
        Ok(true)
    }

    /// Injects one fault if nodes are available for it. The flag is true if its effect was
    /// observed.
    async fn inflict(&mut self, fault: Fault, wounds: &[(Wound, bool)]) -> Option<(Wound, bool)> {
        let taken = wounds.iter().flat_map(|(wound, _)| wound.victims.clone());
        let taken: Vec<usize> = taken.collect();
        let chosen = self.attacker.choose(fault, &self.cluster, &taken).await;
        let Some(victims) = chosen else {
            let tries = self.tries.entry(fault).or_default();
            tries.skipped += 1;
            if tries.installed == 0 {
                self.owed.insert(fault);
            }
            self.note(fault, &[], "skipped");
            return None;
        };
        self.screen
            .now(&format!("{fault} {}", self.names(&victims)));
        self.effects.begin(fault, &victims, &self.cluster);
        let (wound, done) = self
            .attacker
            .inflict(fault, &victims, &mut self.cluster)
            .await;
        self.effects.hang_up(fault, &self.cluster, true);
        let tries = self.tries.entry(fault).or_default();
        let phase = match &done {
            Ok(()) => {
                tries.installed += 1;
                self.owed.remove(&fault);
                "installed"
            }
            Err(_) => {
                tries.indeterminate += 1;
                if tries.installed == 0 {
                    self.owed.insert(fault);
                }
                "indeterminate"
            }
        };
        self.note(fault, &victims, phase);
        let names = self.names(&victims);
        let why = done.as_ref().err();
        why.map(|why| self.is_broken(why));
        let why = why.map(|why| format!(": {why:#}")).unwrap_or_default();
        self.screen
            .print_line(&format!("{fault} {names} {phase}{why}"));
        Some((wound, done.is_ok()))
    }

    /// Returns true, and records the error, if it was caused by the cluster and not by the harness.
    fn is_broken(&mut self, why: &anyhow::Error) -> bool {
        let broken = why.is::<Broken>();
        if broken {
            self.screen.print_line(&format!("{why:#}"));
            self.wrongs.push(format!("{why:#}"));
        }
        broken
    }

    fn names(&self, which: &[usize]) -> String {
        let named = |at: &usize| self.cluster.nodes.get(*at).or(self.cluster.spare.as_ref());
        let names = which
            .iter()
            .filter_map(named)
            .map(|node| node.name.as_str());
        names.collect::<Vec<_>>().join(" ")
    }

    fn note(&self, fault: Fault, victims: &[usize], phase: &str) {
        let event = Event::Fault {
            fault: fault.to_string(),
            target: self.names(victims),
            phase: phase.to_owned(),
        };
        self.events.record("run", event);
    }

    /// Checks that every node that should be running is, and samples its resource usage.
    async fn look_after(&mut self) -> Result<()> {
        for node in &mut self.cluster.nodes {
            let state = node.state().await?;
            if node.up && state.status == "exited" {
                let wrong = format!("{} ended by itself: {state:?}", node.name);
                self.screen.print_line(&wrong);
                self.wrongs.push(wrong);
                node.start().await?;
                continue;
            }
            let pid = node.pid().await?;
            let resident = fanfare_bench::resident(pid.parse()?).unwrap_or(0) / 1_024;
            let open = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64;
            let most = self.usage.entry(node.name.clone()).or_default();
            *most = (most.0.max(resident), most.1.max(open));
        }
        Ok(())
    }

    /// Returns the nodes' resource usage and saves their logs in the run's directory.
    async fn usage(&mut self, dir: &Path) -> Result<Vec<Usage>> {
        let mut all = Vec::new();
        for node in self.cluster.nodes.iter().chain(&self.cluster.spare) {
            let log = docker::logs(&node.name, "all").await?;
            std::fs::write(dir.join(format!("{}.log", node.name)), &log)?;
            let count = |word: &str| log.lines().filter(|line| line.contains(word)).count() as u64;
            let (memory, descriptors) = self.usage.get(&node.name).copied().unwrap_or_default();
            let usage = Usage {
                name: node.name.clone(),
                memory,
                descriptors,
                panics: count("panicked at"),
                errors: count("ERROR"),
            };
            if usage.panics > 0 {
                self.wrongs
                    .push(format!("{} panicked {} times", usage.name, usage.panics));
            }
            all.push(usage);
        }
        Ok(all)
    }
}
