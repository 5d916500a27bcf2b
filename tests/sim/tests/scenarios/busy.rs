//! Scenarios in which clients ask for more than the nodes' CPUs can do (V1 to V4). Each first measures
//! the cluster under a load that it can carry, and compares the overload with that.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_sim::busy::flood::Flood;
use fanfare_sim::busy::quiet::{QuietUser, Service};
use fanfare_sim::busy::storm::{Arrival, Users};
use fanfare_sim::busy::{Cluster, Errors, NODES, setting};
use fanfare_sim::story::seeded;
use futures_util::future::join;

use crate::secs;

/// Heartbeats are slowed down too, so more shards would use much of an idle node's CPU.
const SHARDS: u32 = 6;
/// The delay that admission aims at, which is a fifth of `raft.election`.
const TARGET_DELAY: Duration = Duration::from_millis(100);
/// A flood's request may wait for 0.9 of the publish timeout, and then take another 0.3.
const RESPONSE_LIMIT: Duration = secs(6);
/// The time that a failover may take, and the recovery after a load.
const GRACE: Duration = secs(2);
/// After an outage, a backend offers more than twice the capacity.
const BACKLOG_RATE: u32 = 3_000;
/// A storm together with that backlog adds about 300 ms to the quiet user's delay, however short that is
/// under a paced load. So its limit is based on a usual delay of at least this.
const USUAL_DELAY_WITH_BACKLOG: Duration = Duration::from_millis(160);

/// Collects the missed targets, so that one run shows all of them.
struct Targets {
    /// The quiet user's p90 under the load that the cluster can carry, or at least the target delay.
    usual_delay: Duration,
    missed: Vec<&'static str>,
}

impl Targets {
    fn new(usual: &Service, errors: &Errors) -> Self {
        let mut targets = Self {
            usual_delay: usual.p90.max(TARGET_DELAY),
            missed: Vec::new(),
        };
        let is_clean = usual.errors.is_empty() && errors.counts().is_empty();
        targets.check("BASELINE", is_clean, (usual, errors.counts()));
        targets
    }

    fn check(&mut self, name: &'static str, is_met: bool, figures: impl Debug) {
        println!(
            "{} {name}: {figures:?}",
            if is_met { "met" } else { "missed" }
        );
        self.missed.extend((!is_met).then_some(name));
    }

    /// Checks the targets that hold for every overload. It has lasted from `began` until now.
    fn finish(
        mut self,
        cluster: &mut Cluster,
        quiet: &QuietUser,
        began: Duration,
        errors: &Errors,
        expected_elections: u64,
    ) -> Result<()> {
        let ended = cluster.now();
        cluster.pass(GRACE + secs(3))?;
        let needless = cluster.elections().saturating_sub(expected_elections);
        self.check("ELECTIONS", needless == 0, needless);
        let errors = errors.counts();
        self.check(
            "ERROR_CODES",
            errors.keys().all(|code| code == "overloaded"),
            errors,
        );
        let during = quiet.during(began..ended);
        self.check("QUIET_ERRORS", during.errors.is_empty(), &during.errors);
        self.check("QUIET_DELAY", during.p90 / 3 <= self.usual_delay, during);
        let after = quiet.during(ended + GRACE..ended + GRACE + secs(2));
        self.check(
            "RECOVERY",
            after.p50 <= self.usual_delay && after.errors.is_empty(),
            after,
        );
        ensure!(self.missed.is_empty(), "missed targets: {:?}", self.missed);
        Ok(())
    }
}

fn flood(times_capacity: u32, shards: u32) -> Result<()> {
    let (mut cluster, errors) = (Cluster::start(shards)?, Errors::default());
    let quiet = cluster.run(QuietUser::start(NODES))??;
    let (began, spent) = (cluster.now(), cluster.spent());
    let full = cluster.run(Flood::full_load().run(secs(4), &errors))?;
    let (period, capacity) = (began..cluster.now(), full.acks_per_second);
    let cost = (cluster.spent() - spent) / full.acks;
    cluster.pass(secs(1))?;
    let mut targets = Targets::new(&quiet.during(period), &errors);
    // The other targets mean little if the model drifts far from the costs of real nodes.
    targets.check("MESSAGE_COST", (50..200).contains(&cost.as_micros()), cost);

    let (began, elections) = (cluster.now(), cluster.elections());
    let load = Flood::offering(times_capacity * capacity);
    let over = cluster.run(load.run(secs(10), &errors))?;
    let rate = over.acks_per_second;
    targets.check("THROUGHPUT", rate >= capacity * 8 / 10, (capacity, rate));
    targets.check("RESPONSE_TIME", over.p99 <= RESPONSE_LIMIT, over.p99);
    targets.finish(&mut cluster, &quiet, began, &errors, elections)
}

#[test]
fn a_flood_of_twice_the_capacity_harms_nobody_else() {
    seeded(71, |_| flood(2, SHARDS));
}

#[test]
fn a_flood_of_ten_times_the_capacity_harms_nobody_else() {
    seeded(72, |_| flood(10, SHARDS));
}

#[test]
fn a_flood_of_fifty_times_the_capacity_harms_nobody_else() {
    seeded(73, |_| flood(50, SHARDS));
}

/// The other nodes have CPU time to spare, so only their windows protect the leader.
#[test]
fn a_flood_of_a_single_leader_harms_nobody_else() {
    seeded(72, |_| flood(10, 1));
}

/// Connects users 64 at a time, and returns them with the time that 95 % needed.
fn connect_paced(
    cluster: &mut Cluster,
    count: u32,
    nodes: &[usize],
    quiet: &QuietUser,
) -> Result<(Users, Duration, Targets)> {
    let (count, errors) = (setting("USERS", count), Errors::default());
    let users = cluster.run(Users::prepare(count))??;
    let (began, spent) = (cluster.now(), cluster.spent());
    let time = cluster.run(users.connect(nodes, Arrival::Paced(64), &errors))?;
    ensure!(
        time < Duration::MAX,
        "paced users got {:?}",
        errors.counts()
    );
    let cost = (cluster.spent() - spent) / count;
    let period = began..cluster.now();
    cluster.pass(secs(1))?;
    let mut targets = Targets::new(&quiet.during(period), &errors);
    targets.check(
        "USER_COST",
        (1_500..6_000).contains(&cost.as_micros()),
        cost,
    );
    Ok((users, time, targets))
}

/// Without admission, this many users keep the survivors from regaining their majority.
#[test]
fn a_storm_after_the_death_of_a_node_ends_by_itself() {
    seeded(74, |_| {
        let (mut cluster, errors) = (Cluster::start(SHARDS)?, Errors::default());
        let survivors = &NODES[1..];
        let quiet = cluster.run(QuietUser::start(survivors))??;
        let (users, paced, mut targets) = connect_paced(&mut cluster, 600, &[0], &quiet)?;

        let orphaned = cluster.shards_led(0);
        cluster.kill(0);
        let (began, elections) = (cluster.now(), cluster.elections() + orphaned);
        let time =
            cluster.run(users.connect(survivors, Arrival::Within(Duration::ZERO), &errors))?;
        targets.check("CATCHING_UP", time <= paced * 3 / 2 + GRACE, (paced, time));
        targets.finish(&mut cluster, &quiet, began + GRACE, &errors, elections)
    });
}

#[test]
fn a_storm_after_an_outage_of_a_minute_ends_by_itself() {
    seeded(75, |_| {
        let (mut cluster, errors) = (Cluster::start(SHARDS)?, Errors::default());
        let quiet = cluster.run(QuietUser::start(NODES))??;
        let (users, paced, mut targets) = connect_paced(&mut cluster, 200, NODES, &quiet)?;

        targets.usual_delay = targets.usual_delay.max(USUAL_DELAY_WITH_BACKLOG);

        drop(quiet);
        NODES.iter().for_each(|at| cluster.kill(*at));
        cluster.pass(secs(60))?;
        cluster.start_nodes()?;
        let quiet = cluster.run(QuietUser::start(NODES))??;
        let (began, elections) = (cluster.now(), cluster.elections());
        // An `EventSource` tries every few seconds, however long the outage was.
        let storm = users.connect(NODES, Arrival::Within(secs(2)), &errors);
        let backlog = Flood::offering(BACKLOG_RATE).run(paced, &errors);
        let (time, backend) = cluster.run(join(storm, backlog))?;
        targets.check("CATCHING_UP", time <= paced * 3 + GRACE, (paced, time));
        targets.check("BACKEND", backend.acks > 0, backend.acks);
        targets.finish(&mut cluster, &quiet, began, &errors, elections)
    });
}
