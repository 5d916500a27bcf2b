//! The clients of a plan, and the final check of everything that they observed.

use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_checker::{Event, Line, RunSettings};
use fanfare_workload::{
    Balancer, Environment, EventLog, Node, PublisherOptions, SubscriberOptions, save, verify,
};

use super::clients::{Clients, RULE_TIMEOUT, record_replicas};
use super::plan::Plan;
use super::report::Outcome;
use super::{status, users};
use crate::wire::grpc::{self, pb};
use crate::wire::machine;
use crate::{process, wait};

/// Running publishers and subscribers.
pub struct Traffic {
    plan: Plan,
    clients: Clients,
}

impl Traffic {
    /// Applies the plan's retention, which by default trims nothing, and starts the clients.
    pub async fn start(plan: &Plan, nodes: &[Node]) -> Result<Self> {
        let (count, bytes) = (plan.retain_count, plan.retain_bytes);
        let class = pb::Class::Unspecified;
        // A slow metadata leader leaves the outcome unknown, and the request is idempotent.
        let set_rule = || grpc::retain(&nodes[0].grpc, "load.>", class, count, bytes);
        wait::until("the retention rule", RULE_TIMEOUT, set_rule).await?;
        let [length, settle] = [plan.seconds, plan.settle].map(Duration::from_secs);
        let mut clients = Clients::new(machine::current(), nodes, length, settle);
        for n in 0..plan.streams.min(plan.topics) {
            let topics = (n..plan.topics).step_by(plan.streams).map(Plan::topic);
            let options = PublisherOptions {
                interval: plan.pace(),
                in_flight: plan.in_flight,
                payload_bytes: plan.payload,
                ..PublisherOptions::default()
            };
            clients.publish(topics.collect(), options);
        }
        let mut options = SubscriberOptions::default();
        if !plan.transport.is_empty() {
            options.transports.clone_from(&plan.transport);
        }
        for n in 0..plan.subscribers {
            clients.subscribe(&Plan::topic(n % plan.topics), &options)?;
        }
        for _ in 0..plan.pattern_readers {
            clients.follow("load.*", &options)?;
        }
        clients.start_actions(plan.actions()).await?;
        clients.users.start(plan.people, &clients.env);
        let plan = plan.clone();
        Ok(Self { plan, clients })
    }

    /// Returns the nodes that the clients use. A test that adds or removes nodes must update them.
    pub fn endpoints(&self) -> &Balancer {
        &self.clients.env.nodes
    }

    /// Returns what further clients of this run need.
    pub fn environment(&self) -> &Environment {
        &self.clients.env
    }

    /// Returns the observations so far.
    pub fn events(&self) -> &EventLog {
        &self.clients.env.events
    }

    /// Records a fault that the test injects.
    pub fn fault(&self, fault: &str, target: &str) {
        let event = Event::Fault {
            fault: fault.to_owned(),
            target: target.to_owned(),
            phase: "installed".to_owned(),
        };
        self.events().record("run", event);
    }

    /// Waits for `more` additional acks.
    pub async fn acks(&self, more: u64, limit: Duration) -> Result<()> {
        let wanted = self.events().acks() + more;
        wait::until("acks", limit, || async {
            let acks = self.events().acks();
            anyhow::ensure!(acks >= wanted, "{acks} of {wanted}");
            Ok(())
        })
        .await
    }

    /// Fails with the first reason why the cluster is not stable in the combined view of the known
    /// nodes: an unreachable node, a missing leader or replica, or a replica that lags or is being
    /// removed.
    pub async fn ensure_stable(&self) -> Result<()> {
        let nodes = self.endpoints().all().into_iter();
        let endpoints: Vec<String> = nodes.map(|node| node.grpc).collect();
        let status = status::fetch(&endpoints).await?;
        status.ensure_alive()?;
        status.ensure_stable()
    }

    /// Stops publishing, waits for all responses and deliveries, reads the stored data and runs the
    /// checker. All nodes must be running.
    pub async fn finish(self) -> Result<(Outcome, Vec<Line>)> {
        self.finish_with(|_| true).await
    }

    /// Like [`Self::finish`], but checks only the observations that `is_checked` selects.
    pub async fn finish_with(
        mut self,
        is_checked: fn(&Line) -> bool,
    ) -> Result<(Outcome, Vec<Line>)> {
        let behind = self.clients.finish().await?;
        let node = self.endpoints().at(0).context("no node is known")?;
        let topics: Vec<String> = (0..self.plan.topics).map(Plan::topic).collect();
        let replicas = record_replicas(self.events(), &node, &topics).await?;
        let mut lines = self.events().take();
        lines.retain(is_checked);
        let run = setup(&self.plan, replicas, &self.endpoints().all());
        if let Some(dir) = &self.plan.dir {
            save(dir, &lines, &run)?;
        }
        let mut outcome = Outcome::new(&lines, verify(&lines, run), behind);
        outcome.through_edges = self.plan.edges > 0;
        if self.plan.people > 0 {
            outcome.unverified = outcome.report.presence.lacks();
        }
        Ok((outcome, lines))
    }
}

/// Describes the cluster's configuration for the checker. `serving` are the nodes that clients use.
fn setup(plan: &Plan, replicas: usize, serving: &[Node]) -> RunSettings {
    let edges = serving.iter().filter(|_| plan.edges > 0);
    let run = RunSettings {
        edge_nodes: edges.map(|node| node.edge.clone()).collect(),
        ..RunSettings::with_replicas(replicas)
    };
    match process::election() {
        Some(_) => users::with_slow_nodes(run),
        None => run,
    }
}
