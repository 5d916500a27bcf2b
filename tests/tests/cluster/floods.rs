//! One token uses up a limit in memory under its own prefix. Twenty quiet tenants are still served,
//! and the operator learns the prefix (I2).

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http::HttpResponse;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use crate::support::{
    TIMEOUT, contains, ephemeral, expect_status, hello, post_batch, round_trip, send_as,
    status_with, token, wait_for_count, with_secret,
};

const QUIET_TENANTS: usize = 20;
/// The index of the edge node, through which all tenants connect.
const EDGE: usize = 1;
const NAMED: &str = "(above all under `t.noisy`)";

fn setup() -> Setup {
    Setup {
        edges: 1,
        shards: 1,
        ..with_secret(1)
    }
}

/// A user whose token allows everything under `t.NAME`.
struct Tenant<'a> {
    prefix: String,
    token: String,
    edge: &'a str,
}

impl<'a> Tenant<'a> {
    fn new(cluster: &'a Cluster, name: &str) -> Self {
        let own = [format!("t.{name}.>")];
        let grants = json!({"subscribe": own, "publish": own, "history": own, "presence": own});
        Self {
            prefix: format!("t.{name}"),
            token: token(name, grants),
            edge: &cluster.node(EDGE).edge,
        }
    }

    fn quiet(cluster: &'a Cluster) -> impl Iterator<Item = Self> {
        (0..QUIET_TENANTS).map(move |n| Self::new(cluster, &format!("quiet{n}")))
    }

    /// Publishes a keyed message to each of these topics of its own, and returns the first error.
    async fn publish(&self, topics: impl Iterator<Item = String>) -> Result<Option<Value>> {
        let line = |topic| {
            let topic = format!("{}.{topic}", self.prefix);
            format!("{}\n", json!({"topic": topic, "data": "hi", "key": "k"}))
        };
        let lines: String = topics.map(line).collect();
        let response = post_batch(self.edge, Some(&self.token), &lines).await?;
        expect_status(&response, 200)?;
        let text = response.text();
        let results = text.lines().map(serde_json::from_str::<Value>);
        let results = results.collect::<Result<Vec<_>, _>>()?;
        Ok(results.iter().find_map(|one| one.get("error").cloned()))
    }

    async fn publish_one(&self, topic: &str) -> Result<()> {
        let error = self.publish([topic.to_owned()].into_iter()).await?;
        ensure!(error.is_none(), "{error:?}");
        Ok(())
    }

    /// Publishes to ever new topics until one is refused, and returns that error.
    async fn flood(&self, name: impl Fn(usize) -> String) -> Result<Value> {
        for first in (0..2_000).step_by(20) {
            if let Some(error) = self.publish((first..first + 20).map(&name)).await? {
                return Ok(error);
            }
        }
        anyhow::bail!("nothing was refused")
    }

    async fn get(&self, path: &str) -> Result<HttpResponse> {
        send_as(self.edge, Method::GET, path, Some(&self.token), &[], "").await
    }

    /// Polls with 100 new rooms at a time, each after `parameter`, until that is refused.
    async fn flood_rooms(&self, start: &str, parameter: &str) -> Result<String> {
        for first in (0..3_000).step_by(100) {
            let rooms = (first..first + 100).map(|n| format!("{parameter}{}.{n}", self.prefix));
            let path = format!("{start}{}", Vec::from_iter(rooms).join("&"));
            let response = self.get(&path).await?;
            if response.status != 200 {
                return Ok(response.text());
            }
        }
        anyhow::bail!("nothing was refused")
    }

    async fn session(&self) -> Result<Ws> {
        hello(self.edge, Some(&self.token)).await
    }

    /// Subscribes to a `topic` or `pattern` of its own, and receives a new message of `PREFIX.chat`.
    async fn exchange(&self, kind: &str, name: &str) -> Result<Ws> {
        let (mut ws, mut frame) = (self.session().await?, json!({"type": "subscribe", "id": 1}));
        frame[kind] = json!(format!("{}.{name}", self.prefix));
        ws.request(&frame, "subscribed").await?;
        self.publish_one("chat").await?;
        let frame = within("the message", TIMEOUT, ws.frame()).await??;
        ensure!(frame["items"][0]["data"] == "hi", "{frame}");
        Ok(ws)
    }
}

#[test]
fn floods_of_ephemeral_and_of_absent_topics_are_refused_alone_and_are_named() -> Result<()> {
    let setup = Setup {
        shard_feeds: Some(400),
        ..setup()
    };
    Cluster::run_with(setup, async |cluster| {
        cluster.put_rule("t.*.live.*", ephemeral()).await?;
        let noisy = Tenant::new(cluster, "noisy");
        let error = noisy.flood(|n| format!("live.{n}")).await?;
        contains(&error.to_string(), &["overloaded", "`t.noisy.live`"])?;
        let mut sessions = Vec::new();
        for first in (0..510).step_by(85) {
            let mut ws = noisy.session().await?;
            for n in first..first + 85 {
                let topic = format!("t.noisy.{n}");
                let frame = json!({"type": "subscribe", "id": n + 1, "topic": topic});
                ws.request(&frame, "subscribed").await?;
            }
            sessions.push(ws);
        }
        for tenant in Tenant::quiet(cluster) {
            tenant.publish_one("live.cursor").await?;
            sessions.push(tenant.exchange("topic", "chat").await?);
        }
        let absent = format!("topics that do not exist {NAMED}");
        let parts = ["subscribers (above all under `t.noisy.live`)", &absent];
        status_with(cluster.node(0), &parts).await.map(drop)
    })
}

#[test]
fn a_flood_of_keys_is_refused_alone_and_is_named() -> Result<()> {
    let setup = Setup {
        shard_keys: Some(400),
        ..setup()
    };
    Cluster::run_with(setup, async |cluster| {
        let noisy = Tenant::new(cluster, "noisy");
        let error = noisy.flood(|n| n.to_string()).await?;
        contains(&error.to_string(), &["idempotency keys", "`t.noisy`"])?;
        for tenant in Tenant::quiet(cluster) {
            tenant.publish_one("chat").await?;
        }
        let keys = format!("idempotency keys {NAMED}");
        status_with(cluster.node(0), &[&keys]).await.map(drop)
    })
}

#[test]
fn a_flood_of_rooms_leaves_other_lists_complete_and_is_named_for_each_pool() -> Result<()> {
    let setup = Setup {
        presence_bytes: Some(384 << 10),
        ..setup()
    };
    Cluster::run_with(setup, async |cluster| {
        let noisy = Tenant::new(cluster, "noisy");
        let error = noisy.flood_rooms("/v1/poll?stay=300&", "join=").await?;
        contains(&error, &["overloaded", "more members", "`t.noisy`"])?;
        let error = noisy.flood_rooms("/v1/poll?", "topic=$members.").await?;
        contains(&error, &["overloaded", "member lists", "`t.noisy`"])?;
        for tenant in Tenant::quiet(cluster) {
            let room = format!("{}.room", tenant.prefix);
            let path = format!("/v1/poll?join={room}&topic=$members.{room}");
            expect_status(&tenant.get(&path).await?, 200)?;
            let path = format!("/v1/members?topic={room}");
            until("a complete list", TIMEOUT, || async {
                let list = tenant.get(&path).await?.json()?;
                ensure!(list["count"] == 1 && list["partial"].is_null(), "{list}");
                Ok(())
            })
            .await?;
        }
        let parts = [
            format!("e1: the members that are connected to it {NAMED}"),
            format!("n1: the members of the shards that it leads {NAMED}"),
            format!("n1: the member lists of the shards that it leads {NAMED}"),
        ];
        status_with(cluster.node(0), &parts.each_ref().map(String::as_str)).await?;
        let joins = "fanfare_pool_used_ratio{pool=\"joins\"}";
        let ratio = wait_for_count(cluster.ops(EDGE), joins).await?;
        ensure!((1.0..1.5).contains(&ratio), "{ratio}");
        Ok(())
    })
}

#[test]
fn a_flood_of_patterns_is_refused_alone_and_is_named() -> Result<()> {
    let mut setup = setup();
    setup.edge.max_patterns = 64;
    Cluster::run_with(setup, async |cluster| {
        let (noisy, mut sessions) = (Tenant::new(cluster, "noisy"), Vec::new());
        let mut last = Value::Null;
        for n in 0..44 {
            if n % 4 == 0 {
                sessions.push(noisy.session().await?);
            }
            let pattern = format!("t.noisy.{n}.>");
            let frame = json!({"type": "subscribe", "id": n + 1, "pattern": pattern});
            last = round_trip(sessions.last_mut().context("no session")?, frame).await?;
        }
        ensure!(last["code"] == "rate_limited", "{last}");
        for tenant in Tenant::quiet(cluster) {
            sessions.push(tenant.exchange("pattern", ">").await?);
        }
        let remark = format!("e1: one user has started so many patterns {NAMED}");
        status_with(cluster.node(0), &[&remark]).await.map(drop)
    })
}
