//! A publisher exceeds its rate limit. Some messages are temporarily rejected, but all are stored
//! in order.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use fanfare_client::{
    Draft, FixedToken, Machine, PublishOptions, PublishTimeouts, Publisher, Secret, Via,
};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wire::machine;
use serde_json::Value;

use super::{get, setup};
use crate::support::{Running, TIMEOUT, fanfare, post_batch, token};

/// The rate limit per subject, in messages per second. The burst is twice that.
const LIMIT: u32 = 15;
const MANY: u64 = 150;

fn limited() -> Setup {
    let mut setup = setup(1);
    setup.edge.per_subject.publishes = LIMIT;
    setup
}

/// Verifies that a topic has all the numbers in order.
async fn verify_order(cluster: &Cluster, topic: &str, token: &str) -> Result<()> {
    let path = format!("/v1/poll?topic={topic}&from=earliest&limit=1000");
    let page = get(cluster, &path, Some(token)).await?.json()?;
    let items = page["items"].as_array().context("no items")?;
    // A line that is a number is JSON.
    let number = |item: &Value| match item["data"].as_u64() {
        Some(number) => Ok(number),
        None => Ok(item["data"].as_str().context("no text")?.parse()?),
    };
    let placed: Vec<u64> = items.iter().map(number).collect::<Result<_>>()?;
    ensure!(placed.iter().copied().eq(1..=MANY), "{topic}: {placed:?}");
    Ok(())
}

#[test]
fn lines_from_stdin_are_placed_in_their_order_whatever_is_refused_between() -> Result<()> {
    Cluster::run_with(limited(), async |cluster| {
        let anna = token("anna", Value::Null);
        let mut command = fanfare(cluster.node(0), &["pub", "user.anna.out", "-"])?;
        let mut publish =
            Running::start(command.env("FANFARE_TOKEN", &anna).stdin(Stdio::piped()))?;
        for n in 1..=MANY {
            publish.feed(&n.to_string()).await?;
        }
        publish.output().await?.done()?;
        verify_order(cluster, "user.anna.out", &anna).await
    })
}

#[test]
fn a_throttled_publisher_keeps_its_order_on_every_transport() -> Result<()> {
    Cluster::run_with(limited(), async |cluster| {
        let node = cluster.node(0);
        let publish = async |(subject, via): (&str, Via)| {
            let shown = token(subject, Value::Null);
            let machine = Machine {
                tokens: std::sync::Arc::new(FixedToken(Some(Secret::new(shown.as_str())))),
                ..machine::current()
            };
            let options = PublishOptions {
                via,
                patience: PublishTimeouts {
                    refused: TIMEOUT,
                    ..PublishTimeouts::default()
                },
                ..PublishOptions::default()
            };
            let publisher = Publisher::start(machine, node.endpoints("http"), options);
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
            verify_order(cluster, &topic, &shown).await
        };
        // Each subject has its own limit, so they can wait at the same time.
        let ways = [("grpc", Via::Grpc), ("ws", Via::Ws), ("http", Via::Http)];
        futures_util::future::try_join_all(ways.map(publish))
            .await
            .map(drop)
    })
}

#[test]
fn no_line_of_a_batch_overtakes_a_retryable_one() -> Result<()> {
    Cluster::run_with(limited(), async |cluster| {
        let anna = token("anna", Value::Null);
        let mut left: Vec<u64> = (1..=MANY).collect();
        let mut refused = 0;
        while !left.is_empty() {
            let line = |n: &u64| format!("{{\"topic\":\"user.anna.out\",\"data\":\"{n}\"}}\n");
            let body: String = left.iter().map(line).collect();
            let text = post_batch(&cluster.node(0).edge, Some(&anna), &body)
                .await?
                .text();
            let again = text.lines().zip(&left);
            let again = again.filter(|(line, _)| line.contains("\"retry_later\""));
            left = again.map(|(_, n)| *n).collect();
            refused += left.len();
        }
        ensure!(refused > 0, "none was refused");
        verify_order(cluster, "user.anna.out", &anna).await
    })
}
