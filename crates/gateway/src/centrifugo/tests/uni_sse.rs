//! The unidirectional event stream.

use axum::body::Body;
use http::Request;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};

use super::client::{api, configure, sign, start};
use crate::testing::{Fixture, call};

const PATH: &str = "/connection/uni_sse";

struct Events {
    body: Body,
    unread: String,
}

impl Events {
    async fn open(fixture: &Fixture, connect: &Value) -> Self {
        let json = String::from_iter(form_urlencoded::byte_serialize(
            connect.to_string().as_bytes(),
        ));
        let request = Request::get(format!("{PATH}?cf_connect={json}"));
        Self {
            body: call(&fixture.router, request, "").await.into_body(),
            unread: String::new(),
        }
    }

    /// Returns the next push, or `null` at the end of the stream.
    async fn next(&mut self) -> Value {
        loop {
            if let Some(end) = self.unread.find("\n\n") {
                let event = String::from_iter(self.unread.drain(..end + 2));
                return serde_json::from_str(event.strip_prefix("data: ").unwrap()).unwrap();
            }
            let Some(frame) = self.body.frame().await else {
                return Value::Null;
            };
            let bytes = frame.unwrap().into_data().unwrap();
            self.unread.push_str(str::from_utf8(&bytes).unwrap());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_gets_its_allowed_channels_and_follows_the_server_api() {
    let fixture = Fixture::with(|config| {
        config.edge.auth.open = false;
        config.edge.auth.user.subscribe = vec!["news".to_owned()];
    })
    .await;
    let fixture = configure(fixture, json!({"uni_sse": true}));
    fixture.cluster.publish_numbers("news", 1..=2);
    let token = sign(&json!({"sub": "anna", "channels": ["own"]}));
    let subs = json!({"news": {"recover": true, "offset": 1}, "secret": {}, "$staff": {}});
    let mut events = Events::open(&fixture, &json!({"token": token, "subs": subs})).await;
    let connect = events.next().await["connect"].take();
    let channels = connect["subs"].as_object().unwrap().keys();
    assert_eq!(Vec::from_iter(channels), ["news", "own"]);
    assert!(connect["subs"]["news"]["recovered"] == true && connect["pong"].is_null());
    let push = events.next().await;
    assert!(
        push["channel"] == "news" && push["pub"]["offset"] == 2,
        "{push}"
    );

    // A WebSocket that ignores this many pings is closed.
    for _ in 0..5 {
        assert_eq!(events.next().await, json!({}));
    }
    let order = json!({"user": "anna", "channel": "late"});
    for method in ["subscribe", "unsubscribe"] {
        assert!(api(&fixture, method, order.clone()).await["result"].is_object());
        assert!(events.next().await[method].is_object(), "{method}");
    }
    api(&fixture, "disconnect", order).await;
    assert_eq!(events.next().await["disconnect"]["code"], 3503);
    assert_eq!(events.next().await, Value::Null);
    drop(events);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_stream_has_only_a_disconnect() {
    let fixture = configure(Fixture::start().await, json!({"uni_sse": true}));
    for (token, code) in [("wrong".to_owned(), 3500), (sign(&json!({"exp": 1})), 3005)] {
        let mut events = Events::open(&fixture, &json!({"token": token})).await;
        assert_eq!(events.next().await["disconnect"]["code"], code);
        assert_eq!(events.next().await, Value::Null);
    }
    let malformed = Request::get(format!("{PATH}?cf_connect=%7B"));
    assert_eq!(fixture.send(malformed, "").await.status, 400);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn there_are_no_streams_by_default() {
    let fixture = start().await;
    assert_eq!(fixture.send(Request::get(PATH), "").await.status, 404);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_does_not_get_a_channel_that_fails_channel_regex() {
    let settings = json!({"uni_sse": true, "channel_regex": [".^news$"]});
    let fixture = configure(Fixture::start().await, settings);
    let mut events = Events::open(&fixture, &json!({"subs": {"news": {}, "sport": {}}})).await;
    let connect = events.next().await["connect"].take();
    let channels = connect["subs"].as_object().unwrap().keys();
    assert_eq!(Vec::from_iter(channels), ["news"]);
    drop(events);
    fixture.close().await;
}
