//! What operators see of a session: the client's name, and its joins.

use fanfare_rpc::public::{Caller, SubscribeRequest, Subscriber as _};
use fanfare_rpc::roster::{ClientOrder, SessionsRequest};

use super::*;

#[tokio::test(start_paused = true)]
async fn sessions_are_listed_with_their_names_and_joins() {
    let fixture = Fixture::start().await;
    let mut socket = Socket::open(&fixture, "/v1/ws").await;
    for frame in [
        r#"{"type":"hello","client":"Shop/1"}"#,
        r#"{"type":"join","id":1,"topic":"a"}"#,
        r#"{"type":"join","id":2,"topic":"b"}"#,
        r#"{"type":"leave","id":3,"topic":"a"}"#,
    ] {
        socket.send_json(frame).await;
        socket.frame().await;
    }
    let _sse = Events::open(&fixture, "/v1/sse?join=c&_client=shop%2F2", &[]).await;
    let long = "x".repeat(200);
    let _tail = Events::open(&fixture, &format!("/v1/tail?topic=a&_client={long}"), &[]).await;
    let request = SubscribeRequest {
        client: Some("worker".to_owned()),
        ..SubscribeRequest::default()
    };
    let _grpc = fixture.grpc.subscribe(Caller::default(), request).await;

    let roster = fixture.edge.roster();
    let listed = |agent: Option<&str>| -> Vec<String> {
        let mut query = SessionsRequest {
            limit: 10,
            ..SessionsRequest::default()
        };
        query.whom.agent = agent.map(str::to_owned);
        let sessions = roster.page(&query).sessions.into_iter();
        sessions
            .map(|info| format!("{} {:?}", info.name.unwrap(), info.joins))
            .collect()
    };
    let shops = [r#"Shop/1 ["b"]"#, r#"shop/2 ["c"]"#];
    assert_eq!(listed(Some("shop")), shops);
    assert_eq!(
        listed(None)[2..],
        [format!("{} []", &long[..128]), "worker []".to_owned()]
    );
    let clients = roster.clients(ClientOrder::Sessions, 10).await.clients;
    assert_eq!(clients.iter().filter(|row| row.name.is_some()).count(), 4);
}

#[tokio::test(start_paused = true)]
async fn sessions_with_many_long_joins_are_listed_in_shorter_pages() {
    const SESSIONS: usize = 45;
    let fixture = Fixture::start().await;
    let joins: Vec<_> = (0..100).map(|n| format!("join={n:0240}")).collect();
    let uri = format!("/v1/sse?{}", joins.join("&"));
    let mut streams = Vec::new();
    for _ in 0..SESSIONS {
        streams.push(Events::open(&fixture, &uri, &[]).await);
    }

    let roster = fixture.edge.roster();
    let mut query = SessionsRequest {
        limit: SESSIONS,
        ..SessionsRequest::default()
    };
    let first = roster.page(&query);
    assert!((1..SESSIONS).contains(&first.sessions.len()));
    query.after = first.next;
    let rest = roster.page(&query);
    assert_eq!(first.sessions.len() + rest.sessions.len(), SESSIONS);
    assert_eq!(rest.next, None);
}
