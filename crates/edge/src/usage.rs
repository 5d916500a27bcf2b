//! Asks the leaders of all shards what tenants use.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::ShardId;
use fanfare_core::measurement::{Measured, Measurement, Scope};
use fanfare_core::receipt::Refusal;
use fanfare_host::within;
use fanfare_rpc::peer::Peer;
use futures_util::future::join_all;
use parking_lot::Mutex;

use crate::Edge;
use crate::directory::no_shards;
use crate::leader_call::{at_leader, no_leader};
use crate::state::EdgeState;

/// How long a page may take. What has not been read by then is partial, or left to the next page.
const TIMEOUT: Duration = Duration::from_secs(5);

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
}

async fn read_shard(
    state: &EdgeState,
    shard: ShardId,
    measurement: &Mutex<Measurement>,
) -> Result<(), Refusal> {
    loop {
        let Some(request) = measurement.lock().next_request(shard) else {
            return Ok(());
        };
        let ask = |peer: Arc<dyn Peer>| peer.usage(shard, request.clone());
        let step = at_leader(state, shard, ask, no_leader).await;
        let step = step.inspect_err(|_| measurement.lock().on_failure(shard))?;
        measurement.lock().on_step(shard, step);
    }
}
