//! An in-memory connection with a bounded buffer, so that tests can have slow readers.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use fanfare_host::{Socket, Stream};
use parking_lot::Mutex;

#[derive(Default)]
struct Direction {
    bytes: VecDeque<u8>,
    /// True once the writer has shut down, or either end has been dropped.
    ended: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

struct End {
    from: Arc<Mutex<Direction>>,
    to: Arc<Mutex<Direction>>,
    capacity: usize,
}

/// Returns two connected streams that each buffer `capacity` bytes.
pub(crate) fn pipe(capacity: usize) -> (Stream, Stream) {
    let [one, two]: [Arc<Mutex<Direction>>; 2] = Default::default();
    let end = |from: &Arc<Mutex<Direction>>, to: &Arc<Mutex<Direction>>| {
        Stream::new(Arc::new(End {
            from: from.clone(),
            to: to.clone(),
            capacity,
        }))
    };
    (end(&one, &two), end(&two, &one))
}

impl Direction {
    fn wake(&mut self) {
        self.reader.take().into_iter().for_each(Waker::wake);
        self.writer.take().into_iter().for_each(Waker::wake);
    }
}

impl Socket for End {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut way = self.from.lock();
        if way.bytes.is_empty() && !way.ended {
            way.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let mut way = self.from.lock();
        if way.bytes.is_empty() {
            return way
                .ended
                .then_some(0)
                .ok_or(io::ErrorKind::WouldBlock.into());
        }
        let count = buf.len().min(way.bytes.len());
        for (slot, byte) in buf.iter_mut().zip(way.bytes.drain(..count)) {
            *slot = byte;
        }
        way.wake();
        Ok(count)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut way = self.to.lock();
        if way.bytes.len() >= self.capacity && !way.ended {
            way.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        let mut way = self.to.lock();
        if way.ended {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let room = self.capacity - way.bytes.len().min(self.capacity);
        if room == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let count = room.min(buf.len());
        way.bytes.extend(&buf[..count]);
        way.wake();
        Ok(count)
    }

    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        let bufs: Vec<&[u8]> = bufs.iter().map(|buf| &**buf).collect();
        self.try_write(&bufs.concat())
    }

    fn shutdown_write(&self) -> io::Result<()> {
        let mut way = self.to.lock();
        way.ended = true;
        way.wake();
        Ok(())
    }
}

impl Drop for End {
    fn drop(&mut self) {
        for way in [&self.from, &self.to] {
            let mut way = way.lock();
            way.ended = true;
            way.wake();
        }
    }
}
