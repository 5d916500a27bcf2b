//! Sends an administrative request to the leader of a shard, following leader changes.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::peer::Peer;
use futures_util::future::BoxFuture;

use crate::state::EdgeState;

/// How long a command tries to find a leader that accepts it.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before searching for a leader again.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Runs `ask` on the shard's leader. `no_response` is the error if a leader that was asked does not
/// respond in time.
pub(crate) async fn at_leader<'a, T>(
    state: &EdgeState,
    shard: ShardId,
    ask: impl Fn(Arc<dyn Peer>) -> BoxFuture<'a, Result<T, ReadError>>,
    no_response: impl Fn() -> Refusal,
) -> Result<T, Refusal> {
    let clock = &state.deps.clock;
    let directory = &state.directory;
    let end = clock.now().saturating_add(LEADER_TIMEOUT);
    // The search comes first, because a former leader that hangs would accept the request and
    // never respond.
    let found = directory.seek(shard).await.and_then(|found| found.leader);
    let mut leader = found.or_else(|| directory.leader(shard));
    let mut first = true;
    while clock.now() < end {
        if let Some(peer) = leader.and_then(|node| directory.peer(node)) {
            let response = tokio::select! {
                biased;
                response = ask(peer) => response,
                () = clock.sleep_until(end) => return Err(no_response()),
            };
            match response {
                Ok(response) => return Ok(response),
                Err(ReadError::Refused(refusal)) => return Err(refusal),
                Err(ReadError::Reroute(redirect)) => {
                    directory.learn(shard, redirect);
                    let other = redirect.leader.filter(|_| first);
                    if other.is_some() && other != leader {
                        leader = other;
                        first = false;
                        continue;
                    }
                }
            }
        }
        first = false;
        clock.sleep(RETRY_DELAY).await;
        leader = directory.seek(shard).await.and_then(|found| found.leader);
    }
    let mut refusal = no_leader();
    refusal.detail = format!("this node finds no leader for shard {shard}");
    Err(refusal)
}

pub(crate) fn no_leader() -> Refusal {
    let why = "this node finds no leader for the shard";
    Refusal::new(Code::NoQuorum, why).retry_after(1_000)
}

/// Returns the refusal for a change that timed out, and may still be committed.
pub(crate) fn outcome_unknown() -> Refusal {
    let why = "the shard's leader did not respond in time: check the topic to see whether this was \
               done";
    Refusal::new(Code::OutcomeUnknown, why).as_publish()
}
