//! A listener with a manual clock, and a client that sends raw bytes to it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fanfare_host::simulated::ManualClock;
use fanfare_host::{ClientTasks, Connector as _, Listener as _, Stream, TcpConnector, TcpListener};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::sync::DropGuard;

use crate::accept::accept;
use crate::connection::Connection;
use crate::context::ListenerContext;
use crate::fake_service::{NoShortcut, test_context};
use crate::limits::Limits;
use crate::service::HttpService;
use crate::shortcut::PollShortcut;

/// Far longer than any step of a test takes.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a connection with a manual clock, and that clock.
pub(crate) fn manual_connection() -> (ManualClock, Arc<Connection>) {
    let clock = ManualClock::default();
    let context = Arc::new(test_context(Arc::new(clock.clone())));
    let from = ([127, 0, 0, 1], 1).into();
    (clock, Arc::new(Connection::new(from, &context, true)))
}

/// An accept loop on a loopback port.
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    pub(crate) clock: ManualClock,
    _abort: DropGuard,
}

impl Endpoint {
    pub(crate) async fn open(limits: Limits, service: impl HttpService) -> Self {
        Self::with_clients::<NoShortcut>(limits, service, ClientTasks::default()).await
    }

    pub(crate) async fn with_clients<P: PollShortcut>(
        limits: Limits,
        service: impl HttpService,
        clients: ClientTasks,
    ) -> Self {
        let listener = Box::new(TcpListener::bind("127.0.0.1:0").await.unwrap());
        let address = listener.local_addr().unwrap();
        let clock = ManualClock::default();
        let context = ListenerContext {
            clients,
            ..test_context(Arc::new(clock.clone()))
        };
        let _abort = context.abort.clone().drop_guard();
        let accepting = accept::<_, P>("test", listener, service, limits, context.clone());
        context.tracker.spawn(accepting);
        Self {
            address,
            clock,
            _abort,
        }
    }

    pub(crate) async fn connect(&self) -> Client {
        let address = self.address.to_string();
        let stream = TcpConnector.connect(&address).await.unwrap();
        let received = Vec::new();
        Client { stream, received }
    }
}

/// A client connection that sends and receives raw bytes.
pub(crate) struct Client {
    stream: Stream,
    received: Vec<u8>,
}

impl Client {
    /// Sends all of `bytes` without reading, as most clients do.
    pub(crate) async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        let sent = self.stream.write_all(bytes.as_ref());
        let sent = tokio::time::timeout(TEST_TIMEOUT, sent).await;
        sent.expect("the server does not read")
            .expect("reset while sending");
    }

    /// Shuts down the write side of the connection.
    pub(crate) async fn close_write(&mut self) {
        self.stream.shutdown().await.unwrap();
    }

    /// Reads until the input ends with `last`, and returns what arrived since the previous call.
    pub(crate) async fn read_to(&mut self, last: &str) -> String {
        while !self.received.ends_with(last.as_bytes()) {
            let read = self.stream.read_buf(&mut self.received);
            let read = tokio::time::timeout(TEST_TIMEOUT, read).await;
            let received = String::from_utf8_lossy(&self.received);
            let read = read.unwrap_or_else(|_| panic!("no {last} in {received}"));
            assert!(read.unwrap() > 0, "closed after {received}");
        }
        String::from_utf8(std::mem::take(&mut self.received)).unwrap()
    }

    /// Reads exactly `count` bytes from the socket.
    pub(crate) async fn read(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        let read = self.stream.read_exact(&mut bytes);
        let read = tokio::time::timeout(TEST_TIMEOUT, read).await;
        read.expect("timed out").expect("reset");
        bytes
    }

    /// Reads until the server closes the connection. Panics on a reset.
    pub(crate) async fn end(mut self) -> String {
        let rest = self.stream.read_to_end(&mut self.received);
        let rest = tokio::time::timeout(TEST_TIMEOUT, rest).await;
        rest.expect("still open").expect("reset instead of closed");
        String::from_utf8(self.received).unwrap()
    }
}
