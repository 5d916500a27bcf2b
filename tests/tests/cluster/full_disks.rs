//! Followers with full disks. With one, the shard continues and the follower catches up later. With
//! two, every publish gets a definite rejection. Acked messages are always on a majority of disks.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fanfare_host::{Faults, Space};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;

use super::actions;
use super::disks::{SHARDS, count_in_log, wait_for_full_nodes, with_faults};
use super::ends::write_in_vain;
use crate::support::{TIMEOUT, contains, expect_status, piped, post_text, publish_keyed, send_as};

const TOPIC: &str = "news";
/// The size of an acked message. The allowance of a full disk, a quarter of its free space, is too
/// small for four of them.
const MESSAGE_BYTES: usize = 512;

/// Three nodes, all shards led by the first, and the faults of their disks.
fn story(tell: impl AsyncFnOnce(&Cluster, &[Faults]) -> Result<()>) -> Result<()> {
    with_faults(async |cluster, faults| {
        for shard in 0..SHARDS {
            cluster.transfer(shard, 0).await?;
        }
        tell(cluster, faults).await
    })
}

/// Fills or frees disks and waits until the first node knows. A full disk has so little space that
/// a few messages use up its allowance.
async fn fill(cluster: &Cluster, disks: &[&Faults], full: bool, count: usize) -> Result<()> {
    for disk in disks {
        disk.set_space(full.then_some(Space {
            free: 8 << 10,
            total: 1 << 40,
        }));
    }
    wait_for_full_nodes(cluster, count).await
}

async fn publish(cluster: &Cluster, at: usize, body: &str) -> Result<http::HttpResponse> {
    post_text(&cluster.node(at).edge, &format!("topic={TOPIC}"), body).await
}

/// Publishes with the body as the key.
async fn keyed(cluster: &Cluster, at: usize, body: &str) -> Result<http::HttpResponse> {
    publish_keyed(&cluster.node(at).edge, TOPIC, body, body).await
}

/// Returns true if the node's log on disk contains the text, as it would after a power loss.
fn has(data: &Path, text: &str) -> Result<bool> {
    Ok(count_in_log(data, text, 1)? == 1)
}

/// Publishes through a node; what is acked is on two disks by then.
async fn acked(cluster: &Cluster, at: usize, body: &str) -> Result<()> {
    let padded = format!("{body:-<MESSAGE_BYTES$}");
    until("an ack", TIMEOUT, || async {
        let response = publish(cluster, at, &padded).await?;
        ensure!(response.status.is_success(), "{body}: {}", response.text());
        Ok(())
    })
    .await?;
    let mut disks = 0;
    for at in 0..3 {
        disks += usize::from(has(&cluster.data(at), body)?);
    }
    ensure!(disks >= 2, "{body} was acked and is on {disks} disks");
    Ok(())
}

/// Verifies that a node returns exactly these messages, in order.
async fn reads(cluster: &Cluster, at: usize, wanted: &[String]) -> Result<()> {
    until("all that was acked to be read", TIMEOUT, || async {
        let path = format!("/v1/poll?topic={TOPIC}&from=earliest&limit=100");
        let text = http::get(&cluster.node(at).edge, &path).await?.text();
        let mut rest = text.as_str();
        for body in wanted {
            let at = rest.find(body.as_str());
            let at = at.with_context(|| format!("{body} is not where it should be: {text}"))?;
            rest = &rest[at + body.len()..];
        }
        ensure!(!text.contains("refused"), "{text}");
        Ok(())
    })
    .await
}

#[test]
fn a_follower_with_a_full_disk_is_bypassed_and_catches_up_with_free_space() -> Result<()> {
    story(async |cluster, faults| {
        let mut all = Vec::new();
        let mut say = |n: u64| {
            all.push(format!("said-{n:03}."));
            all[all.len() - 1].clone()
        };
        for n in 0..3 {
            acked(cluster, 0, &say(n)).await?;
        }
        fill(cluster, &[&faults[2]], true, 1).await?;
        // The full follower stores the entries in flight, and nothing after them.
        for n in 3..7 {
            acked(cluster, 0, &say(n)).await?;
        }
        let missing = say(7);
        acked(cluster, 0, &missing).await?;
        for n in 8..13 {
            let at = usize::try_from(n % 3)?;
            acked(cluster, at, &say(n)).await?;
        }
        ensure!(
            !has(&cluster.data(2), &missing)?,
            "a full disk accepted {missing}"
        );
        fill(cluster, &[&faults[2]], false, 0).await?;
        until("the follower to catch up", TIMEOUT, || async {
            for body in &all {
                ensure!(has(&cluster.data(2), body)?, "it lacks {body}");
            }
            Ok(())
        })
        .await?;
        for at in 0..3 {
            reads(cluster, at, &all).await?;
        }
        Ok(())
    })
}

#[test]
fn with_two_full_followers_nothing_is_acked_and_every_refusal_is_definite() -> Result<()> {
    story(async |cluster, faults| {
        let all = ["said-001.", "said-002."].map(str::to_owned);
        for body in &all {
            acked(cluster, 0, body).await?;
        }
        let followers = [&faults[1], &faults[2]];
        fill(cluster, &followers, true, 2).await?;
        until("definite refusals at every node", TIMEOUT, || async {
            for at in 0..3 {
                let plain = publish(cluster, at, "unsure").await?;
                let keyed = keyed(cluster, at, "unsure-keyed").await?;
                for response in [plain, keyed] {
                    let text = response.text();
                    ensure!(!response.status.is_success(), "acked by one disk: {text}");
                    contains(&text, &["storage_full", "not_placed"])?;
                }
            }
            Ok(())
        })
        .await?;
        for n in 0..24 {
            // Also try keyed publishes, with a repeated key and with a new one.
            let response = match n / 3 % 4 {
                0 => keyed(cluster, n % 3, "unsure-keyed").await?,
                1 => keyed(cluster, n % 3, &format!("keyed-{n}")).await?,
                _ => publish(cluster, n % 3, "refused").await?,
            };
            expect_status(&response, 507)?;
            contains(&response.text(), &["not_placed"])?;
        }
        // Existing messages are still readable.
        reads(cluster, 0, &all).await?;
        fill(cluster, &followers, false, 0).await?;
        until("publishing to heal", TIMEOUT, || async {
            let response = publish(cluster, 1, "healed").await?;
            expect_status(&response, 200)
        })
        .await?;
        let all = [&all[..], &["healed".to_owned()]].concat();
        for at in 0..3 {
            reads(cluster, at, &all).await?;
        }
        Ok(())
    })
}

/// Verifies that a command with this file fails, because its rules do not take effect.
async fn fails_to_set_rules(cluster: &Cluster, args: &[&str], text: &str) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, text)?;
    let path = file.path().to_string_lossy();
    let output = piped(cluster.node(0), &[args, &[&path]].concat()).await?;
    ensure!(output.code != Some(0), "{output}");
    contains(&output.stderr, &["not in effect"])
}

#[test]
fn a_change_of_rules_fails_with_the_shards_that_cannot_apply_it() -> Result<()> {
    story(async |cluster, faults| {
        acked(cluster, 0, "first").await?;
        let put = async |count: u64| {
            let (edge, path) = (&cluster.node(0).edge, "/v1/rules?pattern=news");
            let body = format!(r#"{{"retain_count":{count}}}"#);
            send_as(edge, ::http::Method::PUT, path, None, &[], &body).await
        };
        // Rules may use the log's reserve, so that is used up, too.
        let (free, total) = (0, 1 << 40);
        for disk in &faults[1..] {
            disk.set_space(Some(Space { free, total }));
        }
        wait_for_full_nodes(cluster, 2).await?;
        let mut count = 2_000;
        let refused = loop {
            count += 1;
            let response = put(count).await?;
            if response.status != 200 || count > 2_020 {
                break response;
            }
        };
        expect_status(&refused, 503)?;
        let shard = cluster.shard_of(TOPIC).await?.to_string();
        let text = refused.text();
        let (_, shards) = text
            .split_once("have not applied them")
            .context(text.clone())?;
        contains(shards.split('.').next().unwrap_or_default(), &[&shard])?;
        let backup = r#"{"type":"rules","pattern":"restored","rules":{"retain_count":5000}}"#;
        let rules = "[[rule]]\npattern = 'applied'\nretain_count = 5000";
        tokio::try_join!(
            fails_to_set_rules(cluster, &["restore"], backup),
            fails_to_set_rules(cluster, &["topic", "apply", "--yes"], rules),
        )?;

        fill(cluster, &[&faults[1], &faults[2]], false, 0).await?;
        until("the rules", TIMEOUT, || async {
            expect_status(&put(count).await?, 200)
        })
        .await
    })
}

#[test]
fn a_writer_that_full_disks_refuse_is_not_silent() -> Result<()> {
    story(async |cluster, faults| {
        let (node, followers) = (cluster.node(0), [&faults[1], &faults[2]]);
        actions::set_rules(node).await?;
        actions::publish(node, "topic=run.1", "word").await?;
        fill(cluster, &followers, true, 2).await?;
        write_in_vain(&node.edge, "storage_full").await?;
        fill(cluster, &followers, false, 0).await?;
        actions::publish(node, "topic=run.1", "word")
            .await
            .map(drop)
    })
}
