//! Listeners, connectors and the byte streams that they produce. A stream's socket can be shared,
//! so one holder can write to it while another owns the read side.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures_util::future::{BoxFuture, FutureExt as _, poll_fn};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};

use crate::peer_certificate::PeerCertificate;
use crate::{dns, system};

/// A connected, non-blocking socket. Poll it for readiness, then try the operation.
pub trait Socket: Send + Sync + 'static {
    /// Polls until `try_read` may succeed. Only one task may wait at a time.
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;
    /// Reads the available bytes, or fails with `WouldBlock` if there are none.
    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize>;
    /// Polls until `try_write` may succeed. Only one task may wait at a time.
    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;
    /// Writes as many bytes as fit, or fails with `WouldBlock` if none do.
    fn try_write(&self, buf: &[u8]) -> io::Result<usize>;
    /// Like `try_write`, but writes several buffers in order.
    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize>;
    /// Shuts down the write side. The peer reads the remaining bytes and then EOF. After
    /// `WouldBlock`, call this again once the socket is writable.
    fn shutdown_write(&self) -> io::Result<()>;
    /// Returns the local address, if the socket has one.
    fn local_addr(&self) -> Option<SocketAddr> {
        None
    }
    /// Returns the peer's verified certificate, if one was requested.
    fn peer_certificate(&self) -> Option<PeerCertificate> {
        None
    }
}

/// A byte stream, as returned by `accept` and `connect`.
#[derive(Clone)]
pub struct Stream {
    socket: Arc<dyn Socket>,
}

impl Stream {
    /// Creates a stream over `socket`.
    pub fn new(socket: Arc<dyn Socket>) -> Self {
        Self { socket }
    }

    /// Returns the shared socket. One holder can write to it while another reads.
    pub fn socket(&self) -> &Arc<dyn Socket> {
        &self.socket
    }

    /// Writes as many bytes as fit, or fails with `WouldBlock` if none do.
    pub fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.socket.try_write(buf)
    }

    /// Waits until `try_write` may succeed.
    pub async fn writable(&self) -> io::Result<()> {
        poll_fn(|cx| self.socket.poll_write_ready(cx)).await
    }
}

/// For tests that set socket options before they connect.
#[cfg(feature = "testing")]
impl From<tokio::net::TcpStream> for Stream {
    fn from(stream: tokio::net::TcpStream) -> Self {
        TcpSocket::stream(stream, false)
    }
}

/// The maximum size of one read. The space is zeroed before each read, however few bytes arrive, so
/// a buffer that has once grown large would otherwise make all later reads expensive.
const MAX_READ: usize = 64 << 10;

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            std::task::ready!(self.socket.poll_read_ready(cx))?;
            let length = buf.remaining().min(MAX_READ);
            match self.socket.try_read(buf.initialize_unfilled_to(length)) {
                Ok(n) => {
                    buf.advance(n);
                    return Poll::Ready(Ok(()));
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(e) => return Poll::Ready(Err(e)),
            }
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            std::task::ready!(self.socket.poll_write_ready(cx))?;
            match self.socket.try_write(buf) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                done => return Poll::Ready(done),
            }
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            std::task::ready!(self.socket.poll_write_ready(cx))?;
            match self.socket.try_write_vectored(bufs) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                done => return Poll::Ready(done),
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            match self.socket.shutdown_write() {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                done => return Poll::Ready(done),
            }
            std::task::ready!(self.socket.poll_write_ready(cx))?;
        }
    }
}

/// A source of incoming connections.
pub trait Listener: Send + Sync + 'static {
    /// Accepts the next connection and returns it with the peer's address.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>>;
    /// Returns the address that this listener is bound to.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// Opens outgoing connections.
pub trait Connector: Send + Sync + 'static {
    /// Connects to `HOST:PORT`. Only the operating system's timeout applies, so the caller should
    /// add its own.
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>>;

    /// Returns the addresses of `HOST:PORT`, for a caller that checks them before it connects. A
    /// connector that knows only names fails with `Unsupported`.
    fn resolve(&self, _address: &str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        std::future::ready(Err(io::ErrorKind::Unsupported.into())).boxed()
    }
}

/// A TCP socket. Dropping the last holder closes it.
struct TcpSocket {
    stream: tokio::net::TcpStream,
    /// True until the first read of an accepted connection. A busy node usually finds the request
    /// already there, so that read does not wait for Tokio to learn that the socket is readable.
    is_unread: AtomicBool,
    /// True until the first write of an accepted connection, which does not wait for Tokio either.
    is_unwritten: AtomicBool,
}

impl TcpSocket {
    fn stream(stream: tokio::net::TcpStream, is_accepted: bool) -> Stream {
        Stream::new(Arc::new(Self {
            stream,
            is_unread: AtomicBool::new(is_accepted),
            is_unwritten: AtomicBool::new(is_accepted),
        }))
    }
}

impl Socket for TcpSocket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.is_unread.load(Ordering::Relaxed) {
            true => Poll::Ready(Ok(())),
            false => self.stream.poll_read_ready(cx),
        }
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let mut part = None;
        let read = self.stream.try_io(Interest::READABLE, || {
            self.is_unread.store(false, Ordering::Relaxed);
            let count = system::recv(&self.stream, buf)?;
            if count == 0 || count == buf.len() {
                return Ok(count);
            }
            // A short read has drained the socket. Returning `WouldBlock` from this `try_io` call
            // clears Tokio's readiness flag, which saves a read that would find nothing.
            part = Some(count);
            Err(io::ErrorKind::WouldBlock.into())
        });
        if self.is_unread.load(Ordering::Relaxed) {
            // The readiness flag is untouched, so Tokio still reports whatever this read leaves.
            let read = system::recv(&self.stream, buf);
            let may_have_more = matches!(read, Ok(count) if count > 0 && count == buf.len());
            self.is_unread.store(may_have_more, Ordering::Relaxed);
            return read;
        }
        part.map_or(read, Ok)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.is_unwritten.load(Ordering::Relaxed) {
            true => Poll::Ready(Ok(())),
            false => self.stream.poll_write_ready(cx),
        }
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        if self.is_unwritten.load(Ordering::Relaxed) {
            self.is_unwritten.store(false, Ordering::Relaxed);
            return socket2::SockRef::from(&self.stream).send(buf);
        }
        self.stream.try_write(buf)
    }

    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        if self.is_unwritten.load(Ordering::Relaxed) {
            self.is_unwritten.store(false, Ordering::Relaxed);
            return socket2::SockRef::from(&self.stream).send_vectored(bufs);
        }
        self.stream.try_write_vectored(bufs)
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        self.stream.local_addr().ok()
    }

    fn shutdown_write(&self) -> io::Result<()> {
        socket2::SockRef::from(&self.stream).shutdown(std::net::Shutdown::Write)
    }
}

/// The length of the accept queue, which the kernel may cap (`net.core.somaxconn`). When a node or
/// proxy restarts, all clients connect at once, and a client that finds the queue full only retries
/// after a second.
const BACKLOG: u32 = 4_096;

/// A TCP listener.
pub struct TcpListener(tokio::net::TcpListener);

impl TcpListener {
    /// Binds to `HOST:PORT`. Port 0 picks a free port.
    pub async fn bind(address: &str) -> io::Result<Self> {
        let mut refused = None;
        for address in tokio::net::lookup_host(address).await? {
            match listen(address) {
                Ok(listener) => return Ok(Self(listener)),
                Err(error) => refused = Some(error),
            }
        }
        let nowhere = || io::Error::new(io::ErrorKind::InvalidInput, "the name has no address");
        Err(refused.unwrap_or_else(nowhere))
    }

    /// Limits each connection's unsent data in the kernel to about `max_bytes`, not counting data
    /// in flight (`TCP_NOTSENT_LOWAT`).
    ///
    /// This lets the writer decide late what to send to a slow peer, without limiting throughput.
    /// It has no effect on systems without the option.
    pub fn unsent(self, max_bytes: u32) -> io::Result<Self> {
        // Accepted connections inherit the option from the listener.
        system::limit_unsent(&self.0, max_bytes)?;
        Ok(self)
    }

    /// Closes a connection when sent data stays unacknowledged for `time` (`TCP_USER_TIMEOUT`),
    /// which detects dead peers. It has no effect on systems without the option.
    pub fn with_user_timeout(self, time: std::time::Duration) -> io::Result<Self> {
        // Accepted connections inherit the option from the listener.
        system::set_user_timeout(&self.0, time)?;
        Ok(self)
    }
}

fn listen(address: SocketAddr) -> io::Result<tokio::net::TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => tokio::net::TcpSocket::new_v4()?,
        SocketAddr::V6(_) => tokio::net::TcpSocket::new_v6()?,
    };
    system::prepare_listener(&socket, address)?;
    socket.set_nodelay(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

impl Listener for TcpListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        async {
            let (stream, from) = self.0.accept().await?;
            system::prepare_accepted(&stream);
            Ok((TcpSocket::stream(stream, true), from))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// A TCP connector.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpConnector;

impl Connector for TcpConnector {
    #[expect(
        clippy::disallowed_methods,
        reason = "this type wraps the system's sockets"
    )]
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let address = address.to_owned();
        async move {
            let addresses = dns::resolve(address).await?;
            let stream = tokio::net::TcpStream::connect(&*addresses).await?;
            stream.set_nodelay(true)?;
            Ok(TcpSocket::stream(stream, false))
        }
        .boxed()
    }

    fn resolve(&self, address: &str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        dns::resolve(address.to_owned()).boxed()
    }
}

#[cfg(test)]
mod tests;
