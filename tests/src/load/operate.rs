//! Runs planned operations in sequence with operator commands. Each starts once the cluster is
//! stable: all shards have leaders and replicas, and the clients run at their rate.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::Trouble;

use super::operation::Operation;
use super::pauses::Window;
use super::plan::Plan;
use super::print_progress;
use super::status::{self, ClusterStatus};
use super::traffic::Traffic;
use crate::operator::{self, CommandOutput};
use crate::process::Processes;
use crate::wait;
use crate::wire::grpc::pb;
use crate::wire::session::Node;

/// The interval between checks of the cluster.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The percentage of the planned rate at which the load counts as running normally.
const MIN_RATE_PERCENT: u64 = 80;

/// Executes the operations.
pub struct Operator<'a> {
    pub plan: &'a Plan,
    pub cluster: &'a mut Processes,
    pub traffic: &'a Traffic,
    windows: Vec<Window>,
}

impl<'a> Operator<'a> {
    pub(super) fn new(plan: &'a Plan, cluster: &'a mut Processes, traffic: &'a Traffic) -> Self {
        Self {
            plan,
            cluster,
            traffic,
            windows: Vec::new(),
        }
    }

    /// Executes all operations. Afterwards exactly the remaining members are running.
    pub(super) async fn execute(
        mut self,
        operations: &[Operation],
        upgrade: impl AsyncFn(&mut Operator<'_>) -> Result<()>,
    ) -> Result<Vec<Window>> {
        self.until_stable().await?;
        let before = self.traffic.events().now();
        self.traffic.acks(self.plan.rate * 5, self.limit()).await?;
        self.windows.push(Window {
            name: Window::BASELINE,
            subject: String::new(),
            from: before,
            to: self.traffic.events().now(),
            touched: (0..self.plan.shards).collect(),
        });
        for operation in operations {
            match operation {
                Operation::Join => self.join().await,
                Operation::Drain => self.drain().await,
                Operation::Remove => self.remove().await,
                Operation::Replace => self.replace().await,
                Operation::Transfer => self.transfer().await,
                Operation::Restart => self.restart().await,
                Operation::Upgrade => upgrade(&mut self).await,
            }
            .with_context(|| format!("{operation}, with the logs in {}", self.logs()))?;
        }
        Ok(self.windows)
    }

    async fn join(&mut self) -> Result<()> {
        let name = self.new_name();
        let begun = self.begin(Operation::Join, &name).await?;
        let at = self.cluster.add(&name)?;
        self.cluster.nodes[at].ready().await?;
        let node = self.cluster.nodes[at].node.clone();
        self.traffic.endpoints().open(node);
        self.until("the new node to have its share", |status| {
            let (has, share) = (status.held_by(&name).len(), status.share());
            ensure!(has >= share, "{name} has {has} of {share} replicas");
            Ok(())
        })
        .await?;
        self.end(begun).await
    }

    async fn drain(&mut self) -> Result<()> {
        let name = self.cluster.nodes[0].name.clone();
        let begun = self.begin(Operation::Drain, &name).await?;
        let node = self.cluster.nodes[0].node.clone();
        self.traffic.endpoints().close(&node);
        self.command(&["cluster", "drain", &name]).await?;
        self.until("the node to lead no shard", |status| {
            let led = status.led_by(&name);
            ensure!(led.is_empty(), "{name} leads {led:?}");
            Ok(())
        })
        .await?;
        self.end(begun).await
    }

    async fn remove(&mut self) -> Result<()> {
        let name = self.cluster.nodes[0].name.clone();
        let begun = self.begin(Operation::Remove, &name).await?;
        let node = self.cluster.nodes[0].node.clone();
        self.traffic.endpoints().close(&node);
        self.command(&["cluster", "remove", &name]).await?;
        self.gone(&name).await?;
        let mut process = self.cluster.nodes.remove(0);
        let code = process.exited(self.limit()).await?;
        ensure!(
            code == Some(0),
            "a removed node exited with {code:?}:\n{}",
            process.tail()
        );
        self.end(begun).await
    }

    async fn replace(&mut self) -> Result<()> {
        let old = self.cluster.nodes[0].name.clone();
        let new = self.new_name();
        let begun = self.begin(Operation::Replace, &old).await?;
        let mut process = self.cluster.nodes.remove(0);
        self.traffic.endpoints().close(&process.node);
        process.signal("TERM")?;
        process.exited(self.limit()).await?;
        std::fs::remove_dir_all(process.data())?;
        process.start()?;
        let code = process.exited(self.limit()).await?;
        ensure!(
            code != Some(0),
            "a node with a wiped disk started:\n{}",
            process.tail()
        );
        let at = self.cluster.add(&new)?;
        self.cluster.nodes[at].ready().await?;
        self.until("the new node to be alive", |status| {
            ensure!(status.is_alive(&new), "{new} is not alive for every node");
            Ok(())
        })
        .await?;
        self.command(&["cluster", "replace", &old, &new]).await?;
        self.gone(&old).await?;
        let node = self.cluster.nodes[at].node.clone();
        self.traffic.endpoints().open(node);
        self.end(begun).await
    }

    async fn transfer(&mut self) -> Result<()> {
        for shard in 0..self.plan.shards {
            // On a busy machine the shard may be in the middle of an election.
            let led = self.until("a leader", |status| {
                Ok((successor(status, shard)?, status.clone()))
            });
            let ((leader, target), before) = led.await?;
            let begun = self.note(Operation::Transfer, &format!("shard {shard}"), before);
            let id = shard.to_string();
            self.command(&["cluster", "transfer", &id, &target]).await?;
            self.until("the target to lead", |status| {
                let led = status.led_by(&target).contains(&shard);
                ensure!(led, "{target} does not lead shard {shard}, {leader} did");
                Ok(())
            })
            .await?;
            self.traffic.acks(self.plan.rate / 2, self.limit()).await?;
            let mut window = begun.window;
            window.to = self.traffic.events().now();
            window.touched = [shard].into();
            self.windows.push(window);
        }
        self.until_stable().await?;
        Ok(())
    }

    async fn restart(&mut self) -> Result<()> {
        for at in 0..self.cluster.nodes.len() {
            self.restart_node(Operation::Restart, at).await?;
        }
        Ok(())
    }

    /// Restarts a node gracefully.
    pub async fn restart_node(&mut self, operation: Operation, at: usize) -> Result<()> {
        let name = self.cluster.nodes[at].name.clone();
        let begun = self.begin(operation, &name).await?;
        let limit = self.limit();
        let node = &mut self.cluster.nodes[at];
        node.stop(limit).await?;
        node.start_ready().await?;
        self.end(begun).await
    }

    /// Returns a node name that the run has not used.
    fn new_name(&self) -> String {
        let number = |name: &str| name.trim_start_matches('n').parse::<usize>().ok();
        let known = self.cluster.nodes.iter().filter_map(|n| number(&n.name));
        format!("n{}", known.max().unwrap_or(0) + 1)
    }

    /// Waits until the other nodes report a node as gone. The removed node itself exits.
    async fn gone(&self, name: &str) -> Result<()> {
        let others = self.cluster.nodes.iter().filter(|node| node.name != name);
        let endpoints: Vec<String> = others.map(|node| node.node.grpc.clone()).collect();
        let is = |status: &ClusterStatus| {
            let (state, held) = (status.state(name), status.held_by(name));
            let gone = matches!(state, pb::NodeState::Gone | pb::NodeState::Unspecified);
            ensure!(
                gone && held.is_empty(),
                "{name} is {state:?}, holds {held:?}"
            );
            Ok(())
        };
        status::until("the node to be gone", self.limit(), &endpoints, is).await
    }

    /// Runs `fanfare ARGS` against the running nodes.
    pub async fn command(&self, args: &[&str]) -> Result<CommandOutput> {
        let endpoints = status::endpoints(self.cluster);
        operator::fanfare(args, &endpoints, self.limit())
            .await?
            .done()
    }

    async fn begin(&self, operation: Operation, subject: &str) -> Result<RunningOperation> {
        let before = self.until_stable().await?;
        Ok(self.note(operation, subject, before))
    }

    fn note(&self, operation: Operation, subject: &str, before: ClusterStatus) -> RunningOperation {
        let from = self.traffic.events().now();
        self.traffic.fault(operation.as_str(), subject);
        print_progress(format!(
            "{:>7.1} s   {operation} {subject}",
            from.as_secs_f64()
        ));
        let node = self.cluster.nodes.iter().find(|node| node.name == subject);
        let down = node.map(|process| process.node.clone());
        down.iter().for_each(|node| self.down(node, false));
        let window = Window {
            name: operation.as_str(),
            subject: subject.to_owned(),
            from,
            to: from,
            touched: before.led_by(subject),
        };
        RunningOperation {
            window,
            down,
            before,
        }
    }

    /// Records that a node is about to disconnect its clients, or is back.
    pub fn down(&self, node: &Node, over: bool) {
        self.traffic.events().trouble(node, Trouble::Down, over);
    }

    async fn end(&mut self, begun: RunningOperation) -> Result<()> {
        begun.down.iter().for_each(|node| self.down(node, true));
        let after = self.until_stable().await?;
        let mut window = begun.window;
        window.to = self.traffic.events().now();
        window.touched.extend(begun.before.changed(&after));
        print_progress(format!(
            "{:>7.1} s   healthy again; {} shards affected",
            window.to.as_secs_f64(),
            window.touched.len()
        ));
        self.windows.push(window);
        Ok(())
    }

    /// Waits until every shard is stable and the load has run at its rate for a second.
    pub async fn until_stable(&self) -> Result<ClusterStatus> {
        let endpoints = status::endpoints(self.cluster);
        wait::until_every("a stable cluster", self.limit(), CHECK_INTERVAL, || async {
            status::fetch(&endpoints).await?.ensure_stable()?;
            let before = self.traffic.events().acks();
            tokio::time::sleep(Duration::from_secs(1)).await;
            let acks = self.traffic.events().acks() - before;
            let rate = self.plan.rate;
            ensure!(
                acks * 100 >= rate * MIN_RATE_PERCENT,
                "{acks} acks in a second, of {rate}"
            );
            let status = status::fetch(&endpoints).await?;
            status.ensure_stable()?;
            Ok(status)
        })
        .await
    }

    async fn until<T>(&self, name: &str, check: impl Fn(&ClusterStatus) -> Result<T>) -> Result<T> {
        status::until(name, self.limit(), &status::endpoints(self.cluster), check).await
    }

    /// Returns the time allowed for one operation.
    pub fn limit(&self) -> Duration {
        Duration::from_secs(self.plan.patience)
    }

    fn logs(&self) -> String {
        let log = self.cluster.nodes.first().map(|node| node.log());
        let dir = log.and_then(|log| log.parent().map(|dir| dir.display().to_string()));
        dir.unwrap_or_default()
    }
}

/// An operation under way.
struct RunningOperation {
    /// Its `touched` starts with the shards that the subject led.
    window: Window,
    /// The affected node, if it existed before the operation.
    down: Option<Node>,
    before: ClusterStatus,
}

/// Returns the leader of a shard, and the next replica, which becomes its successor.
fn successor(status: &ClusterStatus, shard: u32) -> Result<(String, String)> {
    let row = status
        .shards
        .get(usize::try_from(shard)?)
        .context("no shard")?;
    let leader = row.leader.context("no leader")?;
    let at = row.replicas.iter().position(|r| r.node == leader);
    let next = at.context("the leader is not a replica")? + 1;
    let target = &row.replicas[next % row.replicas.len()];
    Ok((status.name(leader), status.name(target.node)))
}
