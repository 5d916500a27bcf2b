//! Reads the state of a topic for a client, with the permission and the freshness of a poll.

use std::sync::Arc;

use fanfare_core::grant::Act;
use fanfare_core::level::STATE;
use fanfare_core::name::ValueName;
use fanfare_core::receipt::Refusal;
use fanfare_core::state::StateRequest;

use super::wire::MAX_PAGE_BYTES;
use crate::auth::Principal;
use crate::level::require_level;
use crate::limits::no_memory;
use crate::relay::FetchedState;
use crate::session::registry::Sessions;
use crate::state::OnDrain;

pub(crate) async fn fetch_state(
    sessions: &Sessions,
    principal: &Principal,
    request: StateRequest,
) -> Result<Arc<FetchedState>, Refusal> {
    let result = authorize_and_read(sessions, principal, request).await;
    result.inspect_err(|why| {
        let (subject, client) = (principal.rights.subject.as_ref(), &principal.client);
        sessions.state.trace_subject(subject, client, "poll", why);
    })
}

async fn authorize_and_read(
    sessions: &Sessions,
    principal: &Principal,
    mut request: StateRequest,
) -> Result<Arc<FetchedState>, Refusal> {
    let (edge, rights) = (&sessions.state, &principal.rights);
    edge.access
        .authorize(principal, Act::Read, &request.topic)?;
    require_level(&edge.deps.view.borrow(), STATE, "state can only be read")?;
    // A prefix that is longer than every name selects nothing, however long it is.
    let prefix = request.prefix.chars().take(ValueName::MAX_LEN + 1);
    request.prefix = prefix.collect();
    let reading = sessions.reading().values(request);
    let fetched = edge.guarded(rights, OnDrain::Continue, reading).await?;
    // The values may have arrived after the credentials ended.
    edge.access.check_still_valid(rights)?;
    let values = &fetched.state.values;
    let bytes = || values.iter().map(|one| one.content.cost()).sum::<u64>();
    // A response stays in memory until its client has read it, and can be larger than any page.
    if edge.deps.pressure.is_high() && bytes() > MAX_PAGE_BYTES as u64 {
        return Err(no_memory());
    }
    edge.deps.metrics.delivered.add(values.len() as u64);
    Ok(fetched)
}
