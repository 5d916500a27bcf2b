//! Heartbeats to all nodes of the view, and what theirs say. One call to a node at a time, so that
//! one that hangs delays nobody else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_core::likeness::RULES;
use fanfare_core::readiness::Store;
use fanfare_core::slow_disks::latency;
use fanfare_rpc::members::{CallError, HandOver, Heartbeat};
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};

use crate::shared::{Shared, tell};

/// Another node, by its heartbeats.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The last one; empty if there was none yet.
    pub heartbeat: Heartbeat,
    /// Time since the last sign of life, or since this node began to listen.
    pub silence: Duration,
    /// False once it is suspected.
    pub alive: bool,
    /// True once its replicas should be made anew elsewhere.
    pub away: bool,
}

/// Sends heartbeats until it is cancelled.
pub(crate) async fn heartbeat(shared: Arc<Shared>) {
    let mut calls: FuturesUnordered<BoxFuture<'static, NodeId>> = FuturesUnordered::new();
    let mut busy: BTreeSet<NodeId> = BTreeSet::new();
    let mut next = shared.deps.clock().now();
    loop {
        tokio::select! {
            biased;
            Some(node) = calls.next() => {
                busy.remove(&node);
            }
            () = shared.renewals.news() => next = shared.deps.clock().now(),
            () = shared.deps.clock().sleep_until(next) => {
                next = shared.deps.clock().now().saturating_add(shared.config.times.heartbeat);
                for node in shared.watch() {
                    if busy.insert(node) {
                        calls.push(call(Arc::clone(&shared), node).boxed());
                    }
                }
            }
        }
    }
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
    let asked = member.heartbeat(envelope, shared.own_heartbeat());
    let answer = shared.answer(asked).await;
    shared.note_call(&target.address, &answer);
    match answer {
        Ok(heartbeat) if heartbeat.generation >= target.generation => {
            let took = clock.now().saturating_sub(began);
            shared.note_clock(node, heartbeat.wall_ms, took);
            shared.astray.lock().remove(&node);
            shared.answered(node, &heartbeat);
        }
        Err(CallError::NotForMe {
            cluster: Some(cluster),
            ..
        }) if cluster != target.cluster => shared.note_astray(node, &target.address).await,
        // From before its last start: it is not the node that is meant.
        Ok(_) => {}
        Err(CallError::OldGeneration { known }) => {
            tracing::warn!(%node, %known, "a later start of this node is known: was its data copied?");
        }
        Err(CallError::NotForMe { .. } | CallError::Unreachable(_) | CallError::NoAnswer) => {
            tracing::debug!(%node, "no heartbeat")
        }
    }
    node
}

impl Shared {
    /// Takes the nodes of the view under watch; returns the others than this one.
    fn watch(&self) -> BTreeSet<NodeId> {
        let me = self.member().map(|me| me.node);
        let nodes = self.deps.routes.nodes().into_iter();
        let others = nodes.map(|target| target.node);
        let others: BTreeSet<NodeId> = others.filter(|node| Some(*node) != me).collect();
        self.detector.lock().tick(&others, self.deps.clock().now());
        self.heartbeats
            .lock()
            .retain(|node, _| others.contains(node));
        self.ahead.lock().retain(|node, _| others.contains(node));
        self.renewals.retain(&others);
        others
    }

    /// Notes a sign of life, and what it says.
    pub(crate) fn hear(&self, node: NodeId, heartbeat: Option<Heartbeat>) {
        let now = self.deps.clock().now();
        let mut detector = self.detector.lock();
        detector.heard(node, now);
        // Of a node that is not watched nothing is kept.
        if let Some(heartbeat) = heartbeat.filter(|_| detector.silence(node, now).is_some()) {
            self.ask(heartbeat.hand_over);
            self.renewals
                .note(node, heartbeat.generation, heartbeat.renewals);
            self.heartbeats.lock().insert(node, heartbeat);
        }
    }

    /// Notes the answer to a heartbeat. Whoever has removed this node says no more to it than that:
    /// its view is how this node learns of it.
    fn answered(&self, node: NodeId, answer: &Heartbeat) {
        self.hear(node, None);
        let now = self.deps.clock().now();
        let detector = self.detector.lock();
        if detector.silence(node, now).is_some() {
            self.heartbeats.lock().entry(node).or_default().view = answer.view;
        }
    }

    /// Passes on what the metadata leader wants of a shard's leader, here perhaps.
    pub(crate) fn ask(&self, hand_over: Option<HandOver>) {
        if hand_over.is_some() {
            tell(&self.asked, hand_over);
        }
    }

    /// How this node is.
    pub(crate) fn own_heartbeat(&self) -> Heartbeat {
        let mut replicas = self.deps.replicas.borrow().clone();
        replicas.truncate(Heartbeat::MAX_REPLICAS);
        let store = self.deps.groups.store.log().store();
        // A borrow inside the struct below would last until its end. Borrowing the view again meanwhile, as `view_hash`
        // does, deadlocks if a new view is waiting to be published.
        let view = self.views.borrow().version;
        Heartbeat {
            generation: self.member().map(|me| me.generation).unwrap_or_default(),
            view,
            leader: self.leader(),
            replicas,
            full: matches!(store, Store::Full | Store::Gone),
            store_gone: store == Store::Gone,
            hand_over: *self.hand_over.borrow(),
            sync: self.sync(),
            reach: *self.deps.reach.borrow(),
            rules: RULES,
            version: self.config.version.clone(),
            wall_ms: self.deps.clock().wall_ms(),
            renewals: self.renewals.count(),
            access: (self.deps.access)(),
            view_hash: self.view_hash(),
        }
    }

    /// The names of the running nodes of this node's release whose last heartbeat matches.
    pub(crate) fn names_of_same_release(
        &self,
        matches: impl Fn(&Heartbeat) -> bool,
    ) -> Vec<String> {
        let (now, view) = (self.deps.clock().now(), self.newest_view());
        let (detector, heartbeats) = (self.detector.lock(), self.heartbeats.lock());
        let found = heartbeats.iter().filter(|(node, beat)| {
            beat.version == self.config.version && matches(beat) && detector.is_alive(**node, now)
        });
        let rows = found.filter_map(|(node, _)| view.nodes.get(node));
        rows.map(|row| row.name.clone()).collect()
    }

    fn sync(&self) -> Option<Duration> {
        let me = self.member().map(|me| me.node);
        let is_slow = me.is_some_and(|me| self.slow.borrow().contains(&me));
        let sync = self.deps.groups.store.log().sync_time();
        latency(sync, *self.deps.standstill.borrow(), is_slow)
    }

    /// How long a sync takes on each node that is heard, this one too, as far as they know.
    pub(crate) fn syncs(&self) -> BTreeMap<NodeId, Option<Duration>> {
        let seen = self.seen().into_iter().filter(|(_, seen)| seen.alive);
        let seen = seen.map(|(node, seen)| (node, seen.heartbeat.sync));
        let own = self.member().map(|me| (me.node, self.sync()));
        seen.chain(own).collect()
    }

    /// Nodes whose disk has no room, this one too.
    pub(crate) fn full(&self) -> BTreeSet<NodeId> {
        let seen = self.seen().into_iter();
        let full = seen.filter(|(_, seen)| seen.alive && seen.heartbeat.full);
        let own = self.member().filter(|_| self.own_heartbeat().full);
        let own = own.map(|me| me.node);
        full.map(|(node, _)| node).chain(own).collect()
    }

    pub(crate) fn seen(&self) -> BTreeMap<NodeId, Seen> {
        let now = self.deps.clock().now();
        let detector = self.detector.lock().clone();
        let away = detector.away(now);
        let heartbeats = self.heartbeats.lock().clone();
        let row = |target: crate::Target| {
            let node = target.node;
            let seen = Seen {
                heartbeat: heartbeats.get(&node).cloned().unwrap_or_default(),
                silence: detector.silence(node, now)?,
                alive: detector.is_alive(node, now),
                away: away.contains(&node),
            };
            Some((node, seen))
        };
        let nodes = self.deps.routes.nodes().into_iter();
        nodes.filter_map(row).collect()
    }
}
