//! An in-process test cluster on real sockets, with helpers to start, publish, kill and inspect.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_core::grant::Grants;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::position::Position;
use fanfare_host::{Clock as _, DiskLayer, FailPoints, Faults, RealClock};
use fanfare_server::barrier::Barriers;
use fanfare_server::config::{Auth, Edge};
use fanfare_server::dev::{self, Act, Addresses, Logs, Plan, Times};
use fanfare_server::token::Claims;
use futures_util::future::join_all;
use tonic::transport::Channel;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use crate::port::{ensure_free, free_address};
use crate::process;
use crate::wait;
use crate::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use crate::wire::grpc::pb::topic_admin_client::TopicAdminClient;
use crate::wire::grpc::{self, pb};
use crate::wire::http;
use crate::wire::session::Node;

const LIMIT: Duration = Duration::from_secs(120);
/// The timeout of a whole test.
const TEST_TIMEOUT: Duration = Duration::from_secs(600);
/// How long to wait for one node's view before trying the next node.
const VIEW_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a start waits for the ports and the data directory of the node's previous run.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

/// The configuration of a test cluster.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The number of founding nodes.
    pub nodes: usize,
    /// Additional nodes that join when the test starts them.
    pub spare: usize,
    /// Each node's history budget in bytes, or `None` for the default.
    pub history_budget: Option<u64>,
    /// Each node's `history.disk` in bytes, or `None` for the default.
    pub history_disk: Option<u64>,
    /// The number of shards; 0 means two.
    pub shards: u32,
    /// The number of keys that a shard remembers, or `None` for two million.
    pub shard_keys: Option<usize>,
    /// Each node's log sizes, or `None` for the defaults.
    pub logs: Option<Logs>,
    /// Membership timings, or `None` for the defaults.
    pub times: Option<Times>,
    /// For each node, the points at which the test pauses a membership change.
    pub barriers: Vec<Barriers>,
    /// The disk faults of each node. The test keeps clones to control them.
    pub faults: Vec<Faults>,
    /// An alternative to `faults`, for those that affect only some files.
    pub disk_layers: Vec<Arc<dyn DiskLayer>>,
    /// The task and actor fail points of each node.
    pub fail_points: Vec<FailPoints>,
    /// Token keys and permissions. By default there is no key.
    pub auth: Auth,
    /// Whether anonymous callers are restricted to the grants in `auth.anonymous`.
    pub closed: bool,
    /// Limits of each node.
    pub edge: Edge,
}

impl Setup {
    /// Returns the default configuration with this many nodes.
    pub fn of(nodes: usize) -> Self {
        Self {
            nodes,
            ..Self::default()
        }
    }
}

/// Signs a token that grants everything for an hour.
fn operator(secret: &str, claim: &str) -> Result<String> {
    let all = || Ok::<_, anyhow::Error>(vec![">".parse()?]);
    let claims = Claims {
        subject: "operator".to_owned(),
        grants: Grants {
            subscribe: all()?,
            publish: all()?,
            admin: true,
            ..Grants::default()
        },
        issued_ms: RealClock::new().wall_ms(),
        lifetime: Duration::from_secs(3_600),
    };
    Ok(claims.sign(secret, claim)?)
}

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
    inner: Arc<dev::Cluster>,
    nodes: Vec<Node>,
    ops: Vec<String>,
    addresses: Vec<Addresses>,
    founders: usize,
    dir: tempfile::TempDir,
    /// A token that grants everything, if the nodes have a secret.
    operator: Option<String>,
}

impl Cluster {
    /// Starts `nodes` nodes, runs the test and stops the nodes.
    pub fn run(nodes: usize, story: impl AsyncFnOnce(&Self) -> Result<()>) -> Result<()> {
        Self::run_with(Setup::of(nodes), story)
    }

    /// Like `run`, with a custom configuration.
    pub fn run_with(setup: Setup, story: impl AsyncFnOnce(&Self) -> Result<()>) -> Result<()> {
        let cluster = Self::start(setup)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(async {
            cluster.settle().await?;
            wait::within("the story", TEST_TIMEOUT, story(&cluster)).await?
        })
    }

    fn start(setup: Setup) -> Result<Self> {
        let count = setup.nodes + setup.spare;
        // RUST_LOG enables the nodes' logs. Another test in this process may have set up logging.
        let filter = EnvFilter::builder().with_default_directive(LevelFilter::OFF.into());
        let filter = filter.from_env_lossy();
        let logs = tracing_subscriber::fmt().with_env_filter(filter);
        drop(logs.with_writer(std::io::stderr).try_init());
        let dir = tempfile::tempdir()?;
        let local = || anyhow::Ok(free_address()?.parse::<SocketAddr>()?);
        let addresses: Vec<Addresses> = (0..count)
            .map(|_| {
                Ok(Addresses {
                    edge: local()?,
                    grpc: local()?,
                    peer: local()?,
                    ops: local()?,
                })
            })
            .collect::<Result<_>>()?;
        let plan = Plan {
            nodes: addresses.clone(),
            dir: dir.path().to_owned(),
            shards: if setup.shards == 0 { 2 } else { setup.shards },
            workers: 2,
            grace: Duration::from_secs(2),
            history_budget: setup.history_budget,
            history_disk: setup.history_disk,
            election: process::election(),
            logs: setup.logs,
            spare: setup.spare,
            times: setup.times,
            shard_keys: setup.shard_keys,
            barriers: setup.barriers,
            faults: setup
                .faults
                .into_iter()
                .map(|faults| Arc::new(faults) as _)
                .chain(setup.disk_layers)
                .collect(),
            fail_points: setup.fail_points,
            auth: setup.auth,
            closed: setup.closed,
            edge: setup.edge,
        };
        let secret = &plan.auth.secret.0;
        let operator = (!secret.is_empty())
            .then(|| operator(secret, &plan.auth.claim))
            .transpose()?;
        let inner = dev::Cluster::start(&plan)?;
        let node = |a: &Addresses| Node {
            edge: a.edge.to_string(),
            grpc: a.grpc.to_string(),
        };
        Ok(Self {
            inner,
            nodes: addresses.iter().map(node).collect(),
            ops: addresses.iter().map(|a| a.ops.to_string()).collect(),
            addresses,
            founders: setup.nodes,
            dir,
            operator,
        })
    }

    /// Waits until every node knows a leader for every shard and the disk budget of every node, which
    /// is where tests start. A budget that arrives after messages would wait for a confirmation.
    async fn settle(&self) -> Result<()> {
        for at in 0..self.founders {
            wait::until("leaders and disk budgets", LIMIT, || async {
                let shards = self.view_of(at).await?.shards;
                let led = shards.iter().filter(|shard| shard.leader.is_some()).count();
                ensure!(led == shards.len() && led > 0, "{led} of {}", shards.len());
                let view = self.inner.view(at)?;
                let mut founders = view.nodes.values().take(self.founders);
                ensure!(founders.all(|node| node.history_disk > 0), "no budget");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Returns the addresses of the node at this index.
    pub fn node(&self, at: usize) -> &Node {
        &self.nodes[at]
    }

    /// Returns the addresses of all nodes, including the spare ones.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Connects to a node's `ClusterAdmin` service.
    pub async fn admin(&self, at: usize) -> Result<ClusterAdminClient<Channel>> {
        let channel = grpc::channel(&self.nodes[at].grpc).await?;
        Ok(ClusterAdminClient::new(channel))
    }

    /// Connects to a node's `TopicAdmin` service.
    pub async fn topic_admin(&self, at: usize) -> Result<TopicAdminClient<Channel>> {
        let channel = grpc::channel(&self.nodes[at].grpc).await?;
        Ok(TopicAdminClient::new(channel))
    }

    /// Returns a token that grants everything, if the nodes have a secret.
    pub fn operator(&self) -> Option<&str> {
        self.operator.as_deref()
    }

    /// Returns the data directory of the node at this index.
    pub fn data(&self, at: usize) -> PathBuf {
        self.dir.path().join(format!("n{}", at + 1))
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
        };
        // A slow metadata leader leaves the outcome unknown, and the request is idempotent.
        wait::until("the rule to be set", LIMIT, || async {
            self.topics().await?.put_rule(request.clone()).await?;
            anyhow::Ok(())
        })
        .await?;
        for at in 0..self.founders {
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
        wait::until("sessions", LIMIT, || async {
            let text = http::get(&self.ops[at], "/metrics").await?.text();
            let open = http::metrics(&text)
                .get("fanfare_sessions")
                .copied()
                .unwrap_or(0.0);
            ensure!(open >= least as f64, "{open} sessions");
            Ok(())
        })
        .await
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
        let inner = self.inner.clone();
        let begin = move || inner.transfer(leader, ShardId(shard), successor);
        tokio::task::spawn_blocking(begin).await?
    }

    /// Transfers a shard and waits until node `to` leads it. Returns at once if it already does.
    pub async fn transfer(&self, shard: u32, to: usize) -> Result<()> {
        wait::until("the shard to be handed over", LIMIT, || async {
            let leader = self.leader_of_shard(shard).await?;
            if leader != to {
                // Retry until the successor is able to take over.
                let begun = self.begin_transfer(shard, to).await?;
                anyhow::bail!("node {leader} leads; begun: {begun}");
            }
            Ok(())
        })
        .await
    }

    /// Returns the underlying cluster.
    pub fn inner(&self) -> &Arc<dev::Cluster> {
        &self.inner
    }

    /// Kills a node as if it had lost power.
    pub async fn kill(&self, at: usize) -> Result<()> {
        self.act(at, Act::Kill).await
    }

    /// Starts a node and waits until it is ready.
    pub async fn start_node(&self, at: usize) -> Result<()> {
        self.act(at, Act::Start).await
    }

    /// Applies an action to a node.
    pub async fn act(&self, at: usize, act: Act) -> Result<()> {
        if act == Act::Start {
            let released = || async { self.ensure_released(at) };
            // After a timeout, the start itself reports what is in use.
            drop(wait::until("the previous run to end", RELEASE_TIMEOUT, released).await);
        }
        let inner = self.inner.clone();
        tokio::task::spawn_blocking(move || inner.act(at, act)).await?
    }

    /// Fails while a node's ports or data directory are in use. They can outlast a kill, in a
    /// stalled thread or in a process that another test is spawning.
    fn ensure_released(&self, at: usize) -> Result<()> {
        let own = self.addresses[at];
        for address in [own.edge, own.grpc, own.peer, own.ops] {
            ensure_free(address)?;
        }
        if let Ok(lock) = std::fs::File::open(self.data(at).join("lock")) {
            lock.try_lock()?;
            // Closing the file would not unlock it while a new process holds a copy.
            lock.unlock()?;
        }
        Ok(())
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
