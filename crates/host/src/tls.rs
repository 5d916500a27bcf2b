//! TLS behind the [`Socket`] trait, so that callers read and write as they do on a cleartext
//! socket. Only this module and `peer_certificate` import rustls.

mod certificate;
mod client;
mod mutual;
mod server;
#[cfg(test)]
mod tests;
mod verifier;

use std::io::{self, IoSlice, Read as _, Write as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use rustls::Connection;

use crate::net::Socket;
use crate::peer_certificate::PeerCertificate;

pub use certificate::{BadCertificate, Certificate};
pub use client::{Alpn, TlsConnector};
pub use mutual::{Credentials, MutualConnector};
pub use server::{Cleartext, TlsAcceptor};

/// The number of bytes encrypted at a time, which is one full TLS record. It bounds what is
/// buffered here for a client that does not read, and keeps the progress of a slow reader visible
/// to the caller.
const MAX_RECORD: usize = 16 << 10;

/// A socket that encrypts its traffic over an underlying socket.
struct TlsSocket {
    inner: Arc<dyn Socket>,
    state: Mutex<State>,
}

struct State {
    tls: Connection,
    /// The number of decrypted bytes that have not been read yet.
    decrypted: usize,
    /// Whether the read side has ended.
    eof: bool,
    /// The number of the caller's bytes that are encrypted but not yet reported as written. They
    /// are reported once they have been sent, so that the caller sees the backpressure.
    unreported: usize,
}

/// Adapts the underlying socket to the `Read` and `Write` traits that rustls needs.
struct SocketIo<'a>(&'a dyn Socket);

impl io::Read for SocketIo<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buf)
    }
}

impl io::Write for SocketIo<'_> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.0.try_write(buf)
    }

    fn write_vectored(&mut self, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(bufs)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn would_block(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

impl State {
    /// Sends the pending encrypted bytes. Fails with `WouldBlock` if they do not all fit.
    fn flush(&mut self, inner: &dyn Socket) -> io::Result<()> {
        while self.tls.wants_write() {
            if self.tls.write_tls(&mut SocketIo(inner))? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    /// Reads from the underlying socket, processes the records, and sends any replies that TLS
    /// requires.
    fn take(&mut self, inner: &dyn Socket) -> io::Result<()> {
        if self.tls.read_tls(&mut SocketIo(inner))? == 0 {
            self.eof = true;
        }
        self.process_records(inner)
    }

    fn process_records(&mut self, inner: &dyn Socket) -> io::Result<()> {
        let found = self.tls.process_new_packets();
        // Bytes that do not fit now go out with the next write. Flush after an error too, so that
        // the peer can receive the alert.
        match self.flush(inner) {
            Err(error) if !would_block(&error) && found.is_ok() => return Err(error),
            Err(_) | Ok(()) => {}
        }
        match found {
            Ok(state) => {
                self.decrypted = state.plaintext_bytes_to_read();
                self.eof |= state.peer_has_closed();
                Ok(())
            }
            Err(why) => {
                self.eof = true;
                Err(io::Error::new(io::ErrorKind::InvalidData, why))
            }
        }
    }

    fn read(&mut self, inner: &dyn Socket, buf: &mut [u8]) -> io::Result<usize> {
        if buf.is_empty() {
            return Ok(0);
        }
        if self.decrypted == 0 && !self.eof {
            self.take(inner)?;
        }
        if self.decrypted == 0 {
            // Many clients close without `close_notify`, so that counts as a normal EOF. If the
            // records held no application data, return `WouldBlock` instead of looping, so that
            // writers can take the lock.
            return match self.eof {
                true => Ok(0),
                false => Err(io::ErrorKind::WouldBlock.into()),
            };
        }
        let read = self.tls.reader().read(buf)?;
        self.decrypted = self.decrypted.saturating_sub(read);
        Ok(read)
    }

    /// Encrypts the bytes once, and reports them as written only after they have been sent.
    ///
    /// After `WouldBlock`, the caller must retry with the same bytes, optionally followed by more.
    /// Its retry flushes the buffer, so no data is left here unsent.
    fn write(&mut self, inner: &dyn Socket, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.unreported == 0 {
            self.flush(inner)?;
            self.unreported = self.tls.writer().write_vectored(bufs)?;
        }
        self.flush(inner)?;
        let offered: usize = bufs.iter().map(|buf| buf.len()).sum();
        let written = self.unreported.min(offered);
        self.unreported -= written;
        Ok(written)
    }
}

impl TlsSocket {
    fn new(inner: Arc<dyn Socket>, mut tls: Connection) -> Self {
        tls.set_buffer_limit(Some(MAX_RECORD));
        let state = Mutex::new(State {
            tls,
            decrypted: 0,
            eof: false,
            unreported: 0,
        });
        Self { inner, state }
    }
}

impl Socket for TlsSocket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let mut state = self.state.lock();
            if state.decrypted > 0 || state.eof {
                return Poll::Ready(Ok(()));
            }
            // The application does not write during the handshake, so the reader has to flush our
            // remaining handshake messages.
            match state
                .tls
                .is_handshaking()
                .then(|| state.flush(&*self.inner))
            {
                Some(Err(error)) if would_block(&error) => {}
                Some(_) | None => break,
            }
            drop(state);
            ready!(self.inner.poll_write_ready(cx))?;
        }
        self.inner.poll_read_ready(cx)
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        self.state.lock().read(&*self.inner, buf)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_write_ready(cx)
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.try_write_vectored(&[IoSlice::new(buf)])
    }

    fn try_write_vectored(&self, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        self.state.lock().write(&*self.inner, bufs)
    }

    fn shutdown_write(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        // rustls sends `close_notify` only once, however often this is called. Without it, the peer
        // would treat the stream as truncated.
        state.tls.send_close_notify();
        state.flush(&*self.inner)?;
        self.inner.shutdown_write()
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        self.inner.local_addr()
    }

    fn peer_certificate(&self) -> Option<PeerCertificate> {
        let state = self.state.lock();
        let first = state.tls.peer_certificates()?.first()?;
        Some(PeerCertificate(first.clone()))
    }
}

/// Completes the handshake, so that a client verifies the server before it sends any data.
async fn handshake(socket: &TlsSocket) -> io::Result<()> {
    std::future::poll_fn(|cx| {
        loop {
            {
                let mut state = socket.state.lock();
                match state.flush(&*socket.inner) {
                    Ok(()) => {}
                    Err(error) if would_block(&error) => {
                        drop(state);
                        ready!(socket.inner.poll_write_ready(cx))?;
                        continue;
                    }
                    Err(error) => return Poll::Ready(Err(error)),
                }
                if !state.tls.is_handshaking() {
                    return Poll::Ready(Ok(()));
                }
                if state.eof {
                    return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                }
                match state.take(&*socket.inner) {
                    Ok(()) => continue,
                    Err(error) if would_block(&error) => {}
                    Err(error) => return Poll::Ready(Err(error)),
                }
            }
            ready!(socket.inner.poll_read_ready(cx))?;
        }
    })
    .await
}
