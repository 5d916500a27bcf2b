//! Checks whether a cluster is healthy, meaning that every shard would survive the loss of any one
//! node. Operators wait for this before they restart the next node. Edge nodes count only
//! through their links.

use std::time::Duration;

use fanfare_client::{Admin, AdminError, Machine, NodeOverview, Overview, ShardOverview, Survey};
use fanfare_core::checksums::DIVERGED_LAG;
use fanfare_core::membership::CAUGHT_UP;
use fanfare_core::view::{NodeState, StoreState};

use crate::failure::Failure;
use crate::node::{name_of, reports_draining, storage_nodes};
use crate::{connection, output};

/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Consecutive checks that must pass, because what nodes report about each other is slightly stale.
const REQUIRED_CHECKS: u32 = 2;
/// Replicas per shard, if there are enough nodes.
const REPLICAS: usize = 3;
/// Enough faults to show the pattern of a closed port, in one line.
const MAX_NAMED_FAULTS: usize = 4;

/// Waits up to `limit` for the cluster to be healthy. Prints what it is waiting for to stderr
/// whenever that changes.
pub async fn wait(machine: &Machine, admin: &Admin, limit: Duration) -> Result<Survey, Failure> {
    let end = machine.clock.now() + limit;
    let mut last = String::new();
    let mut healthy_checks = 0;
    loop {
        let why = match admin.survey().await {
            Ok(survey) => match first_problem(&survey) {
                None => {
                    healthy_checks += 1;
                    if healthy_checks >= REQUIRED_CHECKS {
                        warn_if_two_nodes(&survey.overview);
                        return Ok(survey);
                    }
                    machine.clock.sleep(CHECK_INTERVAL).await;
                    continue;
                }
                Some(why) => why,
            },
            Err(AdminError::Refused(error)) if connection::is_final(error.advice()) => {
                return Err(connection::refused(&error));
            }
            Err(error) => error.to_string(),
        };
        healthy_checks = 0;
        if machine.clock.now() >= end {
            return Err(Failure::Unsuccessful(format!(
                "not safe yet after {limit:?}: {why}"
            )));
        }
        if why != last {
            output::note(&format!("waiting: {why}"));
            last = why;
        }
        machine.clock.sleep(CHECK_INTERVAL).await;
    }
}

/// Warns that a two-node cluster cannot lose a node, even when it is healthy.
fn warn_if_two_nodes(overview: &Overview) {
    if storage_nodes(overview).count() == 2 {
        output::note(
            "all nodes are healthy, but a cluster of two needs both nodes: do not stop either",
        );
    }
}

/// Returns the first reason why the cluster is not healthy, if any.
pub fn first_problem(survey: &Survey) -> Option<String> {
    let overview = &survey.overview;
    if storage_nodes(overview).next().is_none() {
        return Some("the cluster has no nodes".to_owned());
    }
    if !survey.faults.is_empty() {
        let faults = survey.faults.iter().map(|fault| fault.detail.as_str());
        return Some(faults.take(MAX_NAMED_FAULTS).collect::<Vec<_>>().join("; "));
    }
    let mut nodes = storage_nodes(overview);
    nodes
        .find_map(|node| node_problem(survey, node))
        .or_else(|| metadata_problem(survey))
        .or_else(|| {
            let wanted = REPLICAS.min(storage_nodes(overview).count());
            let mut shards = overview.shards.iter().enumerate();
            shards.find_map(|(id, shard)| shard_problem(overview, id, shard, wanted))
        })
        .or_else(|| damage_problem(survey))
}

/// Checks for damage that is not healed yet, because the next node to stop may have the only sound
/// copy. A single node has nothing to wait for.
fn damage_problem(survey: &Survey) -> Option<String> {
    storage_nodes(&survey.overview).nth(1)?;
    survey.storage.iter().find_map(|(node, storage)| {
        let (shard, detail) = storage.damage.first()?;
        let on = name_of(&survey.overview, *node);
        Some(format!("shard {shard} on {on} is damaged: {detail}"))
    })
}

fn node_problem(survey: &Survey, node: &NodeOverview) -> Option<String> {
    let name = name_of(&survey.overview, node.id);
    let view = survey.views.get(&node.id);
    let not_ready = survey.readiness.get(&node.id).and_then(Option::as_ref);
    let backlog = survey.conditions.get(&node.id).and_then(|its| its.backlog);
    let why = match node {
        _ if node.store == Some(StoreState::DataLoss) => "has lost its data: replace it".to_owned(),
        _ if node.data_gone => "runs without its data directory".to_owned(),
        _ if node.departing => "is leaving".to_owned(),
        _ if !node.alive => "is down, or the others cannot reach it".to_owned(),
        _ if node.state == Some(NodeState::Draining) => {
            "is draining: restart it to serve clients again".to_owned()
        }
        // With TLS, the cause may be a certificate that lacks this name, so the address is shown.
        _ if view.is_none() => format!("does not respond at {}", node.addresses.grpc),
        _ if reports_draining(survey, node) => "takes no clients until it is restarted".to_owned(),
        _ if node.full => "has a full disk".to_owned(),
        _ if view < Some(&survey.overview.version) => {
            "has not received the latest cluster state".to_owned()
        }
        _ => match backlog {
            Some(backlog) => format!("is catching up: {backlog}"),
            None => format!("is not ready: {}", not_ready?),
        },
    };
    Some(format!("{name} {why}"))
}

/// Checks the metadata group, which must also survive the loss of any one node.
fn metadata_problem(survey: &Survey) -> Option<String> {
    // Older releases do not report on the metadata group.
    let metadata = survey.metadata.as_ref()?;
    let wanted = storage_nodes(&survey.overview)
        .filter(|node| node.meta_voter)
        .count();
    match (metadata.leader, metadata.voters.len()) {
        (None, _) => Some("the metadata has no leader".to_owned()),
        (Some(_), 0) => Some("the replicas of the metadata are changing".to_owned()),
        (Some(_), n) if n < wanted => Some(format!("{n} of {wanted} nodes vote in the metadata")),
        (Some(_), _) => None,
    }
}

fn shard_problem(
    overview: &Overview,
    id: usize,
    shard: &ShardOverview,
    wanted: usize,
) -> Option<String> {
    let name = |node| name_of(overview, node);
    let Some(leader) = shard.leader else {
        return Some(format!("shard {id} has no leader"));
    };
    let has = shard.replicas.len();
    if has != wanted {
        return Some(format!("shard {id} has {has} of {wanted} replicas"));
    }
    if let Some(replica) = shard.leaving.first() {
        let on = name(replica.node);
        return Some(format!("shard {id} is still moving away from {on}"));
    }
    for replica in &shard.replicas {
        let on = name(replica.node);
        if !storage_nodes(overview).any(|node| node.id == replica.node) {
            return Some(format!("shard {id} still has a replica on {on}"));
        }
        match replica.behind {
            Some(DIVERGED_LAG) => {
                return Some(format!(
                    "shard {id} on {on} differs from the other replicas"
                ));
            }
            Some(behind) if behind > CAUGHT_UP => {
                return Some(format!("shard {id} on {on} is {behind} entries behind"));
            }
            None if replica.node != leader => {
                return Some(format!("shard {id} on {on} does not report"));
            }
            Some(_) | None => {}
        }
        if replica.votes == Some(false) {
            return Some(format!("shard {id} on {on} cannot vote yet"));
        }
    }
    None
}

#[cfg(test)]
mod tests;
