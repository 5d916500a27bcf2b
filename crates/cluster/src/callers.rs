//! Records the calls that other clusters make to this node, and asks those clusters whom they expect
//! here. A call proves nothing by itself: only the response of a storage node that this node has
//! called counts, which with TLS needs a certificate of this cluster's name.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_core::id::{ClusterId, Generation, NodeId};
use fanfare_core::old_cluster::{Claim, member_at};
use fanfare_core::placement::meta_voters;
use fanfare_core::view::{Node, View};
use fanfare_rpc::callback::Callback;
use fanfare_rpc::members::{Envelope, Stage};
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::alone::list;
use crate::error::OldCluster;
use crate::shared::Shared;

/// The number of clusters that are asked at a time. A reused address has one or two callers.
const MAX_CLUSTERS: usize = 8;
/// How long a claim counts. That is longer than a check with its timeouts, and the pause before it.
const CLAIM_TIME: Duration = Duration::from_secs(6);

/// A claim that its cluster has confirmed.
#[derive(Clone)]
pub(crate) struct Confirmed {
    pub(crate) claim: Claim,
    pub(crate) cluster: OldCluster,
    at: Duration,
}

/// The other clusters that call this node.
pub(crate) struct Callers {
    /// When this node began to take calls.
    pub(crate) since: Duration,
    pub(crate) arrived: Notify,
    unchecked: Mutex<BTreeMap<ClusterId, Callback>>,
    /// Held during a check, so that the next check ends after that one.
    checking: tokio::sync::Mutex<()>,
    confirmed: Mutex<BTreeMap<ClusterId, Confirmed>>,
}

impl Callers {
    pub(crate) fn new(since: Duration) -> Self {
        Self {
            since,
            arrived: Notify::new(),
            unchecked: Mutex::default(),
            checking: tokio::sync::Mutex::default(),
            confirmed: Mutex::default(),
        }
    }

    pub(crate) fn record(&self, callback: Callback) {
        let mut unchecked = self.unchecked.lock();
        if unchecked.contains_key(&callback.cluster) || unchecked.len() < MAX_CLUSTERS {
            unchecked.insert(callback.cluster, callback);
            self.arrived.notify_one();
        }
    }

    /// Asks the clusters that have called since the last check.
    pub(crate) async fn check(&self, shared: &Shared) {
        let _one = self.checking.lock().await;
        let unchecked = std::mem::take(&mut *self.unchecked.lock());
        let found = join_all(unchecked.values().map(|call| shared.confirm(call))).await;
        let now = shared.deps.clock().now();
        let mut confirmed = self.confirmed.lock();
        confirmed.retain(|_, one| now < one.at + CLAIM_TIME);
        confirmed.extend(
            found
                .into_iter()
                .flatten()
                .map(|one| (one.claim.cluster, one)),
        );
    }

    /// Returns the claims that were confirmed recently.
    pub(crate) fn claims(&self, now: Duration) -> Vec<Confirmed> {
        let confirmed = self.confirmed.lock();
        let recent = confirmed.values().filter(|one| now < one.at + CLAIM_TIME);
        recent.cloned().collect()
    }
}

impl Shared {
    /// Returns the claim of a caller's cluster, if that has a member at this node's address.
    async fn confirm(&self, call: &Callback) -> Option<Confirmed> {
        let mut members: FuturesUnordered<_> = (call.members.iter())
            .map(async |address| Some((address, self.member_of(call.cluster, address).await?)))
            .collect();
        let (address, to) = loop {
            if let Some(member) = members.next().await? {
                break member;
            }
        };
        let envelope = Envelope {
            cluster: call.cluster,
            to,
            from: NodeId(0),
            generation: Generation(0),
        };
        let view = self
            .await_response(self.dial(address).view(envelope))
            .await
            .ok()?;
        let member = member_at(&view, call.called, &self.config.addresses.peer)?;
        let others = view.member_nodes().filter(|node| node.id != member.id);
        let others: Vec<&str> = others.map(|node| node.addresses.peer.as_str()).collect();
        Some(Confirmed {
            claim: Claim {
                cluster: call.cluster,
                has_own_name: member.name == self.config.name,
                has_majority: self.has_majority(&view).await,
            },
            cluster: OldCluster {
                member: member.name.clone(),
                others: list(&others),
                dir: self.deps.dir.clone(),
            },
            at: self.deps.clock().now(),
        })
    }

    /// Returns the ID of the node at `address`, if it belongs to `cluster` and has this node's
    /// cluster name.
    async fn member_of(&self, cluster: ClusterId, address: &str) -> Option<NodeId> {
        let info = self.identify_anonymously(address).await.ok()?;
        match info.stage {
            Stage::Member {
                cluster: id, node, ..
            } if id == cluster && !self.is_foreign(&info) => Some(node),
            Stage::Member { .. } | Stage::Empty => None,
        }
    }

    /// Returns true as soon as a majority of another cluster's voters has responded.
    async fn has_majority(&self, view: &View) -> bool {
        let voters = meta_voters(view);
        let responds = async |node: &Node| {
            self.member_of(view.cluster, &node.addresses.peer).await == Some(node.id)
        };
        let nodes = voters
            .iter()
            .filter_map(|voter| view.nodes.get(&voter.node));
        let mut responses: FuturesUnordered<_> = nodes.map(responds).collect();
        let mut responded = 0;
        while let Some(is_member) = responses.next().await {
            responded += usize::from(is_member);
            if responded * 2 > voters.len() {
                return true;
            }
        }
        false
    }
}
