//! Serves the requests with which readers of a pattern start and catch up.

use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;
use fanfare_core::pattern_link::{MatchRequest, Matches, ShardPlace, needs_upgrade};
use fanfare_core::shard::MatchPlan;

use super::{confirm, confirmed_leader};
use crate::archive::Fault;
use crate::shared::Shared;

/// Returns the head of a shard that this node leads, once a majority has confirmed that.
pub(super) async fn head(shared: &Shared, shard: ShardId) -> Result<ShardPlace, ReadError> {
    let lead = confirmed_leader(&shared.directory, shard).await?.lead;
    let reroute = ReadError::Reroute(lead.redirect());
    let state = lead.replica.read();
    match (state.begun(), state.is_paged()) {
        (false, _) => Err(reroute),
        (true, false) => Err(ReadError::Refused(needs_upgrade())),
        (true, true) => Ok(state.head_place()),
    }
}

/// Searches the local replica. Only the leader can tell whether a place that it has not reached exists.
pub(super) async fn matching(shared: &Shared, request: MatchRequest) -> Result<Matches, ReadError> {
    let reroute = || ReadError::Reroute(shared.directory.redirect(request.shard));
    let local = shared.directory.get(request.shard).ok_or_else(reroute)?;
    let serving = local.leader.filter(|leader| leader.lead.serves());
    let replica = &local.replica;
    let mut plan = replica.read().plan_match(&request);
    if replica.is_quarantined() || !matches!(plan, MatchPlan::Done(_) | MatchPlan::Search(_)) {
        confirm(serving.as_ref().ok_or_else(reroute)?).await?;
        plan = replica.read().plan_match(&request);
    }
    match plan {
        MatchPlan::NeedsUpgrade => Err(ReadError::Refused(needs_upgrade())),
        MatchPlan::Behind => Err(reroute()),
        MatchPlan::ReaderAhead(matches) => {
            shared.deps.metrics.positions_ahead.inc();
            Ok(matches)
        }
        MatchPlan::Done(matches) => Ok(matches),
        MatchPlan::Search(goal) => {
            let page = shared.searches.page(replica, &request, goal).await;
            page.map_err(|fault| match (&fault, &serving) {
                (Fault::Damaged(_), None) => reroute(),
                _ => fault.to_reader(!local.group.is_alone()),
            })
        }
    }
}
