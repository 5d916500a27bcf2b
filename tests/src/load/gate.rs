//! Checks presence during a rolling upgrade from a release without it. Until the feature level is
//! raised, new nodes must reject presence requests as old nodes do, without side effects.
//! Afterwards presence must work on every node without a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::json;

use super::operate::{Operator, print_progress};
use super::users::{Connection, QueryTransport, Refused, Visit, query_members};
use crate::wait;
use crate::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use crate::wire::grpc::{self, pb};
use crate::wire::http;
use crate::wire::seen::Seen;
use crate::wire::session::{Begin, Node, Session, Transport};
use crate::wire::ws::Ws;

const TOPIC: &str = "upgrade.here";
const MEMBERS: &str = "$members.upgrade.here";
/// The command that a new node's error must suggest.
const ADVICE: &str = "fanfare cluster upgrade";
/// Counters of a node that rise when a link of it breaks.
const BREAKS: [&str; 2] = [
    "fanfare_reattached_total",
    "fanfare_publish_links_lost_total",
];
const LOOK: Duration = Duration::from_millis(500);

/// How a node refuses each request for presence.
pub(super) struct Refusals(BTreeMap<String, Refused>);

impl Refusals {
    /// `None` if the node offers presence.
    pub(super) async fn of(node: &Node) -> Result<Option<Self>> {
        if offers_presence(node).await? {
            return Ok(None);
        }
        let mut all = BTreeMap::new();
        let mut record = |what: String, asked: Result<()>| {
            let Err(why) = asked else {
                bail!("{what} is not refused at {}", node.edge);
            };
            let refused = why.downcast::<Refused>().context(what.clone())?;
            all.insert(what, refused);
            Ok(())
        };
        for transport in Transport::ALL {
            let joined = Connection::open(transport, node, &visit("early")).await;
            record(format!("a join over {transport}"), joined.map(drop))?;
        }
        for transport in [Transport::Ws, Transport::Sse, Transport::ShortPoll] {
            let followed = follow(transport, node).await;
            record(format!("{MEMBERS} over {transport}"), followed.map(drop))?;
        }
        let asked = query_members(QueryTransport::Http, node, TOPIC).await;
        record("/v1/members".to_owned(), asked.map(drop))?;
        Ok(Some(Self(all)))
    }

    /// Verifies that a new node returns the same codes as an old one, and suggests the fix.
    async fn are_those_of(&self, node: &Node) -> Result<()> {
        let new = Self::of(node).await?;
        let new = new.with_context(|| format!("{} offers presence", node.edge))?;
        for ((what, old), new) in self.0.iter().zip(new.0.values()) {
            // Early releases ask for a credential for system topics, although none would help.
            let is_corrected = matches!(&*old.code, "unauthenticated" | "forbidden")
                && new.code == "invalid_topic";
            ensure!(
                (old.code == new.code || is_corrected) && new.detail.contains(ADVICE),
                "{what}: the old release says `{old}`, the new one `{new}`"
            );
        }
        // An old node has no comparable error here: it lacks the service and ignores the grant.
        for (what, asked) in [
            (
                "Presence.List",
                query_members(QueryTransport::Grpc, node, TOPIC)
                    .await
                    .map(drop),
            ),
            (
                "a subscription",
                follow(Transport::Grpc, node).await.map(drop),
            ),
            ("an API key", create_key(node, "here").await),
        ] {
            let why = asked
                .err()
                .with_context(|| format!("{what} is not refused"))?;
            ensure!(format!("{why:#}").contains(ADVICE), "{what}: {why:#}");
        }
        Ok(())
    }
}

impl Operator<'_> {
    /// Verifies the rejections while the first `new` nodes are upgraded and the level is unchanged.
    pub(super) async fn refuses_presence(&self, old: &Refusals, new: usize) -> Result<()> {
        let (new, others) = self.cluster.nodes.split_at(new);
        // Retry, because a leader change can break links at any time. A link that these requests
        // break would break on every attempt.
        let undisturbed = wait::until_every("no link to break", self.limit(), LOOK, || async {
            let before = self.breaks().await?;
            for process in new {
                if let Err(wrong) = old.are_those_of(&process.node).await {
                    return Ok(Err(wrong.context(process.name.clone())));
                }
            }
            for process in others {
                Refusals::of(&process.node).await?;
            }
            self.calm().await?;
            let after = self.breaks().await?;
            ensure!(before == after, "{before:?} became {after:?}");
            Ok(Ok(()))
        });
        undisturbed.await??;
        let (new, others) = (new.len(), others.len());
        print_progress(&format!(
            "{new} new nodes beside {others} old ones refuse presence, and no link breaks"
        ));
        Ok(())
    }

    async fn breaks(&self) -> Result<BTreeMap<String, f64>> {
        let mut all = BTreeMap::new();
        for process in &self.cluster.nodes {
            for name in BREAKS {
                let value = process.metric(name).await?;
                all.insert(format!("{name} of {}", process.name), value);
            }
        }
        Ok(all)
    }

    /// Verifies presence after the level is raised: members join each node over every transport,
    /// and every node lists all of them and none that was rejected earlier.
    pub(super) async fn has_presence(&self) -> Result<()> {
        let (mut connections, mut joined) = (Vec::new(), BTreeSet::new());
        for process in &self.cluster.nodes {
            let node = &process.node;
            wait::until("presence to be offered", self.limit(), || async {
                ensure!(offers_presence(node).await?, "not at {}", process.name);
                Ok(())
            })
            .await?;
            // A long poll would delay the other joins until the first polls had expired.
            let quick = |transport: &Transport| *transport != Transport::LongPoll;
            for transport in Transport::ALL.into_iter().filter(quick) {
                let id = format!("{}-{transport}", process.name);
                connections.push(Connection::open(transport, node, &visit(&id)).await?);
                joined.insert(id);
            }
        }
        for process in &self.cluster.nodes {
            let node = &process.node;
            for way in [QueryTransport::Http, QueryTransport::Grpc] {
                wait::until_every("all to be listed", self.limit(), LOOK, || async {
                    let answer = query_members(way, node, TOPIC).await?;
                    let listed = answer.ids();
                    ensure!(listed == joined, "{} lists {listed:?}", process.name);
                    Ok(())
                })
                .await?;
            }
            let event = follow(Transport::Ws, node).await?;
            ensure!(event == "$members", "{MEMBERS} begins with {event}");
        }
        // This name would be taken if a rejected request had created the key anyway.
        create_key(&self.cluster.nodes[0].node, "here").await?;
        let count = joined.len();
        print_progress(&format!(
            "{count} people have joined, and every node lists them"
        ));
        Ok(())
    }
}

fn visit(id: &str) -> Visit {
    Visit {
        topics: vec![TOPIC.to_owned()],
        member: Some(id.to_owned()),
        data: None,
    }
}

async fn offers_presence(node: &Node) -> Result<bool> {
    let mut ws = Ws::open(&node.edge, "").await?;
    ws.send(&json!({"type": "hello"})).await?;
    let welcome = ws.frame().await?;
    ensure!(welcome["type"] == "welcome", "no welcome but {welcome}");
    let mut features = welcome["features"].as_array().into_iter().flatten();
    Ok(features.any(|feature| feature == "presence"))
}

/// Subscribes to the topic's members and returns the event of the first message.
async fn follow(transport: Transport, node: &Node) -> Result<String> {
    let path = match transport {
        Transport::Ws => return follow_ws(node).await,
        Transport::Sse => Some("sse"),
        Transport::ShortPoll => Some("poll"),
        _ => None,
    };
    // `Session` does not expose the error code, so send the request directly.
    if let Some(path) = path {
        let url = format!("/v1/{path}?topic={}", http::encode(MEMBERS));
        let asked = tokio::time::timeout(Duration::from_secs(30), http::get(&node.edge, &url));
        let answer = asked.await.context("it is served")??;
        ensure!(
            answer.status.is_success(),
            Refused::of_json(&answer.json()?)
        );
    }
    let begin = Begin::From("latest".to_owned());
    let mut session = Session::open(transport, node, &[MEMBERS], &begin).await?;
    Ok(session.message().await?.event.unwrap_or_default())
}

async fn follow_ws(node: &Node) -> Result<String> {
    let mut ws = Ws::open(&node.edge, "").await?;
    ws.send(&json!({"type": "hello"})).await?;
    ws.send(&json!({"type": "subscribe", "id": 1, "topic": MEMBERS}))
        .await?;
    loop {
        let frame = ws.frame().await?;
        match frame["type"].as_str() {
            Some("welcome" | "subscribed") => {}
            Some("items") => match Seen::from_json(&frame["items"][0])? {
                Seen::Message(first) => return Ok(first.event.unwrap_or_default()),
                other => bail!("not a message: {other:?}"),
            },
            _ => bail!(Refused::of_json(&frame)),
        }
    }
}

async fn create_key(node: &Node, name: &str) -> Result<()> {
    let request = pb::CreateKeyRequest {
        name: name.to_owned(),
        subscribe: vec![TOPIC.to_owned()],
        presence: vec![TOPIC.to_owned()],
        ..pb::CreateKeyRequest::default()
    };
    let mut admin = ClusterAdminClient::new(grpc::channel(&node.grpc).await?);
    admin
        .create_key(request)
        .await
        .map_err(Refused::of_status)?;
    Ok(())
}
