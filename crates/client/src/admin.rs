//! The admin client, which manages topics, rules, nodes and credentials over gRPC.

mod audit;
mod hooks;
mod level;
mod nodes;
mod patterns;
mod quotas;
mod revocations;
mod snapshots;
mod state;
mod tenants;
mod web;

use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_protocol::json::Received;
use fanfare_rpc::client::PublicClient;
use fanfare_rpc::public::HistoryRequest;
use fanfare_rpc::received::{CallError, Overview};
use fanfare_types::code::Code;
use fanfare_types::id::{NodeId, ShardId};
use fanfare_types::name::{TopicName, TopicPattern};
use fanfare_types::position::{Epoch, Position};
use fanfare_types::rule::{CreatePolicy, PatternRules, RuleLayer, Rules};
use fanfare_types::rule_change::{RuleChange, RuleImpact};
use parking_lot::Mutex;

use crate::endpoint::{Address, Endpoints};
use crate::failover::Failover;
use crate::machine::Machine;
use crate::server_error::{AdminError, ServerError, UNIMPLEMENTED};
use crate::transport::grpc::received;

pub use audit::*;
pub use fanfare_rpc::client::Overviews;
pub use fanfare_rpc::keys::{CredentialUsage, CredentialUse, KeyRow, MadeKey, NewKey};
pub use fanfare_rpc::outbox::{OutboxState, OutboxStatus};
pub use fanfare_rpc::public::{Changed, ClusterChange, Repair, RepairRequest, Sample, Upgraded};
pub use fanfare_rpc::topics::{ListedShards, TopicInfo, TopicList, TopicRow};
pub use fanfare_rpc::trace::{ClusterTrace, TraceCoverage, TraceCursor, TraceEntry, TraceQuery};
pub use hooks::*;
pub use quotas::*;
pub use revocations::*;
pub use tenants::*;

/// The number of topics in one page of a list.
const PAGE_SIZE: u32 = 1_000;

/// A client for managing topics, rules, nodes and credentials. Each request goes to the first node
/// that responds.
pub struct Admin {
    pub(crate) machine: Machine,
    /// Whether to use TLS. Nodes advertise only their addresses, so this follows the configured
    /// endpoints.
    secure: bool,
    failover: Failover,
    /// The client for all calls to a particular node, if the cluster is one node behind a proxy.
    only_node: Option<PublicClient>,
    startup_timeout: Duration,
    on_wait: WaitCallback,
    /// Nodes that did not respond to their last request. They get a shorter timeout.
    pub(crate) unresponsive: Mutex<BTreeSet<NodeId>>,
}

/// Turns an older node's response to an unknown call into the refusal `unsupported`. It would
/// otherwise look like a lost response, which callers retry.
pub(crate) fn explain_older_node(error: AdminError) -> AdminError {
    match &error {
        AdminError::NoAnswer(why) if why.starts_with(UNIMPLEMENTED) => {
            AdminError::Refused(ServerError::too_old().into())
        }
        AdminError::NoAnswer(_) | AdminError::Refused(_) | AdminError::Unreachable(_) => error,
    }
}

/// Fails at a node of a release before feature level 11, which would ignore the newer fields of a request
/// and report success. A newer node checks the level itself.
async fn reject_older_node(client: &PublicClient) -> Result<(), CallError> {
    match client.feature_level().await {
        // A refusal also shows that the node has this call.
        Ok(_) | Err(CallError::Refused(_) | CallError::Other(_)) => Ok(()),
        Err(error @ (CallError::NotSent(_) | CallError::NoAnswer(_))) => Err(error),
    }
}

/// A callback that runs before each wait for nodes that are starting.
type WaitCallback = Box<dyn Fn(&ServerError) + Send + Sync>;

impl Admin {
    /// Creates an admin client for the gRPC addresses in `endpoints`.
    pub fn new(machine: Machine, endpoints: &Endpoints) -> Self {
        let addresses = endpoints.grpc.iter();
        let clients = addresses.filter_map(|address| machine.grpc(&address.dial_grpc()));
        Self {
            secure: endpoints.grpc.iter().any(Address::is_secure),
            failover: Failover::new(clients.collect()),
            only_node: None,
            machine,
            startup_timeout: Duration::ZERO,
            on_wait: Box::new(|_| {}),
            unresponsive: Mutex::default(),
        }
    }

    /// Makes requests retry for up to `startup_timeout` while nodes respond with `not_ready` and a
    /// retry delay, as they do during startup. `on_wait` receives the error before each wait. These
    /// retries never apply a change twice.
    #[must_use]
    pub fn wait_for_startup(
        self,
        startup_timeout: Duration,
        on_wait: impl Fn(&ServerError) + Send + Sync + 'static,
    ) -> Self {
        Self {
            startup_timeout,
            on_wait: Box::new(on_wait),
            ..self
        }
    }

    pub(crate) async fn call_with_retries<T>(
        &self,
        call: impl AsyncFn(PublicClient) -> Result<T, CallError>,
    ) -> Result<T, AdminError> {
        let clock = &self.machine.clock;
        let end = clock.now().saturating_add(self.startup_timeout);
        loop {
            let authorization = self.machine.authorization().await;
            let attempt =
                self.failover
                    .call_first_responsive(&**clock, authorization.as_deref(), &call);
            let error = match attempt.await {
                Err(AdminError::Refused(refusal)) => refusal,
                done => return done,
            };
            let is_early = error.is(Code::NotReady);
            let again = clock.now().saturating_add(error.retry_after());
            if !is_early || error.problem.retry_after_ms.is_none() || again >= end {
                return Err(AdminError::Refused(error));
            }
            (self.on_wait)(&error);
            clock.sleep_until(again).await;
        }
    }

    /// Creates a topic.
    pub async fn create(
        &self,
        name: &TopicName,
        rules: &RuleLayer,
    ) -> Result<TopicInfo, AdminError> {
        let made = self.call_with_retries(async |client| client.create(name, rules.clone()).await);
        Ok(made.await?.info)
    }

    /// Returns the description of a topic.
    pub async fn topic(&self, name: &TopicName) -> Result<TopicInfo, AdminError> {
        Ok(self.topic_row(name).await?.info)
    }

    /// Like [`topic`](Self::topic), with all details.
    pub async fn topic_row(&self, name: &TopicName) -> Result<TopicRow, AdminError> {
        self.call_with_retries(async |client| client.topic(name).await)
            .await
    }

    /// Returns a page of topics, sorted by name, and the token of the next page.
    pub async fn topics(
        &self,
        pattern: Option<&TopicPattern>,
        token: &str,
    ) -> Result<(Vec<TopicInfo>, Option<String>), AdminError> {
        let (rows, next) = self.topic_rows(pattern, token).await?;
        Ok((rows.into_iter().map(|row| row.info).collect(), next))
    }

    /// Like [`topics`](Self::topics), with all details.
    pub async fn topic_rows(
        &self,
        pattern: Option<&TopicPattern>,
        token: &str,
    ) -> Result<(Vec<TopicRow>, Option<String>), AdminError> {
        let all = ListedShards::default();
        let list = self.topic_list(pattern, token, &all).await?;
        Ok((list.topics, list.next_page_token))
    }

    /// Like [`topic_rows`](Self::topic_rows), but can leave out shards. Older nodes never do that.
    pub async fn topic_list(
        &self,
        pattern: Option<&TopicPattern>,
        token: &str,
        shards: &ListedShards,
    ) -> Result<TopicList, AdminError> {
        self.call_with_retries(async |client| {
            client
                .list(pattern, PAGE_SIZE, token.to_owned(), shards)
                .await
        })
        .await
    }

    /// Reads a topic's retained items after a position. Returns at most `limit` items (up to
    /// 1,000), and the position from which to continue.
    pub async fn read(
        &self,
        name: &TopicName,
        after: Position,
        limit: u32,
    ) -> Result<(Vec<Received>, Position), AdminError> {
        let request = HistoryRequest {
            topic: name.clone(),
            range: fanfare_rpc::public::HistoryRange::After(after),
            limit,
            min_position: None,
            wait: Duration::ZERO,
        };
        let page = self.call_with_retries(async |client| client.page(request.clone()).await);
        let page = page.await?;
        let items = page.items.into_iter().map(received);
        Ok((items.collect(), page.next))
    }

    /// Deletes a topic. If `epoch` is given, the topic must have that epoch.
    pub async fn delete(&self, name: &TopicName, epoch: Option<Epoch>) -> Result<(), AdminError> {
        self.call_with_retries(async |client| client.delete(name, epoch).await)
            .await
    }

    /// Deletes up to 1,000 messages of a topic, and returns how many were newly deleted. With
    /// `announce`, a `$deleted` message is appended for each of those. Repeating the call is safe.
    pub async fn delete_messages(
        &self,
        topic: &TopicName,
        positions: &[Position],
        announce: bool,
    ) -> Result<u64, AdminError> {
        self.call_with_retries(async |client| {
            client.delete_messages(topic, positions, announce).await
        })
        .await
        .map_err(explain_older_node)
    }

    /// Changes a topic's own rules. With `whole`, `rules` replaces all of them. Otherwise those
    /// that it does not set stay unchanged.
    pub async fn set_rules(
        &self,
        name: &TopicName,
        rules: &RuleLayer,
        whole: bool,
    ) -> Result<TopicRow, AdminError> {
        self.call_with_retries(async |client| client.set_rules(name, rules.clone(), whole).await)
            .await
    }

    /// Returns how a rule change would affect existing topics, without applying it.
    pub async fn weigh_rules(&self, change: &RuleChange) -> Result<RuleImpact, AdminError> {
        Ok(self.preview_rules(change).await?.impact)
    }

    /// Returns the rules of all patterns, from the least to the most specific.
    pub async fn rules(&self) -> Result<Vec<(TopicPattern, RuleLayer)>, AdminError> {
        let patterns = self.patterns().await?.into_iter();
        Ok(patterns.map(|(of, all)| (of, all.rules)).collect())
    }

    /// Like [`rules`](Self::rules), with the settings that only patterns have.
    pub async fn patterns(&self) -> Result<Vec<(TopicPattern, PatternRules)>, AdminError> {
        self.call_with_retries(async |client| client.rules().await)
            .await
    }

    /// Returns the rules of a durable topic for which no pattern sets any.
    pub async fn defaults(&self) -> Result<Rules, AdminError> {
        self.call_with_retries(async |client| client.defaults().await)
            .await
            .map_err(explain_older_node)
    }

    /// Changes those defaults that are set in `rules`, also for existing topics, and returns all of
    /// them. Requires feature level 9.
    pub async fn set_defaults(&self, rules: &RuleLayer) -> Result<Rules, AdminError> {
        self.call_with_retries(async |client| client.set_defaults(rules.clone()).await)
            .await
            .map_err(explain_older_node)
    }

    /// Returns how [`set_defaults`](Self::set_defaults) would affect existing topics.
    pub async fn weigh_defaults(&self, rules: &RuleLayer) -> Result<RuleImpact, AdminError> {
        Ok(self.preview_defaults(rules).await?.impact)
    }

    /// Waits until all shards use the current rules. After a few seconds it fails with `not_ready`,
    /// and names the shards that do not.
    pub async fn await_rules(&self) -> Result<(), AdminError> {
        self.call_with_retries(async |client| client.await_rules().await)
            .await
            .map_err(explain_older_node)
    }

    /// Returns whether topics are created by their first message.
    pub async fn create_policy(&self) -> Result<CreatePolicy, AdminError> {
        self.call_with_retries(async |client| client.create_policy().await)
            .await
            .map_err(explain_older_node)
    }

    /// Sets whether topics are created by their first message.
    pub async fn set_create_policy(&self, policy: CreatePolicy) -> Result<(), AdminError> {
        self.call_with_retries(async |client| client.set_create_policy(policy).await)
            .await
            .map_err(explain_older_node)
    }

    /// Returns what recently happened to a subject on all nodes.
    pub async fn trace(&self, query: &TraceQuery) -> Result<ClusterTrace, AdminError> {
        self.call_with_retries(async |client| client.trace(query).await)
            .await
            .map_err(explain_older_node)
    }

    /// Removes a subject's trace, and empties the nodes' caches of messages. Returns the names of the
    /// nodes that may still have either.
    pub async fn erase_trace(&self, subject: &str) -> Result<Vec<String>, AdminError> {
        let call = self.call_with_retries(async |client| client.erase_trace(subject.into()).await);
        call.await.map_err(explain_older_node)
    }

    /// Makes this cluster the owner of the outbox tables. Without `from_any_owner`, it displaces only
    /// a cluster of the same name.
    pub async fn claim_outbox(&self, from_any_owner: bool) -> Result<(), AdminError> {
        self.call_with_retries(async |client| client.claim_outbox(from_any_owner).await)
            .await
            .map_err(explain_older_node)
    }

    /// Returns the status of the PostgreSQL outbox.
    pub async fn outbox_status(&self) -> Result<OutboxStatus, AdminError> {
        self.call_with_retries(async |client| client.outbox_status().await)
            .await
            .map_err(explain_older_node)
    }

    /// Returns one node's view of the cluster.
    pub async fn overview(&self) -> Result<Overview, AdminError> {
        self.call_with_retries(async |client| client.overview().await)
            .await
    }

    /// Streams one node's view of the cluster, now and after each change, until that node stops.
    pub async fn watch(&self) -> Result<Overviews, AdminError> {
        self.call_with_retries(async |client| client.watch_overview().await)
            .await
    }

    /// Raises the feature level by one step.
    pub async fn upgrade(&self) -> Result<Upgraded, AdminError> {
        self.call_with_retries(async |client| client.upgrade().await)
            .await
    }

    /// Ends the hold of a restored cluster, if there is one. Returns the names of the nodes that may
    /// not know yet. It fails while a shard is missing.
    pub async fn resume(&self) -> Result<Vec<String>, AdminError> {
        self.call_with_retries(async |client| client.resume().await)
            .await
            .map_err(explain_older_node)
    }

    /// Reports what is left of a group that has lost its majority, and restarts the group if the
    /// request accepts the loss. `at` is the gRPC address of the node to ask; by default any node
    /// is used.
    pub async fn repair(
        &self,
        wanted: &RepairRequest,
        at: Option<&str>,
    ) -> Result<Repair, AdminError> {
        let call = async |client: PublicClient| client.repair(wanted.clone()).await;
        match at {
            Some(address) => self.call_node("the node's", address, call).await,
            None => self.call_with_retries(call).await,
        }
    }

    /// Records a change of the cluster's nodes. The view shows its progress.
    pub async fn change(&self, change: &ClusterChange) -> Result<Option<Changed>, AdminError> {
        self.call_with_retries(async |client| client.change(change.clone()).await)
            .await
    }

    /// Asks a shard's leader to transfer leadership to `node`, given by name or id. The view shows
    /// whether it has, and the request may have to be repeated until then.
    pub async fn transfer(&self, shard: ShardId, node: &str) -> Result<(), AdminError> {
        let view = self.overview().await?;
        let at = usize::try_from(shard.0).ok();
        let leader = at.and_then(|at| view.shards.get(at)?.leader);
        let address = view.nodes.iter().find(|node| Some(node.id) == leader);
        let node = node.to_owned();
        let change = ClusterChange::Transfer { shard, node };
        let Some(address) = address.map(|node| node.addresses.grpc.clone()) else {
            return self.change(&change).await.map(drop);
        };
        let call = async |client: PublicClient| client.change(change.clone()).await;
        let result = self.call_node("the leader's", &address, call).await;
        result.map(drop)
    }

    /// Creates an API key that is valid on every node. This response is the only place where its
    /// secret appears.
    pub async fn create_key(&self, wanted: &NewKey) -> Result<MadeKey, AdminError> {
        self.call_with_retries(async |client| {
            if !wanted.author.is_empty() {
                reject_older_node(&client).await?;
            }
            client.create_key(wanted.clone()).await
        })
        .await
        .map_err(explain_older_node)
    }

    /// Returns all API keys, sorted by name, without their secrets.
    pub async fn keys(&self) -> Result<Vec<KeyRow>, AdminError> {
        self.call_with_retries(async |client| client.keys().await)
            .await
    }

    /// Revokes an API key. Connections that use it are closed within seconds.
    pub async fn revoke_key(&self, name: &str) -> Result<(), AdminError> {
        self.call_with_retries(async |client| client.revoke_key(name.to_owned()).await)
            .await
    }

    /// Returns the current state of topics, omitting those that do not exist.
    pub async fn sample(&self, topics: &[TopicName]) -> Result<Vec<Sample>, AdminError> {
        self.call_with_retries(async |client| client.sample(topics).await)
            .await
    }
}

#[cfg(test)]
mod tests;
