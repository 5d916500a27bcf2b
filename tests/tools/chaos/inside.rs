//! One run inside its own namespaces: starts the cluster and clients, injects and reverts faults,
//! runs the checker and writes the report. There is no teardown, because the kernel destroys
//! everything in the namespaces when this process exits.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::Event;
use fanfare_tests::load::Window;
use fanfare_tests::load::clients::record_replicas;
use fanfare_tests::load::pauses::pauses;
use fanfare_tests::process;
use fanfare_tests::wire::grpc;
use fanfare_workload::actions::is_of_actions;
use fanfare_workload::outbound::service_account;
use fanfare_workload::{EventLog, save, verify};

use super::attack::{Active, HEALTHY_TIMEOUT, Injector};
use super::cluster::{Cluster, SHARDS};
use super::docker::{self, Daemon};
use super::edges::EdgeContainer;
use super::fault::Fault;
use super::fault_effects::FaultEffects;
use super::members::ClusterError;
use super::outcome::{Figures, Span};
use super::plan::Plan;
use super::porcupine::{Recording, is_of_porcupine};
use super::report::{Attempts, Colour, History, Report, Usage};
use super::sampler::{LeaderChanges, sample_forever};
use super::schedule::{Step, alone, schedule};
use super::screen::Screen;
use super::storm::{Storm, is_of_storm};
use super::traffic;

/// The label for concurrent faults, whose pauses cannot be attributed to one of them.
const SEVERAL: &str = "several";
/// The time allowed for everything other than the steps of a run.
const OVERHEAD: Duration = Duration::from_secs(900);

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
    let result = execute(plan, &steps, scratch, &dir, &screen);
    let result = tokio::time::timeout(length + OVERHEAD, result);
    let report = match result.await.context("the run timed out").flatten() {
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
    for name in ["n1", "n2", "n3", "n4", "n5", "n6", "e1", "e2"] {
        let log = docker::logs(name, "all")
            .await
            .unwrap_or_else(|e| format!("{e:#}"));
        // The run has failed already.
        drop(std::fs::write(dir.join(format!("{name}.log")), log));
    }
}

async fn execute(
    plan: &Plan,
    steps: &[Step],
    scratch: &Path,
    dir: &Path,
    screen: &Screen,
) -> Result<Report> {
    let needs_three = plan.faults.iter().any(|fault| fault.needs_three_nodes());
    ensure!(
        !plan.has_zones() || (!needs_three && plan.old_binary.is_none()),
        "kill-zone needs six nodes in zones: run it without join, wipe, transfer and --old-binary"
    );
    screen.print_line("building the image and disks");
    docker::image(&process::binary()?).await?;
    docker::shims(scratch).await?;
    let account = service_account(&format!("http://{}", traffic::ENDPOINT));
    std::fs::write(scratch.join("lib/account.json"), account)?;
    let planned = steps.iter().flat_map(|step| step.faults.iter().copied());
    let clocks = planned.clone().any(Fault::needs_clock_shim);
    let old = plan.old_binary.as_deref();
    let edges = plan
        .has_edges()
        .then(EdgeContainer::all)
        .unwrap_or_default();
    let mut cluster = Cluster::start(scratch, clocks, old, plan.has_zones(), edges).await?;
    cluster.flooded_share = plan.flooded_share();
    screen.print_line("the nodes are up");
    if plan.distant {
        let round_trip = super::distance::begin(&cluster).await?;
        let sync = super::distance::sync_time(&cluster).await?;
        screen.print_line(&format!(
            "a round trip between nodes takes {round_trip:.1?}, and a sync {sync:.1?}"
        ));
    }
    let nodes: Vec<_> = cluster.targets().map(|(.., node)| node.clone()).collect();
    let recording = Recording::start(&nodes, old.is_none(), dir).await?;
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
    let watch = tokio::spawn(screen.clone().watch(events.clone(), traffic::setup(plan)));
    let new_binary = old.map(|_| process::binary()).transpose()?;
    let storm = Storm::new(clients.env.clone(), plan.rate);
    let mut runner = Runner {
        injector: Injector::new(plan.seed, scratch, new_binary, events.clone(), storm),
        effects: FaultEffects::new(events.clone()),
        cluster,
        events: events.clone(),
        screen: screen.clone(),
        attempts: BTreeMap::new(),
        deferred: BTreeSet::new(),
        windows: Vec::new(),
        recoveries: Vec::new(),
        usage: BTreeMap::new(),
        violations: Vec::new(),
    };
    if let Err(why) = runner.execute(steps).await {
        // The observations so far are still useful for debugging.
        save(dir, &events.take(), &traffic::setup(plan))?;
        return Err(why);
    }
    screen.now("faults over");
    clients.users.freeze();
    tokio::time::sleep(traffic::HEAL + Duration::from_secs(3)).await;
    runner.check_nodes().await?;
    sampler.abort();
    screen.now("reading everything");
    let behind = clients.finish().await?;
    watch.abort();
    let porcupine = recording.check().await;
    let behind = behind.iter().map(|lack| format!("not at head: {lack}"));
    runner.violations.extend(behind);
    let accepted = accepted_invalid.load(Ordering::Relaxed);
    if accepted > 0 {
        let violation = format!("{accepted} publishes to a pattern were acked");
        runner.violations.push(violation);
    }
    screen.print_line("dumping the replicas");
    let durable = &traffic::topics()[..traffic::DURABLE];
    if let Err(why) = record_replicas(&events, &nodes[0], durable).await {
        runner.violations.push(format!("no final dump: {why:#}"));
    }
    let history = history(plan, &runner.cluster).await;
    let mut lines = events.take();
    lines.retain(|line| !is_of_porcupine(line));
    screen.print_line(&format!("verifying {} observations", lines.len()));
    save(dir, &lines, &traffic::setup(plan))?;
    let usage = runner.usage(dir).await?;
    let faults: Vec<Span> = runner.windows.iter().map(|w| (w.from, w.to)).collect();
    let (leader_changes, terms) = seen.counts();
    let checked = verify(&lines, traffic::setup(plan));
    lines
        .retain(|line| !traffic::is_of_tenants(line) && !is_of_actions(line) && !is_of_storm(line));
    // An old release may have no presence.
    let verifies_presence = plan.people > 0 && old.is_none();
    if verifies_presence && checked.readers.presence_events == 0 {
        runner
            .violations
            .push("no hook got a presence event".to_owned());
    }
    Ok(Report {
        command: plan.command(),
        seed: plan.seed,
        commit: commit().await,
        length: events.now(),
        planned: planned.collect(),
        verifies_presence,
        verifies_quotas: old.is_none(),
        verifies_flood: plan.flooded_share().is_some(),
        actions: plan.actions(),
        attempts: runner.attempts,
        checked,
        porcupine,
        figures: Figures::of(&lines, &faults),
        pauses: pauses(&lines, &runner.windows, SHARDS),
        recoveries: runner.recoveries,
        leader_changes,
        terms,
        usage,
        history,
        violations: runner.violations,
    })
}

/// Measures the history on the nodes. One that does not respond counts as having none.
async fn history(plan: &Plan, cluster: &Cluster) -> Option<History> {
    let memory_budget = plan.memory_budget()?;
    let mut bytes = u64::MAX;
    for node in &cluster.nodes {
        let view = grpc::view(&node.node.grpc).await;
        let storage = view.ok().and_then(|view| view.storage);
        bytes = bytes.min(storage.map_or(0, |storage| storage.disk_bytes));
    }
    Some(History {
        bytes,
        memory_budget,
        is_default_budget: plan.history_budget.is_none(),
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
struct Runner {
    injector: Injector,
    effects: FaultEffects,
    cluster: Cluster,
    events: Arc<EventLog>,
    screen: Screen,
    attempts: BTreeMap<Fault, Attempts>,
    /// Faults that must run alone, because other faults occupied all nodes, or may have left no
    /// majority for the election that they should cause.
    deferred: BTreeSet<Fault>,
    windows: Vec<Window>,
    recoveries: Vec<Duration>,
    usage: BTreeMap<String, (u64, u64)>,
    violations: Vec<String>,
}

impl Runner {
    /// Runs all steps, then each deferred fault on its own. Stops if the cluster does not recover.
    async fn execute(&mut self, steps: &[Step]) -> Result<()> {
        let mut healthy = true;
        for step in steps {
            healthy = healthy && self.step(step).await?;
        }
        for fault in std::mem::take(&mut self.deferred) {
            healthy = healthy && self.step(&alone(fault)).await?;
        }
        Ok(())
    }

    /// Runs one step. Returns false if the cluster did not recover, in which case later steps would
    /// prove nothing about their faults.
    async fn step(&mut self, step: &Step) -> Result<bool> {
        self.screen.now("healthy");
        tokio::time::sleep(step.rest).await;
        self.check_nodes().await?;
        let before = self.cluster.until_healthy(HEALTHY_TIMEOUT).await?;
        let from = self.events.now();
        let mut actives: Vec<(Active, bool)> = Vec::new();
        for fault in &step.faults {
            let active = self.inject(*fault, &actives).await;
            actives.extend(active);
        }
        tokio::time::sleep(step.hold).await;
        for (active, _) in actives.iter_mut().rev() {
            self.effects.hang_up(active.fault, &self.cluster, false);
            if let Err(why) = active.revert(&mut self.cluster).await {
                let why = why.context(format!("reverting {}", active.fault));
                self.is_violation(&why).then_some(()).ok_or(why)?;
                return Ok(false);
            }
            self.effects
                .healed(active.fault, &active.targets, &self.cluster);
            self.note(active.fault, &active.targets, "healed");
        }
        let healed = self.events.now();
        self.screen.now("recovering");
        let after = match self.cluster.until_healthy(HEALTHY_TIMEOUT).await {
            Ok(after) => after,
            Err(why) => {
                let names: Vec<&str> = step.faults.iter().map(|fault| fault.as_str()).collect();
                let violation = format!("not healthy after {}: {why:#}", names.join(" and "));
                self.screen.print_line(&violation);
                self.violations.push(violation);
                return Ok(false);
            }
        };
        self.effects.recover(&self.cluster);
        let to = self.events.now();
        if !actives.is_empty() {
            self.recoveries.push(to - healed);
        }
        let reelected = after.reelected_since(&before);
        let mut touched = BTreeSet::new();
        for (active, installed) in &actives {
            let led = self.cluster.led(&before, &active.targets);
            let attempts = self.attempts.entry(active.fault).or_default();
            attempts.reelected_since += u64::from(*installed && !led.is_disjoint(&reelected));
            if actives.len() > 1 && active.fault.changes_leaders() && attempts.reelected_since == 0
            {
                self.deferred.insert(active.fault);
            }
            touched.extend(led);
            if active.fault == Fault::Join {
                touched.extend(before.changed(&after));
            }
        }
        self.windows.push(Window {
            name: match actives.as_slice() {
                [] => return Ok(true),
                [(active, _)] => active.fault.as_str(),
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
    async fn inject(&mut self, fault: Fault, actives: &[(Active, bool)]) -> Option<(Active, bool)> {
        let taken = actives.iter().flat_map(|(other, _)| other.targets.clone());
        let taken: Vec<usize> = taken.collect();
        let chosen = self.injector.choose(fault, &self.cluster, &taken).await;
        let Some(targets) = chosen else {
            let attempts = self.attempts.entry(fault).or_default();
            attempts.skipped += 1;
            if attempts.installed == 0 {
                self.deferred.insert(fault);
            }
            self.note(fault, &[], "skipped");
            return None;
        };
        self.screen
            .now(&format!("{fault} {}", self.names(&targets)));
        self.effects.begin(fault, &targets, &self.cluster);
        let (active, done) = self
            .injector
            .inject(fault, &targets, &mut self.cluster)
            .await;
        self.effects.hang_up(fault, &self.cluster, true);
        let attempts = self.attempts.entry(fault).or_default();
        let phase = match &done {
            Ok(()) => {
                attempts.installed += 1;
                self.deferred.remove(&fault);
                "installed"
            }
            Err(_) => {
                attempts.indeterminate += 1;
                if attempts.installed == 0 {
                    self.deferred.insert(fault);
                }
                "indeterminate"
            }
        };
        self.note(fault, &targets, phase);
        let names = self.names(&targets);
        let why = done.as_ref().err();
        why.map(|why| self.is_violation(why));
        let why = why.map(|why| format!(": {why:#}")).unwrap_or_default();
        self.screen
            .print_line(&format!("{fault} {names} {phase}{why}"));
        Some((active, done.is_ok()))
    }

    /// Returns true, and records the error, if it was caused by the cluster and not by the harness.
    fn is_violation(&mut self, why: &anyhow::Error) -> bool {
        let broken = why.is::<ClusterError>();
        if broken {
            self.screen.print_line(&format!("{why:#}"));
            self.violations.push(format!("{why:#}"));
        }
        broken
    }

    fn names(&self, which: &[usize]) -> String {
        let named = which.iter().filter_map(|at| self.cluster.target(*at));
        let names = named.map(|(name, _)| name);
        names.collect::<Vec<_>>().join(" ")
    }

    fn note(&self, fault: Fault, targets: &[usize], phase: &str) {
        let event = Event::Fault {
            fault: fault.to_string(),
            target: self.names(targets),
            phase: phase.to_owned(),
        };
        self.events.record("run", event);
    }

    /// Checks that every node that should be running is, and samples its resource usage.
    async fn check_nodes(&mut self) -> Result<()> {
        let mut running = Vec::new();
        for node in &mut self.cluster.nodes {
            let state = node.state().await?;
            if node.up && state.status == "exited" {
                let violation = format!("{} exited unexpectedly: {state:?}", node.name);
                self.screen.print_line(&violation);
                self.violations.push(violation);
                node.start().await?;
                continue;
            }
            running.push(node.name.clone());
        }
        let edges = self.cluster.edges.iter().filter(|edge| edge.healthy);
        for name in running
            .into_iter()
            .chain(edges.map(|edge| edge.name.clone()))
        {
            let pid = docker::pid(&name).await?;
            let resident = fanfare_bench::resident(pid.parse()?).unwrap_or(0) / 1_024;
            let open = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64;
            let most = self.usage.entry(name).or_default();
            *most = (most.0.max(resident), most.1.max(open));
        }
        Ok(())
    }

    /// Returns the nodes' resource usage and saves their logs in the run's directory.
    async fn usage(&mut self, dir: &Path) -> Result<Vec<Usage>> {
        let mut all = Vec::new();
        let spare = self.cluster.spare.iter().map(|spare| spare.name.as_str());
        for name in self.cluster.targets().map(|(_, name, _)| name).chain(spare) {
            let log = docker::logs(name, "all").await?;
            std::fs::write(dir.join(format!("{name}.log")), &log)?;
            let count = |word: &str| log.lines().filter(|line| line.contains(word)).count() as u64;
            let (memory, descriptors) = self.usage.get(name).copied().unwrap_or_default();
            let usage = Usage {
                name: name.to_owned(),
                memory,
                descriptors,
                panics: count("panicked at"),
                errors: count("ERROR"),
            };
            if usage.panics > 0 {
                self.violations
                    .push(format!("{} panicked {} times", usage.name, usage.panics));
            }
            all.push(usage);
        }
        Ok(all)
    }
}
