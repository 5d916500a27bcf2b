//! An in-process network between test nodes, which can drop requests and partition nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::loopback::LATENCY;
use fanfare_consensus::{RaftServer, TransportError};
use fanfare_core::id::NodeId;
use fanfare_core::repair::Copies;
use fanfare_core::view::{Command, Outcome, View};
use fanfare_rpc::members::{
    Adopt, AdoptError, CallError, Dial, Envelope, Heartbeat, JoinError, Members, NodeInfo,
    ProposeError,
};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::world::address;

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

/// A kind of message that the network drops for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    /// Adoption requests to it.
    Adoptions,
    /// Its responses to proposals.
    Outcomes,
    /// Heartbeats to and from it.
    Heartbeats,
    /// Its responses to join requests.
    Joins,
}

#[derive(Default)]
struct NetState {
    up: BTreeMap<String, (Arc<dyn Members>, RaftServer)>,
    /// The messages that are dropped, by address.
    losses: BTreeSet<(Loss, String)>,
    /// The delay of responses to `propose` and `copies`.
    lag: Duration,
    /// The blocked traffic, by address.
    cut: BTreeMap<String, Cut>,
}

impl Net {
    pub(super) fn lose(&self, loss: Loss, name: &str) {
        self.0.lock().losses.insert((loss, address(name)));
    }

    pub(super) fn stop_losing(&self) {
        self.0.lock().losses.clear();
    }

    fn loses(&self, loss: Loss, address: &str) -> bool {
        self.0.lock().losses.contains(&(loss, address.to_owned()))
    }

    pub(super) fn delay_responses(&self, lag: Duration) {
        self.0.lock().lag = lag;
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

    fn members(&self, from: &str, to: &str) -> Result<Arc<dyn Members>, CallError> {
        let net = self.0.lock();
        let up = net.up.get(to).filter(|_| net.passes(from, to, Cut::All));
        let up = up.map(|(members, _)| Arc::clone(members));
        up.ok_or_else(|| CallError::Unreachable(to.to_owned()))
    }

    pub(super) fn server(&self, from: &str, to: &str) -> Result<RaftServer, TransportError> {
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
    fn can_connect(&self, _: &str) -> BoxFuture<'static, bool> {
        Box::pin(async { true })
    }

    fn members(&self, address: &str) -> Arc<dyn Members> {
        Arc::new(Remote {
            net: self.net.clone(),
            from: self.from.clone(),
            address: address.to_owned(),
        })
    }
}

impl Remote {
    /// Returns the node that is at the address when a request arrives.
    fn reach(&self) -> BoxFuture<'static, Result<Arc<dyn Members>, CallError>> {
        let (net, from, to) = (self.net.clone(), self.from.clone(), self.address.clone());
        tokio::time::sleep(LATENCY)
            .map(move |()| net.members(&from, &to))
            .boxed()
    }
}

impl Members for Remote {
    fn identify(&self, name: String) -> BoxFuture<'static, Result<NodeInfo, CallError>> {
        let up = self.reach();
        async move { up.await?.identify(name).await }.boxed()
    }

    fn adopt(&self, adopt: Adopt) -> BoxFuture<'static, Result<(), AdoptError>> {
        let lost = self.net.loses(Loss::Adoptions, &self.address);
        let up = self.reach();
        async move {
            match up.await {
                Ok(members) if !lost => members.adopt(adopt).await,
                Ok(_) => Err(AdoptError::Call(CallError::NoAnswer)),
                Err(error) => Err(AdoptError::Call(error)),
            }
        }
        .boxed()
    }

    fn join(&self, info: NodeInfo) -> BoxFuture<'static, Result<NodeId, JoinError>> {
        let lost = self.net.loses(Loss::Joins, &self.address);
        let up = self.reach();
        async move {
            let response = up.await.map_err(JoinError::Call)?.join(info).await;
            match lost {
                true => std::future::pending().await,
                false => response,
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
        let lost = self.net.loses(Loss::Outcomes, &self.address);
        let lag = self.net.0.lock().lag;
        let up = self.reach();
        async move {
            let members = up
                .await
                .map_err(|error| ProposeError::Unreachable(error.to_string()))?;
            let response = members.propose(envelope, command, within).await;
            tokio::time::sleep(lag).await;
            if lost {
                Err(ProposeError::Unknown)
            } else {
                response
            }
        }
        .boxed()
    }

    fn heartbeat(
        &self,
        envelope: Envelope,
        heartbeat: Heartbeat,
    ) -> BoxFuture<'static, Result<Heartbeat, CallError>> {
        let up = self.reach();
        let loses = |address| self.net.loses(Loss::Heartbeats, address);
        let lost = loses(&self.from) || loses(&self.address);
        async move {
            match lost {
                true => Err(CallError::NoAnswer),
                false => up.await?.heartbeat(envelope, heartbeat).await,
            }
        }
        .boxed()
    }

    fn copies(&self, envelope: Envelope) -> BoxFuture<'static, Result<Copies, CallError>> {
        let up = self.reach();
        let lag = self.net.0.lock().lag;
        async move {
            let copies = up.await?.copies(envelope).await;
            tokio::time::sleep(lag).await;
            copies
        }
        .boxed()
    }

    fn view(&self, envelope: Envelope) -> BoxFuture<'static, Result<Arc<View>, CallError>> {
        let up = self.reach();
        async move { up.await?.view(envelope).await }.boxed()
    }
}
