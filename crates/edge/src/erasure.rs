//! Erases a tenant: revokes it, and drives a `core::erasure::ShardErasure` for each shard.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::erasure::{Next, Occupancy, ShardErasure};
use fanfare_core::id::ShardId;
use fanfare_core::level::DELETES_FORGOTTEN;
use fanfare_core::name::TopicPattern;
use fanfare_core::quota::TenantName;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::peer::Peer;
use fanfare_rpc::tenants::{Erasure, TenantErasure, TenantRevocation};
use fanfare_rpc::topics::TopicCommand;
use futures_util::future::{join, join_all, try_join_all};

use crate::audit::Withdrawal;
use crate::leader_call::{at_leader, no_leader};
use crate::state::EdgeState;
use crate::{Edge, Operator};

/// The pause before a walk is repeated, and after an error.
const PAUSE: Duration = Duration::from_millis(250);

/// How far the work on a shard or on the devices has come when the time is up.
#[derive(Default)]
struct Part {
    deleted: u64,
    /// Set once the part is finished.
    rooms: Option<Occupancy>,
    /// The error of the last attempt.
    error: Option<Refusal>,
}

impl Part {
    /// Records an error, and returns true if another attempt may succeed.
    fn on_error(&mut self, why: Refusal) -> bool {
        let may_succeed = is_transient(&why);
        self.error = Some(why);
        may_succeed
    }
}

fn is_transient(why: &Refusal) -> bool {
    why.is_retryable() || why.code == Code::OutcomeUnknown
}

impl Edge {
    /// Revokes a tenant, and deletes its topics and presence events. It works for at most
    /// [`TenantErasure::MAX_TIME`], and is safe to repeat.
    pub async fn erase_tenant(
        &self,
        operator: &Operator,
        request: TenantErasure,
    ) -> Result<Erasure, Refusal> {
        let (state, tenant) = (self.state(), &request.tenant);
        let clock = &state.deps.clock;
        let end = clock.now().saturating_add(TenantErasure::MAX_TIME);
        let mut wanted = TenantRevocation::new(tenant.clone());
        wanted.caller_ms = request.caller_ms;
        let revocation = self
            .revoker()?
            .revoke_tenant(operator.clone(), wanted)
            .await?;

        let shards = state.directory.shards();
        let mut parts = Vec::from_iter(shards.iter().map(|_| Part::default()));
        let mut devices = Part::default();
        let mut walks = Vec::new();
        for (shard, part) in shards.into_iter().zip(&mut parts) {
            walks.push(erase_in_shard(state, shard, tenant, part));
        }
        let removal =
            self.erase_from_devices(operator, tenant, revocation.revoked_ms, &mut devices);
        tokio::select! { biased;
            _ = Box::pin(join(join_all(walks), removal)) => {}
            () = clock.sleep_until(end) => {}
            () = state.deps.stop.cancelled() => {}
        }
        parts.push(devices);

        let erasure = summarize(&parts);
        let act = if erasure.done {
            "tenant erased"
        } else {
            "tenant partly erased"
        };
        let withdrawal = Withdrawal::Tenant {
            tenant: tenant.to_string(),
        };
        let touched = format!("{} topics", erasure.deleted);
        operator.log_withdrawal(act, tenant, &touched, Some(withdrawal), &Ok(()));
        let mut errors = parts.into_iter().filter_map(|part| part.error);
        errors
            .find(|why| !is_transient(why))
            .map_or(Ok(erasure), Err)
    }

    /// Deletes the forgotten topics of a pattern in all shards, if the feature level allows that.
    pub async fn delete_forgotten(&self, pattern: &TopicPattern) -> Result<(), Refusal> {
        let state = self.state();
        if state.deps.view.borrow().level < DELETES_FORGOTTEN {
            return Ok(());
        }
        let command = &TopicCommand::DeleteForgotten {
            pattern: pattern.clone(),
        };
        let calls = state.directory.shards().into_iter().map(|shard| {
            let ask = move |peer: Arc<dyn Peer>| peer.topics(shard, command.clone());
            at_leader(state, shard, ask, no_leader)
        });
        try_join_all(calls).await.map(drop)
    }

    async fn erase_from_devices(
        &self,
        operator: &Operator,
        tenant: &TenantName,
        revoked_ms: u64,
        part: &mut Part,
    ) {
        while let Err(why) = self
            .remove_tenant_from_devices(operator, tenant, revoked_ms)
            .await
        {
            if !part.on_error(why) {
                return;
            }
            self.deps().clock.sleep(PAUSE).await;
        }
        (part.rooms, part.error) = (Some(Occupancy::default()), None);
    }
}

/// Erases a tenant that has just been revoked in one shard.
async fn erase_in_shard(state: &EdgeState, shard: ShardId, tenant: &TenantName, part: &mut Part) {
    let clock = &state.deps.clock;
    let revoked = clock.now();
    let elapsed = || clock.now().saturating_sub(revoked);
    let mut erasure = ShardErasure::new(tenant.clone());
    loop {
        let request = erasure.request(elapsed());
        let ask = |peer: Arc<dyn Peer>| peer.erase(shard, request.clone());
        let next = match at_leader(state, shard, ask, no_leader).await {
            Ok(step) => {
                part.deleted += step.deleted;
                part.error = None;
                erasure.on_step(step, elapsed())
            }
            Err(mut why) => {
                why.detail = format!("shard {shard}: {}", why.detail);
                if !part.on_error(why) {
                    return;
                }
                Next::Pause
            }
        };
        match next {
            Next::Continue => {}
            Next::Pause => clock.sleep(PAUSE).await,
            Next::Finished(rooms) => {
                part.rooms = Some(rooms);
                return;
            }
        }
    }
}

fn summarize(parts: &[Part]) -> Erasure {
    let deleted = parts.iter().map(|part| part.deleted).sum();
    let rooms = || parts.iter().filter_map(|part| part.rooms);
    let error = parts.iter().find_map(|part| part.error.as_ref());
    let (done, detail) = if let Some(why) = error {
        (false, Some(why.detail.as_str()))
    } else if rooms().count() < parts.len() {
        (false, Some("there was not enough time"))
    } else if rooms().any(|room| room.has_departures) {
        let why =
            "members are still leaving its rooms, which takes up to the `stay` of their polls";
        (false, Some(why))
    } else if rooms().any(|room| room.is_occupied) {
        let why = "a room may still have members with a wider grant, an API key or a new token";
        (true, Some(why))
    } else {
        (true, None)
    };
    Erasure::new(deleted, done, detail.map(str::to_owned))
}
