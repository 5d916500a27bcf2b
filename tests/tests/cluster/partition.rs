//! A whole node is cut off from the others while its clients still reach it.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::{Cluster, Partition, Setup};
use fanfare_tests::wait::within;
use fanfare_tests::wire::http;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::Transport;

use crate::support::{TIMEOUT, next_message, post_text, subscribe, wait_for_ack};

/// C8, C9 and C22.
#[test]
fn a_leader_that_is_cut_off_delivers_nothing_false_and_gives_no_stale_head() -> Result<()> {
    let network = Partition::default();
    let setup = Setup {
        partition: Some(network.clone()),
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| story(cluster, &network).await)
}

async fn story(cluster: &Cluster, network: &Partition) -> Result<()> {
    let leader = cluster.leader_of("news").await?;
    let (minority, majority) = (cluster.node(leader), cluster.node((leader + 1) % 3));
    http::publish(&minority.edge, "news", "before").await?;
    let mut witness = subscribe(Transport::Sse, minority, "news", "earliest").await?;
    let first = next_message(&mut witness).await?;
    ensure!(first.text() == "before");
    let mut last = first.position;

    // The leader appends the first messages to its log, and refuses later ones once it misses its majority.
    network.isolate(leader);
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
    wait_for_ack(&majority.edge, "news", "during", "during").await?;
    let stale = http::get(&minority.edge, "/v1/poll?topic=news&from=latest").await?;
    ensure!(stale.json()?["code"] == "not_ready", "{}", stale.text());

    network.heal();
    cluster.ready(leader).await?;
    wait_for_ack(&majority.edge, "news", "after", "after").await?;
    let mut reader = subscribe(Transport::Sse, majority, "news", "earliest").await?;
    ensure!(next_message(&mut reader).await?.text() == "before");
    let mut texts = Vec::new();
    while texts.last().is_none_or(|text| text != "after") {
        let committed = next_message(&mut reader).await?;
        let delivered = loop {
            match within("a message", TIMEOUT, witness.next()).await?? {
                Some(Seen::Message(message)) => break message,
                Some(Seen::Attached(_) | Seen::Heartbeat) => {}
                // A node that is cut off for long enough ends its sessions (N2).
                Some(Seen::Disconnect { code, .. }) if code == "not_ready" => {
                    let from = last.to_string();
                    witness = subscribe(Transport::Sse, minority, "news", &from).await?;
                }
                other => anyhow::bail!("not a message: {other:?}"),
            }
        };
        ensure!(delivered == committed, "{delivered:?}, not {committed:?}");
        texts.push(committed.text());
        last = committed.position;
    }
    texts.retain(|text| !unknown.contains(text));
    ensure!(texts == ["during", "after"], "{texts:?}");
    Ok(())
}
