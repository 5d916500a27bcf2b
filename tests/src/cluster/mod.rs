//! A test cluster in this process, with helpers to start, publish, kill and inspect.
//!
//! Its nodes run on simulated time, unless the test needs a kernel.

mod bridge;
mod nodes;
mod partition;
mod setup;
mod simulated;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::position::Position;
use fanfare_core::view::View;
use fanfare_host::Disk;
use fanfare_server::config::Config;
use fanfare_server::dev::{Act, Addresses, ClusterHandle, Plan};
use futures_util::future::join_all;
use tonic::transport::Channel;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use crate::wait;
use crate::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use crate::wire::grpc::pb::topic_admin_client::TopicAdminClient;
use crate::wire::grpc::{self, pb};
use crate::wire::http;
use crate::wire::session::Node;
pub use bridge::Pacer;
use nodes::Nodes;
pub use partition::Partition;
pub use setup::{Logs, Setup};

const LIMIT: Duration = Duration::from_secs(120);
/// The timeout of a whole test.
const TEST_TIMEOUT: Duration = Duration::from_secs(600);
/// How long to wait for one node's view before trying the next node.
const VIEW_TIMEOUT: Duration = Duration::from_secs(10);

/// Builds a gRPC request with an optional bearer token.
pub fn authorized<T>(message: T, token: Option<&str>) -> Result<tonic::Request<T>> {
    let mut request = tonic::Request::new(message);
    if let Some(token) = token {
        let bearer = format!("Bearer {token}").parse()?;
        request.metadata_mut().insert("authorization", bearer);
    }
    Ok(request)
}

/// A running test cluster.
pub struct Cluster {
    inner: Nodes,
    nodes: Vec<Node>,
    ops: Vec<String>,
    plan: Plan,
    /// The number of storage nodes, including the spare ones.
    storage: usize,
    /// A token that grants everything, if the nodes have a secret.
    operator: Option<String>,
}

/// Lets `RUST_LOG` enable the nodes' logs.
fn init_logs() {
    let filter = EnvFilter::builder().with_default_directive(LevelFilter::OFF.into());
    let logs = tracing_subscriber::fmt().with_env_filter(filter.from_env_lossy());
    // Another test in this process may have set up logging.
    drop(logs.with_writer(std::io::stderr).try_init());
}

impl Cluster {
    /// Starts `nodes` nodes on simulated time, runs the test and stops the nodes.
    pub fn run(nodes: usize, story: impl AsyncFnOnce(&Self) -> Result<()>) -> Result<()> {
        Self::run_with(Setup::of(nodes), story)
    }

    /// Like `run`, with a custom configuration.
    pub fn run_with(setup: Setup, story: impl AsyncFnOnce(&Self) -> Result<()>) -> Result<()> {
        init_logs();
        let dir = tempfile::tempdir()?;
        simulated::block_on(async |world| {
            let (plan, edges) = (setup.plan(dir.path())?, setup.edges);
            let nodes = simulated::Nodes::start(world, &plan, setup).await?;
            Self::new(Nodes::Simulated(Box::new(nodes)), plan, edges)?
                .play(story)
                .await
        })
    }

    /// Like `run`, with real time, threads, sockets and syncs. This is for tests that pause a
    /// node, stall a disk, or are about the kernel.
    pub fn run_real(nodes: usize, story: impl AsyncFnOnce(&Self) -> Result<()>) -> Result<()> {
        Self::run_real_with(Setup::of(nodes), story)
    }

    /// Like `run_real`, with a custom configuration.
    pub fn run_real_with(setup: Setup, story: impl AsyncFnOnce(&Self) -> Result<()>) -> Result<()> {
        init_logs();
        let dir = tempfile::tempdir()?;
        let (plan, edges) = (setup.plan(dir.path())?, setup.edges);
        let cluster = Self::new(Nodes::start_real(&plan, setup)?, plan, edges)?;
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build()?.block_on(cluster.play(story))
    }

    fn new(inner: Nodes, plan: Plan, edges: usize) -> Result<Self> {
        let node = |own: &Addresses| Node {
            edge: own.edge.to_string(),
            grpc: own.grpc.to_string(),
        };
        Ok(Self {
            inner,
            nodes: plan.nodes.iter().map(node).collect(),
            ops: plan.nodes.iter().map(|own| own.ops.to_string()).collect(),
            operator: setup::operator_token(&plan.auth)?,
            storage: plan.nodes.len() - edges,
            plan,
        })
    }

    async fn play(&self, story: impl AsyncFnOnce(&Self) -> Result<()>) -> Result<()> {
        self.settle().await?;
        for at in self.storage..self.nodes.len() {
            self.start_node(at).await?;
            self.ready(at).await?;
        }
        let result = wait::within("the story", TEST_TIMEOUT, Box::pin(story(self))).await;
        if let Nodes::Simulated(nodes) = &self.inner {
            for at in 0..self.nodes.len() {
                let checked = nodes.ensure_no_unexpected_end(at);
                checked.with_context(|| format!("the story gave {result:?}"))?;
            }
        }
        result?
    }

    /// Waits until the running nodes agree on a view that has their disk budgets, and every shard
    /// has a serving leader that all of them know. Tests start from there: a budget that arrived
    /// after messages would wait for a confirmation.
    pub async fn settle(&self) -> Result<()> {
        wait::until("the cluster to settle", LIMIT, || async {
            let all = 0..self.storage;
            let running = all.filter_map(|at| Some((at, self.inner.inspector(at)?)));
            let (mut versions, mut served) = (Vec::new(), 0);
            for (at, inspector) in running {
                let (view, name) = (self.local_view(at)?, format!("n{}", at + 1));
                let own = view.nodes.values().find(|node| node.name == name);
                ensure!(own.is_some_and(|own| own.history_disk > 0), "no budget");
                let shards = self.view_of(at).await?.shards;
                ensure!(shards.iter().all(|row| row.leader.is_some()), "{shards:?}");
                versions.push(view.version);
                let replicas = inspector.replicas();
                served += replicas.iter().filter(|one| one.leads && one.begun).count();
            }
            ensure!(
                versions.iter().min() == versions.iter().max(),
                "{versions:?}"
            );
            ensure!(served == self.plan.shards as usize, "{served} are served");
            Ok(())
        })
        .await
    }

    /// Returns the addresses of the node at this index.
    pub fn node(&self, at: usize) -> &Node {
        &self.nodes[at]
    }

    /// Returns the addresses of all nodes, including the spare ones and the edge nodes.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Connects to a node's `ClusterAdmin` service.
    pub async fn admin(&self, at: usize) -> Result<ClusterAdminClient<Channel>> {
        grpc::cluster_admin(&self.nodes[at].grpc).await
    }

    /// Connects to a node's `TopicAdmin` service.
    pub async fn topic_admin(&self, at: usize) -> Result<TopicAdminClient<Channel>> {
        grpc::topic_admin(&self.nodes[at].grpc).await
    }

    /// Returns a token that grants everything, if the nodes have a secret.
    pub fn operator(&self) -> Option<&str> {
        self.operator.as_deref()
    }

    /// Returns the data directory of the node at this index.
    pub fn data(&self, at: usize) -> PathBuf {
        self.plan.dir.join(format!("n{}", at + 1))
    }

    /// Returns the ops address of the node at this index.
    pub fn ops(&self, at: usize) -> &str {
        &self.ops[at]
    }

    /// Publishes the numbers as text, one after the other, through a node.
    pub async fn publish(
        &self,
        at: usize,
        topic: &str,
        numbers: RangeInclusive<u64>,
    ) -> Result<()> {
        for n in numbers {
            http::publish(&self.nodes[at].edge, topic, &n.to_string()).await?;
        }
        Ok(())
    }

    /// Formats the position of this offset in the topic's current epoch.
    pub async fn position(&self, topic: &str, offset: u64) -> Result<String> {
        let name = topic.to_owned();
        let mut admin = self.topics().await?;
        let topic = admin.get(pb::GetTopicRequest { name }).await?;
        let epoch = grpc::position(topic.into_inner().head)?.epoch;
        Ok(Position::new(epoch.0, offset).to_string())
    }

    /// Waits until the topic's head has this offset.
    pub async fn head(&self, at: usize, topic: &str, offset: u64) -> Result<()> {
        wait::until("the head", LIMIT, || async {
            let (mut admin, name) = (self.topic_admin(at).await?, topic.to_owned());
            let topic = admin.get(pb::GetTopicRequest { name }).await?;
            let head = grpc::position(topic.into_inner().head)?;
            ensure!(head.offset.0 == offset, "{head}");
            Ok(())
        })
        .await
    }

    /// True if the topic has a row.
    pub async fn topic_exists(&self, topic: &str) -> Result<bool> {
        let name = topic.to_owned();
        match self.topics().await?.get(pb::GetTopicRequest { name }).await {
            Ok(_) => Ok(true),
            Err(status) if status.code() == tonic::Code::NotFound => Ok(false),
            Err(status) => Err(status.into()),
        }
    }

    /// Deletes a topic.
    pub async fn delete_topic(&self, topic: &str) -> Result<()> {
        let request = pb::DeleteTopicRequest {
            name: topic.to_owned(),
            ..Default::default()
        };
        self.topics().await?.delete(request).await?;
        Ok(())
    }

    /// Sets rules and waits until every founding node knows them.
    pub async fn put_rule(&self, pattern: &str, rules: pb::Rules) -> Result<()> {
        let request = pb::PutRuleRequest {
            pattern: pattern.to_owned(),
            rules: Some(rules),
            ..Default::default()
        };
        // A slow metadata leader leaves the outcome unknown, and the request is idempotent.
        wait::until("the rule to be set", LIMIT, || async {
            self.topics().await?.put_rule(request.clone()).await?;
            anyhow::Ok(())
        })
        .await?;
        for at in 0..self.plan.founders() {
            wait::until("the rule on every node", LIMIT, || async {
                let mut admin = self.topic_admin(at).await?;
                let known = admin.list_rules(pb::ListRulesRequest {}).await?;
                let known = known.into_inner().rules;
                ensure!(
                    known.iter().any(|rule| rule.pattern == pattern),
                    "{known:?}"
                );
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until a node has at least `least` sessions.
    pub async fn sessions(&self, at: usize, least: u64) -> Result<()> {
        let enough = |open: f64| open >= least as f64;
        wait::for_metric(&self.ops[at], "fanfare_sessions", LIMIT, enough).await?;
        Ok(())
    }

    /// The shard of a topic.
    pub async fn shard_of(&self, topic: &str) -> Result<u32> {
        let name: fanfare_core::name::TopicName = topic.parse()?;
        let view = self.view().await?;
        Ok(name.shard(u32::try_from(view.shards.len())?).0)
    }

    /// Returns the index of the node that leads the topic's shard.
    pub async fn leader_of(&self, topic: &str) -> Result<usize> {
        self.leader_of_shard(self.shard_of(topic).await?).await
    }

    /// Returns the id of the node at this index.
    pub async fn id_of(&self, at: usize) -> Result<u64> {
        let (view, name) = (self.view().await?, format!("n{}", at + 1));
        let node = view.nodes.iter().find(|node| node.name == name);
        Ok(node.context("not in the view")?.id)
    }

    /// Returns the index of the node that leads a shard.
    pub async fn leader_of_shard(&self, shard: u32) -> Result<usize> {
        wait::until("a leader", LIMIT, || async {
            let view = self.view().await?;
            let row = view.shards.get(usize::try_from(shard)?);
            let leader = row.and_then(|row| row.leader).context("no leader")?;
            let node = view.nodes.iter().find(|node| node.id == leader);
            let number = node.context("no such node")?.name.trim_start_matches('n');
            anyhow::Ok(number.parse::<usize>()? - 1)
        })
        .await
    }

    /// Waits until another node than `old` leads the topic's shard.
    pub async fn new_leader_of(&self, topic: &str, old: usize) -> Result<usize> {
        wait::until("a new leader", LIMIT, || async {
            let leader = self.leader_of(topic).await?;
            ensure!(leader != old, "node {old} still leads");
            Ok(leader)
        })
        .await
    }

    /// Returns the view of the node at this index.
    pub async fn view_of(&self, at: usize) -> Result<pb::ClusterView> {
        let request = authorized(pb::GetViewRequest {}, self.operator())?;
        Ok(self.admin(at).await?.get_view(request).await?.into_inner())
    }

    /// Returns the view of the first node that responds.
    pub async fn view(&self) -> Result<pb::ClusterView> {
        let mut last = None;
        for at in 0..self.nodes.len() {
            match wait::within("the view", VIEW_TIMEOUT, self.view_of(at)).await {
                Ok(Ok(view)) => return Ok(view),
                Ok(Err(e)) | Err(e) => last = Some(e),
            }
        }
        Err(last.context("no nodes")?)
    }

    /// Asks a shard's leader to transfer it to node `to`, without waiting for completion. Returns
    /// false if the transfer cannot start.
    pub async fn begin_transfer(&self, shard: u32, to: usize) -> Result<bool> {
        let successor = NodeId(self.id_of(to).await?);
        let leader = self.leader_of_shard(shard).await?;
        self.inner.transfer(leader, ShardId(shard), successor).await
    }

    /// Transfers a shard and waits until node `to` leads it. Returns at once if it already does.
    pub async fn transfer(&self, shard: u32, to: usize) -> Result<()> {
        wait::until("the shard to be handed over", LIMIT, || async {
            let leader = self.leader_of_shard(shard).await?;
            if leader != to {
                // Retry until the successor is able to take over.
                let begun = self.begin_transfer(shard, to).await?;
                bail!("node {leader} leads; begun: {begun}");
            }
            Ok(())
        })
        .await
    }

    /// Returns a node's handle to the metadata. Fails if it is not running or has not joined yet.
    pub fn metadata(&self, at: usize) -> Result<ClusterHandle> {
        self.inner.metadata(at)
    }

    /// Returns the newest view that a node has applied, without a request.
    pub fn local_view(&self, at: usize) -> Result<Arc<View>> {
        Ok(Arc::clone(&self.metadata(at)?.view().borrow()))
    }

    /// Returns the reason if a node has stopped by itself. On simulated time, an end fails the test
    /// unless this or a failed start has returned it.
    pub fn ended(&self) -> Option<String> {
        self.inner.ended()
    }

    /// Kills a node as if it had lost power.
    pub async fn kill(&self, at: usize) -> Result<()> {
        self.act(at, Act::Kill).await
    }

    /// Starts a node and waits until it is ready.
    pub async fn start_node(&self, at: usize) -> Result<()> {
        self.act(at, Act::Start).await
    }

    /// Waits until `/readyz` says that a node can take clients.
    pub async fn ready(&self, at: usize) -> Result<()> {
        wait::until("readiness", LIMIT, || http::ensure_ready(&self.ops[at])).await
    }

    /// Changes a node's configuration from its next start on.
    pub fn configure(&self, at: usize, edit: impl FnOnce(&mut Config)) -> Result<()> {
        let Nodes::Simulated(nodes) = &self.inner else {
            bail!("only a node on simulated time can be configured again");
        };
        edit(&mut nodes.configs[at].lock());
        Ok(())
    }

    /// Kills all nodes and deletes their data. The first `count` then start again as each other's
    /// seeds, and wait for a restore.
    pub async fn start_empty(&self, count: usize) -> Result<()> {
        let Nodes::Simulated(nodes) = &self.inner else {
            bail!("only nodes on simulated time can be emptied");
        };
        nodes.start_empty(count).await
    }

    /// Returns a node's disk, which also has the files that the node has not synced.
    pub fn disk(&self, at: usize) -> Result<impl Disk> {
        let Nodes::Simulated(nodes) = &self.inner else {
            bail!("only nodes on simulated time have their own disks");
        };
        nodes.disk(at)
    }

    /// Applies an action to a node.
    pub async fn act(&self, at: usize, act: Act) -> Result<()> {
        self.inner.act(at, act, &self.plan).await
    }

    /// Applies an action to all nodes concurrently.
    pub async fn act_on_all(&self, act: Act) -> Result<()> {
        let actions = (0..self.nodes.len()).map(|at| self.act(at, act));
        join_all(actions).await.into_iter().collect()
    }

    /// Connects to the first node that is running.
    async fn topics(&self) -> Result<TopicAdminClient<Channel>> {
        let mut last = None;
        for at in 0..self.nodes.len() {
            match self.topic_admin(at).await {
                Ok(admin) => return Ok(admin),
                Err(e) => last = Some(e),
            }
        }
        Err(last.context("no nodes")?)
    }
}
