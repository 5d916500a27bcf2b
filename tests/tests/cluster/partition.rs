//! A whole node is cut off from the others while its clients still reach it.

#![cfg(target_os = "linux")]

use anyhow::{Context as _, Result, ensure};
use fanfare_core::name::TopicName;
use fanfare_tests::load::Traffic;
use fanfare_tests::peer_proxy::partition::Network;
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Transport;

use crate::support::{TIMEOUT, load_plan, next_message, post_text, subscribe, verify_load};

const SHARDS: u32 = 4;

fn shard_of(topic: &str) -> Result<u32> {
    Ok(topic.parse::<TopicName>()?.shard(SHARDS).0)
}

#[tokio::test]
async fn a_leader_that_is_cut_off_under_load_loses_nothing() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (network, cluster) = Network::start(3, dir.path(), SHARDS).await?;
    let plan = load_plan(100, 8, 18, 3);
    let traffic = Traffic::start(&plan, &cluster.endpoints()).await?;
    traffic.acks(100, TIMEOUT).await?;

    let leader = cluster.leader_of(shard_of("load.0")?).await?;
    traffic.fault("partition", "leader");
    network.isolate(leader, &cluster.nodes[leader])?;
    let acked = || traffic.events().acked("load.0").context("nothing is acked");
    let before = acked()?;
    until("acks of a new leader", TIMEOUT, || async {
        // At most one full window of acks can have been in flight from the old leader.
        ensure!(acked()?.offset.0 > before.offset.0 + u64::try_from(plan.in_flight)?);
        Ok(())
    })
    .await?;
    network.heal();
    cluster.ready().await?;
    traffic.acks(100, TIMEOUT).await?;

    verify_load(traffic).await.map(drop)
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
