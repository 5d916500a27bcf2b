//! Conversions for the requests about a node's sessions and clients, which are validated.

use super::Malformed;
use super::wire::Wire;
use crate::pb::v1 as pb;
use crate::roster::{ClientOrder, SESSIONS_PAGE, SessionFilter, SessionsRequest, Target};

/// The default page size.
const DEFAULT_PAGE: u32 = 100;

impl TryFrom<pb::ListSessionsRequest> for SessionsRequest {
    type Error = Malformed;

    fn try_from(request: pb::ListSessionsRequest) -> Result<Self, Malformed> {
        let pb::ListSessionsRequest {
            page_size,
            page_token,
            subject,
            topic,
            address,
            agent,
        } = request;
        let limit = match page_size {
            0 => DEFAULT_PAGE,
            size if size <= SESSIONS_PAGE => size,
            _ => {
                let why = format!("must be at most {SESSIONS_PAGE}");
                return Err(Malformed::new("page_size", why));
            }
        };
        let filter = pb::SessionFilter {
            subject,
            topic,
            address,
            agent,
        };
        Ok(Self {
            after: Wire::from_field(page_token, "page_token")?,
            limit: usize::try_from(limit).unwrap_or(1),
            whom: filter.try_into()?,
        })
    }
}

impl From<SessionsRequest> for pb::ListSessionsRequest {
    fn from(SessionsRequest { after, limit, whom }: SessionsRequest) -> Self {
        let pb::SessionFilter {
            subject,
            topic,
            address,
            agent,
        } = whom.into();
        Self {
            page_size: u32::try_from(limit).unwrap_or(SESSIONS_PAGE),
            page_token: after.to_wire(),
            subject,
            topic,
            address,
            agent,
        }
    }
}

impl TryFrom<pb::DisconnectRequest> for Target {
    type Error = Malformed;

    fn try_from(pb::DisconnectRequest { whom }: pb::DisconnectRequest) -> Result<Self, Malformed> {
        use pb::disconnect_request::Whom as Raw;
        let no_target = || {
            Malformed::new(
                "whom",
                "needs a session, or a filter that selects the sessions to end",
            )
        };
        let all = match whom {
            Some(Raw::Session(session)) if !session.is_empty() => {
                return Ok(Self::Session(session));
            }
            Some(Raw::Session(_)) | None => return Err(no_target()),
            Some(Raw::Subject(subject)) => SessionFilter {
                subject: Wire::from_wire(subject)?,
                ..SessionFilter::default()
            },
            Some(Raw::All(filter)) => filter.try_into()?,
        };
        match all == SessionFilter::default() {
            true => Err(no_target()),
            false => Ok(Self::All(all)),
        }
    }
}

impl From<Target> for pb::DisconnectRequest {
    fn from(target: Target) -> Self {
        use pb::disconnect_request::Whom as Raw;
        let whom = match target {
            Target::Session(session) => Raw::Session(session),
            Target::All(whom) => match pb::SessionFilter::from(whom) {
                // Use the form that older nodes understand.
                pb::SessionFilter {
                    subject,
                    topic,
                    address,
                    agent,
                } if topic.is_empty() && address.is_empty() && agent.is_empty() => {
                    Raw::Subject(subject)
                }
                filter => Raw::All(filter),
            },
        };
        Self { whom: Some(whom) }
    }
}

/// Decodes the requested order and limit.
pub(crate) fn clients_request_from_pb(
    pb::ListClientsRequest { limit, order }: pb::ListClientsRequest,
) -> Result<(ClientOrder, usize), Malformed> {
    let order = match pb::ClientOrder::try_from(order) {
        Ok(pb::ClientOrder::Unspecified | pb::ClientOrder::Published) => ClientOrder::Published,
        Ok(pb::ClientOrder::Bytes) => ClientOrder::Bytes,
        Ok(pb::ClientOrder::Sessions) => ClientOrder::Sessions,
        Err(_) => return Err(Malformed::new("order", "unknown")),
    };
    let limit = match limit {
        0 => DEFAULT_PAGE,
        1..=1_000 => limit,
        _ => return Err(Malformed::new("limit", "must be at most 1000")),
    };
    Ok((order, usize::try_from(limit).unwrap_or(1)))
}

pub(crate) fn clients_request_to_pb(order: ClientOrder, limit: usize) -> pb::ListClientsRequest {
    let order = match order {
        ClientOrder::Published => pb::ClientOrder::Published,
        ClientOrder::Bytes => pb::ClientOrder::Bytes,
        ClientOrder::Sessions => pb::ClientOrder::Sessions,
    };
    pb::ListClientsRequest {
        limit: u32::try_from(limit).unwrap_or(u32::MAX),
        order: order.into(),
    }
}

#[cfg(test)]
mod tests;
