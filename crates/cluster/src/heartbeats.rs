//! Sends heartbeats to all nodes in the view, and records theirs. Each node has at most one request,
//! and one trial connection, in flight, so a hung node delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::checksums::RULES;
use fanfare_core::fitness::latency;
use fanfare_core::id::NodeId;
use fanfare_core::readiness::Store;
use fanfare_rpc::members::{CallError, HandOver, Heartbeat};
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};

use crate::alone::list;
use crate::shared::{Shared, publish_if_changed};

/// The state of another node, based on its heartbeats.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerState {
    /// Its latest heartbeat, which is empty if there has been none.
    pub heartbeat: Arc<Heartbeat>,
    /// The time since its last response, or since this node started to monitor it.
    pub silence: Duration,
    /// False once this node's own calls have got no response for a while.
    pub alive: bool,
    /// True if it is alive, or at least its own calls arrive, so that its heartbeat is recent.
    pub is_heard: bool,
    /// True once its replicas should be rebuilt elsewhere.
    pub away: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Check {
    Call(NodeId),
    Connect(NodeId),
}

/// Sends heartbeats until it is cancelled.
pub(crate) async fn heartbeat(shared: Arc<Shared>) {
    let mut calls: FuturesUnordered<BoxFuture<'static, Check>> = FuturesUnordered::new();
    let mut busy: BTreeSet<Check> = BTreeSet::new();
    let mut next = shared.deps.clock().now();
    loop {
        tokio::select! {
            biased;
            Some(check) = calls.next() => {
                busy.remove(&check);
            }
            () = shared.renewals.news() => next = shared.deps.clock().now(),
            () = shared.deps.clock().sleep_until(next) => {
                next = shared.deps.clock().next_tick(shared.config.times.heartbeat);
                for node in shared.watch() {
                    if busy.insert(Check::Call(node)) {
                        calls.push(call(Arc::clone(&shared), node).map(Check::Call).boxed());
                    }
                    if busy.insert(Check::Connect(node)) {
                        calls.push(connect(Arc::clone(&shared), node).map(Check::Connect).boxed());
                    }
                }
            }
        }
    }
}

/// Checks that new connections to `node` work, if one has failed. The heartbeats' own attempts show that for
/// a node that does not respond at all.
async fn connect(shared: Arc<Shared>, node: NodeId) -> NodeId {
    let clock = shared.deps.clock();
    let responds = shared.detector.lock().is_alive(node, clock.now());
    if let Some(target) = shared.deps.routes.node(node).filter(|_| responds)
        && shared.deps.dial.can_connect(&target.address).await
    {
        shared.connects.lock().record_message(node, clock.now());
    }
    node
}

async fn call(shared: Arc<Shared>, node: NodeId) -> NodeId {
    let Some(target) = shared.deps.routes.node(node) else {
        return node;
    };
    let Some(envelope) = shared.envelope(node) else {
        return node;
    };
    let member = shared.dial(&target.address);
    let clock = shared.deps.clock();
    let began = clock.now();
    let request = member.heartbeat(envelope, shared.own_heartbeat());
    let response = shared.await_response(request).await;
    shared.note_call(&target.address, &response);
    match response {
        Ok(heartbeat) if heartbeat.generation >= target.generation => {
            let took = clock.now().saturating_sub(began);
            shared.note_clock(node, heartbeat.wall_ms, took);
            shared.misrouted.lock().remove(&node);
            shared.on_response(node, heartbeat, took);
        }
        Err(CallError::NotForMe {
            cluster: Some(cluster),
            ..
        }) if cluster != target.cluster => shared.note_misrouted(node, &target.address).await,
        // The response is from an earlier generation, so it is not from the current process of that
        // node.
        Ok(_) => {}
        Err(CallError::OldGeneration { known }) => {
            tracing::warn!(%node, %known, "the cluster knows a later start of this node: was its data directory copied?");
        }
        Err(CallError::NotForMe { .. } | CallError::Unreachable(_) | CallError::NoAnswer) => {
            tracing::debug!(%node, "no heartbeat")
        }
    }
    node
}

/// Returns true if a node with this store counts as full in heartbeats.
pub(crate) fn is_full(store: Store) -> bool {
    matches!(store, Store::Full | Store::Gone)
}

impl Shared {
    /// Makes the failure detector monitor the other nodes in the view, and returns them.
    fn watch(&self) -> BTreeSet<NodeId> {
        let me = self.member().map(|me| me.node);
        let nodes = self.deps.routes.nodes().into_iter();
        let others = nodes.map(|target| target.node);
        let others: BTreeSet<NodeId> = others.filter(|node| Some(*node) != me).collect();
        let now = self.deps.clock().now();
        self.detector.lock().tick(&others, now);
        self.callers.lock().tick(&others, now);
        self.connects.lock().tick(&others, now);
        self.round_trips
            .lock()
            .retain(|node, _| others.contains(node));
        self.heartbeats
            .lock()
            .retain(|node, _| others.contains(node));
        self.ahead.lock().retain(|node, _| others.contains(node));
        self.renewals.retain(&others);
        others
    }

    /// Records the heartbeat that `node` has sent, and returns the response.
    pub(crate) fn on_heartbeat(&self, node: NodeId, heartbeat: Heartbeat) -> Heartbeat {
        let now = self.deps.clock().now();
        let me = self.member().map(|me| me.node);
        let link = (heartbeat.condition.as_ref().zip(me)).and_then(|(its, me)| its.links.get(&me));
        let hears_this_node = link.is_none_or(|link| link.unheard < self.config.times.suspect / 2);
        self.callers.lock().record_message(node, now);
        self.record(node, heartbeat);
        // The replicas are most of a heartbeat, so they are sent twice only while one direction is broken.
        match hears_this_node {
            true => self.heartbeat_without_replicas(),
            false => self.own_heartbeat(),
        }
    }

    /// Records the response to a heartbeat. It lists replicas only while the node's own heartbeats do
    /// not arrive. Peers send no heartbeats to a removed node, which finds out in this way.
    fn on_response(&self, node: NodeId, mut response: Heartbeat, took: Duration) {
        let now = self.deps.clock().now();
        if self.callers.lock().silence(node, now).is_none() {
            return;
        }
        // A node that responds again has just accepted a connection.
        if !self.detector.lock().is_alive(node, now) {
            self.connects.lock().record_message(node, now);
        }
        self.detector.lock().record_message(node, now);
        self.round_trips
            .lock()
            .entry(node)
            .or_default()
            .record(took);
        let mut heartbeats = self.heartbeats.lock();
        if response.replicas.is_empty() {
            let known = Arc::make_mut(heartbeats.entry(node).or_default());
            response.replicas = std::mem::take(&mut known.replicas);
            *known = response;
        } else {
            drop(heartbeats);
            self.record(node, response);
        }
    }

    fn record(&self, node: NodeId, heartbeat: Heartbeat) {
        // Keep no state for nodes that are not monitored.
        let now = self.deps.clock().now();
        if self.callers.lock().silence(node, now).is_some() {
            self.publish_transfer_request(heartbeat.hand_over);
            self.renewals
                .note(node, heartbeat.generation, heartbeat.renewals);
            self.heartbeats.lock().insert(node, Arc::new(heartbeat));
        }
    }

    /// Returns true if `node` responds to this node, or at least calls it.
    pub(crate) fn is_heard(&self, node: NodeId, now: Duration) -> bool {
        let responds = self.detector.lock().is_alive(node, now);
        responds || self.callers.lock().is_alive(node, now)
    }

    /// Publishes the metadata leader's transfer request, in case this node leads that shard. A metadata
    /// leader of an earlier release may choose a node that should not lead, which is ignored.
    pub(crate) fn publish_transfer_request(&self, hand_over: Option<HandOver>) {
        let Some(request) = hand_over else {
            return;
        };
        let successor = self.views.borrow().node_of(request.successor);
        if successor.is_none_or(|node| !self.verdict.borrow().unfit.contains_key(&node)) {
            publish_if_changed(&self.hand_over_request, hand_over);
        }
    }

    /// Builds this node's heartbeat.
    pub(crate) fn own_heartbeat(&self) -> Heartbeat {
        let mut replicas = self.deps.replicas.borrow().clone();
        replicas.truncate(Heartbeat::MAX_REPLICAS);
        Heartbeat {
            replicas,
            ..self.heartbeat_without_replicas()
        }
    }

    fn heartbeat_without_replicas(&self) -> Heartbeat {
        let store = self.deps.groups.store.log().store();
        // A borrow inside the struct below would last until its end. Borrowing the view again
        // meanwhile, as `view_hash` does, deadlocks if a new view is waiting to be published.
        let view = self.views.borrow().version;
        let reach = self.deps.reach.borrow().clone();
        Heartbeat {
            generation: self.member().map(|me| me.generation).unwrap_or_default(),
            view,
            leader: self.leader(),
            replicas: Vec::new(),
            full: is_full(store),
            store_gone: store == Store::Gone,
            hand_over: *self.hand_over.borrow(),
            sync: self.sync(),
            reach,
            rules: RULES,
            version: self.config.version.clone(),
            wall_ms: self.deps.clock().wall_ms(),
            renewals: self.renewals.count(),
            access: (self.deps.access)(),
            key_digests: self.deps.key_digests.current(),
            view_hash: self.view_hash(),
            free_bytes: self.deps.groups.store.free_bytes(),
            condition: Some(self.condition()),
        }
    }

    /// Lists the names of the live nodes of this node's release whose last heartbeat satisfies
    /// `matches`. Returns `None` if there are none.
    pub(crate) fn names_of_same_release(
        &self,
        matches: impl Fn(&Heartbeat) -> bool,
    ) -> Option<String> {
        let (now, view) = (self.deps.clock().now(), self.newest_view());
        let (detector, heartbeats) = (self.detector.lock(), self.heartbeats.lock());
        let found = heartbeats.iter().filter(|(node, beat)| {
            beat.version == self.config.version && matches(beat) && detector.is_alive(**node, now)
        });
        let rows = found.filter_map(|(node, _)| view.nodes.get(node));
        let names: Vec<&str> = rows.map(|row| row.name.as_str()).collect();
        (!names.is_empty()).then(|| list(&names))
    }

    pub(crate) fn sync(&self) -> Option<Duration> {
        let me = self.member().map(|me| me.node);
        let is_slow = me.is_some_and(|me| self.verdict.borrow().slow.contains(&me));
        let sync = self.deps.groups.store.log().sync_time();
        latency(sync, *self.deps.pause_delay.borrow(), is_slow)
    }

    /// Returns the live nodes whose disks are full, which may include this one.
    pub(crate) fn full(&self) -> BTreeSet<NodeId> {
        let seen = self.seen().into_iter();
        let full = seen.filter(|(_, seen)| seen.alive && seen.heartbeat.full);
        let own = self
            .member()
            .filter(|_| is_full(self.deps.groups.store.log().store()));
        let own = own.map(|me| me.node);
        full.map(|(node, _)| node).chain(own).collect()
    }

    pub(crate) fn seen(&self) -> BTreeMap<NodeId, PeerState> {
        let now = self.deps.clock().now();
        let detector = self.detector.lock().clone();
        let callers = self.callers.lock().clone();
        let away = detector.away(now);
        let heartbeats = self.heartbeats.lock().clone();
        let row = |target: crate::Target| {
            let node = target.node;
            let seen = PeerState {
                heartbeat: heartbeats.get(&node).cloned().unwrap_or_default(),
                silence: detector.silence(node, now)?,
                alive: detector.is_alive(node, now),
                is_heard: detector.is_alive(node, now) || callers.is_alive(node, now),
                away: away.contains(&node),
            };
            Some((node, seen))
        };
        let nodes = self.deps.routes.nodes().into_iter();
        nodes.filter_map(row).collect()
    }
}
