//! Helpers shared by this crate's tests: a simulated network, a cluster view and sample values.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::checksums::StateChecksums;
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId, ReplicaId, ShardId, Term};
use fanfare_core::position::Position;
use fanfare_core::testing::node;
use fanfare_core::view::{Addresses, NodeState, StoreState, View};
use fanfare_host::Listener;
use fanfare_host::simulated::{Machine, Network};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::sync::watch;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::identity::{Identity, Local};
use crate::members::{HandOver, Heartbeat, Known, NodeInfo, ReplicaStatus, Stage};
use crate::roster::{SessionRow, SessionTopic};
use crate::server::Routes;

/// Returns the simulated machine on which the servers and clients of this thread's test run.
pub(crate) fn machine() -> Machine {
    thread_local! {
        static MACHINE: Machine = Network::new(Duration::from_millis(1)).machine();
    }
    MACHINE.with(Machine::clone)
}

/// A server that runs until it is dropped.
pub(crate) struct Served {
    pub(crate) address: String,
    _accepting: AbortOnDropHandle<()>,
}

/// Serves `routes` over HTTP/2 on a free port.
pub(crate) fn serve(routes: Routes) -> Served {
    let (listener, address) = silent();
    let service = TowerToHyperService::new(routes.into_axum_router());
    let tasks = TaskTracker::new();
    let connections = tasks.clone();
    let accepting = tasks.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = service.clone();
            connections.spawn(async move {
                let builder = Builder::new(TokioExecutor::new()).http2_only();
                builder
                    .serve_connection(TokioIo::new(stream), service)
                    .await
                    .ok();
            });
        }
    });
    Served {
        address,
        _accepting: AbortOnDropHandle::new(accepting),
    }
}

/// Returns an address on which nothing listens.
pub(crate) fn nowhere() -> String {
    silent().1
}

pub(crate) fn identity(node: u64) -> Identity {
    Identity {
        cluster: ClusterId(9),
        node: NodeId(node),
        generation: Generation(3),
        disk: DiskId(node.into()),
    }
}

/// Returns a view of nodes in generation 3, given their IDs and peer addresses.
pub(crate) fn view(nodes: &[(u64, String)]) -> View {
    let node = |(id, peer): &(u64, String)| {
        let mut node = node(*id);
        node.generation = Generation(3);
        node.addresses.peer.clone_from(peer);
        node
    };
    View {
        version: 1,
        cluster: ClusterId(9),
        nodes: nodes.iter().map(node).map(|node| (node.id, node)).collect(),
        ..View::empty()
    }
}

/// A node's identity and view, with the senders that update them.
pub(crate) struct LocalState {
    pub(crate) local: Local,
    pub(crate) identity: watch::Sender<Option<Identity>>,
    pub(crate) view: watch::Sender<Arc<View>>,
}

pub(crate) fn local_state(node: u64, view: View) -> LocalState {
    let (identity, own) = watch::channel(Some(self::identity(node)));
    let (view, views) = watch::channel(Arc::new(view));
    LocalState {
        local: Local {
            identity: own,
            view: views,
        },
        identity,
        view,
    }
}

/// Returns a session of node 2 with every field set.
pub(crate) fn session_row() -> SessionRow {
    SessionRow {
        session: "s-2-1f".to_owned(),
        node: NodeId(2),
        transport: "ws".to_owned(),
        subject: Some("alice".to_owned()),
        topics: vec![SessionTopic {
            topic: "news".parse().unwrap(),
            position: Position::new(7, 42),
            lag: Some(3),
        }],
        topic_count: 1,
        lag: 3,
        waiting_bytes: 10,
        delivered: 42,
        age: Duration::from_secs(5),
    }
}

/// Returns a listener that accepts connections but never reads from them, and its address.
pub(crate) fn silent() -> (Box<dyn Listener>, String) {
    let listener = machine().listen(([127, 0, 0, 1], 0).into()).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

// The golden files hold the next three values, so they must not change.

pub(crate) fn addresses() -> Addresses {
    Addresses {
        edge: "10.0.0.2:8080".to_owned(),
        grpc: "10.0.0.2:9090".to_owned(),
        peer: "10.0.0.2:7070".to_owned(),
        ops: String::new(),
    }
}

pub(crate) fn node_info(member: bool) -> NodeInfo {
    let stage = Stage::Member {
        cluster: ClusterId(7 << 100),
        node: NodeId(2),
        generation: Generation(3),
        view: 41,
    };
    let known = Known {
        node: NodeId(2),
        generation: Generation(3),
        disk: DiskId(4 << 90),
        store: StoreState::DataLoss,
        state: NodeState::Draining,
        alive: true,
        renewals: 0,
    };
    NodeInfo {
        cluster_name: String::new(),
        zone: None,
        name: "n2".to_owned(),
        addresses: addresses(),
        level: 2,
        history_disk: 0,
        stage: if member { stage } else { Stage::Empty },
        you: member.then_some(known),
    }
}

pub(crate) fn heartbeat() -> Heartbeat {
    Heartbeat {
        generation: Generation(8),
        view: 9,
        leader: Some(NodeId(10)),
        replicas: vec![ReplicaStatus {
            shard: ShardId(1),
            replica: ReplicaId(2),
            term: Term(3),
            leads: true,
            applied: 4,
            behind: vec![(ReplicaId(5), 6), (ReplicaId(7), 0)],
            checksums: StateChecksums::default(),
            voters: None,
            bytes: 0,
            damaged: false,
            replication: Default::default(),
        }],
        full: true,
        free_bytes: None,
        hand_over: Some(HandOver {
            shard: ShardId(11),
            term: Term(12),
            successor: ReplicaId(13),
        }),
        ..Heartbeat::default()
    }
}
