//! After a logout, the application gets nothing that was received for the user who has left.

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::testing::{LATENCY, Recorded, held_back};

/// A client, and the token that its function returns.
struct App {
    client: Client,
    token: watch::Sender<&'static str>,
}

impl App {
    fn of_anna(edge: &FakeEdge) -> Self {
        Self::new(over_http(machine(), edge))
    }

    /// Gives the client a token function, which returns Anna's token at first.
    fn new(client: Client) -> Self {
        let (token, current) = watch::channel("anna");
        let fetch = move || std::future::ready(Ok::<_, String>((*current.borrow()).to_owned()));
        let client = client.token_from(fetch);
        Self { client, token }
    }

    /// Logs this user in. The empty name logs out.
    async fn switch_to(&self, user: &'static str) {
        self.token.send_replace(user);
        self.client.refresh_token().await.unwrap();
    }

    /// Subscribes, and reads the first of the three messages that arrive together.
    async fn read_one(&self) -> Subscription {
        let mut news = self.client.subscribe("news").await.unwrap();
        assert_eq!(next(&mut news).await, "7-41 news m41");
        news
    }
}

fn user(request: &Recorded) -> &str {
    let header = request.headers.get("authorization");
    header.map_or("", |value| &value.to_str().unwrap()["Bearer ".len()..])
}

fn three_messages() -> FakeResponse {
    silent_after(&[&[SUBSCRIBED, &event(41), &event(42), &event(43)].concat()])
}

/// Returns the next item as text, or the code of the error.
async fn next(subscription: &mut Subscription) -> String {
    match subscription.next().await {
        Ok(item) => item.to_string(),
        Err(error) => error.code().to_owned(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_logout_ends_an_unread_private_subscription_even_if_the_next_user_may_read_it() {
    let edge = FakeEdge::requests(|_, request| match user(request) {
        "" => refusal("unauthenticated", "reauthenticate"),
        _ => three_messages(),
    });
    let app = App::of_anna(&edge);
    let mut news = app.read_one().await;
    app.switch_to("").await;
    app.switch_to("ben").await;
    assert_eq!(next(&mut news).await, "unauthenticated");
    assert_eq!(news.position(), Position::new(7, 41));
}

#[tokio::test(start_paused = true)]
async fn a_public_subscription_continues_after_the_last_message_that_was_read() {
    let edge = FakeEdge::start(|_| three_messages());
    let app = App::of_anna(&edge);
    let mut news = app.read_one().await;
    app.switch_to("").await;
    app.switch_to("ben").await;
    assert_eq!(next(&mut news).await, "7-42 news m42");
    assert_eq!(next(&mut news).await, "7-43 news m43");
    let resumed = edge.received_requests().pop().unwrap();
    assert!(user(&resumed) == "ben" && resumed.uri.contains("from=7-41"));
}

#[tokio::test(start_paused = true)]
async fn unread_messages_are_dropped_while_the_next_user_has_no_valid_token() {
    let edge = FakeEdge::requests(|_, request| match user(request) {
        "anna" => three_messages(),
        "" => respond(502, "<h1>Bad gateway</h1>"),
        "expired" => refusal("token_expired", "reauthenticate"),
        _ => refusal("forbidden", "give_up"),
    });
    let app = App::of_anna(&edge);
    let mut news = app.read_one().await;
    // The logout succeeds although no node can check the subscription.
    app.switch_to("").await;
    app.switch_to("expired").await;
    let mut page = app.client.page("other").into_future();
    while app.client.token_error().is_none() {
        assert!(timeout(LATENCY, &mut page).await.is_err());
    }
    assert_eq!(next(&mut news).now_or_never(), None);
    app.switch_to("ben").await;
    assert_eq!(next(&mut news).await, "forbidden");
}

#[tokio::test(start_paused = true)]
async fn a_page_that_arrives_after_the_logout_is_requested_again() {
    let release = CancellationToken::new();
    let released = release.clone();
    let edge = FakeEdge::requests(move |_, request| match user(request) {
        "anna" => held_back(poll(&[message(43)], false, "C"), released.clone()),
        _ => refusal("unauthenticated", "reauthenticate"),
    });
    let app = App::of_anna(&edge);
    let logout = async {
        edge.wait_for_requests(1).await;
        app.switch_to("").await;
        release.cancel();
    };
    let (page, ()) = tokio::join!(app.client.page("news").into_future(), logout);
    assert_eq!(page.unwrap_err().code(), "unauthenticated");
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_no_longer_polled_does_not_block_a_refresh() {
    let edge = FakeEdge::start(|_| silent_after(&[SUBSCRIBED]));
    let app = App::of_anna(&edge);
    let mut news = app.client.subscribe("news").await.unwrap().into_stream();
    assert!(news.next().now_or_never().is_none());
    app.switch_to("anna-renewed").await;
}

#[tokio::test(start_paused = true)]
async fn waiting_messages_and_open_streams_fail_at_logout() {
    let app = App::new(Client::with(machine(), offline()));
    app.switch_to("anna").await;
    let mut writer = app.client.stream("chat");
    let mut waiting = app.client.publish("news", "hi").submit().await.unwrap();
    app.switch_to("").await;
    app.switch_to("ben").await;
    let error = Error::from(waiting.outcome().await.unwrap_err());
    assert_error(&error, "signed_out", Outcome::NotPlaced);
    assert_eq!(writer.end("done").await.unwrap_err().code(), "signed_out");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_not_sent_again_for_the_next_user() {
    let cases = [
        (200, r#"{"deleted":true}"#.to_owned(), None),
        (503, problem("no_quorum", "retry_later"), Some("signed_out")),
    ];
    for (status, body, code) in cases {
        let release = CancellationToken::new();
        let released = release.clone();
        let edge = FakeEdge::start(move |_| held_back(respond(status, &body), released.clone()));
        let app = App::of_anna(&edge);
        let switch = async {
            edge.wait_for_requests(1).await;
            app.switch_to("").await;
            app.switch_to("ben").await;
            release.cancel();
        };
        let (deleted, ()) = tokio::join!(app.client.delete_topic("news"), switch);
        assert_eq!(deleted.as_ref().err().map(Error::code), code);
        assert_eq!(edge.uris().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_topic_does_not_overtake_the_messages_that_a_logout_has_dropped() {
    let edge = FakeEdge::start(|_| {
        let mut body = json!({"items": [message(41), message(42)], "more": false, "cursor": "C"});
        body["topics"]["news"] =
            json!({"answer": "recovered", "from": "7-40", "head": "7-42", "end": "done"});
        respond(200, &body.to_string())
    });
    let app = App::new(client(&[&edge]).transports([Transport::LongPoll]));
    let mut news = app.read_one().await;
    app.switch_to("").await;
    assert_eq!(next(&mut news).await, "7-42 news m42");
    assert_eq!(next(&mut news).await, "topic_ended");
}

#[tokio::test(start_paused = true)]
async fn a_logout_aborts_a_run() {
    let edge = FakeEdge::start(|_| {
        let mut ack: serde_json::Value = ack_json("run", 1).parse().unwrap();
        ack["end_after_ms"] = json!(30_000);
        respond(200, &ack.to_string())
    });
    let app = App::of_anna(&edge);
    let mut run = app.client.open("run").await.unwrap();
    app.switch_to("").await;
    timeout(LATENCY, run.signal().cancelled()).await.unwrap();
    assert_eq!(run.fail("").await.unwrap_err().code(), "signed_out");
    assert_eq!(edge.uris().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_logout_clears_the_values_of_a_store() {
    let edge = FakeEdge::requests(|_, request| match user(request) {
        "" => refusal("unauthenticated", "reauthenticate"),
        _ if request.uri.starts_with("/v1/state") => super::state::state_at(41),
        _ => silent_after(&[SUBSCRIBED]),
    });
    let app = App::of_anna(&edge);
    let mut store = app.client.state("news").await.unwrap();
    assert_eq!(store.values().len(), 1);
    app.switch_to("").await;
    assert!(store.values().is_empty());
    let error = loop {
        match store.next().await {
            Ok(values) => assert!(values.is_empty()),
            Err(error) => break error,
        }
    };
    assert_eq!(error.code(), "unauthenticated");
}
