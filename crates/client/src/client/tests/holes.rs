//! No message is published behind one that is missing, unless the application knows.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::testing::{Recorded, draft, options_via};

/// An edge without a quorum until the flag is set, and a client that publishes to it over HTTP.
fn outage() -> (FakeEdge, Client, Arc<AtomicBool>) {
    let is_over = Arc::new(AtomicBool::new(false));
    let flag = is_over.clone();
    let edge = FakeEdge::requests(move |_, request| match flag.load(Ordering::SeqCst) {
        true => request.ack_all(),
        false => respond(503, &problem("no_quorum", "retry_later")),
    });
    let client = over_http(machine(), &edge).timeout(Duration::from_millis(1_500));
    (edge, client, is_over)
}

fn was_sent(edge: &FakeEdge, text: &str) -> bool {
    let has_text = |request: &Recorded| request.texts().iter().any(|sent| sent == text);
    edge.received_requests().iter().any(has_text)
}

async fn settled(client: &Client) {
    let publisher = client.0.publisher.get().unwrap();
    publisher.drafts.open.wait_for_earlier().await;
}

#[tokio::test(start_paused = true)]
async fn an_unobserved_failure_stops_the_next_message_of_its_topic_once() {
    let (edge, client, is_over) = outage();
    // The future is dropped after its first poll, as by a timeout or a `select!`.
    assert!(
        client
            .publish("news", "lost")
            .into_future()
            .now_or_never()
            .is_none()
    );
    settled(&client).await;
    is_over.store(true, Ordering::SeqCst);

    let done = client.publish("news", "done").submit().await.err().unwrap();
    assert_error(&done, "earlier_failed", Outcome::NotPlaced);
    assert!(!was_sent(&edge, "done"));
    assert!(client.flush().await.is_err());
    client.publish("news", "again").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_message_whose_connection_a_proxy_refuses_stops_the_next_one() {
    let edge = FakeEdge::start(|_| respond(404, "<h1>No backend</h1>"));
    let options = options_via(crate::Via::Ws);
    let publisher = Publisher::start(machine(), edge.server.endpoints(), options);
    drop(publisher.submit(draft("news", None)).await.unwrap());
    publisher.drafts.open.wait_for_earlier().await;

    let next = publisher.submit(draft("news", None)).await;
    assert!(next.is_err_and(|error| error.is_earlier_failed()));
}

#[tokio::test(start_paused = true)]
async fn a_writer_sends_nothing_after_a_failure() {
    let (edge, client, is_over) = outage();
    let mut writer = client.stream("news");
    writer.write("lost").await.unwrap();
    settled(&client).await;
    is_over.store(true, Ordering::SeqCst);

    let failure = writer.write("later").await.unwrap_err();
    assert_eq!(writer.end("done").event("done").await, Err(failure));
    assert!(!was_sent(&edge, "later") && !was_sent(&edge, "done"));
    client.flush().await.expect("the writer has reported it");
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_too_large_fails_alone_but_ends_a_stream() {
    let (edge, client, is_over) = outage();
    is_over.store(true, Ordering::SeqCst);
    let large = "x".repeat(1_100_000);
    let messages = [("news", "a"), ("news", &large), ("a b", "c"), ("news", "d")];
    let failed = client.publish_many(messages).await.unwrap_err();
    let codes: Vec<_> = failed
        .failures()
        .map(|(at, why)| (at, why.code()))
        .collect();
    assert_eq!(codes, [(1, "payload_too_large"), (2, "invalid_topic")]);

    let mut writer = client.stream("news");
    assert_eq!(
        writer.write(&large).await.unwrap_err().code(),
        "payload_too_large"
    );
    assert!(writer.end("done").await.is_err());
    assert!(!was_sent(&edge, "done") && !was_sent(&edge, &large));
}

#[tokio::test(start_paused = true)]
async fn in_an_outage_publish_many_does_not_try_every_message() {
    let (edge, client, _) = outage();
    let messages = (0..5_000).map(|n| (format!("user.{n}"), n.to_string()));
    let failed = client.publish_many(messages).await.unwrap_err();
    assert_eq!(failed.failures().count(), 5_000);
    assert!(failed.failures().all(|(_, why)| why.code() != "too_many"));
    assert!(!was_sent(&edge, "4999"));
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_too_large_for_a_proxy_fails_alone() {
    for (status, code) in [(413, "payload_too_large"), (414, "http_414")] {
        let edge = FakeEdge::requests(move |_, request| {
            match request.texts().iter().any(|text| text == "large") {
                true => respond(status, "<h1>Too large</h1>"),
                false => request.ack_all(),
            }
        });
        let client = over_http(machine(), &edge);
        // One message is queued behind it, and one is published after its unobserved failure.
        drop(client.publish("news", "large").submit().await.unwrap());
        client.publish("news", "queued").await.unwrap();
        client.publish("news", "later").await.unwrap();
        let error = client.flush().await.unwrap_err();
        assert_error(&error, code, Outcome::NotPlaced);

        let messages = ["before", "large", "after"].map(|text| ("news", text));
        let failed = client.publish_many(messages).await.unwrap_err();
        assert_eq!(failed.failures().collect::<Vec<_>>(), [(1, &error)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_writer_sends_nothing_behind_a_message_whose_key_is_refused() {
    let edge = FakeEdge::requests(|_, request| {
        request.respond(|text| match text {
            "keyed" => Err(problem("idempotency_mismatch", "give_up")),
            _ => Ok(ack_json("news", 45)),
        })
    });
    let mut writer = over_http(machine(), &edge).stream("news");
    writer.write("first").await.unwrap();
    writer.write("keyed").key("used").await.unwrap();
    let failure = writer.write("later").await.unwrap_err();
    assert_eq!(failure.code(), "idempotency_mismatch");
    assert!(!was_sent(&edge, "later"));
}
