//! Waiting for a topic's leader on behalf of a request, with the exits that every wait needs.

use fanfare_core::grant::Rights;
use fanfare_core::receipt::Refusal;

use crate::sessions::leaving;
use crate::state::EdgeState;

/// What a wait does when the node begins to drain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnDrain {
    /// A short request is served for as long as the node runs.
    Continue,
    /// A session or a long poll is sent to another node.
    Refuse,
}

/// Waits for `work`, unless the credentials expire or are revoked first, or the node stops. Work that is ready at once
/// sets no timer.
pub(crate) async fn guarded<T>(
    state: &EdgeState,
    rights: &Rights,
    on_drain: OnDrain,
    work: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let draining = async {
        let mut draining = state.draining.clone();
        draining.wait_for(Option::is_some).await.is_ok()
    };
    tokio::select! {
        biased;
        done = work => done,
        over = state.access.ended(rights) => Err(over),
        () = state.deps.stop.cancelled() => Err(leaving().retry_after(500)),
        true = draining, if on_drain == OnDrain::Refuse => Err(leaving().retry_after(500)),
    }
}
