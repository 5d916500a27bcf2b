//! Values expire once and never early, whichever nodes fail (S4).

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until_every;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;
use tokio::time::{Instant, sleep};

use super::actions::{attempt, publish, values};
use crate::support::{TIMEOUT, contains, piped, post_text, succeeds, wait_for_metric};

pub(super) const AGE: Duration = Duration::from_secs(30);

fn with_fleet(story: impl AsyncFnOnce(&Cluster) -> Result<()>) -> Result<()> {
    let setup = Setup {
        shards: 1,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        set_rules(cluster.node(0)).await?;
        story(cluster).await
    })
}

pub(super) async fn set_rules(node: &Node) -> Result<()> {
    let rule = [
        "topic",
        "set",
        "fleet.*",
        "--state=shared",
        "--value-age=30s",
    ];
    succeeds(node, &rule).await.map(drop)
}

/// Waits until a topic has exactly these values.
pub(super) async fn only_left(node: &Node, topic: &str, expected: &[&str]) -> Result<()> {
    until_every(
        "an expiry",
        AGE + TIMEOUT,
        Duration::from_millis(500),
        || async {
            let found = values(node, topic).await?;
            ensure!(found == expected, "{found:?}");
            Ok(())
        },
    )
    .await
}

#[test]
fn a_month_is_not_silently_taken_for_a_minute() -> Result<()> {
    with_fleet(async |cluster| {
        let node = cluster.node(0);
        let refused = piped(node, &["topic", "set", "fleet.*", "--value-age=3M"]).await?;
        ensure!(refused.code == Some(2), "{}", refused.stderr);
        contains(&refused.stderr, &["minutes or months"])?;

        // Released versions accept the unit in these flags.
        let warning = ["warning: the `M` in `1M` means minutes"];
        let rule = piped(node, &["topic", "set", "run.*", "--end-after=1M"]).await?;
        contains(&rule.done()?.stderr, &warning)?;
        let status = piped(node, &["cluster", "status", "--wait=1M"]).await?;
        contains(&status.done()?.stderr, &warning)
    })
}

#[test]
fn a_silent_value_goes_with_one_message_that_a_returning_reader_gets() -> Result<()> {
    with_fleet(async |cluster| {
        let (node, begun) = (cluster.node(0), Instant::now());
        let left_at = publish(node, "topic=fleet.1&set=silent", "here").await?;
        for _ in 0..3 {
            publish(node, "topic=fleet.1&set=moving", "there").await?;
            sleep(AGE / 4).await;
        }
        only_left(node, "fleet.1", &["moving=there"]).await?;
        ensure!(begun.elapsed() >= AGE);
        let missed = http::get(
            &node.edge,
            &format!("/v1/poll?topic=fleet.1&from={left_at}"),
        )
        .await?
        .json()?;
        let expiry = &missed["items"][3];
        ensure!(
            expiry["unset"] == "silent" && expiry["tags"]["fanfare.expired"] == "true",
            "{missed}"
        );
        ensure!(
            expiry["event"].is_null() && missed["items"][4].is_null(),
            "{missed}"
        );
        let leader = cluster.leader_of_shard(0).await?;
        wait_for_metric(cluster.ops(leader), "fanfare_values_expired_total", 1.0).await
    })
}

#[test]
fn the_next_leader_finds_the_values_in_its_files_and_an_outage_does_not_age_them() -> Result<()> {
    with_fleet(async |cluster| {
        let node = cluster.node(0);
        let lock = publish(node, "topic=fleet.1&set=lock&expect_value=0-0", "anna").await?;
        publish(node, "topic=fleet.2&set=van", "here").await?;
        // After a scrub, the log has none of these messages.
        succeeds(node, &["cluster", "scrub"]).await?;
        cluster.act_on_all(Act::Kill).await?;
        sleep(AGE * 2).await;
        cluster.act_on_all(Act::Start).await?;
        sleep(AGE / 2).await;
        publish(
            node,
            &format!("topic=fleet.1&set=lock&expect_value={lock}"),
            "anna",
        )
        .await?;
        only_left(node, "fleet.2", &[]).await?;
        ensure!(values(node, "fleet.1").await? == ["lock=anna"]);
        cluster.kill(1).await?;
        only_left(node, "fleet.1", &[]).await
    })
}

#[test]
fn a_writer_that_a_draining_node_refuses_keeps_its_value() -> Result<()> {
    with_fleet(async |cluster| {
        let node = cluster.node(0);
        succeeds(node, &["cluster", "drain", "n3"]).await?;
        publish(node, "topic=fleet.1&set=van", "here").await?;
        publish(node, "topic=fleet.2&set=van", "here").await?;
        // A change of leader can delay an expiry by ten seconds.
        for _ in 0..14 {
            sleep(Duration::from_secs(5)).await;
            let refused =
                post_text(&cluster.node(2).edge, "topic=fleet.1&set=van", "there").await?;
            contains(&refused.text(), &["draining"])?;
        }
        ensure!(values(node, "fleet.1").await? == ["van=here"]);
        ensure!(values(node, "fleet.2").await?.is_empty());
        only_left(node, "fleet.1", &[]).await
    })
}

#[test]
fn a_user_who_exceeds_the_rate_keeps_a_topic_open_but_not_its_values() -> Result<()> {
    with_fleet(async |cluster| {
        let node = cluster.node(0);
        succeeds(node, &["topic", "set", "fleet.*", "--end-after=1h"]).await?;
        succeeds(node, &["quota", "set", "fleet.>", "--rate=1"]).await?;
        publish(node, "topic=fleet.1&set=lock", "anna").await?;
        until_every(
            "an expiry",
            AGE + TIMEOUT,
            Duration::from_secs(2),
            || async {
                while post_text(&node.edge, "topic=fleet.1", "hurry")
                    .await?
                    .status
                    != 429
                {}
                ensure!(values(node, "fleet.1").await?.is_empty());
                Ok(())
            },
        )
        .await
    })
}

#[test]
fn the_values_of_a_full_tenant_expire_while_its_writers_keep_trying() -> Result<()> {
    with_fleet(async |cluster| {
        let node = cluster.node(0);
        publish(node, "topic=fleet.1&set=van", &"x".repeat(50_000)).await?;
        succeeds(node, &["quota", "set", "fleet.>", "--bytes=64KiB"]).await?;
        let is_full = || async {
            let ack = attempt(node, "topic=fleet.1&set=new", &"x".repeat(50_000)).await?;
            ensure!(ack["code"] == "limit_exceeded", "{ack}");
            anyhow::Ok(())
        };
        until_every(
            "an expiry",
            AGE + TIMEOUT,
            Duration::from_secs(1),
            || async {
                let has_expired = !values(node, "fleet.1")
                    .await?
                    .iter()
                    .any(|value| value.starts_with("van="));
                if !has_expired {
                    is_full().await?;
                }
                ensure!(has_expired);
                Ok(())
            },
        )
        .await
    })
}

#[test]
fn erasing_a_user_also_deletes_the_expiries_that_name_them() -> Result<()> {
    with_fleet(async |cluster| {
        let node = cluster.node(0);
        for user in ["carla", "ben"] {
            publish(
                node,
                &format!("topic=fleet.1&set={user}.home&author={user}"),
                "here",
            )
            .await?;
        }
        only_left(node, "fleet.1", &[]).await?;
        succeeds(
            node,
            &["message", "delete", "--by=carla", "fleet.1", "--yes"],
        )
        .await?;
        let rest = succeeds(node, &["export", "fleet.1"]).await?;
        ensure!(
            !rest.contains("carla") && rest.contains(r#""unset":"ben.home""#),
            "{rest}"
        );
        Ok(())
    })
}

#[test]
fn a_rules_file_that_turns_the_rule_on_needs_confirmation_and_an_export_keeps_it() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, file) = (cluster.node(0), tempfile::NamedTempFile::new()?);
        succeeds(node, &["topic", "set", "fleet.*", "--state=shared"]).await?;
        publish(node, "topic=fleet.1&set=van", "here").await?;
        std::fs::write(
            &file,
            "[[rule]]\npattern = 'fleet.*'\nstate = 'shared'\nvalue_age = '30s'",
        )?;
        let path = file.path().to_string_lossy();
        let refusal = crate::support::piped(node, &["topic", "apply", &path])
            .await?
            .stderr;
        contains(
            &refusal,
            &["shortens the life of the values of 1 topic", "add --yes"],
        )?;
        succeeds(node, &["topic", "apply", "--yes", &path]).await?;
        contains(
            &succeeds(node, &["topic", "show", "fleet.1"]).await?,
            &["value-age 30s"],
        )?;
        only_left(node, "fleet.1", &[]).await?;

        let export = succeeds(node, &["export"]).await?;
        contains(&export, &[r#""value_age_ms":30000"#, "fanfare.expired"])?;
        std::fs::write(&file, export)?;
        cluster.delete_topic("fleet.1").await?;
        succeeds(node, &["import", &path]).await?;
        ensure!(values(node, "fleet.1").await?.is_empty());
        Ok(())
    })
}
