//! Asks the leaders of all shards what tenants use.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::ShardId;
use fanfare_core::leader::accounting::{Amount, Finding, Order};
use fanfare_core::measurement::{Measured, Measurement, Scope};
use fanfare_core::quota::TenantPattern;
use fanfare_core::receipt::Refusal;
use fanfare_core::usage::{Usage, UsageRequest, UsageStep};
use fanfare_host::within;
use fanfare_rpc::peer::Peer;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;

use crate::Edge;
use crate::directory::no_shards;
use crate::leader_call::{at_leader, no_leader};
use crate::state::EdgeState;

/// How long a page may take. What has not been read by then is partial, or left to the next page.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a step waits for the presumed leader, before the replicas are asked which one leads.
const PRESUMED_LEADER_TIMEOUT: Duration = Duration::from_secs(1);

impl Edge {
    /// Measures a page of tenants. It checks no permissions, and fails only if no shard responds.
    pub async fn measure_usage(&self, scope: Scope) -> Result<Measured, Refusal> {
        let state = self.state();
        let shards = state.directory.shards();
        if shards.is_empty() {
            return Err(no_shards());
        }
        let measurement = Mutex::new(Measurement::new(scope, &shards));
        let read = |shard: ShardId| read_shard(state, shard, &measurement);
        let reads = join_all(shards.into_iter().map(read));
        let results = within(&*state.deps.clock, TIMEOUT, reads).await;
        let refusal = results.into_iter().flatten().find_map(Result::err);
        let measured = measurement.lock().finish();
        measured.ok_or_else(|| refusal.unwrap_or_else(no_leader))
    }

    /// Measures one tenant for its quota, for as long as the shards make progress.
    pub fn measure_tenant<'a>(&'a self, order: &'a Order) -> BoxFuture<'a, Finding> {
        Box::pin(async move {
            let (state, mut finding) = (self.state(), Finding::default());
            let Ok(pattern) = format!("{}.>", order.tenant).parse::<TenantPattern>() else {
                return finding;
            };
            let (all, tenant) = (state.directory.shards(), &pattern);
            let responsive = sum(state, tenant, order.exact, all, &mut finding).await;
            if !order.exact && order.needs_exact(finding.used.bytes) {
                sum(state, tenant, true, responsive, &mut finding).await;
            }
            finding
        })
    }
}

/// Replaces the usage in `finding` with that of these shards. Returns those that have responded.
async fn sum(
    state: &EdgeState,
    tenant: &TenantPattern,
    exact: bool,
    shards: Vec<ShardId>,
    finding: &mut Finding,
) -> Vec<ShardId> {
    let scope = Scope {
        pattern: tenant.clone(),
        after: None,
        limit: 1,
        exact,
    };
    let measurement = Mutex::new(Measurement::new(scope, &shards));
    let read = |shard: ShardId| read_shard(state, shard, &measurement);
    let results = join_all(shards.clone().into_iter().map(read)).await;
    let mut responsive = Vec::new();
    for (shard, steps) in shards.into_iter().zip(results) {
        finding.is_partial |= steps.is_err();
        responsive.extend(steps.is_ok().then_some(shard));
        finding.steps += steps.unwrap_or(1);
    }
    let measured = measurement.into_inner().finish();
    let row = measured.and_then(|mut measured| measured.tenants.pop());
    let Usage { bytes, topics, .. } = row.map(|row| row.usage).unwrap_or_default();
    finding.used = Amount { bytes, topics };
    finding.counted += topics;
    responsive
}

/// Reads what the measurement needs of one shard, and returns the number of steps.
async fn read_shard(
    state: &EdgeState,
    shard: ShardId,
    measurement: &Mutex<Measurement>,
) -> Result<u64, Refusal> {
    let mut steps = 0;
    loop {
        let Some(request) = measurement.lock().next_request(shard) else {
            return Ok(steps);
        };
        let step = read_step(state, shard, request).await;
        let step = step.inspect_err(|_| measurement.lock().on_failure(shard))?;
        measurement.lock().on_step(shard, step);
        steps += 1;
    }
}

/// A search for the leader costs more than most steps, and a step can be repeated without harm. So
/// the presumed leader is asked first.
async fn read_step(
    state: &EdgeState,
    shard: ShardId,
    request: UsageRequest,
) -> Result<UsageStep, Refusal> {
    let ask = |peer: Arc<dyn Peer>| peer.usage(shard, request.clone());
    let directory = &state.directory;
    let presumed = directory
        .leader(shard)
        .and_then(|node| directory.peer(node));
    if let Some(peer) = presumed {
        let response = within(&*state.deps.clock, PRESUMED_LEADER_TIMEOUT, ask(peer)).await;
        if let Some(Ok(step)) = response {
            return Ok(step);
        }
    }
    at_leader(state, shard, ask, no_leader).await
}
