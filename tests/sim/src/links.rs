//! Blocks single directions between nodes, at their sockets.
//!
//! turmoil's own partitions cannot tell who has opened a connection, and never retransmit. Here, lost
//! bytes wait at the receiver and arrive after the repair, as they do with TCP.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fanfare_host::{Connector, Listener, Socket, Stream};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::net::{SimConnector, SimListener};

/// The time after which a kernel first repeats a connection request.
const SYN_RETRY: Duration = Duration::from_secs(1);
/// The round trip after which a connection is refused.
const REFUSAL_TIME: Duration = Duration::from_millis(2);

/// How the direction from one node to another is blocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Block {
    /// All packets are lost, including the responses to the other node's calls.
    Lost,
    /// New connections are refused, and open ones are reset. The other node's connections work.
    Refused,
    /// Like `Refused`, but open connections keep working.
    RefusedNew,
    /// Like `Refused`, but without any response, as when a firewall drops the packets for a port.
    Filtered,
}

/// The blocked directions between hosts, which are identified by their names. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Links(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    blocks: BTreeMap<(String, String), Block>,
    ends: Vec<Weak<Mutex<End>>>,
}

/// One end of a connection.
struct End {
    caller: String,
    callee: String,
    is_caller: bool,
    is_silent: bool,
    is_reset: bool,
    reader: Option<Waker>,
}

impl State {
    fn block(&self, from: &str, to: &str) -> Option<Block> {
        self.blocks.get(&(from.to_owned(), to.to_owned())).copied()
    }

    fn apply(&self, end: &mut End) {
        let forward = self.block(&end.caller, &end.callee);
        let incoming = match end.is_caller {
            true => self.block(&end.callee, &end.caller),
            false => forward,
        };
        end.is_silent = incoming == Some(Block::Lost) || forward == Some(Block::Filtered);
        end.is_reset |= forward == Some(Block::Refused);
        if let Some(reader) = end.reader.take() {
            reader.wake();
        }
    }
}

impl Block {
    pub const ALL: [Self; 4] = [Self::Lost, Self::Refused, Self::Filtered, Self::RefusedNew];
}

impl Links {
    /// Blocks a direction, or repairs it. Returns whether it was blocked before.
    pub(crate) fn set(&self, from: &str, to: &str, block: Option<Block>) -> bool {
        let (mut state, direction) = (self.0.lock(), (from.to_owned(), to.to_owned()));
        let before = match block {
            Some(block) => state.blocks.insert(direction, block),
            None => state.blocks.remove(&direction),
        };
        if before != block {
            for end in state.ends.iter().filter_map(Weak::upgrade) {
                state.apply(&mut end.lock());
            }
        }
        before.is_some()
    }

    /// Returns the connector of the host with this name.
    pub(crate) fn connector(&self, host: &str) -> impl Connector + use<> {
        let (links, host) = (self.clone(), host.to_owned());
        BlockedConnector { links, host }
    }

    /// Listens on a port of the calling host, which has this name.
    pub(crate) async fn listen(&self, host: &str, port: u16) -> io::Result<impl Listener + use<>> {
        Ok(BlockedListener {
            inner: SimListener::bind(port).await?,
            links: self.clone(),
            host: host.to_owned(),
        })
    }

    fn wrap(&self, stream: &Stream, caller: String, callee: String, is_caller: bool) -> Stream {
        let mut end = End {
            caller,
            callee,
            is_caller,
            is_silent: false,
            is_reset: false,
            reader: None,
        };
        let mut state = self.0.lock();
        state.apply(&mut end);
        let end = Arc::new(Mutex::new(end));
        state.ends.retain(|end| end.strong_count() > 0);
        state.ends.push(Arc::downgrade(&end));
        let inner = Arc::clone(stream.socket());
        Stream::new(Arc::new(BlockedSocket { inner, end }))
    }
}

struct BlockedConnector {
    links: Links,
    host: String,
}

impl Connector for BlockedConnector {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let (links, caller) = (self.links.clone(), self.host.clone());
        let callee = address.split(':').next().unwrap_or_default().to_owned();
        let connecting = SimConnector.connect(address);
        async move {
            loop {
                let blocks = {
                    let state = links.0.lock();
                    (state.block(&caller, &callee), state.block(&callee, &caller))
                };
                match blocks {
                    (Some(Block::Lost | Block::Filtered), _) | (_, Some(Block::Lost)) => {
                        sleep(SYN_RETRY).await;
                    }
                    (Some(Block::Refused | Block::RefusedNew), _) => {
                        sleep(REFUSAL_TIME).await;
                        return Err(io::ErrorKind::ConnectionRefused.into());
                    }
                    (None, _) => return Ok(links.wrap(&connecting.await?, caller, callee, true)),
                }
            }
        }
        .boxed()
    }
}

struct BlockedListener {
    inner: SimListener,
    links: Links,
    host: String,
}

impl Listener for BlockedListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        async {
            let (stream, from) = self.inner.accept().await?;
            let caller = turmoil::reverse_lookup(from.ip()).unwrap_or_default();
            let stream = self.links.wrap(&stream, caller, self.host.clone(), false);
            Ok((stream, from))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

struct BlockedSocket {
    inner: Arc<dyn Socket>,
    end: Arc<Mutex<End>>,
}

impl BlockedSocket {
    /// Returns whether nothing arrives at this end, or fails if the connection was reset.
    fn is_silent(&self) -> io::Result<bool> {
        let end = self.end.lock();
        match end.is_reset {
            true => Err(io::ErrorKind::ConnectionReset.into()),
            false => Ok(end.is_silent),
        }
    }
}

impl Socket for BlockedSocket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end.lock().reader = Some(cx.waker().clone());
        match self.is_silent()? {
            true => Poll::Pending,
            false => self.inner.poll_read_ready(cx),
        }
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        match self.is_silent()? {
            true => Err(io::ErrorKind::WouldBlock.into()),
            false => self.inner.try_read(buf),
        }
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_write_ready(cx)
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        let is_silent = self.is_silent()?;
        match self.inner.try_write(buf) {
            // The other host's reset is lost like its other packets.
            Err(error) if is_silent && error.kind() == io::ErrorKind::BrokenPipe => Ok(buf.len()),
            written => written,
        }
    }

    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        let whole: Vec<u8> = bufs.iter().flat_map(|buf| buf.iter().copied()).collect();
        self.try_write(&whole)
    }

    fn shutdown_write(&self) -> io::Result<()> {
        self.inner.shutdown_write()
    }
}
