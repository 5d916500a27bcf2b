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
