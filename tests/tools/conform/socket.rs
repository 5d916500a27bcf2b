//! A connection that splits its responses into pieces and can be closed at any byte.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// Long enough for the other side to read what has arrived.
const SPLIT_PAUSE: Duration = Duration::from_millis(4);
/// The delay between the last byte and a reset. The kernel holds small writes until earlier ones
/// are acked, which takes up to 40 ms with a silent peer, and a reset discards them.
pub(super) const RESET_DELAY: Duration = Duration::from_millis(120);
/// When sending byte by byte, the number of bytes between two pauses.
const BYTES_BETWEEN_PAUSES: u64 = 13;
/// Splitting beyond this many bytes would test nothing new.
const MAX_SPLIT_BYTES: u64 = 4 << 10;

/// Where the responses of a run are split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pieces {
    /// Nowhere.
    Whole,
    /// After each byte.
    Each,
    /// After this many bytes in total.
    At(u64),
}

/// State shared by the connections of a run: where to split, and how much has been sent.
#[derive(Debug)]
pub(super) struct Splitter {
    pieces: Pieces,
    sent: AtomicU64,
}

impl Splitter {
    pub(super) fn new(pieces: Pieces) -> Self {
        Self {
            pieces,
            sent: AtomicU64::new(0),
        }
    }

    /// Bytes sent so far.
    pub(super) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Returns how many of `wanted` bytes to send in one write.
    fn write_size(&self, wanted: usize) -> usize {
        match self.pieces {
            Pieces::Whole => wanted,
            Pieces::Each if self.sent() < MAX_SPLIT_BYTES => wanted.min(1),
            Pieces::Each => wanted,
            Pieces::At(place) => match place.checked_sub(self.sent()) {
                None | Some(0) => wanted,
                Some(left) => wanted.min(usize::try_from(left).unwrap_or(wanted)),
            },
        }
    }

    /// Records sent bytes. Returns true if a pause must separate them from the next ones.
    fn on_sent(&self, count: usize) -> bool {
        let count = count as u64;
        let sent = self.sent.fetch_add(count, Ordering::Relaxed) + count;
        match self.pieces {
            Pieces::Whole => false,
            Pieces::Each => sent < MAX_SPLIT_BYTES && sent.is_multiple_of(BYTES_BETWEEN_PAUSES),
            Pieces::At(place) => sent == place,
        }
    }
}

/// Ends a connection from outside.
#[derive(Debug)]
pub(super) struct CloseHandle {
    ended: CancellationToken,
    /// Whether to close normally instead of with a reset.
    graceful: AtomicBool,
    /// The number of bytes that may be sent before the connection is closed.
    left: AtomicU64,
    /// Whether to close as soon as all pending data is written.
    last: AtomicBool,
}

impl Default for CloseHandle {
    fn default() -> Self {
        Self {
            ended: CancellationToken::new(),
            graceful: AtomicBool::new(false),
            left: AtomicU64::new(u64::MAX),
            last: AtomicBool::new(false),
        }
    }
}

impl CloseHandle {
    /// Resets the connection immediately.
    pub(super) fn reset(&self) {
        self.close_now(true);
    }

    /// Closes the connection immediately, as an exiting process would.
    pub(super) fn end(&self) {
        self.close_now(false);
    }

    /// Closes the connection immediately, with a reset if `resets` is true.
    pub(super) fn close_now(&self, resets: bool) {
        self.graceful.store(!resets, Ordering::Relaxed);
        self.ended.cancel();
    }

    /// Closes the connection once all pending data is written.
    pub(super) fn close_after_flush(&self, resets: bool) {
        self.graceful.store(!resets, Ordering::Relaxed);
        self.last.store(true, Ordering::Relaxed);
    }

    /// Resets the connection after `bytes` more bytes have been sent.
    pub(super) fn reset_after(&self, bytes: u64) {
        self.left.store(bytes, Ordering::Relaxed);
    }

    /// Waits until the connection is closed through this handle.
    pub(super) async fn cut(&self) {
        self.ended.cancelled().await;
    }
}

/// One connection of a client.
pub(super) struct Socket {
    stream: TcpStream,
    splitter: Arc<Splitter>,
    close_handle: Arc<CloseHandle>,
    ended: Pin<Box<WaitForCancellationFutureOwned>>,
    pause: Option<Pin<Box<Sleep>>>,
    /// The delay between the last write and the close.
    rest: Option<Pin<Box<Sleep>>>,
}

impl Socket {
    pub(super) fn new(
        stream: TcpStream,
        splitter: Arc<Splitter>,
        close_handle: Arc<CloseHandle>,
    ) -> Self {
        let ended = Box::pin(close_handle.ended.clone().cancelled_owned());
        Self {
            stream,
            splitter,
            close_handle,
            ended,
            pause: None,
            rest: None,
        }
    }

    /// Returns an error once the cutter has closed the connection.
    fn poll_cut(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.ended.as_mut().poll(cx).is_pending() {
            return Ok(());
        }
        if !self.close_handle.graceful.load(Ordering::Relaxed) {
            self.stream.set_zero_linger()?;
        }
        Err(io::ErrorKind::ConnectionReset.into())
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_cut(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_cut(cx)?;
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        let left = self.close_handle.left.load(Ordering::Relaxed);
        if left == 0 {
            self.close_handle.reset();
            self.poll_cut(cx)?;
        }
        let most = self.splitter.write_size(bytes.len());
        let most = most.min(usize::try_from(left).unwrap_or(most));
        let sent = ready!(Pin::new(&mut self.stream).poll_write(cx, &bytes[..most]))?;
        let mut must_pause = self.splitter.on_sent(sent);
        if left != u64::MAX {
            let left = left - sent as u64;
            self.close_handle.left.store(left, Ordering::Relaxed);
            must_pause |= left == 0;
        }
        if must_pause {
            self.pause = Some(Box::pin(sleep(SPLIT_PAUSE)));
        }
        Poll::Ready(Ok(sent))
    }

    /// The writer flushes when it has nothing left to write, which triggers a deferred close.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        if self.close_handle.last.load(Ordering::Relaxed) {
            let rest = self
                .rest
                .get_or_insert_with(|| Box::pin(sleep(RESET_DELAY)));
            ready!(rest.as_mut().poll(cx));
            self.close_handle.ended.cancel();
            self.poll_cut(cx)?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
