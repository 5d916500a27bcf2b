//! Helpers shared by the client and server tests: a loopback server and a cluster view.

use std::net::SocketAddr;
use std::sync::Arc;

use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId};
use fanfare_core::testing::node;
use fanfare_core::view::View;
use fanfare_host::{Listener as _, TcpListener};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::sync::watch;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::identity::{Identity, Local};
use crate::server::Routes;

/// A server that runs until it is dropped.
pub(crate) struct Served {
    pub(crate) address: SocketAddr,
    _accepting: AbortOnDropHandle<()>,
}

/// Serves `routes` over HTTP/2 on a free port.
pub(crate) async fn serve(routes: Routes) -> Served {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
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
pub(crate) async fn nowhere() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    listener.local_addr().unwrap().to_string()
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
