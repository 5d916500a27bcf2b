//! Client data never appears in a node's logs, metrics or errors, and clients cannot forge log
//! lines.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::authorized;
use fanfare_tests::process::Process;
use fanfare_tests::wire::grpc::pb::publisher_client::PublisherClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::Ws;
use serde_json::json;

use ::http::Method;

use crate::support::{
    SECRET, TIMEOUT, command, contains, expect_status, get_with, hello, open_stream, run_to_end,
    send_as, succeeds, token, with_node,
};

/// Runs a test with a node that verifies the tokens presented to it and logs at its most verbose.
fn with_verbose_node(story: impl AsyncFnOnce(&mut Process) -> Result<()>) -> Result<()> {
    let env = [
        ("FANFARE_LOGS__FILTER", "fanfare=trace"),
        ("FANFARE_AUTH__SECRET", SECRET),
    ];
    with_node(&env, story)
}

#[test]
fn s68_payloads_are_visible_only_to_readers() -> Result<()> {
    with_verbose_node(async |node| {
        let edge = &node.node.edge;
        let topic = "marked.topic";
        let (payload, key) = ("marked-payload", "marked-key");
        let rights = json!({ "publish": ["marked.>"], "subscribe": ["marked.>"] });
        let good = token("marked-subject", rights);
        // Replace the last characters, so that the token is invalid but still looks like one.
        let bad = format!("{}marked", &good[..good.len() - 6]);
        let mut refusals = String::new();
        let (publish, text) = (format!("/v1/publish?topic={topic}"), "text/plain");
        let lines = format!("{{\"data\":\"{payload}\"\n{payload}\n");
        let posts: [(&str, &str, &str); 6] = [
            (&publish, text, payload),
            (&publish, text, &format!("{payload}, another")),
            (&publish, "application/json", &format!("{{\"{payload}\"")),
            ("/v1/publish?topic=secret.topic", text, "x"),
            (&format!("{publish}&token={good}"), text, "x"),
            ("/v1/publish/batch", "application/x-ndjson", &lines),
        ];
        for (path, kind, body) in posts {
            for token in [&good, &bad] {
                let headers = [("content-type", kind), ("idempotency-key", key)];
                let response =
                    send_as(edge, Method::POST, path, Some(token), &headers, body).await?;
                if response.status != 200 || kind == "application/x-ndjson" {
                    refusals.push_str(&response.text());
                }
            }
        }
        for token in [&good, &bad] {
            let path = format!("/v1/sse?topic={topic}&from=earliest&token={token}");
            let response = open_stream(edge, &path, &[]).await?;
            let opened = response.status() == 200;
            ensure!(opened == (token == &good), "{}", response.status());
            let cookie = format!("fanfare_token={token}");
            let path = format!("/v1/poll?topic={topic}");
            let headers = [("cookie", &*cookie)];
            let response = get_with(edge, &path, &headers).await?;
            ensure!(
                (response.status == 200) == (token == &good),
                "{}",
                response.text()
            );
        }
        let mut ws = hello(edge, Some(&good)).await?;
        for frame in [
            json!({ "type": "publish", "id": 1, "topic": topic, "data": payload, "key": key }),
            json!({ "type": "publish", "id": 2, "topic": topic, "data": payload, "colour": key }),
            json!({ "type": "refresh", "id": 3, "token": bad }),
        ] {
            ws.send(&frame).await?;
            refusals.push_str(&ws.frame().await?.to_string());
        }
        let channel = grpc::channel(&node.node.grpc).await?;
        for token in [&good, &bad] {
            let draft = pb::Draft {
                topic: topic.to_owned(),
                payload: payload.into(),
                ..pb::Draft::default()
            };
            let request = authorized(pb::PublishRequest { draft: Some(draft) }, Some(token))?;
            let response = PublisherClient::new(channel.clone()).publish(request).await;
            refusals.extend(response.err().map(|status| status.to_string()));
        }
        let numbers = http::get(&node.ops, "/metrics").await?.text();
        let mut print = command(&["config", "print"])?;
        let printed = run_to_end(print.env("FANFARE_AUTH__SECRET", SECRET))
            .await?
            .text();
        ensure!(!printed.is_empty());
        let pid = node.pid().context("it runs")?;
        let typed = std::fs::read(Path::new("/proc").join(pid.to_string()).join("cmdline"))?;
        node.stop(TIMEOUT).await?;
        let log = std::fs::read_to_string(node.log())?;
        contains(&log, &[": stopped\n"])?;
        ensure!(
            log.contains("TRACE") || log.contains("DEBUG"),
            "the log is too short: {log}"
        );
        let sign = good.rsplit('.').next().context("a signature")?;
        let places: [(&str, &str); 5] = [
            ("log", log.as_str()),
            ("metrics", &numbers),
            ("refusals", &refusals),
            ("configuration", &printed),
            ("command line", &String::from_utf8_lossy(&typed)),
        ];
        for (place, text) in places {
            for secret in [payload, key, sign, &bad, SECRET, "marked-subject"] {
                let line = text.lines().find(|line| line.contains(secret));
                ensure!(line.is_none(), "{secret} is in the {place}: {line:?}");
            }
            if place != "refusals" {
                let quiet = |line: &str| line.contains("DEBUG") || line.contains("TRACE");
                let line = text
                    .lines()
                    .find(|line| line.contains(topic) && !quiet(line));
                ensure!(line.is_none(), "a topic is in the {place}: {line:?}");
            }
        }
        Ok(())
    })
}

#[test]
fn s69_clients_cannot_inject_log_lines() -> Result<()> {
    with_verbose_node(async |node| {
        let edge = &node.node.edge;
        let evil = "x\r\n1999-01-01T00:00:00Z  INFO forged: all is well\u{1b}[2J";
        let path = format!(
            "/v1/publish?topic={}&tag={}",
            http::encode(evil),
            http::encode(evil)
        );
        let subject = token(evil, json!(null));
        let unknown = token("anna", json!({ evil: ["a"] }));
        for token in [&subject, &unknown] {
            let bearer = format!("Bearer {token}");
            let headers = [("authorization", &*bearer), ("user-agent", "a\tb")];
            let response = http::send(edge, Method::POST, &path, &headers, "x").await?;
            expect_status(&response, 401)?;
            let mut ws = Ws::open(edge, "").await?;
            let hello = json!({ "type": "hello", "id": 1, "client": evil, "token": token });
            ws.send(&hello).await?;
            ws.frame().await?;
        }
        let response = http::post(edge, &path, "text/plain", "x").await?;
        expect_status(&response, 400)?;
        let mut ws = Ws::open(edge, "").await?;
        ws.send(&json!({ "type": "hello", "client": evil })).await?;
        ws.send(&json!({ "type": "subscribe", "id": 1, "topic": evil }))
            .await?;
        ws.frame().await?;
        http::publish(edge, "news", evil).await?;

        // Terminal control sequences in a message must not reach the terminal.
        let sub = ["sub", "news", "--from=earliest", "--until-head"];
        let shown = succeeds(&node.node, &sub).await?;
        ensure!(
            shown.contains("forged") && shown.lines().count() == 1,
            "{shown:?}"
        );
        ensure!(
            !shown.contains('\u{1b}') && !shown.contains('\r'),
            "{shown:?}"
        );

        node.stop(TIMEOUT).await?;
        let log = std::fs::read_to_string(node.log())?;
        contains(&log, &[": stopped\n"])?;
        ensure!(
            !log.contains('\u{1b}') && !log.contains('\r'),
            "the log contains a control character"
        );
        let forged = log.lines().find(|line| line.starts_with("1999"));
        ensure!(forged.is_none(), "{forged:?}");
        Ok(())
    })
}
