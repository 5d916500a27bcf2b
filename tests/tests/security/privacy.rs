//! Client data never appears in a node's logs, metrics or errors, and clients cannot forge log
//! lines.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use fanfare_tests::process::{Process, Processes, binary};
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::pb::publisher_client::PublisherClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::Ws;
use serde_json::json;

use ::http::Method;

use super::{SECRET, TIMEOUT, token};

/// Runs a test with a node that verifies the tokens presented to it and logs at its most verbose.
fn with_verbose_node(story: impl AsyncFnOnce(&Process) -> Result<()>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let dir = tempfile::tempdir()?;
        let env = [
            ("FANFARE_LOGS__FILTER", "fanfare=trace"),
            ("FANFARE_AUTH__SECRET", SECRET),
        ];
        let node = Processes::single_with(dir.path(), &env).await?;
        story(&node.nodes[0]).await
    })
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
        let posts = [
            (
                format!("/v1/publish?topic={topic}"),
                "text/plain",
                payload.to_owned(),
            ),
            (
                format!("/v1/publish?topic={topic}"),
                "text/plain",
                format!("{payload}, another"),
            ),
            (
                format!("/v1/publish?topic={topic}"),
                "application/json",
                format!("{{\"{payload}\""),
            ),
            (
                "/v1/publish?topic=secret.topic".to_owned(),
                "text/plain",
                "x".to_owned(),
            ),
            (
                format!("/v1/publish?topic={topic}&token={good}"),
                "text/plain",
                "x".to_owned(),
            ),
            (
                "/v1/publish/batch".to_owned(),
                "application/x-ndjson",
                format!("{{\"data\":\"{payload}\"\n{payload}\n"),
            ),
        ];
        for (path, kind, body) in posts {
            for token in [&good, &bad] {
                let bearer = format!("Bearer {token}");
                let headers = [
                    ("content-type", kind),
                    ("authorization", &*bearer),
                    ("idempotency-key", key),
                ];
                let answer = http::send(edge, Method::POST, &path, &headers, body.clone()).await?;
                if answer.status != 200 || kind == "application/x-ndjson" {
                    refusals.push_str(&answer.text());
                }
            }
        }
        for token in [&good, &bad] {
            let path = format!("/v1/sse?topic={topic}&from=earliest&token={token}");
            let answer = http::open(edge, Method::GET, &path, &[], Bytes::new()).await?;
            let opened = answer.status() == 200;
            ensure!(opened == (token == &good), "{}", answer.status());
            let cookie = format!("fanfare_token={token}");
            let path = format!("/v1/poll?topic={topic}");
            let headers = [("cookie", &*cookie)];
            let answer = http::send(edge, Method::GET, &path, &headers, Bytes::new()).await?;
            ensure!(
                (answer.status == 200) == (token == &good),
                "{}",
                answer.text()
            );
        }
        let mut ws = Ws::open(edge, "").await?;
        ws.send(&json!({ "type": "hello", "token": good })).await?;
        ensure!(ws.frame().await?["type"] == "welcome");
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
            let mut request = tonic::Request::new(pb::PublishRequest { draft: Some(draft) });
            let bearer = format!("Bearer {token}").parse()?;
            request.metadata_mut().insert("authorization", bearer);
            let answer = PublisherClient::new(channel.clone()).publish(request).await;
            refusals.extend(answer.err().map(|status| status.to_string()));
        }
        let numbers = http::get(&node.ops, "/metrics").await?.text();
        let mut print = Command::new(binary()?);
        print
            .args(["config", "print"])
            .env("FANFARE_AUTH__SECRET", SECRET);
        let print = print.output()?;
        let printed = [print.stdout, print.stderr].concat();
        ensure!(!printed.is_empty());
        let pid = node.pid().context("it runs")?;
        let typed = std::fs::read(Path::new("/proc").join(pid.to_string()).join("cmdline"))?;
        node.signal("TERM")?;
        let log = until("its last line", TIMEOUT, || async {
            let log = std::fs::read_to_string(node.log())?;
            ensure!(log.contains(": stopped\n"), "it runs");
            Ok::<_, anyhow::Error>(log)
        })
        .await?;
        ensure!(
            log.contains("TRACE") || log.contains("DEBUG"),
            "the log is too short: {log}"
        );
        let sign = good.rsplit('.').next().context("a signature")?;
        let places: [(&str, &str); 5] = [
            ("log", log.as_str()),
            ("metrics", &numbers),
            ("refusals", &refusals),
            ("configuration", &String::from_utf8_lossy(&printed)),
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
            let answer = http::send(edge, Method::POST, &path, &headers, "x").await?;
            ensure!(answer.status == 401, "{}", answer.text());
            let mut ws = Ws::open(edge, "").await?;
            let hello = json!({ "type": "hello", "id": 1, "client": evil, "token": token });
            ws.send(&hello).await?;
            ws.frame().await?;
        }
        let answer = http::post(edge, &path, "text/plain", "x").await?;
        ensure!(answer.status == 400, "{}", answer.text());
        let mut ws = Ws::open(edge, "").await?;
        ws.send(&json!({ "type": "hello", "client": evil })).await?;
        ws.send(&json!({ "type": "subscribe", "id": 1, "topic": evil }))
            .await?;
        ws.frame().await?;
        http::publish(edge, "news", evil).await?;

        // Terminal control sequences in a message must not reach the terminal.
        let mut sub = Command::new(binary()?);
        sub.args(["sub", "news", "--from=earliest", "--until-head", "--url"]);
        let shown = sub.arg(format!("http://{edge}")).output()?;
        let shown = String::from_utf8(shown.stdout)?;
        ensure!(
            shown.contains("forged") && shown.lines().count() == 1,
            "{shown:?}"
        );
        ensure!(
            !shown.contains('\u{1b}') && !shown.contains('\r'),
            "{shown:?}"
        );

        node.signal("TERM")?;
        let log = until("its last line", TIMEOUT, || async {
            let log = std::fs::read_to_string(node.log())?;
            ensure!(log.contains(": stopped\n"), "it runs");
            Ok::<_, anyhow::Error>(log)
        })
        .await?;
        ensure!(
            !log.contains('\u{1b}') && !log.contains('\r'),
            "the log contains a control character"
        );
        let forged = log.lines().find(|line| line.starts_with("1999"));
        ensure!(forged.is_none(), "{forged:?}");
        Ok(())
    })
}
