//! Checks whether a cluster is healthy, meaning that every shard would survive the loss of any one
//! node. Operators wait for this before they restart the next node.

use std::time::Duration;

use fanfare_client::{
    Admin, AdminError, Advice, Machine, NodeOverview, Overview, ShardOverview, Survey,
};
use fanfare_core::likeness::UNLIKE;
use fanfare_core::membership::CAUGHT_UP;
use fanfare_core::view::{NodeState, StoreState};

use crate::failure::Failure;
use crate::node::{is_leaving_clients, name_of};
use crate::{output, reach};

/// Interval between checks.
const LOOK: Duration = Duration::from_millis(500);
/// Consecutive checks that must pass, because what nodes report about each other is slightly stale.
const LOOKS: u32 = 2;
/// Replicas per shard, if there are enough nodes.
const REPLICAS: usize = 3;

/// Waits up to `limit` for the cluster to be healthy. Prints what it is waiting for to stderr
/// whenever that changes.
pub async fn wait(machine: &Machine, admin: &Admin, limit: Duration) -> Result<Survey, Failure> {
    let end = machine.clock.now() + limit;
    let mut last = String::new();
    let mut calm = 0;
    loop {
        let why = match admin.survey().await {
            Ok(survey) => match lack(&survey) {
                None => {
                    calm += 1;
                    if calm >= LOOKS {
                        warn_of_two(&survey.overview);
                        return Ok(survey);
                    }
                    machine.clock.sleep(LOOK).await;
                    continue;
                }
                Some(why) => why,
            },
            Err(AdminError::Refused(told))
                if matches!(told.advice(), Advice::GiveUp | Advice::Reauthenticate) =>
            {
                return Err(reach::refused(&told));
            }
            Err(error) => error.to_string(),
        };
        calm = 0;
        if machine.clock.now() >= end {
            return Err(Failure::No(format!("not safe yet after {limit:?}: {why}")));
        }
        if why != last {
            output::note(&format!("waiting: {why}"));
            last = why;
        }
        machine.clock.sleep(LOOK).await;
    }
}

/// Warns that a two-node cluster cannot lose a node, even when it is healthy.
fn warn_of_two(overview: &Overview) {
    if here(overview).count() == 2 {
        output::note("all is well, but a cluster of two needs both nodes: do not stop either");
    }
}

/// Returns the first reason why the cluster is not healthy, if any.
fn lack(survey: &Survey) -> Option<String> {
    let overview = &survey.overview;
    if here(overview).next().is_none() {
        return Some("the cluster has no nodes".to_owned());
    }
    let mut nodes = here(overview);
    nodes
        .find_map(|node| node_lacks(survey, node))
        .or_else(|| metadata_lacks(survey))
        .or_else(|| {
            let wanted = REPLICAS.min(here(overview).count());
            let mut shards = overview.shards.iter().enumerate();
            shards.find_map(|(id, shard)| shard_lacks(overview, id, shard, wanted))
        })
}

fn here(overview: &Overview) -> impl Iterator<Item = &NodeOverview> {
    let nodes = overview.nodes.iter();
    nodes.filter(|node| node.state != Some(NodeState::Gone))
}

fn node_lacks(survey: &Survey, node: &NodeOverview) -> Option<String> {
    let name = name_of(&survey.overview, node.id);
    let view = survey.views.get(&node.id);
    let not_ready = survey.readiness.get(&node.id).and_then(Option::as_ref);
    let why = match node {
        _ if node.store == Some(StoreState::DataLoss) => "has lost its data: replace it".to_owned(),
        _ if node.data_gone => "runs without its data directory".to_owned(),
        _ if node.departing => "is leaving".to_owned(),
        _ if !node.alive => "is down, or the others cannot reach it".to_owned(),
        _ if node.state == Some(NodeState::Draining) => {
            "is draining: restart it to serve clients again".to_owned()
        }
        // With TLS, the cause may be a certificate that lacks this name, so the address is shown.
        _ if view.is_none() => format!("does not answer at {}", node.addresses.grpc),
        _ if is_leaving_clients(survey, node) => {
            "takes no clients until it is restarted".to_owned()
        }
        _ if node.full => "has a full disk".to_owned(),
        _ if view < Some(&survey.overview.version) => {
            "has not received the latest cluster state".to_owned()
        }
        _ => format!("is not ready: {}", not_ready?),
    };
    Some(format!("{name} {why}"))
}

/// Checks the metadata group, which must also survive the loss of any one node.
fn metadata_lacks(survey: &Survey) -> Option<String> {
    // Older releases do not report on the metadata group.
    let metadata = survey.metadata.as_ref()?;
    let wanted = here(&survey.overview)
        .filter(|node| node.meta_voter)
        .count();
    match (metadata.leader, metadata.voters.len()) {
        (None, _) => Some("the metadata has no leader".to_owned()),
        (Some(_), 0) => Some("the replicas of the metadata are changing".to_owned()),
        (Some(_), n) if n < wanted => Some(format!("{n} of {wanted} nodes vote in the metadata")),
        (Some(_), _) => None,
    }
}

fn shard_lacks(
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
        if !here(overview).any(|node| node.id == replica.node) {
            return Some(format!("shard {id} still has a replica on {on}"));
        }
        match replica.behind {
            Some(UNLIKE) => {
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
