//! Commands do their work on the healthy shards, name the others, and fail.

use anyhow::{Context as _, Result, ensure};
use fanfare_server::config::Config;
use fanfare_server::dev::{Act, provide_push_key};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::port::free_address;
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;
use serde_json::{Value, json};

use super::exports::restore;
use crate::support::{TIMEOUT, contains, expect_status, piped, send_as, succeeds};

/// Enables Web Push on the first node, and registers a device at a host where nothing listens.
async fn register_device(
    cluster: &Cluster,
    topics: &[String],
    keys: &std::path::Path,
) -> Result<()> {
    let (host, mut web) = (free_address()?, Config::default().push.web);
    provide_push_key(&mut web, keys)?;
    web.contact = "mailto:ops@shop.example".to_owned();
    web.hosts = vec![host.clone()];
    cluster.configure(0, |config| config.push.web = web)?;
    cluster.act(0, Act::Stop).await?;
    cluster.start_node(0).await?;
    cluster.settle().await?;
    succeeds(cluster.node(0), &["topic", "set", "t.>", "--push-after=5s"]).await?;
    let keys = json!({
        "p256dh": "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcxaOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4",
        "auth": "BTBZMqHH6r4Tts7J_aSIgg",
    });
    let web = json!({ "endpoint": format!("https://{host}/anna"), "keys": keys });
    let body = json!({ "topics": topics, "web": web }).to_string();
    let headers = [
        ("content-type", "application/json"),
        ("origin", "http://localhost:3000"),
    ];
    let (edge, path) = (&cluster.node(0).edge, "/v1/push/device");
    let registered = send_as(edge, ::http::Method::POST, path, None, &headers, &body).await?;
    expect_status(&registered, 200)
}

/// Kills the last two of five nodes. Returns the shards that lose their majority, once the others have leaders.
async fn lose_two_nodes(cluster: &Cluster) -> Result<Vec<u32>> {
    let dead = [cluster.id_of(3).await?, cluster.id_of(4).await?];
    let mut missing = Vec::new();
    for (shard, row) in (0..).zip(cluster.view().await?.shards) {
        let lost = row.replicas.iter().filter(|one| dead.contains(&one.node));
        missing.extend((lost.count() == 2).then_some(shard));
    }
    cluster.kill(3).await?;
    cluster.kill(4).await?;
    until("the elections", TIMEOUT, || async {
        for (shard, row) in (0..).zip(cluster.view_of(0).await?.shards) {
            ensure!(row.leader.is_none() == missing.contains(&shard));
            ensure!(row.leader.is_none_or(|node| !dead.contains(&node)));
        }
        Ok(())
    })
    .await?;
    Ok(missing)
}

#[test]
fn commands_work_on_the_healthy_shards_and_never_pass_for_complete() -> Result<()> {
    let setup = Setup {
        shards: 5,
        ..Setup::of(5)
    };
    Cluster::run_with(setup, async |cluster| {
        let (node, keys) = (cluster.node(0), tempfile::tempdir()?);
        let topics = Vec::from_iter((0..16).map(|number| format!("t.{number}")));
        let mut healthy = Vec::new();
        for topic in &topics {
            cluster.publish(0, topic, 1..=1).await?;
            healthy.push((topic.as_str(), cluster.shard_of(topic).await?));
        }
        register_device(cluster, &topics, keys.path()).await?;
        let missing = lose_two_nodes(cluster).await?;
        healthy.retain(|(_, shard)| !missing.contains(shard));
        ensure!((1..topics.len()).contains(&healthy.len()), "{missing:?}");

        // Returns the output of a command, and its last line.
        let partial = async |command: &str| {
            let args = Vec::from_iter(command.split(' ').chain(["--json"]));
            let output = piped(node, &args).await?.exits(1)?;
            let last: Value = output.stdout.lines().last().context("no output")?.parse()?;
            ensure!(last["missing_shards"] == json!(missing), "{output}");
            anyhow::Ok((output.stdout, last))
        };
        let (list, (export, trailer), usage, devices, _, strict, lenient) = Box::pin(async {
            tokio::try_join!(
                partial("topic list"),
                partial("export"),
                partial("usage"),
                partial("push devices --topic t.>"),
                partial("message delete --by anna t.> --yes"),
                http::get(&node.edge, "/v1/topics"),
                http::get(&node.edge, "/v1/topics?allow_partial=true"),
            )
        })
        .await?;
        assert_eq!(list.0.lines().count(), healthy.len());
        assert_eq!(export.matches(r#""type":"message""#).count(), healthy.len());
        assert_eq!(trailer["export"], "partial");
        assert_eq!(usage.1["topics"], healthy.len());
        assert_eq!(
            devices.1["topics"].as_array().map(Vec::len),
            Some(healthy.len())
        );
        expect_status(&strict, 503)?;
        assert_eq!(
            lenient.text().parse::<Value>()?["missing_shards"],
            json!(missing)
        );

        let one = healthy[0].0;
        contains(
            &succeeds(node, &["export", one]).await?,
            &[r#""export":"end""#],
        )?;
        let imported = restore(node, &export, &["--topic", one]).await?.exits(1)?;
        contains(&imported.stderr, &["lacks the topics of the shards"])?;

        assert_eq!(
            partial("push remove --topic t.> --yes").await?.1["removed"],
            1
        );
        assert_eq!(
            partial("topic delete t.> --yes").await?.1["topics"],
            healthy.len()
        );
        ensure!(!cluster.topic_exists(one).await?);
        Ok(())
    })
}
