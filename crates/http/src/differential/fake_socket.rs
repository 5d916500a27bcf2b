//! An in-memory connection on which the test decides how the input is split into reads.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use fanfare_host::{Listener, Socket, Stream};
use futures_util::future::{BoxFuture, FutureExt as _, pending, ready};
use parking_lot::Mutex;

/// Maximum size of one write, so that large responses need several.
const MAX_WRITE_BYTES: usize = 3_000;

#[derive(Default)]
struct State {
    /// Segments that the server has yet to read. One read never spans two.
    input: VecDeque<Bytes>,
    reader: Option<Waker>,
    output: Vec<u8>,
    closed: bool,
}

/// The client's end of the connection.
pub(super) struct FakeClient(Arc<Mutex<State>>);

impl FakeClient {
    /// Returns a client, and a listener that accepts only its connection.
    pub(super) fn connect() -> (Self, Box<dyn Listener>) {
        let state = Arc::default();
        let stream = Stream::new(Arc::new(ServerSocket(Arc::clone(&state))));
        (
            Self(state),
            Box::new(FakeListener(Mutex::new(Some(stream)))),
        )
    }

    pub(super) fn send(&self, segment: &[u8]) {
        // An empty read would mean end of file.
        if segment.is_empty() {
            return;
        }
        let mut state = self.0.lock();
        state.input.push_back(Bytes::copy_from_slice(segment));
        if let Some(reader) = state.reader.take() {
            reader.wake();
        }
    }

    pub(super) fn received(&self) -> Vec<u8> {
        self.0.lock().output.clone()
    }

    /// Returns true if the server has shut down or dropped its end.
    pub(super) fn is_closed(&self) -> bool {
        self.0.lock().closed
    }
}

struct ServerSocket(Arc<Mutex<State>>);

impl Socket for ServerSocket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.lock();
        if state.input.is_empty() {
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let input = &mut self.0.lock().input;
        let mut segment = input.pop_front().ok_or(io::ErrorKind::WouldBlock)?;
        let count = segment.len().min(buf.len());
        buf[..count].copy_from_slice(&segment.split_to(count));
        if !segment.is_empty() {
            input.push_front(segment);
        }
        Ok(count)
    }

    fn poll_write_ready(&self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        let count = buf.len().min(MAX_WRITE_BYTES);
        self.0.lock().output.extend_from_slice(&buf[..count]);
        Ok(count)
    }

    fn try_write_vectored(&self, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        let first = bufs.iter().find(|buf| !buf.is_empty());
        first.map_or(Ok(0), |buf| self.try_write(buf))
    }

    fn shutdown_write(&self) -> io::Result<()> {
        self.0.lock().closed = true;
        Ok(())
    }
}

impl Drop for ServerSocket {
    fn drop(&mut self) {
        self.0.lock().closed = true;
    }
}

struct FakeListener(Mutex<Option<Stream>>);

impl Listener for FakeListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        match self.0.lock().take() {
            Some(stream) => ready(self.local_addr().map(|from| (stream, from))).boxed(),
            None => pending().boxed(),
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(([127, 0, 0, 1], 1).into())
    }
}
