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
mod tests {
    use std::time::Duration;

    use fanfare_core::pace::Pace;

    use super::*;
    use crate::convert::testing::round_trip;
    use crate::roster::{ClientRow, ClientsPage, SessionInfo, SessionsPage};
    use crate::testing::session_row;

    #[test]
    fn a_page_of_sessions_round_trips() {
        let mut info = SessionInfo::from(session_row());
        info.address = Some("192.0.2.7".parse().unwrap());
        info.agent = Some("curl/8.5.0".to_owned());
        info.name = Some("shop".to_owned());
        info.joins = vec!["chat.7".parse().unwrap()];
        info.quiet = Some(Duration::from_secs(45));
        let page = SessionsPage {
            sessions: vec![info],
            next: Some(31),
        };
        round_trip::<pb::ListSessionsResponse, _>(page);
    }

    #[test]
    fn a_disconnect_request_must_name_its_target() {
        let shop = SessionFilter {
            address: Some("10.0.0.0/8".parse().unwrap()),
            agent: Some("shop/".to_owned()),
            ..SessionFilter::default()
        };
        let alice = SessionFilter {
            subject: Some("alice".to_owned()),
            ..SessionFilter::default()
        };
        for target in [
            Target::Session("s-2-1f".to_owned()),
            Target::All(alice),
            Target::All(shop),
        ] {
            round_trip::<pb::DisconnectRequest, _>(target);
        }
        use pb::disconnect_request::Whom as Raw;
        let everybody = Some(Raw::All(pb::SessionFilter::default()));
        for whom in [None, everybody, Some(Raw::Subject(String::new()))] {
            assert!(Target::try_from(pb::DisconnectRequest { whom }).is_err());
        }
    }

    #[test]
    fn a_page_is_bounded_and_its_token_is_a_number() {
        let request = |page_size, page_token: &str| {
            SessionsRequest::try_from(pb::ListSessionsRequest {
                page_size,
                page_token: page_token.to_owned(),
                ..Default::default()
            })
        };
        assert_eq!(request(0, "").unwrap().limit, 100);
        assert_eq!(request(500, "9").unwrap().after, Some(9));
        assert!(request(501, "").is_err() && request(1, "x").is_err());
    }

    #[test]
    fn clients_round_trip() {
        let mut row = ClientRow::named(Some("::1".parse().unwrap()), None, Some("a".to_owned()));
        row.sessions = 3;
        row.published = Pace {
            messages: 7,
            bytes: 900,
            over: Duration::from_secs(5),
        };
        let page = ClientsPage::first(vec![ClientRow::default(), row], ClientOrder::Bytes, 1);
        assert_eq!((page.total, page.clients[0].sessions), (2, 3));
        round_trip::<pb::ListClientsResponse, _>(page);
        for order in [
            ClientOrder::Published,
            ClientOrder::Bytes,
            ClientOrder::Sessions,
        ] {
            assert_eq!(
                clients_request_from_pb(clients_request_to_pb(order, 9)).unwrap(),
                (order, 9)
            );
        }
        assert!(clients_request_from_pb(clients_request_to_pb(ClientOrder::Bytes, 1_001)).is_err());
    }
}
