//! The limits per address do not apply to a request with a valid API key.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::ConnectInfo;
use fanfare_core::credential::ApiKey;
use fanfare_core::grant::Grants;
use fanfare_edge::limits::Rate;
use fanfare_edge::token::new_key;
use fanfare_http::PollShortcut as _;
use http::request::Builder;

use super::signed_in::SignedIn;
use super::*;
use crate::testing::{dialect_router, remote_post};
use crate::{PollShortcut, centrifugo};

/// Creates a key that may do everything, and returns its value of `Authorization`.
fn add_key(fixture: &Fixture, expires_ms: Option<u64>) -> String {
    let (text, digest) = new_key(&*fixture.deps.rng);
    let key = ApiKey {
        name: "shop".to_owned(),
        grants: Arc::new(Grants::open()),
        made_ms: 0,
        expires_ms,
        made_by: None,
    };
    fixture.view.send_modify(|view| {
        let credentials = Arc::make_mut(&mut Arc::make_mut(view).credentials);
        credentials.version += 1;
        credentials.keys.insert(digest, key);
    });
    format!("Bearer {text}")
}

/// Returns a GET from the same public address as [`remote_post`].
fn remote_get(uri: &str, bearer: &str) -> Builder {
    let from = ConnectInfo(SocketAddr::from(([192, 0, 2, 1], 6)));
    request(uri, &[("authorization", bearer)]).extension(from)
}

async fn publish(fixture: &Fixture, bearer: &str) -> u16 {
    let request = remote_post(NEWS).header("Authorization", bearer);
    fixture.send(request, "x").await.status
}

#[tokio::test(start_paused = true)]
async fn a_key_neither_uses_up_the_rate_of_its_address_nor_needs_any() {
    let user = SignedIn::with(|config| config.edge.requests = Rate::of(1)).await;
    let (fixture, key) = (&user.fixture, add_key(&user.fixture, None));
    for status in [403, 403, 429] {
        assert_eq!(publish(fixture, &key).await, 200);
        assert_eq!(publish(fixture, &user.bearer).await, status);
    }
    let batch = remote_post("/v1/publish/batch").header("Content-Type", "application/x-ndjson");
    for request in [
        batch.header("Authorization", &key),
        remote_get("/v1/poll?topic=news", &key),
        remote_get("/v1/history?topic=news", &key),
        remote_get("/v1/tail?topic=news", &key),
    ] {
        let uri = request.uri_ref().cloned();
        assert_eq!(respond(fixture, request).await.status(), 200, "{uri:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_or_expired_key_counts_against_its_address() {
    let fixture = Fixture::with_low_rate().await;
    let expired = add_key(&fixture, Some(1));
    let unknown = format!("Bearer {}", new_key(&*fixture.deps.rng).0);
    let valid = add_key(&fixture, None);
    let mut statuses = Vec::new();
    for key in [&expired, &unknown, &expired, &unknown, &valid] {
        statuses.push(publish(&fixture, key).await);
    }
    assert_eq!(statuses, [401, 401, 429, 429, 200]);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_poll_with_a_key_is_not_counted() {
    let fixture = Fixture::with_low_rate().await;
    let cursor = cursor_of(&[("news", fixture.cluster.publish("news", "1"))]);
    let uri = format!("/v1/poll?topic=news&cursor={cursor}");
    let mut response = respond(&fixture, remote_get(&uri, &add_key(&fixture, None))).await;
    let shortcut: PollShortcut = response.extensions_mut().remove().unwrap();
    for _ in 0..5 {
        assert!(shortcut.replay().await.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn the_sessions_of_a_key_have_only_the_limit_for_keys() {
    let user = SignedIn::with(|config| {
        (
            config.edge.sessions.per_address,
            config.edge.sessions.per_key,
        ) = (1, 2);
    })
    .await;
    let (fixture, key) = (&user.fixture, add_key(&user.fixture, None));
    let mut streams = Vec::new();
    for bearer in [&key, &user.bearer, &user.bearer, &key, &key] {
        streams.push(respond(fixture, remote_get("/v1/tail?topic=news", bearer)).await);
    }
    let statuses = Vec::from_iter(streams.iter().map(|stream| stream.status().as_u16()));
    assert_eq!(statuses, [200, 200, 429, 200, 429]);
}

#[tokio::test(start_paused = true)]
async fn a_key_does_not_help_to_guess_the_secret_of_a_dialect() {
    let mut fixture = Fixture::with_low_rate().await;
    let config = centrifugo::Config {
        enabled: true,
        ..centrifugo::Config::default()
    };
    fixture.router = dialect_router(&fixture.gateway, &config);
    let key = add_key(&fixture, None);
    let send = async |api_key: &str| {
        let request = remote_post("/api/publish").header("Authorization", &key);
        let body = r#"{"channel":"a","data":1}"#;
        let request = request.header("X-API-Key", api_key);
        fixture.send(request, body).await.status
    };
    for status in [401, 401, 429] {
        assert_eq!(send("guess").await, status);
    }
    assert_eq!(send(key.trim_start_matches("Bearer ")).await, 200);
}
