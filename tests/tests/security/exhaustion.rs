//! Resource exhaustion: a node names the limit, keeps serving other clients, stores nothing that it
//! rejected, and regains its full capacity afterwards.

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::name::TopicName;
use fanfare_core::rule::CreatePolicy;
use fanfare_core::view::{Command, View};
use fanfare_server::config::Edge;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::process::Process;
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http::{self, HttpResponse};
use fanfare_tests::wire::plain::Plain;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::code;
use crate::support::{TIMEOUT, expect_status, in_temp_dir, metric, post_batch, post_text};
use ::http::Method;

/// Publishes once, without retrying.
async fn publish(edge: &str, topic: &str, payload: &str) -> Result<HttpResponse> {
    post_text(edge, &format!("topic={topic}&timeout=30"), payload).await
}

#[test]
fn s48_a_node_survives_descriptor_exhaustion() -> Result<()> {
    const DESCRIPTORS: u32 = 256;
    in_temp_dir(async |dir| {
        let mut node = Process::alone(dir)?;
        node.descriptors(DESCRIPTORS);
        // Make the node open new files constantly, and keep connections from timing out.
        node.env("FANFARE_LOG__SEGMENT", "1MiB");
        node.env("FANFARE_LOG__BUDGET", "4MiB");
        node.env("FANFARE_EDGE__HEADER_TIMEOUT", "10m");
        node.start_ready().await?;
        let mut publisher = Plain::open(&node.node.edge).await?;
        let payload = "x".repeat(60 << 10);
        let mut publish = async || {
            let response = publisher.request("POST /v1/publish?topic=news", "", payload.as_bytes());
            let response = response.await?;
            ensure!(response.status == 200, "{}", response.body);
            Ok(())
        };
        publish().await?;
        let ports = [&node.node.edge, &node.node.grpc, &node.ops, &node.peer];
        for _ in 0..3 {
            let mut crowd = Vec::new();
            for port in ports {
                for _ in 0..DESCRIPTORS {
                    crowd.push(TcpStream::connect(port).await?);
                }
            }
            for _ in 0..50 {
                publish().await.with_context(|| node.tail())?;
            }
        }
        node.ready().await?;
        http::publish(&node.node.edge, "news", "served again").await?;
        Ok(())
    })
}

/// A topic of a shard for which this holds.
fn topic_where(view: &View, holds: impl Fn(&[NodeId]) -> bool) -> Result<String> {
    let shards = u32::try_from(view.shards.len())?;
    let is_there = |shard: ShardId| {
        let row = view.shard(shard);
        let nodes = row.map(|row| row.replicas.iter().map(|replica| replica.node).collect());
        nodes.is_some_and(|nodes: Vec<_>| holds(&nodes))
    };
    let mut names = (0..1_000).map(|n| format!("t{n}"));
    let found = names.find(|name| {
        let name = name.parse::<TopicName>();
        name.is_ok_and(|name| is_there(name.shard(shards)))
    });
    found.context("no shard has such replicas")
}

#[test]
fn s50_drafts_for_a_shard_without_a_majority_leave_capacity_for_others() -> Result<()> {
    const DRAFTS: usize = 128;
    let setup = Setup {
        shards: 8,
        edge: Edge {
            publish_bytes: 1 << 20,
            ..Edge::default()
        },
        ..Setup::of(4)
    };
    Cluster::run_with(setup, async |cluster| {
        let view = cluster.local_view(0)?;
        let dies = |id: &&NodeId| {
            let node = view.nodes.get(id);
            node.is_some_and(|node| ["n3", "n4"].contains(&node.name.as_str()))
        };
        let dead = |nodes: &[NodeId]| nodes.iter().filter(dies).count();
        let stuck = topic_where(&view, |nodes| dead(nodes) == 2)?;
        let well = topic_where(&view, |nodes| dead(nodes) == 1)?;
        let edge = &cluster.node(0).edge;
        for topic in [&stuck, &well] {
            http::publish(edge, topic, "before").await?;
        }
        // A live leader would reject the drafts at once. Without a leader they wait.
        let shard = cluster.shard_of(&stuck).await?;
        cluster.transfer(shard, 2).await?;
        tokio::try_join!(cluster.kill(2), cluster.kill(3))?;
        http::publish(edge, &well, "it has a leader").await?;

        let payload = "x".repeat(16 << 10);
        let responses = Mutex::new(Vec::new());
        let flood = join_all((0..DRAFTS).map(async |_| {
            let response = publish(edge, &stuck, &payload).await;
            responses.lock().push(response);
        }));
        let others = async {
            // Wait until every draft of the flood has a response or is queued.
            until("the flood", TIMEOUT, || async {
                let waits = metric(cluster.ops(0), "fanfare_edge_drafts").await? as usize;
                let completed = responses.lock().len();
                ensure!(
                    waits + completed == DRAFTS,
                    "{waits} are pending, {completed} are not"
                );
                ensure!(waits > 0, "no draft is pending");
                Ok(())
            })
            .await?;
            for n in 0..50 {
                let response = publish(edge, &well, &payload).await?;
                ensure!(response.status == 200, "{n}: {}", response.text());
            }
            // They can start one at a time, because the first does not need the second for a
            // majority.
            cluster.start_node(2).await?;
            cluster.start_node(3).await
        };
        let (_, served) = tokio::join!(flood, others);
        served?;

        let (mut acked, mut unknown, mut overloaded) = (0, 0, 0);
        for response in responses.into_inner() {
            let response = response?;
            if response.status == 200 {
                acked += 1;
                continue;
            }
            match &*code(&response)? {
                "overloaded" => overloaded += 1,
                "no_quorum" => {}
                // The draft reached a leader that had not yet noticed its lost quorum.
                "outcome_unknown" => unknown += 1,
                other => bail!("{other}"),
            }
        }
        ensure!(overloaded >= DRAFTS / 2, "{overloaded} of {DRAFTS}");
        http::publish(edge, &stuck, "after").await?;
        let path = format!("/v1/poll?topic={stuck}&from=earliest&limit=1000");
        let found = http::get(edge, &path).await?.json()?;
        let items = found["items"].as_array().context("items")?.len();
        let most = acked + unknown;
        ensure!(
            (acked..=most).contains(&(items - 2)),
            "{items} messages, {acked} acks"
        );
        Ok(())
    })
}

#[test]
fn s51_topic_creation_is_limited_and_reading_creates_none() -> Result<()> {
    const MANY: usize = 10_000;
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        http::publish(edge, "known", "1").await?;
        let few = Command::SetCreatePolicy {
            create: CreatePolicy::OnUse,
            max_topics: 8,
        };
        cluster.metadata(0)?.propose(&few).await?;
        let mut made = Vec::new();
        let refused = loop {
            let name = format!("new.{}", made.len());
            let response = publish(edge, &name, "x").await?;
            if response.status != 200 {
                ensure!(code(&response)? == "limit_exceeded", "{}", response.text());
                ensure!(response.json()?["outcome"] == "not_placed");
                break name;
            }
            made.push(name);
            ensure!(made.len() < MANY, "the limit was never reached");
        };
        ensure!(!cluster.topic_exists(&refused).await?);
        http::publish(edge, "known", "2").await?;
        for n in 0..200 {
            let path = format!("/v1/poll?topic=read.{n}");
            let response = http::get(edge, &path).await?;
            expect_status(&response, 200)?;
        }
        ensure!(!cluster.topic_exists("read.0").await?);
        for name in made {
            cluster.delete_topic(&name).await?;
        }
        http::publish(edge, &refused, "there is room").await?;
        Ok(())
    })
}

#[test]
fn s52_keys_beyond_the_shard_limit_are_refused_and_known_keys_are_kept() -> Result<()> {
    const LIMIT: usize = 20;
    // One topic that has all keys gets three eighths of the limit more.
    const KEYS: usize = LIMIT + LIMIT / 8 * 3;
    let setup = Setup {
        shards: 1,
        shard_keys: Some(LIMIT),
        ..Setup::of(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let age = prost_types::Duration {
            seconds: 5,
            nanos: 0,
        };
        let rules = pb::Rules {
            dedup_age: Some(age),
            ..Default::default()
        };
        cluster.put_rule(">", rules).await?;
        let edge = &cluster.node(0).edge;
        // Returns the result of each line: `placed`, `duplicate`, or an error code.
        let publish = async |keys: &[String]| -> Result<Vec<String>> {
            let line = |key: &String| json!({ "topic": "orders", "data": key, "key": key });
            let lines: String = keys.iter().map(|key| format!("{}\n", line(key))).collect();
            let ends = post_batch(edge, None, &lines).await?.text();
            let ends = ends.lines().map(|line| {
                let line: Value = serde_json::from_str(line)?;
                let end = match (&line["ack"], &line["error"]) {
                    (ack, Value::Null) if ack["duplicate"] == true => "duplicate",
                    (_, Value::Null) => "placed",
                    (_, error) => {
                        ensure!(error["outcome"] == "not_placed", "{error}");
                        error["code"].as_str().context("a code")?
                    }
                };
                Ok(end.to_owned())
            });
            ends.collect()
        };
        let new = |from: usize, count: usize| (from..from + count).map(|n| format!("k{n}"));
        // A key counts twice between being stored and being acknowledged, so a batch may be refused
        // slightly below the limit. The limit is exact for a batch that finds one free row.
        let all_but_one: Vec<String> = new(0, KEYS - 1).collect();
        until("all keys but one", TIMEOUT, || async {
            let ends = publish(&all_but_one).await?;
            ensure!(ends.iter().all(|end| end != "overloaded"), "{ends:?}");
            Ok(())
        })
        .await?;
        let ends = publish(&new(KEYS - 1, 6).collect::<Vec<_>>()).await?;
        let wanted = [vec!["placed"], vec!["overloaded"; 5]].concat();
        ensure!(ends == wanted, "{ends:?}");
        let ends = publish(&new(0, 5).collect::<Vec<_>>()).await?;
        ensure!(ends == ["duplicate"; 5], "{ends:?}");
        // Without a key there is always room.
        http::post(edge, "/v1/publish?topic=orders", "text/plain", "plain").await?;
        let late = [
            ("content-type", "text/plain"),
            ("idempotency-key", "late"),
            ("idempotency-age", "6000"),
        ];
        let path = "/v1/publish?topic=orders";
        let late = http::send(edge, Method::POST, path, &late, "late").await?;
        ensure!(code(&late)? == "idempotency_expired", "{}", late.text());
        let path = "/v1/poll?topic=orders&from=earliest&limit=1000";
        let found = http::get(edge, path).await?.json()?;
        let items = found["items"].as_array().context("items")?;
        let data: Vec<_> = items
            .iter()
            .filter_map(|item| item["data"].as_str())
            .collect();
        let there: Vec<String> = new(0, KEYS).chain(["plain".to_owned()]).collect();
        ensure!(data == there, "{data:?}");
        // The keys that were rejected before are accepted once the others have expired.
        let refused: Vec<String> = new(KEYS, 5).collect();
        until("room for more keys", TIMEOUT, || async {
            let ends = publish(&refused).await?;
            ensure!(ends.iter().all(|end| end != "overloaded"), "{ends:?}");
            Ok(())
        })
        .await
    })
}
