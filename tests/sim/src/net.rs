//! Implements the product's listeners, connectors and sockets on the simulated network.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fanfare_host::{Connector, Listener, Socket, Stream};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};
use turmoil::net::{TcpListener, TcpStream};

use crate::clock::now;

/// The connect timeout of a simulated machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);

/// Adapts a simulated stream to the readiness-based [`Socket`] interface.
struct SimSocket(Mutex<TcpStream>);

impl SimSocket {
    fn stream(&self) -> MutexGuard<'_, TcpStream> {
        self.0.lock()
    }
}

fn now_or_later<T>(polled: Poll<io::Result<T>>) -> io::Result<T> {
    match polled {
        Poll::Ready(done) => done,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}

impl Socket for SimSocket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut byte = [0];
        let peeked = self.stream().poll_peek(cx, &mut ReadBuf::new(&mut byte));
        peeked.map_ok(|_| ())
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let mut buf = ReadBuf::new(buf);
        let mut cx = Context::from_waker(Waker::noop());
        let read = Pin::new(&mut *self.stream()).poll_read(&mut cx, &mut buf);
        now_or_later(read).map(|()| buf.filled().len())
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let stream = self.stream();
        // The future keeps no state between polls, so it can be recreated each time.
        pin!(stream.writable()).poll(cx)
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.stream().try_write(buf)
    }

    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        let whole: Vec<u8> = bufs.iter().flat_map(|buf| buf.iter().copied()).collect();
        self.try_write(&whole)
    }

    fn shutdown_write(&self) -> io::Result<()> {
        let mut cx = Context::from_waker(Waker::noop());
        let shut = Pin::new(&mut *self.stream()).poll_shutdown(&mut cx);
        match now_or_later(shut) {
            // The write side is already shut down.
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
            shut => shut,
        }
    }
}

fn stream(stream: TcpStream) -> Stream {
    Stream::new(Arc::new(SimSocket(Mutex::new(stream))))
}

/// A listener on a simulated host.
pub struct SimListener(TcpListener);

impl SimListener {
    /// Listens on a port of the calling host.
    pub async fn bind(port: u16) -> io::Result<Self> {
        TcpListener::bind(("0.0.0.0", port)).await.map(Self)
    }
}

impl Listener for SimListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        async {
            let (accepted, from) = self.0.accept().await?;
            Ok((stream(accepted), from))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// Connects from the calling host.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimConnector;

impl Connector for SimConnector {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let address = address.to_owned();
        async move {
            let began = now();
            let connected = TcpStream::connect(address).await;
            // turmoil refuses a partitioned connection immediately, but a real machine would keep
            // trying.
            if connected.is_err() && now() == began {
                tokio::time::sleep(CONNECT_TIMEOUT).await;
            }
            connected.map(stream)
        }
        .boxed()
    }
}
