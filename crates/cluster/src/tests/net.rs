//! An in-process network between test nodes, which can drop requests and partition nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_consensus::{Call, RaftServer, Route, Transport, TransportError};
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::repair::Copy;
use fanfare_core::view::{Command, Outcome, View};
use fanfare_host::Tasks;
use fanfare_rpc::members::{
    Adopt, AdoptError, CallError, Dial, Envelope, Heartbeat, JoinError, Members, NodeInfo,
    ProposeError,
};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::world::{address, wait_until};
use crate::Routes;

/// The registry of reachable nodes by address.
#[derive(Clone, Default)]
pub(super) struct Net(Arc<Mutex<NetState>>);

/// Which traffic is blocked between a node and all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cut {
    Nothing,
    /// Only Raft traffic.
    Groups,
    All,
}

#[derive(Default)]
struct NetState {
    up: BTreeMap<String, (Arc<dyn Members>, RaftServer)>,
    /// The addresses whose adoption requests are dropped.
    no_adoption: BTreeSet<String>,
    /// The addresses whose responses to proposals are dropped.
    no_answers: BTreeSet<String>,
    /// The delay of responses to `propose` and `copies`.
    lag: Duration,
    /// The addresses whose incoming and outgoing heartbeats are dropped.
    no_heartbeats: BTreeSet<String>,
    /// The addresses that never respond to join requests.
    no_joins: BTreeSet<String>,
    /// The blocked traffic, by address.
    cut: BTreeMap<String, Cut>,
    /// The number of `identify` requests that each node has sent, by name.
    asked: BTreeMap<String, usize>,
}

impl Net {
    pub(super) fn lose_adoptions(&self, name: &str, lose: bool) {
        let mut net = self.0.lock();
        match lose {
            true => net.no_adoption.insert(address(name)),
            false => net.no_adoption.remove(&address(name)),
        };
    }

    pub(super) fn lose_responses(&self, name: &str) {
        self.0.lock().no_answers.insert(address(name));
    }

    pub(super) fn delay_responses(&self, lag: Duration) {
        self.0.lock().lag = lag;
    }

    pub(super) fn lose_heartbeats(&self, name: &str) {
        self.0.lock().no_heartbeats.insert(address(name));
    }

    pub(super) fn lose_joins(&self, name: &str) {
        self.0.lock().no_joins.insert(address(name));
    }

    pub(super) fn cut(&self, name: &str, cut: Cut) {
        self.0.lock().cut.insert(address(name), cut);
    }

    pub(super) fn plug_in(&self, address: &str, members: Arc<dyn Members>, server: RaftServer) {
        let up = (members, server);
        self.0.lock().up.insert(address.to_owned(), up);
    }

    pub(super) fn unplug(&self, address: &str) {
        self.0.lock().up.remove(address);
    }

    /// Waits until a node has completed a new round of `identify` requests.
    pub(super) async fn wait_for_retry(&self, name: &str) {
        let asked = || self.0.lock().asked.get(name).copied().unwrap_or(0);
        let before = asked();
        // The first request may already have its response, so wait for later ones.
        wait_until(|| asked() > before + 2).await;
    }

    fn members(&self, from: &str, to: &str) -> Result<Arc<dyn Members>, CallError> {
        let net = self.0.lock();
        let up = net.up.get(to).filter(|_| net.passes(from, to, Cut::All));
        let up = up.map(|(members, _)| Arc::clone(members));
        up.ok_or_else(|| CallError::Unreachable(to.to_owned()))
    }

    fn server(&self, from: &str, to: &str) -> Result<RaftServer, TransportError> {
        let net = self.0.lock();
        let up = net.up.get(to).filter(|_| net.passes(from, to, Cut::Groups));
        let up = up.map(|(_, server)| server.clone());
        up.ok_or_else(|| TransportError::Unreachable(to.to_owned()))
    }
}

impl NetState {
    /// Returns true if traffic can pass. `by` is the weakest cut that blocks it.
    fn passes(&self, from: &str, to: &str, by: Cut) -> bool {
        let cut = |at: &str| self.cut.get(at).is_some_and(|cut| *cut >= by);
        from == to || !(cut(from) || cut(to))
    }
}

/// Makes membership requests on behalf of the node at `from`.
pub(super) struct Caller {
    pub(super) net: Net,
    pub(super) from: String,
}

struct Remote {
    net: Net,
    from: String,
    address: String,
}

impl Dial for Caller {
    fn members(&self, address: &str) -> Arc<dyn Members> {
        Arc::new(Remote {
            net: self.net.clone(),
            from: self.from.clone(),
            address: address.to_owned(),
        })
    }
}

impl Members for Remote {
    fn identify(&self, name: String) -> BoxFuture<'static, Result<NodeInfo, CallError>> {
        let up = self.net.members(&self.from, &self.address);
        *self.net.0.lock().asked.entry(name.clone()).or_default() += 1;
        async move { up?.identify(name).await }.boxed()
    }

    fn adopt(&self, adopt: Adopt) -> BoxFuture<'static, Result<(), AdoptError>> {
        let lost = self.net.0.lock().no_adoption.contains(&self.address);
        let up = self.net.members(&self.from, &self.address);
        async move {
            match up {
                Ok(members) if !lost => members.adopt(adopt).await,
                Ok(_) => Err(AdoptError::Call(CallError::NoAnswer)),
                Err(error) => Err(AdoptError::Call(error)),
            }
        }
        .boxed()
    }

    fn join(&self, info: NodeInfo) -> BoxFuture<'static, Result<NodeId, JoinError>> {
        let lost = self.net.0.lock().no_joins.contains(&self.address);
        let up = self.net.members(&self.from, &self.address);
        async move {
            let answer = up.map_err(JoinError::Call)?.join(info).await;
            match lost {
                true => std::future::pending().await,
                false => answer,
            }
        }
        .boxed()
    }

    fn propose(
        &self,
        envelope: Envelope,
        command: Command,
        within: Duration,
    ) -> BoxFuture<'static, Result<Outcome, ProposeError>> {
        let lost = self.net.0.lock().no_answers.contains(&self.address);
        let lag = self.net.0.lock().lag;
        let up = self.net.members(&self.from, &self.address);
        async move {
            let members = up.map_err(|error| ProposeError::Unreachable(error.to_string()))?;
            let answer = members.propose(envelope, command, within).await;
            tokio::time::sleep(lag).await;
            if lost {
                Err(ProposeError::Unknown)
            } else {
                answer
            }
        }
        .boxed()
    }

    fn heartbeat(
        &self,
        envelope: Envelope,
        heartbeat: Heartbeat,
    ) -> BoxFuture<'static, Result<Heartbeat, CallError>> {
        let up = self.net.members(&self.from, &self.address);
        let lost = {
            let net = self.net.0.lock();
            net.no_heartbeats.contains(&self.from) || net.no_heartbeats.contains(&self.address)
        };
        async move {
            match lost {
                true => Err(CallError::NoAnswer),
                false => up?.heartbeat(envelope, heartbeat).await,
            }
        }
        .boxed()
    }

    fn copies(&self, envelope: Envelope) -> BoxFuture<'static, Result<Vec<Copy>, CallError>> {
        let up = self.net.members(&self.from, &self.address);
        let lag = self.net.0.lock().lag;
        async move {
            let copies = up?.copies(envelope).await;
            tokio::time::sleep(lag).await;
            copies
        }
        .boxed()
    }

    fn view(&self, envelope: Envelope) -> BoxFuture<'static, Result<Arc<View>, CallError>> {
        let up = self.net.members(&self.from, &self.address);
        async move { up?.view(envelope).await }.boxed()
    }
}

/// One node's Raft transport, which uses its address book.
pub(super) struct Link {
    pub(super) net: Net,
    pub(super) from: String,
    pub(super) routes: Routes,
    pub(super) tasks: Tasks,
}

impl Link {
    fn server(&self, to: ReplicaId) -> Result<RaftServer, TransportError> {
        let target = self
            .routes
            .replica(to)
            .ok_or(TransportError::NoAddress(to))?;
        self.net.server(&self.from, &target.address)
    }
}

impl Transport for Link {
    fn call(&self, call: Call) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let server = self.server(call.route.to);
        async move { server?.serve(call).await }.boxed()
    }

    fn snapshot(
        &self,
        route: Route,
        bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        let (answers, out) = mpsc::channel(16);
        let server = self.server(route.to);
        self.tasks.spawn(async move {
            match server {
                Ok(server) => server.serve_snapshot(route, bodies, answers).await,
                Err(error) => drop(answers.send(Err(error)).await),
            }
        });
        out
    }

    fn appends(
        &self,
        route: Route,
        mut bodies: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        let (answers, out) = mpsc::channel(16);
        let link = Self {
            net: self.net.clone(),
            from: self.from.clone(),
            routes: self.routes.clone(),
            tasks: self.tasks.clone(),
        };
        self.tasks.spawn(async move {
            while let Some(body) = bodies.recv().await {
                let kind = fanfare_consensus::Kind::Append;
                let answer = link.call(Call { route, kind, body }).await;
                let ended = answer.is_err();
                if answers.send(answer).await.is_err() || ended {
                    return;
                }
            }
        });
        out
    }
}
