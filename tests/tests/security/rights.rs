//! What a token allows: by verb, pattern and transport, at the first request and at every one after it.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_core::name::TopicPattern;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::ws::{Ws, WsEvent};
use serde_json::json;

use super::{ask, closed, code, denied, get, published};
use crate::support::{cursor_of, get_with, hello, post_batch, token};

use ::http::Method;

/// The timeout for a rejection, which is expected at once.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn s22_a_topic_without_a_grant_looks_the_same_whether_it_exists_or_not() -> Result<()> {
    closed(1, async |cluster| {
        let writer = token("shop", json!({ "publish": ["orders.>"] }));
        published(cluster, "orders.old", Some(&writer)).await?;
        let anna = token("anna", json!({ "subscribe": ["user.anna.>"] }));
        for (method, route) in [
            (Method::GET, "poll"),
            (Method::GET, "sse"),
            (Method::GET, "tail"),
            (Method::POST, "publish"),
        ] {
            let mut received = Vec::new();
            for topic in ["orders.old", "orders.new"] {
                let path = format!("/v1/{route}?topic={topic}");
                let response =
                    ask(cluster.node(0), method.clone(), &path, Some(&anna), "x").await?;
                ensure!(
                    response.status == 403 && code(&response)? == "forbidden",
                    "{route}"
                );
                let mut body = response.json()?;
                body["request_id"] = json!(null);
                received.push(body.to_string().replace(topic, "TOPIC"));
            }
            ensure!(received[0] == received[1], "{received:?}");
        }
        // Permissions are checked before the payload size.
        let large = "x".repeat(100 << 10);
        let path = "/v1/publish?topic=orders.new";
        let response = ask(cluster.node(0), Method::POST, path, Some(&anna), &large).await?;
        ensure!(code(&response)? == "forbidden");
        Ok(())
    })
}

#[test]
fn s23_patterns_grant_exactly_what_they_match() -> Result<()> {
    let patterns = [
        "news", "news.*", "news.>", "*", "*.*", ">", "a.*.c", "a.*.>", "$sys.*", "*.probe",
    ];
    let topics = [
        "news",
        "news.sport",
        "news.sport.live",
        "a.b.c",
        "a.b",
        "a.b.c.d",
        "$sys.probe",
        "News",
    ];
    closed(1, async |cluster| {
        for pattern in patterns {
            let token = token("anna", json!({ "subscribe": [pattern] }));
            let meant: TopicPattern = pattern.parse()?;
            for topic in topics {
                let path = format!("/v1/poll?topic={topic}");
                let open = get(cluster, &path, Some(&token)).await?.status == 200;
                ensure!(
                    open == meant.matches(&topic.parse()?),
                    "{pattern} and {topic}"
                );
            }
        }
        Ok(())
    })
}

#[test]
fn s24_a_name_has_one_spelling() -> Result<()> {
    closed(1, async |cluster| {
        let token = token("anna", json!({ "subscribe": ["user.anna.>"] }));
        let long = "a".repeat(256);
        for name in [
            "user.anna%00",
            "user.anna..inbox",
            "user.%C0%AE.inbox",
            "user.anna.",
            "user.anna.%20",
            &long,
        ] {
            let response = get(cluster, &format!("/v1/poll?topic={name}"), Some(&token)).await?;
            ensure!(response.status == 400, "{name}: {}", response.text());
        }
        // The topic is percent-decoded exactly once.
        let twice = "/v1/poll?topic=user%252Eanna%252Einbox";
        denied(cluster, twice, Some(&token), "forbidden").await?;
        let once = get(cluster, "/v1/poll?topic=user%2Eanna%2Einbox", Some(&token)).await?;
        ensure!(once.status == 200);
        Ok(())
    })
}

#[test]
fn s25_one_forbidden_topic_refuses_a_request_and_one_subscription() -> Result<()> {
    closed(1, async |cluster| {
        let token = token("anna", json!({ "subscribe": ["user.anna.>"] }));
        for route in ["poll", "sse", "tail"] {
            let path = format!("/v1/{route}?topic=user.anna.inbox&topic=user.ben.inbox");
            denied(cluster, &path, Some(&token), "forbidden").await?;
        }
        let mut ws = hello(&cluster.node(0).edge, Some(&token)).await?;
        for (topic, kind) in [
            ("user.ben.inbox", "error"),
            ("user.anna.inbox", "subscribed"),
        ] {
            ws.send(&json!({ "type": "subscribe", "id": 1, "topic": topic }))
                .await?;
            let response = ws.frame().await?;
            ensure!(response["type"] == kind, "{response}");
        }
        Ok(())
    })
}

/// A cursor grants nothing: a resume is authorized again on every node.
#[test]
fn s26_a_resume_is_authorized_again() -> Result<()> {
    closed(3, async |cluster| {
        let both = token(
            "anna",
            json!({ "subscribe": ["user.anna.>", "chat.>"], "publish": ["chat.>"] }),
        );
        let narrow = token("anna", json!({ "subscribe": ["user.anna.>"] }));
        published(cluster, "chat.7", Some(&both)).await?;
        let read = get(cluster, "/v1/poll?topic=chat.7", Some(&both)).await?;
        let cursor = cursor_of(&read)?;
        published(cluster, "chat.7", Some(&both)).await?;
        let bearer = format!("Bearer {narrow}");
        for at in 0..3 {
            let edge = &cluster.node(at).edge;
            for route in ["poll", "sse", "tail"] {
                let path = format!("/v1/{route}?topic=chat.7&cursor={cursor}");
                let headers = [("authorization", bearer.as_str())];
                // A stream that is wrongly accepted might never end.
                let what = format!("{route} of n{}", at + 1);
                let response = get_with(edge, &path, &headers);
                let response = within(&what, REJECTION_TIMEOUT, response).await??;
                ensure!(
                    response.status == 403,
                    "{what} is open: {}",
                    response.text()
                );
                ensure!(code(&response)? == "forbidden", "{what}");
            }
            let mut ws = Ws::open(edge, "").await?;
            ws.send(&json!({ "type": "hello", "token": narrow, "cursor": cursor }))
                .await?;
            ensure!(ws.frame().await?["type"] == "welcome");
            ws.send(&json!({ "type": "subscribe", "id": 1, "topic": "chat.7" }))
                .await?;
            let refused = ws.frame().await?;
            ensure!(refused["code"] == "forbidden", "{refused}");
            ws.close().await?;
        }
        Ok(())
    })
}

#[test]
fn s27_a_withdrawn_grant_ends_a_long_catch_up() -> Result<()> {
    closed(1, async |cluster| {
        let wide = token(
            "anna",
            json!({ "subscribe": ["log.>"], "publish": ["log.>"] }),
        );
        let narrow = token("anna", json!({ "subscribe": ["user.>"] }));
        let payload = "x".repeat(900);
        let line = |n| json!({ "topic": "log.a", "data": format!("{n} {payload}") });
        let lines: String = (0..900).map(|n| format!("{}\n", line(n))).collect();
        let edge = &cluster.node(0).edge;
        post_batch(edge, Some(&wide), &lines).await?;
        let mut ws = hello(edge, Some(&wide)).await?;
        ws.send(&json!({ "type": "subscribe", "id": 1, "topic": "log.a", "from": "earliest" }))
            .await?;
        ws.send(&json!({ "type": "refresh", "id": 2, "token": narrow }))
            .await?;
        let mut left = false;
        loop {
            match ws.next_event().await? {
                WsEvent::Frame(frame) if frame["type"] == "unsubscribed" => left = true,
                WsEvent::Frame(frame) if frame["type"] == "items" => {
                    ensure!(!left, "an item after the end of its topic");
                }
                WsEvent::Frame(frame) if frame["type"] == "refreshed" => break,
                WsEvent::Frame(_) | WsEvent::Ping => {}
                end @ (WsEvent::Closed { .. } | WsEvent::Cut) => anyhow::bail!("{end:?}"),
            }
        }
        ensure!(left);
        Ok(())
    })
}

#[test]
fn s28_history_alone_reads_and_holds_no_session() -> Result<()> {
    closed(1, async |cluster: &Cluster| {
        let token = token("bi", json!({ "history": ["orders.>"] }));
        let read = get(cluster, "/v1/poll?topic=orders.new", Some(&token)).await?;
        ensure!(read.status == 200);
        for route in ["sse", "tail"] {
            let path = format!("/v1/{route}?topic=orders.new");
            denied(cluster, &path, Some(&token), "forbidden").await?;
        }
        let mut ws = hello(&cluster.node(0).edge, Some(&token)).await?;
        ws.send(&json!({ "type": "subscribe", "id": 1, "topic": "orders.new" }))
            .await?;
        ensure!(ws.frame().await?["code"] == "forbidden");
        Ok(())
    })
}
