//! Runs Raft groups of several nodes in one process, for the tests of the crates above this one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_host::{Disk, Tasks};
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use crate::{
    Call, GroupDeps, Kind, RaftServer, Route, Store, StoreOptions, Transport, TransportError,
};

/// The latency of a request. Without one, replicas that keep answering each other would keep paused
/// time from advancing.
pub const LATENCY: Duration = Duration::from_millis(1);

type Response = Result<Bytes, TransportError>;
type FindServer = dyn Fn(Route) -> Result<RaftServer, TransportError> + Send + Sync;

/// Opens a test node's store in `dir`, and panics if that fails. `find` returns the server at the
/// other end of a route. It is called for every request, so it can partition the network.
pub fn open(
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: StoreOptions,
    find: impl Fn(Route) -> Result<RaftServer, TransportError> + Send + Sync + 'static,
) -> GroupDeps {
    let (clock, tasks) = (Arc::clone(&options.clock), Tasks::default());
    let on_poison = Arc::new(|error: &std::io::Error| panic!("the log is poisoned: {error}"));
    let store = Store::open(disk, dir, options, on_poison);
    GroupDeps {
        store: store.expect("a usable directory"),
        server: RaftServer::new(),
        wire: Arc::new(Loopback {
            find: Arc::new(find),
            tasks: tasks.clone(),
        }),
        clock,
        tasks,
    }
}

#[derive(Clone)]
struct Loopback {
    find: Arc<FindServer>,
    tasks: Tasks,
}

impl Transport for Loopback {
    fn call(&self, call: Call) -> BoxFuture<'static, Response> {
        let find = Arc::clone(&self.find);
        Box::pin(async move {
            tokio::time::sleep(LATENCY).await;
            let server = find(call.route)?;
            server.serve(call).await
        })
    }

    fn appends(&self, route: Route, mut bodies: mpsc::Receiver<Bytes>) -> mpsc::Receiver<Response> {
        let (responses, receiver) = mpsc::channel(8);
        let (transport, kind) = (self.clone(), Kind::Append);
        self.tasks.spawn(async move {
            while let Some(body) = bodies.recv().await {
                let response = transport.call(Call { route, kind, body }).await;
                let failed = response.is_err();
                if responses.send(response).await.is_err() || failed {
                    return;
                }
            }
        });
        receiver
    }

    fn snapshot(&self, route: Route, bodies: mpsc::Receiver<Bytes>) -> mpsc::Receiver<Response> {
        let (responses, receiver) = mpsc::channel(8);
        let server = (self.find)(route);
        self.tasks.spawn(async move {
            match server {
                Ok(server) => server.serve_snapshot(route, bodies, responses).await,
                Err(error) => drop(responses.send(Err(error)).await),
            }
        });
        receiver
    }
}
