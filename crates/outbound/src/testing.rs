//! A scripted server on a simulated network, for tests with paused time.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fanfare_core::push::device::WebAddress;
use fanfare_host::simulated::{self, Machine, PausedClock};
use fanfare_host::{Counter, Listener, TlsConnector};
use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::client::{Descriptors, Network};

/// The application server's keys in appendix A of RFC 8291.
pub(crate) const PRIVATE_KEY: &str = "yfWPiYE-n46HLnH0KqZOF1fJJU3MYrct3AELtAQ-oRw";
pub(crate) const PUBLIC_KEY: &str =
    "BP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27mlmlMoZIIgDll6e3vCYLocInmYWAmS6TlzAC8wEqKK6PBru3jl7A8";
/// In place of a status, makes the server leave the request without a response.
pub(crate) const HANG: u16 = 0;

pub(crate) fn decode(text: &str) -> Vec<u8> {
    URL_SAFE_NO_PAD.decode(text).unwrap()
}

/// Returns the browser of the same example.
pub(crate) fn browser() -> WebAddress {
    let key =
        "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcxaOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4";
    WebAddress {
        endpoint: String::new(),
        p256dh: decode(key).try_into().unwrap(),
        auth: decode("BTBZMqHH6r4Tts7J_aSIgg").try_into().unwrap(),
        origin: "https://shop.example".to_owned(),
    }
}

/// Returns a listener on a free port, and its URL.
pub(crate) fn listen(machine: &Machine) -> (Box<dyn Listener>, String) {
    let listener = machine.listen(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

pub(crate) async fn pass_minutes(minutes: u64) {
    tokio::time::sleep(Duration::from_secs(minutes * 60)).await;
}

/// Serves HTTP/1.1 and HTTP/2 without TLS.
pub(crate) struct Server {
    pub(crate) url: String,
    pub(crate) machine: Machine,
    pub(crate) network: Arc<Network>,
    /// The network has one descriptor of its own, and may borrow two of these four.
    pub(crate) incoming: Arc<Semaphore>,
    pub(crate) connections: Counter,
    pub(crate) requests: Mutex<Vec<HeaderMap>>,
    pub(crate) hangs: Notify,
    script: Mutex<VecDeque<(u16, String)>>,
}

impl Server {
    pub(crate) fn start() -> Arc<Self> {
        let machine = simulated::Network::new(Duration::from_millis(1)).machine();
        let (listener, url) = listen(&machine);
        let incoming = Arc::new(Semaphore::new(4));
        let server = Arc::new(Self {
            url,
            network: Arc::new(Network {
                clock: Arc::new(PausedClock::starting_at(0)),
                connector: Arc::new(machine.clone()),
                tls: TlsConnector::new(Arc::new(machine.clone())),
                descriptors: Descriptors::new(1, Arc::clone(&incoming)),
                tasks: TaskTracker::new(),
                stop: CancellationToken::new(),
                user_agent: "test".to_owned(),
            }),
            incoming,
            connections: Counter::default(),
            requests: Mutex::default(),
            hangs: Notify::new(),
            script: Mutex::default(),
            machine,
        });
        TaskTracker::new().spawn(Arc::clone(&server).accept(listener));
        server
    }

    /// Queues a response. Without one, a request gets 200.
    pub(crate) fn script(&self, status: u16, body: &str) {
        self.script.lock().push_back((status, body.to_owned()));
    }

    async fn accept(self: Arc<Self>, listener: Box<dyn Listener>) {
        while let Ok((stream, _)) = listener.accept().await {
            self.connections.inc();
            let server = Arc::clone(&self);
            let service = service_fn(move |request| Arc::clone(&server).respond(request));
            let builder = Builder::new(TokioExecutor::new());
            TaskTracker::new().spawn(
                builder
                    .serve_connection(TokioIo::new(stream), service)
                    .into_owned(),
            );
        }
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<String>, Infallible> {
        self.requests.lock().push(request.headers().clone());
        request.into_body().collect().await.unwrap();
        let (status, body) = self
            .script
            .lock()
            .pop_front()
            .unwrap_or((200, String::new()));
        if status == HANG {
            self.hangs.notify_one();
            std::future::pending::<()>().await;
        }
        Ok(Response::builder().status(status).body(body).unwrap())
    }
}
