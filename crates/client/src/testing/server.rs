//! The simulated network, the listener of all fake nodes, and a fake node that speaks WebSocket.

use std::sync::Arc;
use std::time::Duration;

use fanfare_host::simulated::{Machine, Network};
use fanfare_host::{Connector as _, Listener, Stream};
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio_tungstenite::accept_hdr_async;
use tokio_tungstenite::tungstenite::Message;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::endpoint::Endpoints;

/// How long bytes take to arrive.
pub(crate) const LATENCY: Duration = Duration::from_millis(1);

/// Returns the simulated machine on which the nodes and clients of this thread's test run.
pub(super) fn localhost() -> Machine {
    thread_local! {
        static MACHINE: Machine = Network::new(LATENCY).machine();
    }
    MACHINE.with(Machine::clone)
}

/// Returns a listener on a free port, and its URL.
fn listen() -> (Box<dyn Listener>, String) {
    let listener = localhost().listen(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

/// A listener on a free port. It accepts connections until it is dropped.
pub(crate) struct Server {
    pub(crate) url: String,
    _accepting: AbortOnDropHandle<()>,
}

impl Server {
    /// Runs `serve` in a task for each connection, with the connection's number, from 0.
    pub(crate) fn start<F: Future<Output: Send> + Send + 'static>(
        serve: impl Fn(usize, Stream) -> F + Send + 'static,
    ) -> Self {
        let (listener, url) = listen();
        let accepting = TaskTracker::new().spawn(async move {
            let connections = TaskTracker::new();
            for number in 0..=usize::MAX {
                let (stream, _) = listener.accept().await.unwrap();
                connections.spawn(serve(number, stream));
            }
        });
        Self {
            url,
            _accepting: AbortOnDropHandle::new(accepting),
        }
    }

    pub(crate) fn endpoints(&self) -> Endpoints {
        Endpoints::read(&[&self.url], &[]).unwrap()
    }
}

/// Starts a node that accepts connections, and never responds.
pub(crate) fn frozen() -> Server {
    Server::start(|_, stream| async move {
        let _open = stream;
        std::future::pending::<()>().await;
    })
}

/// A proxy in front of a node. While it is frozen, it keeps all bytes, even of closed connections.
pub(crate) struct Link {
    pub(crate) server: Server,
    is_frozen: watch::Sender<bool>,
}

impl Link {
    pub(crate) fn to(node: &Server) -> Self {
        let (is_frozen, state) = watch::channel(false);
        let address = node.endpoints().edges[0].dial();
        let server = Server::start(move |_, client| {
            let (connecting, state) = (localhost().connect(&address), state.clone());
            async move {
                let node = connecting.await.unwrap();
                let up = Self::forward(client.clone(), node.clone(), state.clone());
                tokio::join!(up, Self::forward(node, client, state))
            }
        });
        Self { server, is_frozen }
    }

    pub(crate) fn freeze(&self, is_frozen: bool) {
        self.is_frozen.send_replace(is_frozen);
    }

    async fn forward(
        mut from: Stream,
        mut to: Stream,
        mut is_frozen: watch::Receiver<bool>,
    ) -> Option<()> {
        let mut bytes = Vec::new();
        while from.read_buf(&mut bytes).await.ok()? > 0 {
            is_frozen.wait_for(|is_frozen| !is_frozen).await.ok()?;
            to.write_all(&std::mem::take(&mut bytes)).await.ok()?;
        }
        to.shutdown().await.ok()
    }
}

/// Returns a URL at which nothing listens.
pub(crate) fn nowhere() -> String {
    listen().1
}

/// Returns the endpoints of a node that is down.
pub(crate) fn offline() -> Endpoints {
    Endpoints::read(&[nowhere()], &[]).unwrap()
}

/// The messages with which a `FakeSocket` responds to a frame. `None` cuts the connection.
pub(crate) type Replies = Option<Vec<Message>>;

pub(crate) fn text(frame: &Value) -> Message {
    Message::text(frame.to_string())
}

pub(crate) fn replies(frames: &[Value]) -> Replies {
    Some(frames.iter().map(text).collect())
}

/// A fake node that responds to WebSocket frames from a script, and records them.
pub(crate) struct FakeSocket {
    pub(crate) server: Server,
    /// The frames of all connections. A handshake is recorded as a frame of type `upgrade`.
    received: watch::Sender<Vec<Value>>,
}

impl FakeSocket {
    /// `script` is given the number of the connection, from 0, and the frame.
    pub(crate) fn start(script: impl Fn(usize, &Value) -> Replies + Send + Sync + 'static) -> Self {
        let (script, received) = (Arc::new(script), watch::Sender::new(Vec::new()));
        let log = received.clone();
        let server = Server::start(move |number, stream| {
            let (script, log) = (script.clone(), log.clone());
            async move {
                let on_upgrade = |request: &http::Request<()>, response| {
                    let token = request.headers().get("authorization");
                    let token = token.map(|value| value.to_str().unwrap());
                    log.send_modify(|log| log.push(json!({"type": "upgrade", "token": token})));
                    Ok(response)
                };
                let mut socket = accept_hdr_async(stream, on_upgrade).await.ok()?;
                while let Some(Ok(message)) = socket.next().await {
                    let Message::Text(text) = message else {
                        continue;
                    };
                    let frame: Value = serde_json::from_str(&text).unwrap();
                    log.send_modify(|log| log.push(frame.clone()));
                    for reply in script(number, &frame)? {
                        socket.send(reply).await.ok()?;
                    }
                }
                Some(())
            }
        });
        Self { server, received }
    }

    /// Waits for at least `count` frames of these types, and returns all of them.
    pub(crate) async fn received(&self, types: &[&str], count: usize) -> Vec<Value> {
        let matching = |log: &[Value]| -> Vec<Value> {
            let is_wanted = |frame: &&Value| types.iter().any(|name| frame["type"] == *name);
            log.iter().filter(is_wanted).cloned().collect()
        };
        let mut log = self.received.subscribe();
        let log = log.wait_for(|log| matching(log).len() >= count).await;
        matching(&log.unwrap())
    }
}
