//! Tests of joins, member lists and queries against fake nodes.

use std::time::Duration;

use serde_json::{Value, json};

use super::visitor::ending::capped_delay;
use crate::testing::{
    FakeEdge, FakeSocket, cut_after, machine, replies, respond, silent_after, welcome_json,
};
use crate::{Client, Endpoints, Member, Transport, back_off};

const ALIVE: &str = ":\n\n";

fn over_sse(edges: &[&FakeEdge]) -> Client {
    Client::with(machine(), FakeEdge::endpoints(edges)).transports([Transport::Sse])
}

fn subscribed(head: &str) -> String {
    let frame = json!({
        "type": "subscribed", "topic": "$members.chat", "answer": "recovered", "from": "7-0", "head": head,
    });
    format!("event: $subscribed\ndata: {frame}\n\n")
}

fn event(position: &str, name: &str, data: &Value) -> String {
    let message = json!({
        "type": "message", "topic": "$members.chat", "position": position, "time": "2026-03-01T10:15:30.123Z",
        "event": name, "content_type": "application/json", "data": data,
    });
    format!("event: {name}\ndata: {message}\n\n")
}

fn list(position: &str, ids: &[&str]) -> String {
    let members: Vec<_> = ids.iter().map(|id| json!({ "id": id })).collect();
    let list = json!({ "count": ids.len(), "guests": 0, "members": members });
    event(position, "$members", &list)
}

fn ids<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<&'a str> {
    members.into_iter().map(|one| one.id.as_str()).collect()
}

fn invalid(field: &str) -> String {
    json!({"code": "invalid_argument", "advice": "give_up", "field": field}).to_string()
}

#[tokio::test(start_paused = true)]
async fn neither_the_backlog_nor_a_gap_causes_joins_and_leaves() {
    let edge = FakeEdge::start(|_| {
        let ben = json!({"count": 2, "guests": 0, "joined": [{"id": "ben"}]});
        let gap = json!({
            "type": "gap", "topic": "$members.chat", "reason": "epoch_changed", "from": "7-2", "to": "8-0",
            "missed": null,
        });
        silent_after(&[
            &subscribed("7-2"),
            &list("7-1", &["anna"]),
            &event("7-2", "$change", &ben),
            &format!("event: $gap\ndata: {gap}\n\n"),
            &list("8-1", &["anna", "ben"]),
            &list("8-2", &["anna", "cem"]),
        ])
    });
    let mut chat = over_sse(&[&edge]).members("chat").await.unwrap();
    assert_eq!(ids(chat.here()), ["anna", "ben"]);
    assert_eq!(chat.count(), Some(2));
    let change = chat.next().await.unwrap();
    assert_eq!(ids(&change.joined), ["cem"]);
    assert_eq!(ids(&change.left), ["ben"]);
}

#[tokio::test(start_paused = true)]
async fn a_visit_joins_again_at_another_node_with_its_newest_data() {
    let first = FakeEdge::start(|number| match number {
        0 => silent_after(&[ALIVE]),
        _ => cut_after(&[ALIVE]),
    });
    let (joined, mut joins) = tokio::sync::mpsc::channel(16);
    let second = FakeEdge::routes(move |_, uri| {
        joined.try_send(uri.to_owned()).unwrap();
        silent_after(&[ALIVE])
    });
    let client = over_sse(&[&first, &second]);
    let mut visit = client.join("chat").member("anna").data(&1).await.unwrap();
    visit.update(&2).await.unwrap();
    let rejoin = joins.recv().await.unwrap();
    assert!(rejoin.contains("&data=2&data_age_ms="), "{rejoin}");
    assert_eq!(
        first.uris()[0],
        "/v1/sse?join=chat&member=anna&data=1&heartbeat=5"
    );
    client.close().await.unwrap();
    assert_eq!(visit.ended().await.code(), "closed");
}

#[tokio::test(start_paused = true)]
async fn a_visit_leaves_a_node_that_hangs() {
    let hanging = FakeEdge::start(|_| silent_after(&[ALIVE]));
    let refusal = r#"{"code":"forbidden","advice":"give_up"}"#;
    let other = FakeEdge::start(|_| respond(403, refusal));
    let client = over_sse(&[&hanging, &other]);
    let visit = client.join("chat").await.unwrap();
    assert_eq!(visit.ended().await.code(), "forbidden");
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_only_asks_for_a_retry_has_not_joined() {
    let not_ready = json!({"type": "disconnect", "code": "not_ready", "advice": "reroute"});
    let not_ready = format!("event: $disconnect\ndata: {not_ready}\n\n");
    let edge = FakeEdge::start(move |number| match number {
        0 => silent_after(&[&format!("retry: 800\n{not_ready}")]),
        1 => silent_after(&["retry: 800\n", &not_ready]),
        _ => respond(403, r#"{"code":"forbidden","advice":"give_up"}"#),
    });
    let refused = over_sse(&[&edge]).join("chat").await.err();
    assert_eq!(refused.unwrap().code(), "forbidden");
}

#[tokio::test(start_paused = true)]
async fn a_visit_outlives_data_that_is_refused() {
    let edge = FakeEdge::routes(|_, uri| match uri.contains("data=2") {
        true => respond(400, &invalid("data")),
        false => silent_after(&[ALIVE]),
    });
    let client = over_sse(&[&edge]);
    let mut visit = client.join("chat").member("anna").data(&1).await.unwrap();
    let refused = visit.update(&2).await.unwrap_err();
    assert_eq!(refused.code(), "invalid_argument");
    visit.update(&3).await.unwrap();
    let last = edge.uris().pop().unwrap();
    assert!(last.contains("data=3"), "{last}");
}

#[test]
fn the_rejoin_delay_is_random_and_at_most_four_seconds() {
    let waits = (0..40_000).map(|random| capped_delay(back_off(10, random), random));
    let waits: Vec<_> = waits.collect();
    assert_eq!(waits.iter().max(), Some(&Duration::from_secs(4)));
    assert_ne!(waits[20_000], waits[20_001]);
    assert_eq!(capped_delay(Duration::ZERO, 7), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn invalid_presence_arguments_are_not_sent() {
    let edge = FakeEdge::start(|_| respond(500, ""));
    let client = over_sse(&[&edge]);
    let (large, no_members) = ("x".repeat(1_024), [""; 0]);
    let errors = [
        client.join("$members.chat").await.err(),
        client.members("x".repeat(247)).await.err(),
        client.join("chat").member("a\nb").await.err(),
        client.join("chat").data(&large).await.err(),
        client.who("chat").limit(1_001).await.err(),
        client.who("chat").among(no_members).await.err(),
        client.who("chat").among(["anna"]).after("ben").await.err(),
    ];
    let fields = errors.map(|error| match error {
        Some(crate::Error::Invalid { field, .. }) => field,
        other => panic!("{other:?}"),
    });
    let wanted = "topic topic member data limit member after";
    assert_eq!(fields.join(" "), wanted);
    assert!(edge.received_requests().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_older_node_is_named_as_such_over_http() {
    let edge = FakeEdge::routes(|_, uri| match uri.starts_with("/v1/members") {
        true => respond(404, r#"{"code":"no_route","advice":"give_up"}"#),
        false => respond(400, &invalid("join")),
    });
    let client = over_sse(&[&edge]);
    let refusal = client.who("chat").await.unwrap_err();
    assert_eq!(refusal.code(), "unsupported");
    assert!(refusal.to_string().contains("fanfare cluster upgrade"));
    assert_eq!(client.join("chat").await.err(), Some(refusal));
}

#[tokio::test(start_paused = true)]
async fn an_older_node_is_named_as_such_over_grpc() {
    let older = FakeEdge::start(|_| {
        let unimplemented = http::Response::builder()
            .header("content-type", "application/grpc")
            .header("grpc-status", "12");
        unimplemented.body(Default::default()).unwrap()
    });
    let endpoints = Endpoints::read(&[], &[&older.server.url]).unwrap();
    let client = Client::with(machine(), endpoints);
    let result = client.who("chat").await;
    assert_eq!(result.unwrap_err().code(), "unsupported");
}

#[tokio::test(start_paused = true)]
async fn an_older_node_is_known_by_its_welcome() {
    let refusal = json!({"type": "error", "id": 2, "code": "forbidden", "advice": "give_up"});
    let older = FakeSocket::start(move |_, frame| match frame["type"] == "hello" {
        true => replies(&[welcome_json(&[]), refusal.clone()]),
        false => replies(&[]),
    });
    let client = Client::with(machine(), older.server.endpoints());
    let errors = [
        client.join("chat").await.err(),
        client.members("chat").await.err(),
        client.subscribe("chat").await.err(),
    ];
    let codes = errors.map(|error| error.unwrap().code().to_owned());
    assert_eq!(codes, ["unsupported", "unsupported", "forbidden"]);
}

#[tokio::test(start_paused = true)]
async fn a_long_list_of_ids_is_split_until_a_proxy_accepts_it() {
    let edge = FakeEdge::routes(|_, uri| {
        if uri.len() > 4_000 {
            return respond(414, "<h1>Too long</h1>");
        }
        let ids = uri.split("&member=").skip(1);
        let members: Vec<_> = ids.map(|id| json!({ "id": id })).collect();
        let list =
            json!({"topic": "chat", "count": 250, "guests": 0, "members": members, "more": false});
        respond(200, &list.to_string())
    });
    let client = over_sse(&[&edge]);
    let wanted: Vec<String> = (0..100).map(|n| format!("{n:0>120}")).collect();
    let page = client.who("chat").among(&wanted).await.unwrap();
    let mut found = ids(&page.members);
    found.sort_unstable();
    assert_eq!(found, wanted);
    assert_eq!((page.count, page.more), (Some(250), false));
    assert!(edge.uris().iter().all(|uri| uri.len() <= 7_500));

    let first = client.who("chat").among(&wanted).limit(40).await.unwrap();
    assert_eq!(
        (&first.members[..], first.more),
        (&page.members[..40], true)
    );
}

#[tokio::test(start_paused = true)]
async fn only_repeated_data_has_the_time_that_a_node_gave_it() {
    for transport in [Transport::Sse, Transport::Tail, Transport::Poll] {
        let edge = FakeEdge::start(move |number| {
            let mut response = match transport == Transport::Poll {
                true => crate::testing::poll(&[], false, "C"),
                false => silent_after(&["\n\n"]),
            };
            response
                .headers_mut()
                .insert("fanfare-data-set", (70 + number).into());
            response
        });
        let client = over_sse(&[&edge]).transports([transport]);
        let mut visit = client.join("chat").member("anna").data(&1).await.unwrap();
        edge.wait_for_requests(2).await;
        visit.update(&2).await.unwrap();
        let uris = edge.uris();
        assert!(uris[1].contains("&_data_set=70&"), "{uris:?}");
        let update = uris.iter().find(|uri| uri.contains("&data=2")).unwrap();
        assert!(!update.contains("_data_set"), "{update}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejoin_omits_the_time_of_its_data_for_an_older_node() {
    let node = FakeSocket::start(|_, frame| {
        let id = &frame["id"];
        replies(&[if frame["type"] == "hello" {
            welcome_json(&["presence"])
        } else if frame["data_set_ms"].is_null() {
            json!({"type": "joined", "id": id, "topic": "chat", "data_set_ms": 70})
        } else {
            json!({"type": "error", "id": id, "code": "invalid_argument", "advice": "give_up", "field": "data_set_ms"})
        }])
    });
    let client = Client::with(machine(), node.server.endpoints());
    let _visit = client.join("chat").member("anna").data(&1).await.unwrap();
    let joins = node.received(&["join"], 3).await;
    let times: Vec<_> = joins
        .iter()
        .map(|join| join["data_set_ms"].as_u64())
        .collect();
    assert_eq!(times, [None, Some(70), None]);
}
