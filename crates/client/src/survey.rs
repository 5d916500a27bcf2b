//! Combines the views of all nodes. One node provides the cluster view, and each node adds what
//! only it knows. Nodes that hang are not waited for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fanfare_host::within;
use fanfare_rpc::received::{Fault, Metadata, Overview, ReplicaOverview, ShardOverview, Survey};
use fanfare_types::id::NodeId;
use fanfare_types::node::NodeState;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;

use crate::admin::Admin;
use crate::server_error::{AdminError, admin_error};

/// The timeout for a node that only adds details to the view.
const NODE_TIMEOUT: Duration = Duration::from_millis(700);
/// The timeout for a node that the other nodes do not reach either.
const UNREACHABLE_NODE_TIMEOUT: Duration = Duration::from_millis(100);

impl Admin {
    /// Returns the cluster view with the replication lag, which only leaders know. Details from a
    /// node that does not respond in time stay unknown.
    pub async fn joined(&self) -> Result<Overview, AdminError> {
        Ok(self.survey().await?.overview)
    }

    /// Returns the cluster view with the edge nodes that any storage node is connected to. One
    /// storage node alone may miss some, for example after its restart.
    pub async fn overview_with_edges(&self) -> Result<Overview, AdminError> {
        let mut overview = self.overview().await?;
        let storage = overview
            .nodes
            .iter()
            .filter(|node| node.alive && !node.is_edge());
        let calls = storage.map(async |node| {
            let client = self.client_of_node(node).await?;
            let response = within(&*self.machine.clock, NODE_TIMEOUT, client.survey()).await;
            response?.ok()
        });
        for other in join_all(calls).await.into_iter().flatten() {
            add_edges(&mut overview, &other.overview);
        }
        Ok(overview)
    }

    /// Like [`joined`](Self::joined), and adds each responding node's report on whether it is ready
    /// for clients.
    pub async fn survey(&self) -> Result<Survey, AdminError> {
        let mut survey = self
            .call_with_retries(async |client| client.survey().await)
            .await?;
        let mut queried: BTreeSet<NodeId> = BTreeSet::new();
        let mut views: Vec<(Option<NodeId>, Overview)> = Vec::new();
        loop {
            let news = self.query_nodes(&survey, &mut queried).await;
            if news.is_empty() {
                break;
            }
            for (node, response) in news {
                let response = match response {
                    Ok(response) => response,
                    // This node has already reported, so it is reachable at another address.
                    Err(_) if survey.readiness.contains_key(&node) => continue,
                    Err(why) => {
                        survey
                            .remarks
                            .extend(unreachable_remark(&survey.overview, node, why));
                        continue;
                    }
                };
                add_conditions(&mut survey, node, &response);
                survey.readiness.extend(response.readiness);
                survey.remarks.extend(response.remarks);
                survey.storage.extend(response.storage);
                survey.views.insert(node, response.overview.version);
                // An edge node knows nothing about the cluster that the storage nodes do not.
                if node.is_edge() {
                    continue;
                }
                // A node that is starting or partitioned has an old view, or knows no leader.
                let informed = |metadata: &Option<Metadata>| {
                    metadata.as_ref().is_some_and(|m| m.leader.is_some())
                };
                let news = (response.overview.version, informed(&response.metadata));
                if news > (survey.overview.version, informed(&survey.metadata)) {
                    let before = std::mem::replace(&mut survey.overview, response.overview.clone());
                    add_edges(&mut survey.overview, &before);
                    views.push((None, before));
                    survey.hold = response.hold;
                    survey.metadata = response.metadata;
                    survey.zones = response.zones;
                }
                add_edges(&mut survey.overview, &response.overview);
                views.push((Some(node), response.overview));
            }
        }
        survey.overview = join(survey.overview, &views);
        for node in &mut survey.overview.nodes {
            let rows = views.iter().flat_map(|(_, view)| &view.nodes);
            let mut same = rows.filter(|row| row.id == node.id && !row.version.is_empty());
            if let (true, Some(row)) = (node.version.is_empty(), same.next()) {
                node.version.clone_from(&row.version);
            }
        }
        Ok(survey)
    }

    /// Queries the nodes that have not been queried yet.
    async fn query_nodes(
        &self,
        Survey {
            overview, faults, ..
        }: &Survey,
        queried: &mut BTreeSet<NodeId>,
    ) -> Vec<(NodeId, Result<Survey, AdminError>)> {
        let clock = &self.machine.clock;
        let nodes = overview.nodes.iter();
        let here = nodes.filter(|node| node.state != Some(NodeState::Gone));
        let mut calls = FuturesUnordered::new();
        let (mut wanted, mut expected) = (Vec::new(), BTreeSet::new());
        // Another process may have the address of an edge node that has died.
        let here = here.filter(|node| node.alive || !node.is_edge());
        for node in here.filter(|node| queried.insert(node.id)) {
            wanted.push(node.id);
            let has_fault = faults.iter().any(|fault| fault.involves(node.id));
            if (node.alive || has_fault) && !self.is_unresponsive(node.id) {
                expected.insert(node.id);
            }
            calls.push(async {
                let response = match self.client_of_node(node).await {
                    Some(client) if node.is_edge() => {
                        client.own_survey().await.map_err(admin_error)
                    }
                    Some(client) => client.survey().await.map_err(admin_error),
                    None => Err(AdminError::Unreachable("that is not an address".to_owned())),
                };
                (node.id, response)
            });
        }
        let mut until = clock.now().saturating_add(NODE_TIMEOUT);
        let mut responses = Vec::new();
        loop {
            if expected.is_empty() {
                until = until.min(clock.now().saturating_add(UNREACHABLE_NODE_TIMEOUT));
            }
            let response = tokio::select! { biased;
                response = calls.next() => response,
                () = clock.sleep_until(until) => None,
            };
            let Some((node, response)) = response else {
                self.record_responses(&wanted, &responses);
                return responses;
            };
            expected.remove(&node);
            responses.push((node, response));
        }
    }

    /// Returns whether a node failed to respond to its last request.
    pub(crate) fn is_unresponsive(&self, node: NodeId) -> bool {
        self.unresponsive.lock().contains(&node)
    }

    fn record_responses(
        &self,
        wanted: &[NodeId],
        responses: &[(NodeId, Result<Survey, AdminError>)],
    ) {
        let mut unresponsive = self.unresponsive.lock();
        unresponsive.extend(wanted);
        for (node, _) in responses.iter().filter(|(_, response)| response.is_ok()) {
            unresponsive.remove(node);
        }
    }
}

/// Returns a remark about a node that the other nodes reach, but whose request from here failed.
fn unreachable_remark(
    overview: &Overview,
    node: NodeId,
    why: AdminError,
) -> Option<(NodeId, Vec<String>)> {
    let known = overview.nodes.iter().find(|known| known.id == node)?;
    let address = &known.addresses.grpc;
    let remark = match why {
        AdminError::Unreachable(why) | AdminError::NoAnswer(why) => {
            format!(
                "no response at {address}: {why}. The other nodes still list it as alive, so it has \
                 just stopped, or cannot be reached from here"
            )
        }
        AdminError::Refused(error) => format!("it refuses this program at {address}: {error}"),
    };
    known.alive.then(|| (node, vec![remark]))
}

/// Adds the faults and conditions that `node` has reported, because no node hears everything if a link
/// is broken. What a node says about itself is the most recent.
fn add_conditions(survey: &mut Survey, node: NodeId, response: &Survey) {
    for fault in &response.faults {
        let is_same = |known: &Fault| {
            (&known.kind, known.node, known.caller) == (&fault.kind, fault.node, fault.caller)
        };
        if !survey.faults.iter().any(is_same) {
            survey.faults.push(fault.clone());
        }
    }
    survey
        .faults
        .sort_by_key(|fault| (fault.node, fault.caller));
    for (id, condition) in &response.conditions {
        if *id == node || !survey.conditions.contains_key(id) {
            survey.conditions.insert(*id, condition.clone());
        }
    }
}

/// Adds the running edge nodes of `other` that `overview` lacks or has as silent. A storage node
/// that has just started, or is cut off, does not know all of them.
fn add_edges(overview: &mut Overview, other: &Overview) {
    let running = overview.nodes.iter().filter(|node| node.alive);
    let known: BTreeSet<NodeId> = running.map(|node| node.id).collect();
    let edges = other
        .nodes
        .iter()
        .filter(|node| node.is_edge() && node.alive);
    for edge in edges.filter(|edge| !known.contains(&edge.id)) {
        let nodes = &mut overview.nodes;
        nodes.retain(|node| node.alive || !node.is_edge() || node.name != edge.name);
        nodes.push(edge.clone());
    }
}

/// Fills in missing details from the other nodes' views. For each shard, the leader's view wins.
fn join(mut base: Overview, views: &[(Option<NodeId>, Overview)]) -> Overview {
    for (at, row) in base.shards.iter_mut().enumerate() {
        let of_leader = |(node, view): &'_ (Option<NodeId>, Overview)| {
            let own = view.shards.get(at)?;
            (node.is_some() && own.leader == *node && own.term >= row.term).then(|| own.clone())
        };
        let own = views.iter().filter_map(of_leader);
        if let Some(own) = own.max_by_key(|own| own.term) {
            (row.leader, row.term) = (own.leader, own.term);
            let known: BTreeMap<_, _> = replicas(&own).map(|r| (r.id, *r)).collect();
            for replica in row.replicas.iter_mut().chain(&mut row.leaving) {
                let Some(own) = known.get(&replica.id) else {
                    continue;
                };
                replica.behind = own.behind.or(replica.behind);
                replica.votes = own.votes.or(replica.votes);
            }
        }
    }
    let rows = views.iter().flat_map(|(_, view)| &view.shards);
    let behind = rows
        .flat_map(replicas)
        .filter_map(|r| Some((r.id, r.behind?)));
    let behind: BTreeMap<_, _> = behind.collect();
    let shards = base.shards.iter_mut();
    for replica in shards.flat_map(|row| row.replicas.iter_mut().chain(&mut row.leaving)) {
        replica.behind = replica.behind.or_else(|| behind.get(&replica.id).copied());
    }
    base
}

fn replicas(row: &ShardOverview) -> impl Iterator<Item = &ReplicaOverview> {
    row.replicas.iter().chain(&row.leaving)
}

#[cfg(test)]
mod tests;
