//! Payloads of up to 1 MiB, for the topics and the clients that the rule `max_payload` allows.

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::Item;
use fanfare_tests::cluster::{Cluster, authorized};
use fanfare_tests::wait::within;
use fanfare_tests::wire::grpc::pb::publisher_client::PublisherClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::machine;
use fanfare_tests::wire::session::{TRANSPORTS, Transport};
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use crate::support::{
    TIMEOUT, ephemeral, expect_status, hello, next_attached, next_message, post_batch, post_text,
    requiring_tokens, round_trip, subscribe, token,
};

const MIB: usize = 1 << 20;

fn large(rules: pb::Rules) -> pb::Rules {
    pb::Rules {
        max_payload: Some(MIB as u64),
        retain_bytes: Some(64 << 20),
        ..rules
    }
}

fn publish_frame(topic: &str, text: &str) -> Value {
    json!({ "type": "publish", "id": 1, "topic": topic, "data": text })
}

/// Publishes a text over HTTP, in a batch, over a WebSocket and over gRPC, through different nodes.
/// Returns for each whether it was accepted, and fails on any other error than its size.
async fn publish_in_every_way(cluster: &Cluster, topic: &str, text: &str) -> Result<[bool; 4]> {
    // A batch has the receipt inside `ack`.
    let has_position = |it: &Value| it.get("ack").unwrap_or(it)["position"].is_string();
    let accepted = |response: Value| match has_position(&response) {
        true => Ok(true),
        false if response.to_string().contains("payload_too_large") => Ok(false),
        false => bail!("{response}"),
    };
    let query = format!("topic={topic}&timeout=30");
    let single = post_text(&cluster.node(0).edge, &query, text);
    let single = accepted(single.await?.json()?)?;
    let line = json!({ "topic": topic, "data": text }).to_string();
    let batch = accepted(
        post_batch(&cluster.node(1).edge, None, &line)
            .await?
            .json()?,
    )?;
    let mut ws = hello(&cluster.node(2).edge, None).await?;
    let frame = accepted(round_trip(&mut ws, publish_frame(topic, text)).await?)?;
    let mut client = PublisherClient::new(grpc::channel(&cluster.node(0).grpc).await?);
    let draft = Some(pb::Draft {
        topic: topic.to_owned(),
        payload: text.to_owned().into(),
        content_type: "text/plain".to_owned(),
        ..pb::Draft::default()
    });
    let call = match client.publish(pb::PublishRequest { draft }).await {
        Ok(_) => true,
        Err(status) if status.message().contains("a payload can have at most") => false,
        Err(status) => bail!("{status}"),
    };
    Ok([single, batch, frame, call])
}

#[test]
fn the_largest_payload_passes_from_every_publisher_to_every_reader() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster
            .put_rule("files", large(pb::Rules::default()))
            .await?;
        cluster.put_rule("frames", large(ephemeral())).await?;
        let text = "x".repeat(MIB);
        for topic in ["files", "frames"] {
            // This reader is too slow for the windows and queues, because it waits for all of it.
            let mut live = subscribe(Transport::Ws, cluster.node(1), topic, "latest").await?;
            next_attached(&mut live).await?;
            for _ in 0..2 {
                let accepted = publish_in_every_way(cluster, topic, &text).await?;
                ensure!(accepted == [true; 4], "{topic}: {accepted:?}");
            }
            let mut readers = vec![live];
            for (at, transport) in TRANSPORTS.into_iter().enumerate() {
                readers.push(subscribe(transport, cluster.node(at % 3), topic, "earliest").await?);
            }
            for (at, reader) in readers.iter_mut().enumerate() {
                for offset in 1..=8 {
                    let message = next_message(reader).await.context(at)?;
                    ensure!(message.position.offset.0 == offset, "{topic}: reader {at}");
                    ensure!(message.text() == text, "{topic}: reader {at}");
                }
            }
        }
        for (topic, size) in [("files", MIB + 1), ("news", (64 << 10) + 1)] {
            let accepted = publish_in_every_way(cluster, topic, &"x".repeat(size)).await?;
            ensure!(accepted == [false; 4], "{topic}: {accepted:?}");
        }
        Ok(())
    })
}

#[test]
fn only_clients_that_may_publish_to_such_a_pattern_may_send_large_frames() -> Result<()> {
    Cluster::run_with(requiring_tokens(1), async |cluster| {
        let edge = &cluster.node(0).edge;
        let anna = token("anna", json!({ "publish": ["*.anna"] }));
        let bert = token("bert", json!({ "publish": ["chat.>"] }));
        let mut older = hello(edge, Some(&anna)).await?;
        let rule = pb::PutRuleRequest {
            pattern: "files.*".to_owned(),
            rules: Some(large(pb::Rules::default())),
            ..Default::default()
        };
        let rule = authorized(rule, cluster.operator())?;
        cluster.topic_admin(0).await?.put_rule(rule).await?;
        let text = "x".repeat(MIB);
        let ack = round_trip(&mut older, publish_frame("files.anna", &text)).await?;
        ensure!(ack["type"] == "ack", "an open session: {ack}");

        for (token, topic, frame, payload) in [
            (&anna, "chat.anna", 2 * MIB, MIB),
            (&bert, "chat.bert", 256 << 10, 64 << 10),
        ] {
            let mut ws = Ws::open(edge, "").await?;
            let welcome = round_trip(&mut ws, json!({ "type": "hello", "token": token })).await?;
            let limits = &welcome["limits"];
            ensure!(limits["max_frame"] == frame && limits["max_payload"] == payload);
            // Only a frame or line that was read in full can be refused for its payload.
            let error = round_trip(&mut ws, publish_frame(topic, &text)).await?;
            let line = json!({ "topic": topic, "data": text }).to_string();
            let batch = post_batch(edge, Some(token), &line).await?;
            expect_status(&batch, 200)?;
            for error in [error.to_string(), batch.text()] {
                let limit = if frame > MIB { "65536" } else { "262144" };
                ensure!(
                    error.contains("payload_too_large") && error.contains(limit),
                    "{error}"
                );
            }
        }
        Ok(())
    })
}

#[test]
fn the_rust_client_sends_large_payloads_and_a_refused_one_ends_a_stream() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster
            .put_rule("files", large(pb::Rules::default()))
            .await?;
        let client = machine::client(&[&cluster.node(0).edge])?;
        let mut files = client.subscribe("files").await?;
        let text = "x".repeat(MIB);
        client.publish("files", &text).await?;
        match within("the message", TIMEOUT, files.next()).await?? {
            Item::Message(message) => ensure!(message.text()? == text, "another payload"),
            gap @ Item::Gap(_) => bail!("{gap}"),
        }
        let mut writer = client.stream("news");
        writer.write(&text).await?;
        let refused = writer.write("next").await.err().context("a hole")?;
        ensure!(refused.code() == "payload_too_large", "{refused}");
        ensure!(!cluster.topic_exists("news").await?);
        Ok(())
    })
}
