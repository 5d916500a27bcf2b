//! What a node records in a subject's trace, on each transport.

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, authorized};
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http::HttpResponse;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use crate::support::{
    SECRET, TIMEOUT, contains, hello, issued_at, now, post_batch, requiring_tokens, round_trip,
    send_as, token, with_node,
};

/// Runs a test with one node that requires tokens.
pub(super) fn with_tokens(story: impl AsyncFnOnce(&Cluster) -> Result<()>) -> Result<()> {
    Cluster::run_with(requiring_tokens(1), story)
}

async fn get(cluster: &Cluster, path: &str, token: Option<&str>) -> Result<HttpResponse> {
    send_as(&cluster.node(0).edge, Method::GET, path, token, &[], "").await
}

/// Waits until the subject's events have these transports, kinds, topics and codes.
async fn expect_trace(
    cluster: &Cluster,
    subject: &str,
    expected: &[impl AsRef<str>],
) -> Result<Value> {
    let path = format!("/v1/trace?subject={subject}");
    let summary = |event: &Value| {
        let parts = ["transport", "kind", "topic", "code"]
            .iter()
            .filter_map(|name| event[name].as_str());
        parts.collect::<Vec<_>>().join(" ")
    };
    until("the trace", TIMEOUT, || async {
        let events = get(cluster, &path, cluster.operator()).await?.json()?["events"].take();
        let found = events.as_array().context("no events")?.iter().map(summary);
        ensure!(found.eq(expected.iter().map(AsRef::as_ref)), "{events}");
        Ok(events)
    })
    .await
}

#[test]
fn a_session_is_traced_up_to_its_last_positions_without_payloads_or_tokens() -> Result<()> {
    with_tokens(async |cluster| {
        let edge = &cluster.node(0).edge;
        let publish = async |topic| {
            let line = json!({"topic": topic, "data": "secret"}).to_string();
            post_batch(edge, cluster.operator(), &line).await
        };
        let rules = r#"{"retain_count":1}"#;
        send_as(
            edge,
            Method::PUT,
            "/v1/rules?pattern=news",
            cluster.operator(),
            &[],
            rules,
        )
        .await?;
        publish("news").await?;
        publish("news").await?;
        let token = token("user", json!({"subscribe": ["news", "orders.>"]}));
        let mut ws = Ws::open(edge, "").await?;
        let welcome = round_trip(
            &mut ws,
            json!({"type": "hello", "token": token, "client": "shop"}),
        )
        .await?;
        round_trip(
            &mut ws,
            json!({"type": "subscribe", "id": 1, "topic": "other"}),
        )
        .await?;
        round_trip(
            &mut ws,
            json!({"type": "subscribe", "id": 1, "pattern": "orders.>"}),
        )
        .await?;
        round_trip(
            &mut ws,
            json!({"type": "subscribe", "id": 1, "topic": "news", "from": "first"}),
        )
        .await?;
        let (_gap, news) = (ws.frame().await?, ws.frame().await?);
        publish("orders.7").await?;
        let order = ws.frame().await?;
        for (key, name) in [("topic", "news"), ("pattern", "orders.>")] {
            round_trip(&mut ws, json!({"type": "unsubscribe", "id": 1, key: name})).await?;
        }
        ws.close().await?;

        let expected = [
            "ws connected",
            "ws refused other forbidden",
            "ws subscribed orders.> latest",
            "ws subscribed news gap",
            "ws gap news trimmed",
            "ws disconnected client",
        ];
        let events = expect_trace(cluster, "user", &expected).await?;
        let (last, text) = (&events[5], events.to_string());
        ensure!(
            last["session"] == welcome["session"] && last["client"] == "shop",
            "{last}"
        );
        ensure!(last["positions"]["news"] == news["items"][0]["position"]);
        ensure!(last["positions"]["orders.7"] == order["items"][0]["position"]);
        ensure!(!text.contains("secret") && !text.contains(&token), "{text}");
        Ok(())
    })
}

#[test]
fn a_refused_token_is_traced_on_every_transport_unless_it_is_forged() -> Result<()> {
    with_tokens(async |cluster| {
        let node = cluster.node(0);
        let body = r#"{"subject":"revoked"}"#;
        send_as(
            &node.edge,
            Method::POST,
            "/v1/revoke",
            cluster.operator(),
            &[],
            body,
        )
        .await?;
        let (expired, genuine) = (
            issued_at("expired", now() - 7_200, Value::Null),
            token("forged", Value::Null),
        );
        let (claims, _) = genuine.rsplit_once('.').context("no signature")?;
        let (_, signature) = expired.rsplit_once('.').context("no signature")?;
        let mut client =
            pb::subscriber_client::SubscriberClient::new(grpc::channel(&node.grpc).await?);
        for (subject, token, code) in [
            ("forged", format!("{claims}.{signature}"), None),
            ("expired", expired, Some("token_expired")),
            (
                "revoked",
                token("revoked", Value::Null),
                Some("unauthenticated"),
            ),
        ] {
            for route in ["poll", "poll", "sse", "tail"] {
                get(cluster, &format!("/v1/{route}?topic=news"), Some(&token)).await?;
            }
            ensure!(hello(&node.edge, Some(&token)).await.is_err());
            let request = pb::SubscribeRequest {
                patterns: vec![">".into()],
                ..Default::default()
            };
            ensure!(
                client
                    .subscribe(authorized(request, Some(&token))?)
                    .await
                    .is_err()
            );

            let transports = ["poll", "sse", "tail", "ws", "grpc"].iter();
            let expected: Vec<_> = transports
                .filter_map(|name| Some(format!("{name} refused {}", code?)))
                .collect();
            expect_trace(cluster, subject, &expected).await?;
        }
        Ok(())
    })
}

#[test]
fn the_log_can_have_the_same_events_with_the_same_session_id() -> Result<()> {
    with_node(
        &[
            ("FANFARE_AUTH__SECRET", SECRET),
            ("FANFARE_TRACE__LOG", "true"),
        ],
        async |node| {
            let token = token("user", json!({"subscribe": ["news"]}));
            let mut ws = Ws::open(&node.node.edge, &format!("topic=news&token={token}")).await?;
            let (welcome, _subscribed) = (ws.frame().await?, ws.frame().await?);
            let session = welcome["session"].as_str().context("no session")?;
            ws.close().await?;
            until("the events in the log", TIMEOUT, || async {
                let log = node.logged();
                ensure!(!log.contains(&token));
                let lines: String = log.lines().filter(|line| line.contains(session)).collect();
                contains(&lines, &["subscribed", "disconnected", "news="])
            })
            .await
        },
    )
}

#[test]
fn repeated_polls_are_one_event_with_a_count() -> Result<()> {
    with_tokens(async |cluster| {
        let token = token("user", json!({"subscribe": ["news"]}));
        for _ in 0..20 {
            get(cluster, "/v1/poll?topic=news", Some(&token)).await?;
        }
        get(cluster, "/v1/sse?topic=other", Some(&token)).await?;
        get(cluster, &format!("/v1/sse?topic=a..b&token={token}"), None).await?;
        let expected = [
            "poll connected",
            "poll subscribed news latest",
            "sse refused other forbidden",
            "sse refused a..b invalid_topic",
        ];
        let events = expect_trace(cluster, "user", &expected).await?;
        ensure!(events[0]["count"] == 20, "{events}");
        Ok(())
    })
}
