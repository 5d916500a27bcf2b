//! Test clients: a member of `chat.7` over a WebSocket, and a follower of its member list. Both
//! reconnect to the next node when theirs is gone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::Ws;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::support::{TIMEOUT, round_trip};

pub(super) const TOPIC: &str = "chat.7";
pub(super) const MEMBERS: &str = "$members.chat.7";

/// Opens a session and sends `hello`.
pub(super) async fn session(edge: &str) -> Result<Ws> {
    let mut ws = Ws::open(edge, "").await?;
    let welcome = round_trip(&mut ws, json!({"type": "hello"})).await?;
    ensure!(
        welcome["features"]
            .as_array()
            .is_some_and(|all| all.contains(&json!("presence"))),
        "{welcome}"
    );
    Ok(ws)
}

/// Opens a session that has joined. It responds to pings only while it is being read.
pub(super) async fn join(edge: &str, name: &str) -> Result<Ws> {
    let mut ws = session(edge).await?;
    let join = json!({"type": "join", "id": 1, "topic": TOPIC, "member": name});
    let joined = round_trip(&mut ws, join).await?;
    ensure!(
        joined == json!({"type": "joined", "id": 1, "topic": TOPIC, "member": name}),
        "{joined}"
    );
    Ok(ws)
}

/// Returns the response to `GET /v1/members` once the list has settled.
pub(super) async fn settled(edge: &str, query: &str) -> Result<Value> {
    let path = format!("/v1/members?topic={TOPIC}{query}");
    until("a settled list", TIMEOUT, || async {
        let response = http::get(edge, &path).await?.json()?;
        ensure!(response["count"].is_u64(), "{response}");
        Ok(response)
    })
    .await
}

/// Tries the nodes in order until `open` succeeds.
async fn somewhere<F>(edges: &mut [String], open: impl Fn(String) -> F) -> Result<Ws>
where
    F: Future<Output = Result<Ws>>,
{
    until("a node", TIMEOUT, || {
        let edge = edges[0].clone();
        edges.rotate_left(1);
        open(edge)
    })
    .await
}

/// A member's connection, which stays open until this is dropped.
pub(super) struct Person {
    _connection: AbortOnDropHandle<Result<()>>,
}

impl Person {
    /// Joins at the first of these nodes.
    pub(super) async fn join(edges: &[String], name: &str) -> Result<Self> {
        let (mut edges, name) = (edges.to_vec(), name.to_owned());
        let open = move |edge: String| {
            let name = name.clone();
            async move { join(&edge, &name).await }
        };
        let mut ws = somewhere(&mut edges, open.clone()).await?;
        let stays = tokio::spawn(async move {
            loop {
                while ws
                    .frame()
                    .await
                    .is_ok_and(|frame| frame["type"] != "disconnect")
                {}
                ws = somewhere(&mut edges, open.clone()).await?;
            }
        });
        Ok(Self {
            _connection: AbortOnDropHandle::new(stays),
        })
    }
}

/// What a follower knows.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    pub(super) here: BTreeMap<String, Value>,
    /// The payloads of all messages.
    pub(super) updates: Vec<Value>,
    /// The members that were added to or removed from the list for any reason, and when.
    pub(super) came: Vec<String>,
    pub(super) went: Vec<(String, Instant)>,
    pub(super) gaps: usize,
    cursor: String,
}

impl Seen {
    /// Applies an item as the example in docs/presence.md does.
    fn fold(&mut self, item: &Value) {
        if item["type"] == "gap" {
            return self.gaps += 1;
        }
        let (updates, before) = (&item["data"], self.here.clone());
        if item["event"] == "$members" && updates["settling"] != true {
            self.here.clear();
        }
        let rows = |name: &str| updates[name].as_array().cloned().unwrap_or_default();
        for one in ["members", "joined", "updated"].into_iter().flat_map(rows) {
            self.here
                .insert(one["id"].as_str().unwrap().to_owned(), one["data"].clone());
        }
        for id in rows("left") {
            self.here.remove(id.as_str().unwrap());
        }
        let came = self.here.keys().filter(|id| !before.contains_key(*id));
        self.came.extend(came.cloned());
        let went = before.into_keys().filter(|id| !self.here.contains_key(id));
        self.went.extend(went.map(|id| (id, Instant::now())));
        self.updates.push(updates.clone());
    }

    /// Returns the count in the last message, or `None` while the list is settling.
    pub(super) fn count(&self) -> Option<u64> {
        self.updates.last()?["count"].as_u64()
    }

    /// How many ids were announced as `joined` or `left`.
    pub(super) fn announced(&self) -> usize {
        let lists = self
            .updates
            .iter()
            .flat_map(|updates| [&updates["joined"], &updates["left"]]);
        lists.filter_map(Value::as_array).map(Vec::len).sum()
    }

    pub(super) fn gone(&self) -> Vec<&str> {
        self.went.iter().map(|(id, _)| id.as_str()).collect()
    }
}

/// Follows the members.
pub(super) struct Follower {
    seen: Arc<Mutex<Seen>>,
    _connection: AbortOnDropHandle<Result<()>>,
}

impl Follower {
    /// Follows at the first of these nodes, and waits for a settled list.
    pub(super) async fn start(edges: &[String]) -> Result<Self> {
        let (seen, mut edges) = (Arc::<Mutex<Seen>>::default(), edges.to_vec());
        let shared = Arc::clone(&seen);
        let follows = tokio::spawn(async move {
            loop {
                let query = format!("topic={MEMBERS}&cursor={}", shared.lock().cursor);
                let open = |edge: String| {
                    let query = query.clone();
                    async move { Ws::open(&edge, &query).await }
                };
                let mut ws = somewhere(&mut edges, open).await?;
                while let Ok(frame) = ws.frame().await {
                    let mut seen = shared.lock();
                    frame["items"]
                        .as_array()
                        .into_iter()
                        .flatten()
                        .for_each(|item| seen.fold(item));
                    if let Some(cursor) = frame["cursor"].as_str() {
                        cursor.clone_into(&mut seen.cursor);
                    }
                }
            }
        });
        let follower = Self {
            seen,
            _connection: AbortOnDropHandle::new(follows),
        };
        follower
            .until("a settled list", TIMEOUT, |seen| seen.count().is_some())
            .await?;
        Ok(follower)
    }

    /// Waits until a condition holds, and returns what was seen since the previous call.
    pub(super) async fn until(
        &self,
        what: &str,
        limit: Duration,
        is: impl Fn(&Seen) -> bool,
    ) -> Result<Seen> {
        until(what, limit, || async {
            let mut seen = self.seen.lock();
            ensure!(
                is(&seen),
                "{} here, {:?} gone, last {:?}",
                seen.here.len(),
                seen.gone(),
                seen.updates.last()
            );
            let all = seen.clone();
            (seen.updates, seen.came, seen.went, seen.gaps) = Default::default();
            Ok(all)
        })
        .await
    }

    /// Like `until`, for a member count.
    pub(super) async fn until_count(&self, count: u64) -> Result<Seen> {
        self.until(&format!("a count of {count}"), TIMEOUT, |seen| {
            seen.count() == Some(count)
        })
        .await
    }
}
