//! The sockets of a host with a CPU. They charge for calls and bytes, which stands for the kernel,
//! parsing and encoding, and they wake their readers as Tokio's I/O driver would.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use fanfare_host::simulated::Machine;
use fanfare_host::{Connector, Listener, Socket, Stream};
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

use super::{Link, chain, spend};

/// The cost of a system call that reads or writes.
const CALL_COST: Duration = Duration::from_micros(5);
/// Accepting a connection takes several system calls.
const ACCEPT_COST: Duration = Duration::from_micros(20);
/// The cost of copying a byte. A published one passes about six sockets.
pub(crate) const COPY_COST: Duration = Duration::from_nanos(2);
/// The cost of a byte for a client, which has to be encoded as JSON.
pub(crate) const ENCODE_COST: Duration = Duration::from_nanos(25);

type Events = Mutex<Vec<Arc<Reader>>>;

/// All sockets of one host. Clones share them.
#[derive(Clone)]
pub(crate) struct Sockets {
    pub(crate) machine: Machine,
    /// The links to other hosts, by their address. A host without one is close by.
    links: Arc<BTreeMap<IpAddr, Link>>,
    events: Arc<Events>,
}

impl Sockets {
    pub(crate) fn new(machine: Machine, links: BTreeMap<IpAddr, Link>) -> Self {
        Self {
            machine,
            links: Arc::new(links),
            events: Arc::default(),
        }
    }

    /// Listens for connections on which each written byte costs `write_cost`.
    pub(crate) fn listen(
        &self,
        address: SocketAddr,
        write_cost: Duration,
    ) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(ChargedListener {
            inner: self.machine.listen(address)?,
            sockets: self.clone(),
            write_cost,
        }))
    }

    /// Puts the tasks whose bytes have arrived at the end of the run queue. If the writer woke them,
    /// they would be in Tokio's queue for other threads, and be polled before the bytes arrive.
    pub(super) fn wake_readers(&self) {
        let events = std::mem::take(&mut *self.events.lock());
        for reader in events {
            if reader.poll_ready().is_ready() {
                reader.task.wake();
            }
        }
    }

    fn wrap(&self, stream: &Stream, peer: SocketAddr, write_cost: Duration) -> Stream {
        let link = self.links.get(&peer.ip()).copied().unwrap_or_default();
        let inner = link.delay(Arc::clone(stream.socket()));
        let reader = Arc::new(Reader {
            socket: Arc::downgrade(&inner),
            task: AtomicWaker::new(),
            events: Arc::downgrade(&self.events),
        });
        Stream::new(Arc::new(ChargedSocket {
            local: inner.local_addr().expect("a connection has an address"),
            inner,
            reader,
            write_cost,
            peer,
            read: AtomicUsize::new(0),
            written: AtomicUsize::new(0),
        }))
    }
}

impl Connector for Sockets {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let (sockets, connecting) = (self.clone(), self.machine.connect(address));
        let peer = address.parse().map_err(io::Error::other);
        async move { Ok(sockets.wrap(&connecting.await?, peer?, COPY_COST)) }.boxed()
    }
}

struct ChargedListener {
    inner: Box<dyn Listener>,
    sockets: Sockets,
    write_cost: Duration,
}

impl Listener for ChargedListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        async {
            let (stream, from) = self.inner.accept().await?;
            spend(ACCEPT_COST);
            Ok((self.sockets.wrap(&stream, from, self.write_cost), from))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

/// The task that waits for a socket to become readable.
struct Reader {
    socket: Weak<dyn Socket>,
    task: AtomicWaker,
    events: Weak<Events>,
}

impl Reader {
    fn poll_ready(self: &Arc<Self>) -> Poll<io::Result<()>> {
        let Some(socket) = self.socket.upgrade() else {
            return Poll::Pending;
        };
        socket.poll_read_ready(&mut Context::from_waker(&Waker::from(Arc::clone(self))))
    }
}

impl Wake for Reader {
    fn wake(self: Arc<Self>) {
        if let Some(events) = self.events.upgrade() {
            events.lock().push(self);
        }
    }
}

struct ChargedSocket {
    inner: Arc<dyn Socket>,
    reader: Arc<Reader>,
    /// The cost of each byte that is written.
    write_cost: Duration,
    local: SocketAddr,
    peer: SocketAddr,
    /// The bytes so far.
    read: AtomicUsize,
    written: AtomicUsize,
}

impl ChargedSocket {
    fn on_read(&self, bytes: usize) {
        spend(CALL_COST + COPY_COST * bytes as u32);
        let end = self.read.fetch_add(bytes, Relaxed) + bytes;
        chain::on_read((self.peer, self.local, end));
    }

    fn on_write(&self, bytes: usize) {
        spend(CALL_COST + self.write_cost * bytes as u32);
        let end = self.written.fetch_add(bytes, Relaxed) + bytes;
        chain::on_write((self.local, self.peer, end));
    }
}

impl Socket for ChargedSocket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = self.reader.poll_ready();
        if polled.is_pending() {
            self.reader.task.register(cx.waker());
        }
        polled
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.try_read(buf);
        read.inspect(|bytes| self.on_read(*bytes))
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_write_ready(cx)
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        let written = self.inner.try_write(buf);
        written.inspect(|bytes| self.on_write(*bytes))
    }

    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        let written = self.inner.try_write_vectored(bufs);
        written.inspect(|bytes| self.on_write(*bytes))
    }

    fn shutdown_write(&self) -> io::Result<()> {
        self.inner.shutdown_write()
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        self.inner.local_addr()
    }
}
