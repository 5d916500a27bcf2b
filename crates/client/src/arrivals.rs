//! Records when a machine's connections last received data, so that a large response on a slow link
//! does not count as silence.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_host::{Clock, Connector, Socket, Stream};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;

use crate::machine::Machine;

/// Smaller reads are ignored, because the pings of HTTP/2 continue while a call hangs.
const MIN_READ: usize = 64;

#[derive(Clone)]
pub(crate) struct Arrivals {
    clock: Arc<dyn Clock>,
    last: Arc<Mutex<Option<Duration>>>,
}

impl Arrivals {
    /// Watches the connections that this machine and its later clones open.
    pub(crate) fn watch(machine: &mut Machine) -> Self {
        let arrivals = Self {
            clock: Arc::clone(&machine.clock),
            last: Arc::default(),
        };
        machine.connector = Arc::new(Watched {
            inner: Arc::clone(&machine.connector),
            arrivals: arrivals.clone(),
        });
        arrivals
    }

    /// Returns when data last arrived, if that was after `since`.
    pub(crate) fn after(&self, since: Duration) -> Option<Duration> {
        self.last.lock().filter(|last| *last > since)
    }

    /// Sleeps until `deadline`, and then until nothing has arrived for `silence`.
    pub(crate) async fn until_silent(&self, deadline: Duration, silence: Duration) {
        let mut seen = self.clock.now();
        self.clock.sleep_until(deadline).await;
        while let Some(last) = self.after(seen) {
            seen = last;
            self.clock.sleep_until(last.saturating_add(silence)).await;
        }
    }
}

/// A connector or a socket whose reads are recorded.
struct Watched<T: ?Sized> {
    inner: Arc<T>,
    arrivals: Arrivals,
}

impl Connector for Watched<dyn Connector> {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let (connecting, arrivals) = (self.inner.connect(address), self.arrivals.clone());
        async move {
            let inner = Arc::clone(connecting.await?.socket());
            Ok(Stream::new(Arc::new(Watched { inner, arrivals })))
        }
        .boxed()
    }
}

impl Socket for Watched<dyn Socket> {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_read_ready(cx)
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.try_read(buf)?;
        if count >= MIN_READ {
            *self.arrivals.last.lock() = Some(self.arrivals.clock.now());
        }
        Ok(count)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_write_ready(cx)
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.inner.try_write(buf)
    }

    fn try_write_vectored(&self, bufs: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.inner.try_write_vectored(bufs)
    }

    fn shutdown_write(&self) -> io::Result<()> {
        self.inner.shutdown_write()
    }
}
