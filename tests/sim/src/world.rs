//! A simulated cluster: places for nodes on one network, stepped from outside, with faults that are
//! made between steps, and questions that are asked from a client's host.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use fanfare_checker::Event;
use fanfare_client::{Admin, AdminError};
use turmoil::{Builder, Sim};

use crate::book::Book;
use crate::finals;
use crate::pb;
use crate::peer_proxy::Rule;
use crate::place::{GRPC, Place};
use crate::plan::Plan;
use crate::reader::{endpoints, machine};
use crate::safety::{self, Safety};
use crate::troubles::Troubles;

/// How long a host runs before the next one does.
const TICK: Duration = Duration::from_millis(1);
/// Where nodes have their data, and their log.
pub const DATA: &str = "/data";
pub const LOG: &str = "/data/log";
/// Ticks between two looks into the nodes.
const BLINK: u64 = 10;

/// See the header.
pub struct World {
    pub plan: Plan,
    pub places: Vec<Arc<Place>>,
    pub book: Arc<Book>,
    sim: Sim<'static>,
    /// Hosts of clients so far.
    clients: Vec<String>,
    pub safety: Safety,
    troubles: Troubles,
    /// Most time that a message has been on its way.
    latency: Duration,
    ticks: u64,
}

impl World {
    /// A world with all its places, where nothing runs yet.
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
        let places: Vec<Arc<Place>> = (0..plan.nodes)
            .map(|at| Arc::new(Place::new(at, &plan)))
            .collect();
        for place in &places {
            let of_host = Arc::clone(place);
            sim.host(place.name.clone(), move || Arc::clone(&of_host).run());
        }
        Self {
            troubles: Troubles::default(),
            latency: plan.latency,
            plan,
            places,
            book: Arc::default(),
            sim,
            clients: Vec::new(),
            safety: Safety::default(),
            ticks: 0,
        }
    }

    /// Simulated time.
    pub fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    /// Most time that a message was on its way in this run, unless a link held it.
    pub fn latency(&self) -> Duration {
        self.latency
    }

    /// One step of every host. An error: a node or client panicked, a node ended by itself or waited for
    /// its disk, or what must always hold does not.
    pub fn step(&mut self) -> Result<()> {
        self.troubles
            .note(&self.places, &self.book, self.sim.elapsed());
        self.sim.step().map_err(|why| anyhow!("{why}"))?;
        self.ticks += 1;
        if self.ticks.is_multiple_of(BLINK) {
            for place in &self.places {
                if let Some(look) = place.look() {
                    self.safety.see(&place.name, &safety::replicas(&look))?;
                }
            }
        }
        let wrong = |place: &Arc<Place>| place.ended().or_else(|| place.disk.in_the_way());
        match self.places.iter().find_map(wrong) {
            Some(wrong) => Err(anyhow!("{wrong}")),
            None => Ok(()),
        }
    }

    /// Lets time pass.
    pub fn pass(&mut self, time: Duration) -> Result<()> {
        let end = self.now() + time;
        while self.now() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Runs a client on a host of its own, beside everything else.
    pub fn begin<T: 'static>(
        &mut self,
        name: &str,
        work: impl Future<Output = T> + 'static,
    ) -> Running<T> {
        let name = format!("{name}-{}", self.clients.len());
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

    /// Steps until a client is done.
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

    /// Runs a client to its end.
    pub fn ask<T: 'static>(
        &mut self,
        what: &str,
        within: Duration,
        work: impl Future<Output = T> + 'static,
    ) -> Result<T> {
        let client = self.begin("ask", work);
        self.finish(what, &client, within)
    }

    /// Starts all nodes but the spare ones, and waits until each knows a leader of each shard.
    pub fn start(&mut self) -> Result<()> {
        let founders = self.plan.nodes - self.plan.spare;
        let founders = self.places.iter().take(founders);
        founders.for_each(|place| place.start());
        self.led()
    }

    /// Waits until each running node knows a leader of each shard.
    pub fn led(&mut self) -> Result<()> {
        let endpoints: Vec<String> = self.running().map(endpoint).collect();
        let led = async move {
            for endpoint in &endpoints {
                let mut last = String::new();
                let mut tries = 0;
                while tries < 600 {
                    match finals::view(endpoint).await {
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

    /// The places where a node runs.
    pub fn running(&self) -> impl Iterator<Item = &Arc<Place>> {
        self.places.iter().filter(|place| place.is_on())
    }

    /// The cluster as the i-th node sees it.
    pub fn view(&mut self, at: usize) -> Result<pb::ClusterView> {
        let endpoint = endpoint(&self.places[at]);
        let asked = async move { finals::view(&endpoint).await };
        self.ask("the view", Duration::from_secs(10), asked)?
    }

    /// Which node leads a shard, as the i-th node sees it.
    pub fn leader(&mut self, shard: u32, seen_by: usize) -> Result<usize> {
        let view = self.view(seen_by)?;
        let row = &view.shards[usize::try_from(shard)?];
        let leader = row.leader.context("no leader")?;
        let node = view.nodes.iter().find(|node| node.id == leader);
        let name = &node.context("no such node")?.name;
        let found = self.places.iter().position(|place| place.name == *name);
        found.context("a strange node")
    }

    /// Has an administrator ask the i-th node.
    pub fn administer<T: 'static>(
        &mut self,
        at: usize,
        work: impl AsyncFnOnce(Admin) -> Result<T, AdminError> + 'static,
    ) -> Result<T> {
        let (seed, node) = (self.plan.seed, self.places[at].name.clone());
        let asked = async move { work(Admin::new(machine(seed), &endpoints(&node))).await };
        Ok(self.ask("an administrator", Duration::from_secs(30), asked)??)
    }

    /// Notes a fault, or what the checker must know of.
    pub fn fault(&self, fault: &str, target: &str, phase: &str) {
        tracing::info!(fault, target, phase, at = ?self.now(), "fault");
        let event = Event::Fault {
            fault: fault.to_owned(),
            target: target.to_owned(),
            phase: phase.to_owned(),
        };
        self.book.note_at(self.now(), "run", event);
    }

    /// The power of the i-th node goes: what was not synced is lost.
    pub fn kill(&mut self, at: usize) {
        let place = Arc::clone(&self.places[at]);
        self.fault("kill", &place.name, "installed");
        place.power_off();
        // It may be started again before the next step.
        self.troubles
            .note(&self.places, &self.book, self.sim.elapsed());
        self.sim.bounce(place.name.as_str());
    }

    /// The i-th node is started again.
    pub fn revive(&mut self, at: usize) {
        let place = Arc::clone(&self.places[at]);
        self.fault("kill", &place.name, "healed");
        place.start();
    }

    /// The i-th node is started and must end by itself; why it did.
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
            ensure!(self.now() < end, "{} runs", place.name);
        }
    }

    /// The i-th node loses its power, and is started without a part of its disk.
    pub fn start_without(&mut self, at: usize, part: &str) {
        self.kill(at);
        let place = Arc::clone(&self.places[at]);
        self.fault("without", &format!("{} {part}", place.name), "installed");
        place.take(part);
        place.start();
    }

    /// What the i-th node's disk lacks is put back; the node is off then.
    pub fn put_back(&mut self, at: usize) {
        self.kill(at);
        let place = Arc::clone(&self.places[at]);
        self.fault("without", &place.name, "healed");
        place.put_back();
    }

    /// The i-th node loses its power, and two bits of a message in its log flip.
    pub fn rot(&mut self, at: usize, topic: &str) -> bool {
        self.kill(at);
        let place = Arc::clone(&self.places[at]);
        self.fault("rot", &place.name, "installed");
        place.disk.rot(std::path::Path::new(LOG), topic)
    }

    /// The i-th node leaves in order; it is off when `is_off` says so.
    pub fn stop(&mut self, at: usize) {
        let place = Arc::clone(&self.places[at]);
        self.fault("restart", &place.name, "installed");
        place.stop();
    }

    /// What nodes send each other is lost, both ways.
    pub fn cut(&mut self, a: usize, b: usize) {
        self.troubles.set_link(a, b, true);
        let (a, b) = (self.places[a].name.clone(), self.places[b].name.clone());
        self.fault("cut", &format!("{a} {b}"), "installed");
        self.sim.partition(a, b);
    }

    /// What one node sends another is lost.
    pub fn cut_one_way(&mut self, from: usize, to: usize) {
        self.troubles.set_link(from, to, true);
        let (from, to) = (self.places[from].name.clone(), self.places[to].name.clone());
        self.fault("one-way", &format!("{from} {to}"), "installed");
        self.sim.partition_oneway(from, to);
    }

    /// What nodes send each other is on its way for so long from now on.
    pub fn part(&mut self, latency: Duration) {
        self.latency = self.latency.max(latency);
        for a in 0..self.places.len() {
            for b in 0..a {
                let (a, b) = (self.places[a].name.as_str(), self.places[b].name.as_str());
                self.sim.set_link_latency(a, b, latency);
            }
        }
    }

    /// What nodes send each other waits.
    pub fn hold(&mut self, a: usize, b: usize) {
        self.troubles.set_link(a, b, true);
        let (a, b) = (self.places[a].name.clone(), self.places[b].name.clone());
        self.fault("hold", &format!("{a} {b}"), "installed");
        self.sim.hold(a, b);
    }

    /// What waits between two nodes comes, and nothing is lost any more.
    pub fn heal(&mut self, a: usize, b: usize) {
        self.troubles.set_link(a, b, false);
        let (a, b) = (self.places[a].name.clone(), self.places[b].name.clone());
        self.fault("link", &format!("{a} {b}"), "healed");
        self.sim.release(a.as_str(), b.as_str());
        self.sim.repair(a, b);
    }

    /// What becomes of calls between nodes from now on: of those of the i-th node, or of all.
    pub fn set_calls(&mut self, of: Option<usize>, rule: Rule) {
        let is_hit = |at: &usize| rule != Rule::Whole && of.is_none_or(|of| of == *at);
        let callers = (0..self.places.len()).filter(is_hit);
        self.troubles.set_callers(callers.collect());
        let of = of.map(|at| self.places[at].name.clone());
        self.fault("calls", &format!("{rule:?} {of:?}"), "installed");
        let proxies = self.places.iter().filter_map(|place| place.proxy.as_ref());
        proxies.for_each(|proxy| proxy.set(rule, of.clone()));
    }

    /// Every link between nodes.
    pub fn heal_all(&mut self) {
        for a in 0..self.places.len() {
            for b in 0..a {
                self.heal(a, b);
            }
        }
    }
}

/// A client that runs on a host of its own.
pub struct Running<T>(Rc<RefCell<Option<T>>>);

/// The gRPC endpoint of a place.
pub fn endpoint(place: &Arc<Place>) -> String {
    format!("{}:{GRPC}", place.name)
}

fn is_led(view: &pb::ClusterView) -> bool {
    !view.shards.is_empty() && view.shards.iter().all(|shard| shard.leader.is_some())
}
