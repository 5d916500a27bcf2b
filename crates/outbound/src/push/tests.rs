//! Tests the waits and the renewals that take too long for the tests of a cluster.

use std::time::Duration;

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use fanfare_core::outbound::REQUEST_TIMEOUT;
use fanfare_core::position::Position;
use fanfare_core::push::notification::Notification;
use fanfare_core::testing::topic;
use fanfare_host::within;
use serde_json::json;

use super::*;
use crate::testing::{HANG, PRIVATE_KEY, Server, browser, pass_minutes};

const GRANT: &str = r#"{"access_token":"abc","expires_in":3599}"#;

fn apns(server: &Server) -> Account {
    Account::Apns(ApnsAccount {
        key: SigningKey::read(PRIVATE_KEY).unwrap(),
        key_id: "KEY".to_owned(),
        team_id: "TEAM".to_owned(),
        bundle_id: "example.shop".to_owned(),
        url: server.url.clone(),
    })
}

fn fcm(server: &Server) -> Account {
    let der = KeyPair::generate(KeySize::Rsa2048)
        .unwrap()
        .as_der()
        .unwrap();
    let file = json!({
        "project_id": "shop", "client_email": "push@shop.example", "token_uri": server.url,
        "private_key": pem::encode(&pem::Pem::new("PRIVATE KEY", der.as_ref())),
    });
    Account::Fcm(
        FcmAccount::read(&file.to_string(), &server.url)
            .unwrap()
            .into(),
    )
}

fn web_account() -> WebAccount {
    WebAccount {
        key: SigningKey::read(PRIVATE_KEY).unwrap(),
        contact: "mailto:ops@shop.example".to_owned(),
        hosts: Hosts::parse(&[]).unwrap(),
    }
}

fn start(account: fn(&Server) -> Account) -> (Arc<Server>, Providers) {
    let server = Server::start();
    let providers = Providers::new(Arc::clone(&server.network));
    assert!(providers.install(account(&server)));
    (server, providers)
}

fn request(address: PushAddress) -> PushRequest {
    PushRequest {
        address,
        topic: topic("inbox"),
        position: Position::new(1, 1),
        notification: Arc::new(Notification::new("Hello")),
        ttl_s: 60,
        registered_ms: 5_000,
    }
}

fn retry(error: &str, seconds: u64) -> SendResult {
    let (error, after) = (error.to_owned(), Some(Duration::from_secs(seconds)));
    SendResult::Retry { error, after }
}

#[tokio::test(start_paused = true)]
async fn apns_gets_a_new_token_after_50_minutes_and_a_retry_after_15() {
    let (server, providers) = start(apns);
    let request = request(PushAddress::Apns("ab".to_owned()));
    for minutes in [0, 49, 1] {
        pass_minutes(minutes).await;
        assert!(!providers.install(apns(&server)));
        assert_eq!(providers.send(&request).await, SendResult::Accepted);
    }
    let token = |at: usize| server.requests.lock()[at]["authorization"].clone();
    assert!(token(0) == token(1) && token(1) != token(2));
    for _ in 0..2 {
        server.script(503, r#"{"reason":"Shutdown"}"#);
    }
    assert_eq!(providers.send(&request).await, retry("503 Shutdown", 900));
}

#[tokio::test(start_paused = true)]
async fn fcm_is_retried_no_sooner_than_google_asks() {
    let (server, providers) = start(fcm);
    let request = request(PushAddress::FcmToken("a".to_owned()));
    for status in [200, 429, 502, HANG] {
        server.script(status, GRANT);
    }
    assert_eq!(
        providers.send(&request).await,
        retry("429 Too Many Requests", 60)
    );
    assert_eq!(providers.send(&request).await, retry("502 Bad Gateway", 10));
    let clock = &*server.network.clock;
    let result = within(clock, REQUEST_TIMEOUT, providers.send(&request)).await;
    assert_eq!(result, Some(retry("timeout: no response within 15 s", 10)));
}

#[tokio::test(start_paused = true)]
async fn concurrent_requests_share_the_renewal_of_an_oauth_token_and_its_failure() {
    let (server, providers) = start(fcm);
    let request = request(PushAddress::FcmToken("a".to_owned()));
    let send_two = async || tokio::join!(providers.send(&request), providers.send(&request));
    server.script(200, GRANT);
    assert_eq!(
        send_two().await,
        (SendResult::Accepted, SendResult::Accepted)
    );
    pass_minutes(56).await;
    server.script(400, r#"{"error":"invalid_grant"}"#);
    let failure = retry("cannot get an OAuth token: 400 invalid_grant", 10);
    assert_eq!(send_two().await, (failure.clone(), failure));
    assert_eq!(server.requests.lock().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_vapid_token_is_kept_for_each_origin_until_an_hour_before_it_expires() {
    let server = Server::start();
    let web = web::WebPush::new(web_account(), &server.network);
    let token = |origin| web.token(origin).unwrap().header;
    let first = token("https://a.example");
    assert_ne!(token("https://b.example"), first);
    pass_minutes(659).await;
    assert_eq!(token("https://a.example"), first);
    pass_minutes(1).await;
    assert_ne!(token("https://a.example"), first);
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_whose_host_is_no_longer_listed_gets_nothing() {
    let (server, providers) = start(|_| Account::Web(web_account()));
    let mut address = browser();
    address.endpoint = server.url.replace("http", "https");
    let result = providers.send(&request(PushAddress::Web(address))).await;
    assert!(matches!(result, SendResult::Rejected(why) if why.contains("push.web.hosts")));
    assert_eq!(server.connections.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn apns_is_asked_once_more_on_a_new_connection_after_an_error_of_the_connection() {
    for (status, reason) in [(500, "InternalServerError"), (400, "IdleTimeout")] {
        let (server, providers) = start(apns);
        let request = request(PushAddress::Apns("ab".to_owned()));
        let body = json!({ "reason": reason }).to_string();
        server.script(status, &body);
        assert_eq!(providers.send(&request).await, SendResult::Accepted);
        assert_eq!(server.connections.get(), 2);
        server.script(status, &body);
        server.script(status, &body);
        let result = providers.send(&request).await;
        assert!(matches!(result, SendResult::Retry { .. }), "{result:?}");
        assert_eq!(server.requests.lock().len(), 4);
    }
}

#[tokio::test(start_paused = true)]
async fn apns_removes_only_a_device_that_has_not_registered_since_its_token_ended() {
    let (server, providers) = start(apns);
    let request = request(PushAddress::Apns("ab".to_owned()));
    for (timestamp, is_gone) in [
        (json!(4_999), false),
        (json!(5_001), true),
        (json!(null), true),
    ] {
        let body = json!({ "reason": "Unregistered", "timestamp": timestamp });
        server.script(410, &body.to_string());
        let result = providers.send(&request).await;
        assert_eq!(matches!(result, SendResult::Gone(_)), is_gone, "{body}");
    }
}

#[tokio::test(start_paused = true)]
async fn fcm_invalidates_a_token_only_if_the_error_is_about_the_token() {
    let (server, providers) = start(fcm);
    let request = request(PushAddress::FcmToken("a".to_owned()));
    let field = |name| json!([{ "fieldViolations": [{ "field": name }] }]);
    let bad_token = "The registration token is not a valid FCM registration token";
    server.script(200, GRANT);
    for (message, details, is_invalid) in [
        ("", field("message.token"), true),
        (bad_token, json!([]), true),
        ("", field("message.android.notification"), false),
    ] {
        let error = json!({ "status": "INVALID_ARGUMENT", "message": message, "details": details });
        server.script(400, &json!({ "error": error }).to_string());
        let result = providers.send(&request).await;
        assert_eq!(
            matches!(result, SendResult::Invalid(_)),
            is_invalid,
            "{error}"
        );
    }
}
