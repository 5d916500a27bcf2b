//! Queries all nodes concurrently for what only each node knows: its sessions and counters. A node
//! that does not respond gets an error entry, and does not affect the others.

use std::time::Duration;

use fanfare_rpc::client::PublicClient;
use fanfare_rpc::keys::CredentialUsage;
use fanfare_rpc::received::{CallError, Overview};
use fanfare_rpc::roster::{
    ClientOrder, ClientsPage, DisconnectRequest, NodeCounts, SessionInfo, SessionsPage,
    SessionsRequest, SimpleSessionsRequest, Target,
};
use fanfare_types::code::Code;
use fanfare_types::node::NodeState;
use fanfare_types::receipt::Refusal;
use futures_util::future::join_all;

use crate::admin::{Admin, explain_older_node};
use crate::failover::wait_until_unresponsive;
use crate::machine::Machine;
use crate::server_error::{AdminError, admin_error};

/// The timeout for one node.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// The ping timeouts for most requests. They are long because these requests often investigate a
/// busy node.
const DEFAULT_PINGS: PingTimeouts = PingTimeouts {
    reachable: Duration::from_secs(2),
    unreachable: Duration::from_millis(700),
};
/// The ping timeouts for counters, which are requested repeatedly.
const COUNTER_PINGS: PingTimeouts = PingTimeouts {
    reachable: Duration::from_millis(700),
    unreachable: Duration::from_millis(100),
};

/// How long a node may take to respond to a ping, depending on whether the other nodes reach it.
#[derive(Clone, Copy)]
struct PingTimeouts {
    reachable: Duration,
    unreachable: Duration,
}

/// A set of nodes to query, returned by [`Admin::everywhere`].
pub struct Everywhere {
    machine: Machine,
    nodes: Vec<Node>,
}

struct Node {
    name: String,
    client: Option<PublicClient>,
    /// The other nodes reach it.
    alive: bool,
}

/// The name of a node, and its response.
pub type NodeResult<T> = (String, Result<T, AdminError>);

impl Admin {
    /// Selects all nodes in `overview` that have not been removed, except edge nodes that have
    /// died. `only` narrows that to one node, by name or id.
    pub async fn everywhere(&self, overview: &Overview, only: Option<&str>) -> Everywhere {
        let mut nodes = Vec::new();
        for node in &overview.nodes {
            let name = match node.name.as_str() {
                "" => node.id.to_string(),
                name => name.to_owned(),
            };
            let wanted = match only {
                Some(only) => only == name || only == node.id.to_string(),
                None => node.alive || !node.is_edge(),
            };
            if wanted && node.state != Some(NodeState::Gone) {
                let client = self.client_of_node(node).await;
                let alive = node.alive && !self.is_unresponsive(node.id);
                nodes.push(Node {
                    name,
                    client,
                    alive,
                });
            }
        }
        Everywhere {
            machine: self.machine.clone(),
            nodes,
        }
    }
}

impl Everywhere {
    /// Returns the names of the nodes, in the order of the view.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(|node| node.name.as_str())
    }

    /// Returns the counters of every node.
    pub async fn counts(&self) -> Vec<NodeResult<NodeCounts>> {
        self.call_all(COUNTER_PINGS, async |client| client.counts().await)
            .await
    }

    /// Returns a page of one node's sessions. The page is empty if the node is not in this set.
    pub async fn sessions(
        &self,
        node: &str,
        wanted: &SimpleSessionsRequest,
    ) -> Result<SessionsPage, AdminError> {
        let page = self.session_infos(node, &wanted.clone().into()).await?;
        Ok(SessionsPage {
            sessions: page.sessions.into_iter().map(|info| info.row).collect(),
            next: page.next,
        })
    }

    /// Like [`sessions`](Self::sessions), with all details.
    pub async fn session_infos(
        &self,
        node: &str,
        query: &SessionsRequest,
    ) -> Result<SessionsPage<SessionInfo>, AdminError> {
        match self.nodes.iter().find(|one| one.name == node) {
            Some(one) => {
                let call = async |client: PublicClient| client.sessions(query.clone()).await;
                self.call_node(one, DEFAULT_PINGS, &call).await
            }
            None => Ok(SessionsPage::default()),
        }
    }

    /// Returns the first `limit` clients of each node, sorted by `order`.
    pub async fn clients(&self, order: ClientOrder, limit: usize) -> Vec<NodeResult<ClientsPage>> {
        self.call_all(DEFAULT_PINGS, async |client| {
            client.clients(order, limit).await
        })
        .await
    }

    /// Returns when each API key and signing key was last used on each node.
    pub async fn credential_usage(&self) -> Vec<NodeResult<CredentialUsage>> {
        let call = async |client: PublicClient| client.credential_usage().await;
        let results = self.call_all(DEFAULT_PINGS, call).await.into_iter();
        let explained = results.map(|(node, result)| (node, result.map_err(explain_older_node)));
        explained.collect()
    }

    /// Disconnects the matching sessions on all nodes, and returns their number for each node.
    pub async fn disconnect(&self, wanted: &DisconnectRequest) -> Vec<NodeResult<u64>> {
        self.end(&wanted.clone().into()).await
    }

    /// Like [`disconnect`](Self::disconnect), with more ways to select sessions.
    pub async fn end(&self, target: &Target) -> Vec<NodeResult<u64>> {
        if has_empty_filter(target) {
            let why = "an empty subject or program would match everybody";
            let refusal = Refusal::new(Code::InvalidArgument, why);
            let error = admin_error(CallError::Refused(refusal));
            let refused = |one: &Node| (one.name.clone(), Err(error.clone()));
            return self.nodes.iter().map(refused).collect();
        }
        self.call_all(DEFAULT_PINGS, async |client| {
            client.disconnect(target.clone()).await
        })
        .await
    }

    async fn call_all<T>(
        &self,
        pings: PingTimeouts,
        call: impl AsyncFn(PublicClient) -> Result<T, CallError>,
    ) -> Vec<NodeResult<T>> {
        let call = &call;
        let calls = self.nodes.iter().map(async |one| {
            let response = self.call_node(one, pings, call).await;
            (one.name.clone(), response)
        });
        join_all(calls).await
    }

    async fn call_node<T>(
        &self,
        node: &Node,
        pings: PingTimeouts,
        call: &impl AsyncFn(PublicClient) -> Result<T, CallError>,
    ) -> Result<T, AdminError> {
        let Some(client) = &node.client else {
            let why = "its gRPC address is not valid".to_owned();
            return Err(AdminError::Unreachable(why));
        };
        let clock = &*self.machine.clock;
        let ping_timeout = match node.alive {
            true => pings.reachable,
            false => pings.unreachable,
        };
        tokio::select! { biased;
            response = Box::pin(call(client.clone())) => response.map_err(admin_error),
            () = wait_until_unresponsive(clock, client, ping_timeout) => {
                Err(AdminError::Unreachable("it does not respond: it may be overloaded or stuck".to_owned()))
            }
            () = clock.sleep(NODE_TIMEOUT) => {
                Err(AdminError::NoAnswer(format!("no answer within {} s", NODE_TIMEOUT.as_secs())))
            }
        }
    }
}

/// Returns whether the target has an empty string, which on the wire means "any".
fn has_empty_filter(target: &Target) -> bool {
    match target {
        Target::All(whom) => {
            let mut texts = whom.subject.iter().chain(&whom.agent);
            texts.any(String::is_empty)
        }
        Target::Session(_) => false,
    }
}

#[cfg(test)]
mod tests;
