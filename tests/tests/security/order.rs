//! A publisher exceeds its rate limit. Some messages are temporarily rejected, but all are stored
//! in order.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use fanfare_client::{
    Draft, Endpoints, FixedToken, Machine, PublishOptions, PublishTimeouts, Publisher, Secret, Via,
};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::process::binary;
use fanfare_tests::wire::http;
use http_::Method;
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::{TIMEOUT, get, http_, setup, token};

/// The rate limit per subject, in messages per second. The burst is twice that.
const LIMIT: u32 = 15;
const MANY: u64 = 150;

fn limited() -> Setup {
    let mut setup = setup(1);
    setup.edge.per_subject.publishes = LIMIT;
    setup
}

/// The numbers that a topic has, in its order.
async fn numbers(cluster: &Cluster, topic: &str, token: &str) -> Result<Vec<u64>> {
    let path = format!("/v1/poll?topic={topic}&from=earliest&limit=1000");
    let page = get(cluster, &path, Some(token)).await?.json()?;
    let items = page["items"].as_array().context("no items")?;
    // A line that is a number is JSON.
    let number = |item: &Value| match item["data"].as_u64() {
        Some(number) => Ok(number),
        None => Ok(item["data"].as_str().context("no text")?.parse()?),
    };
    items.iter().map(number).collect()
}

#[test]
fn lines_from_stdin_are_placed_in_their_order_whatever_is_refused_between() -> Result<()> {
    Cluster::run_with(limited(), async |cluster| {
        let anna = token("anna", Value::Null);
        let node = cluster.node(0);
        let mut command = Command::new(binary()?);
        command.args(["pub", "user.anna.out", "-"]);
        command.env("FANFARE_URL", format!("http://{}", node.edge));
        command.env("FANFARE_GRPC", format!("http://{}", node.grpc));
        command.env("FANFARE_TOKEN", &anna);
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut publish = piped.stderr(Stdio::piped()).spawn()?;
        let lines: String = (1..=MANY).map(|n| format!("{n}\n")).collect();
        let mut stdin = publish.stdin.take().context("no stdin")?;
        stdin.write_all(lines.as_bytes()).await?;
        drop(stdin);
        let output = tokio::time::timeout(TIMEOUT, publish.wait_with_output()).await??;
        ensure!(output.status.success(), "{output:?}");
        let placed = numbers(cluster, "user.anna.out", &anna).await?;
        ensure!(placed == (1..=MANY).collect::<Vec<_>>(), "{placed:?}");
        Ok(())
    })
}

#[test]
fn a_throttled_publisher_keeps_its_order_on_every_transport() -> Result<()> {
    Cluster::run_with(limited(), async |cluster| {
        let node = cluster.node(0);
        let url = |address: &str| [format!("http://{address}")];
        for (subject, via) in [("grpc", Via::Grpc), ("ws", Via::Ws), ("http", Via::Http)] {
            let shown = token(subject, Value::Null);
            let machine = Machine {
                tokens: std::sync::Arc::new(FixedToken(Some(Secret::new(shown.as_str())))),
                ..Machine::real()
            };
            let options = PublishOptions {
                via,
                patience: PublishTimeouts {
                    refused: TIMEOUT,
                    ..PublishTimeouts::default()
                },
                ..PublishOptions::default()
            };
            let endpoints = Endpoints::read(&url(&node.edge), &url(&node.grpc))?;
            let publisher = Publisher::start(machine, endpoints, options);
            let topic = format!("user.{subject}.out");
            let mut pending = Vec::new();
            for n in 1..=MANY {
                let text = n.to_string();
                let draft = Draft::new(topic.parse()?, "text/plain".parse()?, text);
                pending.push(publisher.submit(draft).await?);
            }
            for one in &mut pending {
                one.outcome().await?;
            }
            // Sequential HTTP requests may be slow enough to stay under the limit.
            let refused = via == Via::Http || publisher.sent_again() > 0;
            ensure!(refused, "{subject}: none was refused");
            ensure!(publisher.overtaken() == 0, "{subject}");
            let placed = numbers(cluster, &topic, &shown).await?;
            ensure!(
                placed == (1..=MANY).collect::<Vec<_>>(),
                "{subject}: {placed:?}"
            );
        }
        Ok(())
    })
}

#[test]
fn no_line_of_a_batch_overtakes_a_retryable_one() -> Result<()> {
    Cluster::run_with(limited(), async |cluster| {
        let anna = token("anna", Value::Null);
        let bearer = format!("Bearer {anna}");
        let headers = [
            ("authorization", bearer.as_str()),
            ("content-type", "application/x-ndjson"),
        ];
        let mut left: Vec<u64> = (1..=MANY).collect();
        let mut refused = 0;
        while !left.is_empty() {
            let line = |n: &u64| format!("{{\"topic\":\"user.anna.out\",\"data\":\"{n}\"}}\n");
            let body: String = left.iter().map(line).collect();
            let edge = &cluster.node(0).edge;
            let path = "/v1/publish/batch?timeout=30";
            let answer = http::send(edge, Method::POST, path, &headers, Bytes::from(body)).await?;
            let text = answer.text();
            let again = text.lines().zip(&left);
            let again = again.filter(|(line, _)| line.contains("\"retry_later\""));
            left = again.map(|(_, n)| *n).collect();
            refused += left.len();
        }
        ensure!(refused > 0, "none was refused");
        let placed = numbers(cluster, "user.anna.out", &anna).await?;
        ensure!(placed == (1..=MANY).collect::<Vec<_>>(), "{placed:?}");
        Ok(())
    })
}
