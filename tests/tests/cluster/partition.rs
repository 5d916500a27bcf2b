//! A whole node is cut off from the others while its clients still reach it.

#![cfg(target_os = "linux")]

use anyhow::{Result, ensure};
use fanfare_core::name::TopicName;
use fanfare_tests::partition::Network;
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Transport;

use crate::support::{TIMEOUT, next_message, post_text, subscribe};

const SHARDS: u32 = 4;

fn shard_of(topic: &str) -> Result<u32> {
    Ok(topic.parse::<TopicName>()?.shard(SHARDS).0)
}

/// C8, C9 and C22.
#[tokio::test]
async fn a_leader_that_is_cut_off_delivers_nothing_false_and_gives_no_stale_head() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (network, cluster) = Network::start(3, dir.path(), SHARDS).await?;
    let leader = cluster.leader_of(shard_of("news")?).await?;
    let (minority, majority) = (
        &cluster.nodes[leader].node,
        &cluster.nodes[(leader + 1) % 3].node,
    );
    http::publish(&minority.edge, "news", "before").await?;
    let mut witness = subscribe(Transport::Sse, minority, "news", "earliest").await?;
    ensure!(next_message(&mut witness).await?.text() == "before");

    // The leader appends the first messages to its log, and refuses later ones once it misses its majority.
    network.isolate(leader, &cluster.nodes[leader])?;
    let mut unknown = Vec::new();
    loop {
        let text = format!("minority {}", unknown.len());
        let response = post_text(&minority.edge, "topic=news&timeout=1", &text).await?;
        match response.json()?["outcome"].as_str() {
            Some("unknown") if unknown.len() < 100 => unknown.push(text),
            Some("not_placed") => break,
            _ => anyhow::bail!("without a majority: {}", response.text()),
        }
    }
    let publish = |text| {
        until("an ack", TIMEOUT, move || {
            http::publish(&majority.edge, "news", text)
        })
    };
    publish("during").await?;
    let stale = http::get(&minority.edge, "/v1/poll?topic=news&from=latest").await?;
    ensure!(stale.json()?["code"] == "not_ready", "{}", stale.text());

    network.heal();
    cluster.ready().await?;
    publish("after").await?;
    let mut reader = subscribe(Transport::Sse, majority, "news", "earliest").await?;
    ensure!(next_message(&mut reader).await?.text() == "before");
    let mut texts = Vec::new();
    while texts.last().is_none_or(|text| text != "after") {
        let committed = next_message(&mut reader).await?;
        let delivered = next_message(&mut witness).await?;
        ensure!(delivered == committed, "{delivered:?}, not {committed:?}");
        texts.push(committed.text());
    }
    texts.retain(|text| !unknown.contains(text));
    texts.dedup();
    ensure!(texts == ["during", "after"], "{texts:?}");
    Ok(())
}
