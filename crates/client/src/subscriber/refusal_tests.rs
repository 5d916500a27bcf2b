//! A subscriber behind proxies and in front of older nodes that refuse some of its requests.

use serde_json::json;

use super::*;
use crate::testing::{FakeEdge, FakeResponse, cut_after, machine, respond, silent_after};

fn topics_of(uri: &str) -> Vec<&str> {
    let pairs = uri.split(['?', '&']);
    pairs
        .filter_map(|pair| pair.strip_prefix("topic="))
        .collect()
}

/// An event stream that confirms each topic of the request.
fn subscribed(uri: &str) -> FakeResponse {
    let event = |topic| {
        let data = json!({"type": "subscribed", "topic": topic, "answer": "latest", "head": "7-0"});
        format!("event: $subscribed\ndata: {data}\n\n")
    };
    silent_after(&[&topics_of(uri).into_iter().map(event).collect::<String>()])
}

/// Subscribes, and returns how many topics were confirmed, and which ones were refused.
async fn outcome(
    edge: &FakeEdge,
    transports: &[Transport],
    topics: &[String],
) -> (usize, Vec<String>) {
    let options = SubscribeOptions {
        transports: transports.to_vec(),
        ..SubscribeOptions::new(topics.iter().map(|name| name.parse().unwrap()).collect())
    };
    let mut subscriber = Subscriber::new(machine(), FakeEdge::endpoints(&[edge]), options);
    let (mut attached, mut refused) = (BTreeSet::new(), Vec::new());
    while attached.len() + refused.len() < topics.len() {
        match subscriber.next().await.unwrap() {
            Event::Attached(one) => drop(attached.insert(one.topic)),
            Event::TopicEnded(end) => refused.push(end.topic.to_string()),
            Event::Message(_) | Event::Gap(_) | Event::Resuming { .. } => {}
        }
    }
    (attached.len(), refused)
}

#[tokio::test(start_paused = true)]
async fn topics_are_spread_over_more_requests_until_a_proxy_takes_their_urls() {
    let edge = FakeEdge::routes(|_, uri| match uri.len() > 4_000 {
        true => respond(414, "<h1>URI too long</h1>"),
        false => subscribed(uri),
    });
    let topics: Vec<String> = (0..100).map(|n| format!("org.{n:080}")).collect();
    let (attached, _) = outcome(&edge, &[Transport::Sse], &topics).await;
    assert_eq!(attached, 100);
    let requests = edge.received_requests();
    assert!(requests.len() <= 6 && requests.iter().all(|one| one.uri.len() < 8_000));
}

#[tokio::test(start_paused = true)]
async fn only_the_topics_beyond_the_limit_fail_even_if_the_node_names_none() {
    let edge = FakeEdge::routes(|_, uri| match topics_of(uri).len() > 2 {
        true => respond(400, r#"{"code":"limit_exceeded","advice":"give_up"}"#),
        false => subscribed(uri),
    });
    let topics = ["a", "b", "c", "d"].map(str::to_owned);
    let (attached, refused) = outcome(&edge, &[Transport::Sse], &topics).await;
    assert_eq!((attached, refused.join(" ").as_str()), (2, "d c"));
}

#[tokio::test(start_paused = true)]
async fn the_403_of_a_proxy_is_not_final_before_every_transport_was_tried() {
    let edge = FakeEdge::routes(|_, uri| match uri.starts_with("/v1/sse") {
        true => subscribed(uri),
        false => respond(403, "<h1>Forbidden</h1>"),
    });
    let transports = [Transport::Ws, Transport::Tail, Transport::Sse];
    assert_eq!(outcome(&edge, &transports, &["news".to_owned()]).await.0, 1);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_whose_body_is_cut_is_not_final() {
    let edge = FakeEdge::routes(|number, uri| match number {
        0 => {
            let mut refusal = cut_after(&[r#"{"code":"token_ex"#]);
            *refusal.status_mut() = http::StatusCode::UNAUTHORIZED;
            refusal
        }
        _ => subscribed(uri),
    });
    let (attached, _) = outcome(&edge, &[Transport::Sse], &["news".to_owned()]).await;
    assert_eq!(attached, 1);
}

#[tokio::test(start_paused = true)]
async fn the_error_for_a_missing_topic_names_it() {
    let refusal = r#"{"code":"topic_not_found","advice":"give_up","topic":"nwes"}"#;
    let edge = FakeEdge::routes(move |_, _| respond(404, refusal));
    let options = SubscribeOptions {
        transports: vec![Transport::Sse],
        ..SubscribeOptions::new(vec!["nwes".parse().unwrap()])
    };
    let mut subscriber = Subscriber::new(machine(), FakeEdge::endpoints(&[&edge]), options);
    let error = crate::Error::from(subscriber.next().await.unwrap_err());
    assert!(error.to_string().ends_with(" (nwes)"), "{error}");
}
