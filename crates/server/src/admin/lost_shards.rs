//! Finds the shards that have no copy left, and recreates those that an operator names.
//! `core::lost_shard` makes the decisions, and `loads` then gives each shard its state.

use std::collections::BTreeMap;

use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::lost_shard;
use fanfare_core::receipt::Refusal;
use fanfare_core::repair::Copies;
use fanfare_core::view::{self, Outcome, View};
use fanfare_edge::Operator;
use fanfare_rpc::convert::stored::decode_restore_source;
use fanfare_rpc::snapshots::{LostShards, RecreateRequest};

use super::changes::require_level;
use super::{Admin, checked_wall_ms, propose_error, wait_for_version};

/// When a caller repeats a request whose plan was overtaken, for example by the move of another shard.
const RETRY_MS: u64 = 100;

fn invalid(why: impl std::fmt::Display) -> Refusal {
    Refusal::new(Code::InvalidArgument, why.to_string())
}

/// Sorts the shards without a leader. The survey began at the view `before`, and says nothing about a
/// shard that has changed since.
fn classify(before: &View, view: &View, responses: &BTreeMap<NodeId, Copies>) -> LostShards {
    let mut found = LostShards {
        cluster: view.cluster,
        lost: Vec::new(),
        unavailable: Vec::new(),
        last_snapshot_ms: view.last_snapshot_ms,
    };
    for row in &view.shards {
        let mut copies = responses.values().flat_map(|response| &response.copies);
        // A shard that was just repaired or loaded needs nothing from the operator.
        let is_starting = row.repaired.is_some()
            && row
                .present()
                .all(|replica| responses.contains_key(&replica.node));
        if before.shard(row.id) == Some(row) && lost_shard::is_lost(view, row, responses) {
            found.lost.push(row.id);
        } else if !is_starting && !copies.any(|copy| copy.shard == Some(row.id) && copy.serves) {
            found.unavailable.push(row.id);
        }
    }
    found
}

/// Checks the request's snapshot, and returns the share that each of the requested shards needs.
fn needed_shares(
    view: &View,
    request: &RecreateRequest,
    wall_ms: u64,
) -> Result<BTreeMap<ShardId, u64>, Refusal> {
    let mut shares = Vec::new();
    if !request.snapshot.is_empty() {
        let source = decode_restore_source(&request.snapshot).map_err(invalid)?;
        lost_shard::check_snapshot(view, &source.view, source.snapshot_ms, wall_ms)
            .map_err(invalid)?;
        shares = source.needed_shares();
    }
    let share = |shard: &ShardId| (*shard, shares.get(shard.0 as usize).copied().unwrap_or(0));
    Ok(request.shards.iter().map(share).collect())
}

pub(super) async fn recreate(
    admin: Admin,
    operator: Operator,
    request: RecreateRequest,
) -> Result<LostShards, Refusal> {
    let handle = &admin.storage()?.handle;
    let before = handle.newest_view();
    let responses = handle.survey().await;
    let view = handle.newest_view();
    let found = classify(&before, &view, &responses);
    let starts_empty = request.snapshot.is_empty() && !request.shards.is_empty();
    if view
        .hold
        .as_ref()
        .is_some_and(|hold| hold.snapshot_ms.is_some())
        && !starts_empty
    {
        return Err(invalid(
            "the whole cluster is being restored, which continues through --ops",
        ));
    }
    if request == RecreateRequest::default() {
        return Ok(found);
    }
    let wall_ms = checked_wall_ms(&*admin.handle, &*admin.clock)?;
    let wanted = needed_shares(&view, &request, wall_ms)?;
    if wanted.is_empty() {
        return Ok(found);
    }
    if let Some(&shard) = wanted.keys().find(|shard| !found.lost.contains(shard)) {
        return Err(invalid(lost_shard::Refusal::NotLost { shard }));
    }
    let responsive = responses.into_keys().collect();
    let command = lost_shard::plan(&view, &wanted, &responsive, wall_ms).map_err(invalid)?;
    require_level(&view, &command)?;
    match handle.propose(&command).await.map_err(propose_error)? {
        Outcome::Done { version } | Outcome::Added { version, .. } => {
            wait_for_version(handle.view(), version).await;
        }
        Outcome::Refused(why @ view::Refusal::StalePlan { .. }) => {
            return Err(Refusal::new(Code::NotReady, why.to_string()).retry_after(RETRY_MS));
        }
        Outcome::Refused(why) => return Err(invalid(why)),
    }
    let touched = if request.snapshot.is_empty() {
        "no copy is left, and it starts empty"
    } else {
        "no copy is left, and it is loaded from a snapshot"
    };
    for shard in wanted.keys() {
        let what = format!("shard {shard}");
        operator.log_action("data loss accepted", &what, &touched, &Ok(()));
    }
    Ok(found)
}
