//! A simulated cluster: hosts on one network that the test steps forward. Faults are injected
//! between steps, and requests are sent from client hosts.

mod partial;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use fanfare_checker::Event;
use fanfare_client::{Admin, AdminError};
use fanfare_workload::{EventLog, grpc};
use turmoil::{Builder, Sim};

use crate::client::{connector, endpoints, machine};
use crate::clock::SimClock;
use crate::fault_tracker::FaultTracker;
use crate::history::History;
use crate::links::Links;
use crate::pb;
use crate::peer_proxy::Rule;
use crate::place::{GRPC, Place};
use crate::plan::Plan;
use crate::safety::{self, Safety};
use crate::shard_states::ShardStates;

/// How long a host runs before the next one does.
const TICK: Duration = Duration::from_millis(1);
/// The directories of every node.
pub const DATA: &str = "/data";
pub const LOG: &str = "/data/log";
const REPLICAS: &str = "/data/replicas";
/// The number of ticks between invariant checks.
const CHECK_TICKS: u64 = 10;

/// A simulated cluster with its clients and observations.
pub struct World {
    pub plan: Plan,
    /// The storage nodes, followed by the edge nodes.
    pub places: Vec<Arc<Place>>,
    pub events: Arc<EventLog>,
    sim: Sim<'static>,
    /// The client hosts created so far.
    clients: Vec<String>,
    pub safety: Safety,
    pub(crate) shard_states: ShardStates,
    faults: FaultTracker,
    links: Links,
    /// The highest network latency that was set in this run.
    latency: Duration,
    ticks: u64,
}

impl World {
    /// Creates a world with all its hosts, on which nothing runs yet.
    pub fn new(plan: Plan) -> Self {
        let mut builder = Builder::new();
        builder
            .rng_seed(plan.seed)
            .tick_duration(TICK)
            .min_message_latency(TICK)
            .max_message_latency(plan.latency.max(TICK))
            .simulation_duration(Duration::from_secs(24 * 3600))
            .tcp_capacity(1 << 16)
            .enable_random_order();
        let mut sim = builder.build();
        let shard_states = ShardStates::default();
        let links = Links::default();
        let places: Vec<Arc<Place>> = (0..plan.nodes + plan.edges)
            .map(|at| Arc::new(Place::new(at, &plan, shard_states.barriers(), &links)))
            .collect();
        for place in &places {
            let of_host = Arc::clone(place);
            sim.host(place.name.clone(), move || Arc::clone(&of_host).run());
        }
        Self {
            faults: FaultTracker::default(),
            links,
            latency: plan.latency,
            plan,
            places,
            events: EventLog::new(Arc::new(SimClock::default())),
            sim,
            clients: Vec::new(),
            safety: Safety::default(),
            shard_states,
            ticks: 0,
        }
    }

    /// Returns the simulated time.
    pub fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    /// Returns the highest network latency in this run, not counting held links.
    pub fn latency(&self) -> Duration {
        self.latency
    }

    /// Advances every host by one step. Fails if a node or client panicked, a node exited or
    /// blocked on its disk, or an invariant is violated.
    pub fn step(&mut self) -> Result<()> {
        self.faults
            .record(&self.places, &self.events, self.sim.elapsed());
        self.sim.step().map_err(|why| anyhow!("{why}"))?;
        self.ticks += 1;
        if self.ticks.is_multiple_of(CHECK_TICKS) {
            for place in &self.places {
                place.read_metrics();
                if let Some(inspector) = place.inspector() {
                    self.safety
                        .see(&place.name, &safety::replicas(&inspector))?;
                }
            }
        }
        let wrong = |place: &Arc<Place>| place.ended().or_else(|| place.disk.blocking_call());
        match self.places.iter().find_map(wrong) {
            Some(wrong) => Err(anyhow!("{wrong}")),
            None => Ok(()),
        }
    }

    /// Advances the simulation by `time`.
    pub fn pass(&mut self, time: Duration) -> Result<()> {
        let end = self.now() + time;
        while self.now() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Advances the simulation until a condition holds, for at most a minute.
    pub fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Result<()> {
        let end = self.now() + Duration::from_secs(60);
        while !holds(self) {
            ensure!(self.now() < end, "timed out waiting for {what}");
            self.pass(Duration::from_millis(10))?;
        }
        Ok(())
    }

    /// Starts a client on its own host, concurrently with everything else.
    pub fn begin<T: 'static>(
        &mut self,
        name: &str,
        work: impl Future<Output = T> + 'static,
    ) -> Running<T> {
        self.begin_on(format!("{name}-{}", self.clients.len()), work)
    }

    /// Starts a client on a new host with exactly this name.
    pub fn begin_on<T: 'static>(
        &mut self,
        name: String,
        work: impl Future<Output = T> + 'static,
    ) -> Running<T> {
        let done = Rc::new(RefCell::new(None));
        let of_client = Rc::clone(&done);
        self.sim.client(name.clone(), async move {
            let result = work.await;
            *of_client.borrow_mut() = Some(result);
            Ok(())
        });
        self.clients.push(name);
        Running(done)
    }

    /// Steps the simulation until a client has finished.
    pub fn finish<T>(&mut self, what: &str, client: &Running<T>, within: Duration) -> Result<T> {
        let end = self.now() + within;
        loop {
            if let Some(result) = client.0.borrow_mut().take() {
                return Ok(result);
            }
            ensure!(self.now() < end, "{what}: not done in {within:?}");
            self.step()?;
        }
    }

    /// Runs a client to completion.
    pub fn ask<T: 'static>(
        &mut self,
        what: &str,
        within: Duration,
        work: impl Future<Output = T> + 'static,
    ) -> Result<T> {
        let client = self.begin("ask", work);
        self.finish(what, &client, within)
    }

    /// Starts all nodes except the spare ones, and waits until each knows a leader for every shard.
    pub fn start(&mut self) -> Result<()> {
        let founders = self.plan.nodes - self.plan.spare;
        let founders = self.places.iter().take(founders);
        let edges = self.places.iter().skip(self.plan.nodes);
        founders.chain(edges).for_each(|place| place.start());
        self.led()
    }

    /// Waits until each running node knows a leader for every shard.
    pub fn led(&mut self) -> Result<()> {
        let endpoints: Vec<String> = self.running().map(endpoint).collect();
        let led = async move {
            for endpoint in &endpoints {
                let mut last = String::new();
                let mut tries = 0;
                while tries < 600 {
                    match grpc::view(&connector(), endpoint).await {
                        Ok(view) if is_led(&view) => break,
                        Ok(_) => "a shard without a leader".clone_into(&mut last),
                        Err(why) => last = format!("{why:#}"),
                    }
                    tries += 1;
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
                ensure!(tries < 600, "{endpoint}: {last}");
            }
            Ok(())
        };
        self.ask("leaders of all shards", Duration::from_secs(120), led)?
    }

    /// Returns the hosts on which a node is running.
    pub fn running(&self) -> impl Iterator<Item = &Arc<Place>> {
        self.places.iter().filter(|place| place.is_on())
    }

    /// Returns the cluster as node `at` sees it.
    pub fn view(&mut self, at: usize) -> Result<pb::ClusterView> {
        let endpoint = endpoint(&self.places[at]);
        let pending = async move { grpc::view(&connector(), &endpoint).await };
        self.ask("the view", Duration::from_secs(10), pending)?
    }

    /// Returns the index of a shard's leader, according to node `seen_by`.
    pub fn leader(&mut self, shard: u32, seen_by: usize) -> Result<usize> {
        let view = self.view(seen_by)?;
        let row = &view.shards[usize::try_from(shard)?];
        self.index_of(&view, row.leader.context("no leader")?)
    }

    /// Returns the index of the node that has this ID in `view`.
    pub fn index_of(&self, view: &pb::ClusterView, id: u64) -> Result<usize> {
        let node = view.nodes.iter().find(|node| node.id == id);
        let name = &node.context("no such node")?.name;
        let found = self.places.iter().position(|place| place.name == *name);
        found.context("an unknown node")
    }

    /// Runs an admin request against node `at`.
    pub fn administer<T: 'static>(
        &mut self,
        at: usize,
        work: impl AsyncFnOnce(Admin) -> Result<T, AdminError> + 'static,
    ) -> Result<T> {
        let (seed, node) = (self.plan.seed, self.places[at].name.clone());
        let pending = async move { work(Admin::new(machine(seed), &endpoints(&node))).await };
        Ok(self.ask("an admin request", Duration::from_secs(30), pending)??)
    }

    /// Records a fault, or another event that the checker must know about.
    pub fn fault(&self, fault: &str, target: &str, phase: &str) {
        tracing::info!(fault, target, phase, at = ?self.now(), "fault");
        let event = Event::Fault {
            fault: fault.to_owned(),
            target: target.to_owned(),
            phase: phase.to_owned(),
        };
        self.events.record_at(self.now(), "run", event);
    }

    /// Cuts the power of node `at`, which loses its unsynced writes.
    pub fn kill(&mut self, at: usize) {
        let place = Arc::clone(&self.places[at]);
        self.fault("kill", &place.name, "installed");
        place.power_off();
        // Record the outage now, because the node may be restarted before the next step.
        self.faults
            .record(&self.places, &self.events, self.sim.elapsed());
        self.sim.bounce(place.name.as_str());
    }

    /// Starts node `at` again.
    pub fn revive(&mut self, at: usize) {
        let place = Arc::clone(&self.places[at]);
        self.fault("kill", &place.name, "healed");
        place.start();
    }

    /// Kills all nodes and erases their disks. The first `nodes` start again, and wait for a restore.
    pub fn destroy(&mut self, nodes: usize) {
        for at in 0..self.places.len() {
            self.kill(at);
            self.places[at].erase(nodes);
        }
        // The next cluster uses the same IDs of replicas and indexes of entries again.
        self.safety = Safety::default();
        (0..nodes).for_each(|at| self.revive(at));
    }

    /// Kills these nodes and erases their disks. Once the cluster has removed one, it can join again.
    pub fn lose_disks(&mut self, nodes: &[usize]) {
        for &at in nodes {
            self.kill(at);
            self.places[at].erase(self.plan.nodes);
        }
        // A repaired shard uses the indexes of its lost entries again.
        self.safety = Safety::default();
    }

    /// Starts node `at`, expects it to exit by itself, and returns the reason.
    pub fn refused(&mut self, at: usize) -> Result<String> {
        let place = Arc::clone(&self.places[at]);
        place.start();
        let end = self.now() + Duration::from_secs(30);
        loop {
            self.sim.step().map_err(|why| anyhow!("{why}"))?;
            if let Some(why) = place.take_ended() {
                self.kill(at);
                return Ok(why);
            }
            ensure!(self.now() < end, "{} is still running", place.name);
        }
    }

    /// Cuts the power of node `at`, and restarts it without part of its disk.
    pub fn start_without(&mut self, at: usize, part: &str) {
        self.kill(at);
        let place = Arc::clone(&self.places[at]);
        self.fault("without", &format!("{} {part}", place.name), "installed");
        place.take(part);
        place.start();
    }

    /// Restores the missing part of node `at`'s disk, and leaves the node off.
    pub fn put_back(&mut self, at: usize) {
        self.kill(at);
        let place = Arc::clone(&self.places[at]);
        self.fault("without", &place.name, "healed");
        place.put_back();
    }

    /// Cuts the power of node `at`, and flips two bits of a message in its log.
    pub fn rot(&mut self, at: usize, topic: &str) -> bool {
        self.kill(at);
        let place = Arc::clone(&self.places[at]);
        self.fault("rot", &place.name, "installed");
        place.disk.rot(std::path::Path::new(LOG), topic)
    }

    /// Cuts the power of node `at`, and flips a byte in about one of `one_in` of its history files
    /// with this extension. Returns their number.
    pub fn rot_tables(&mut self, at: usize, extension: &str, one_in: u64) -> u64 {
        self.kill(at);
        let place = Arc::clone(&self.places[at]);
        self.fault("rot", &format!("{} {extension}", place.name), "installed");
        place
            .disk
            .rot_tables(std::path::Path::new(REPLICAS), extension, one_in)
    }

    /// Returns the size of the history now, and what has happened to its files so far.
    pub fn history(&self) -> History {
        let mut history = History::default();
        for place in &self.places {
            history.ratio = history
                .ratio
                .max(place.history_bytes() / self.plan.history_budget);
            history.activity += place.activity();
        }
        history
    }

    /// Asks node `at` to shut down gracefully. `is_off` shows when it has finished.
    pub fn stop(&mut self, at: usize) {
        let place = Arc::clone(&self.places[at]);
        self.fault("restart", &place.name, "installed");
        place.stop();
    }

    /// Drops the traffic between two nodes in both directions.
    pub fn cut(&mut self, a: usize, b: usize) {
        self.faults.set_link(a, b, true);
        let (a, b) = (self.places[a].name.clone(), self.places[b].name.clone());
        self.fault("cut", &format!("{a} {b}"), "installed");
        self.sim.partition(a, b);
    }

    /// Drops the traffic from one node to another.
    pub fn cut_one_way(&mut self, from: usize, to: usize) {
        self.faults.set_link(from, to, true);
        let (from, to) = (self.places[from].name.clone(), self.places[to].name.clone());
        self.fault("one-way", &format!("{from} {to}"), "installed");
        self.sim.partition_oneway(from, to);
    }

    /// Sets the latency of all links between nodes.
    pub fn part(&mut self, latency: Duration) {
        self.latency = self.latency.max(latency);
        for a in 0..self.places.len() {
            for b in 0..a {
                let (a, b) = (self.places[a].name.as_str(), self.places[b].name.as_str());
                self.sim.set_link_latency(a, b, latency);
            }
        }
    }

    /// Holds back the traffic between two nodes.
    pub fn hold(&mut self, a: usize, b: usize) {
        self.faults.set_link(a, b, true);
        let (a, b) = (self.places[a].name.clone(), self.places[b].name.clone());
        self.fault("hold", &format!("{a} {b}"), "installed");
        self.sim.hold(a, b);
    }

    /// Delivers the held traffic between two nodes, and repairs their link.
    pub fn heal(&mut self, a: usize, b: usize) {
        self.unblock(a, b);
        self.unblock(b, a);
        self.faults.set_link(a, b, false);
        let (a, b) = (self.places[a].name.clone(), self.places[b].name.clone());
        self.fault("link", &format!("{a} {b}"), "healed");
        self.sim.release(a.as_str(), b.as_str());
        self.sim.repair(a, b);
    }

    /// Sets the proxy rule for the calls from node `of`, or from all nodes.
    pub fn set_calls(&mut self, of: Option<usize>, rule: Rule) {
        let is_hit = |at: &usize| rule != Rule::Whole && of.is_none_or(|of| of == *at);
        let callers = (0..self.places.len()).filter(is_hit);
        self.faults.set_callers(callers.collect());
        let of = of.map(|at| self.places[at].name.clone());
        self.fault("calls", &format!("{rule:?} {of:?}"), "installed");
        let proxies = self.places.iter().filter_map(|place| place.proxy.as_ref());
        proxies.for_each(|proxy| proxy.set(rule, of.clone()));
    }

    /// Heals every link between nodes.
    pub fn heal_all(&mut self) {
        for a in 0..self.places.len() {
            for b in 0..a {
                self.heal(a, b);
            }
        }
    }
}

/// A client that runs on its own host.
pub struct Running<T>(Rc<RefCell<Option<T>>>);

/// Returns the gRPC endpoint of a host.
pub fn endpoint(place: &Arc<Place>) -> String {
    format!("{}:{GRPC}", place.name)
}

fn is_led(view: &pb::ClusterView) -> bool {
    !view.shards.is_empty() && view.shards.iter().all(|shard| shard.leader.is_some())
}
