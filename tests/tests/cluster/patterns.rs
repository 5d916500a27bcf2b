//! One wildcard subscriber of 10,000 topics, while the nodes of its cluster stop and die.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;
use fanfare_tests::wire::ws::{Ws, WsEvent};
use serde_json::{Value, json};

use crate::support::{TIMEOUT, cursor_of, metric, post_batch};

const TOPICS: usize = 10_000;
const BATCH: usize = 250;

/// The positions and payloads of each topic, in order.
type Messages = BTreeMap<String, Vec<(Value, Value)>>;

/// Publishes two messages to old topics for every ten to new ones, and retries until all are acked.
async fn publish(nodes: &[Node], numbers: Range<usize>, acked: &mut Messages) -> Result<()> {
    let topic = |n: usize| match n % 12 {
        new @ ..10 => format!("orders.{}", n / 12 * 10 + new),
        _ => format!("orders.{}", n % 7),
    };
    let mut attempt = 0;
    for first in numbers.step_by(BATCH) {
        let line = |n| {
            format!(
                "{}\n",
                json!({"topic": topic(n), "key": format!("k{n}"), "data": n})
            )
        };
        let batch: &String = &(first..first + BATCH).map(line).collect();
        let results = until("the acks of a batch", TIMEOUT, || {
            attempt += 1;
            let edge = &nodes[attempt % nodes.len()].edge;
            async move {
                let text = post_batch(edge, None, batch).await?.text();
                ensure!(text.matches("\"ack\":").count() == BATCH, "{text}");
                Ok(text)
            }
        });
        for line in results.await?.lines() {
            let result: Value = line.parse()?;
            let n = first + usize::try_from(result["index"].as_u64().context("no index")?)?;
            acked
                .entry(topic(n))
                .or_default()
                .push((result["ack"]["position"].clone(), n.into()));
        }
    }
    Ok(())
}

/// A client that remembers only its cursor, and so cannot hide a repeated message.
#[derive(Default)]
struct Subscriber {
    cursor: String,
    node: usize,
    ws: Option<Ws>,
    received: Messages,
}

impl Subscriber {
    async fn read(&mut self, nodes: &[Node], mut count: usize) -> Result<()> {
        while count > 0 {
            let Some(ws) = &mut self.ws else {
                let query = format!("pattern=orders.%3E&cursor={}", self.cursor);
                let connected = until("a connection", TIMEOUT, || {
                    self.node = (self.node + 1) % nodes.len();
                    Ws::open(&nodes[self.node].edge, &query)
                });
                self.ws = Some(connected.await?);
                continue;
            };
            let frame = match ws.next_event().await {
                Ok(WsEvent::Frame(frame)) => frame,
                Ok(WsEvent::Ping) => continue,
                Ok(WsEvent::Closed { .. } | WsEvent::Cut) | Err(_) => {
                    self.ws = None;
                    continue;
                }
            };
            for item in frame["items"].as_array().into_iter().flatten() {
                let (Some(topic), Some("message")) =
                    (item["topic"].as_str(), item["type"].as_str())
                else {
                    bail!("not a message: {item}")
                };
                let messages = self.received.entry(topic.to_owned()).or_default();
                messages.push((item["position"].clone(), item["data"].clone()));
                count -= 1;
            }
            if let Some(cursor) = frame["cursor"].as_str() {
                cursor.clone_into(&mut self.cursor);
            }
        }
        Ok(())
    }
}

#[test]
fn a_subscriber_of_ten_thousand_topics_gets_every_message_once_through_restarts() -> Result<()> {
    let setup = Setup {
        // The write buffers get an eighth of this, which is less than the absence below fills.
        history_budget: Some(4 << 20),
        shards: 4,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let (nodes, mut acked) = (cluster.nodes(), Messages::new());
        let poll = async |cursor: &str| {
            let path = format!("/v1/poll?pattern=orders.%3E&cursor={cursor}");
            until("a poll", TIMEOUT, || async {
                let response = http::get(&nodes[0].edge, &path).await?;
                anyhow::Ok((cursor_of(&response)?, response.json()?))
            })
            .await
        };
        let mut subscriber = Subscriber {
            cursor: poll("").await?.0,
            ..Subscriber::default()
        };

        // Each node restarts while messages are in flight, and then the subscriber's node is killed.
        for round in 0..4 {
            let reading = async {
                subscriber.read(nodes, 100).await?;
                let (at, fault) = match round {
                    0..3 => (round, Act::Stop),
                    _ => (subscriber.node, Act::Kill),
                };
                tokio::try_join!(cluster.act(at, fault), subscriber.read(nodes, 1_400))?;
                cluster.start_node(at).await?;
                cluster.ready(at).await
            };
            let publishing = publish(nodes, round * 1_500..(round + 1) * 1_500, &mut acked);
            Box::pin(async { tokio::try_join!(reading, publishing) }).await?;
        }

        // The subscriber returns to a restarted node, which has nothing in its caches.
        (subscriber.ws, subscriber.node) = (None, 0);
        publish(nodes, 6_000..12_000, &mut acked).await?;
        cluster.kill(1).await?;
        cluster.start_node(1).await?;
        cluster.ready(1).await?;
        let cold_reads = || metric(cluster.ops(1), "fanfare_history_cold_reads_total");
        let before = cold_reads().await?;
        let catch_up = subscriber.read(&nodes[1..2], 6_000);
        within("the catch-up", TIMEOUT, catch_up).await??;
        ensure!(cold_reads().await? > before, "the catch-up read no files");

        ensure!(acked.len() == TOPICS);
        for (topic, mut expected) in acked {
            expected.sort_by_key(|(position, _)| {
                position.as_str()?.parse::<fanfare_client::Position>().ok()
            });
            let received = subscriber.received.get(&topic);
            ensure!(
                received == Some(&expected),
                "{topic}: {received:?}, not {expected:?}"
            );
        }
        let (_, rest) = poll(&subscriber.cursor).await?;
        ensure!(rest["items"] == json!([]), "{rest}");
        Ok(())
    })
}
