//! TLS behind the [`Socket`] trait, so that callers read and write as they do on a cleartext
//! socket. Only this module and `peer_certificate` import rustls.

mod believing;
mod certificate;
mod client;
mod mutual;
mod server;
#[cfg(test)]
mod tests;

use std::io::{self, IoSlice, Read as _, Write as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use rustls::Connection;

use crate::net::Socket;
use crate::shown::Shown;

pub use certificate::{BadCertificate, Certificate};
pub use client::TlsConnector;
pub use mutual::{Credentials, MutualConnector};
pub use server::{Cleartext, Secured};

/// The number of bytes encrypted at a time, which is one full TLS record. It bounds what is
/// buffered here for a client that does not read, and keeps the progress of a slow reader visible
/// to the caller.
const PIECE: usize = 16 << 10;

/// A socket that encrypts its traffic over an underlying socket.
struct TlsSocket {
    under: Arc<dyn Socket>,
    state: Mutex<State>,
}

struct State {
    tls: Connection,
    /// The number of decrypted bytes that have not been read yet.
    plain: usize,
    /// Whether the read side has ended.
    over: bool,
    /// The number of the caller's bytes that are encrypted but not yet reported as written. They
    /// are reported once they have been sent, so that the caller sees the backpressure.
    owed: usize,
}

/// Adapts the underlying socket to the `Read` and `Write` traits that rustls needs.
struct Under<'a>(&'a dyn Socket);

impl io::Read for Under<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buf)
    }
}

impl io::Write for Under<'_> {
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

fn waits(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

impl State {
    /// Sends the pending encrypted bytes. Fails with `WouldBlock` if they do not all fit.
    fn flush(&mut self, under: &dyn Socket) -> io::Result<()> {
        while self.tls.wants_write() {
            if self.tls.write_tls(&mut Under(under))? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    /// Reads from the underlying socket, processes the records, and sends any replies that TLS
    /// requires.
    fn take(&mut self, under: &dyn Socket) -> io::Result<()> {
        if self.tls.read_tls(&mut Under(under))? == 0 {
            self.over = true;
        }
        self.digest(under)
    }

    fn digest(&mut self, under: &dyn Socket) -> io::Result<()> {
        let found = self.tls.process_new_packets();
        // Bytes that do not fit now go out with the next write. Flush after an error too, so that
        // the peer can receive the alert.
        match self.flush(under) {
            Err(error) if !waits(&error) && found.is_ok() => return Err(error),
            Err(_) | Ok(()) => {}
        }
        match found {
            Ok(state) => {
                self.plain = state.plaintext_bytes_to_read();
                self.over |= state.peer_has_closed();
                Ok(())
            }
            Err(why) => {
                self.over = true;
                Err(io::Error::new(io::ErrorKind::InvalidData, why))
            }
        }
    }

    fn read(&mut self, under: &dyn Socket, buf: &mut [u8]) -> io::Result<usize> {
        if buf.is_empty() {
            return Ok(0);
        }
        if self.plain == 0 && !self.over {
            self.take(under)?;
        }
        if self.plain == 0 {
            // Many clients close without `close_notify`, so that counts as a normal EOF. If the
            // records held no application data, return `WouldBlock` instead of looping, so that
            // writers can take the lock.
            return match self.over {
                true => Ok(0),
                false => Err(io::ErrorKind::WouldBlock.into()),
            };
        }
        let read = self.tls.reader().read(buf)?;
        self.plain = self.plain.saturating_sub(read);
        Ok(read)
    }

    /// Encrypts the bytes once, and reports them as written only after they have been sent.
    ///
    /// After `WouldBlock`, the caller must retry with the same bytes, optionally followed by more.
    /// Its retry flushes the buffer, so no data is left here unsent.
    fn write(&mut self, under: &dyn Socket, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.owed == 0 {
            self.flush(under)?;
            self.owed = self.tls.writer().write_vectored(bufs)?;
        }
        self.flush(under)?;
        let offered: usize = bufs.iter().map(|buf| buf.len()).sum();
        let written = self.owed.min(offered);
        self.owed -= written;
        Ok(written)
    }
}

impl TlsSocket {
    fn new(under: Arc<dyn Socket>, mut tls: Connection) -> Self {
        match &mut tls {
            Connection::Client(tls) => tls.set_buffer_limit(Some(PIECE)),
            Connection::Server(tls) => tls.set_buffer_limit(Some(PIECE)),
        }
        let state = Mutex::new(State {
            tls,
            plain: 0,
            over: false,
            owed: 0,
        });
        Self { under, state }
    }
}

impl Socket for TlsSocket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let mut state = self.state.lock();
            if state.plain > 0 || state.over {
                return Poll::Ready(Ok(()));
            }
            // The application does not write during the handshake, so the reader has to flush our
            // remaining handshake messages.
            match state
                .tls
                .is_handshaking()
                .then(|| state.flush(&*self.under))
            {
                Some(Err(error)) if waits(&error) => {}
                Some(_) | None => break,
            }
            drop(state);
            ready!(self.under.poll_write_ready(cx))?;
        }
        self.under.poll_read_ready(cx)
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        self.state.lock().read(&*self.under, buf)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.under.poll_write_ready(cx)
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.try_write_vectored(&[IoSlice::new(buf)])
    }

    fn try_write_vectored(&self, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        self.state.lock().write(&*self.under, bufs)
    }

    fn shutdown_write(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        // rustls sends `close_notify` only once, however often this is called. Without it, the peer
        // would treat the stream as truncated.
        state.tls.send_close_notify();
        state.flush(&*self.under)?;
        self.under.shutdown_write()
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        self.under.local_addr()
    }

    fn shown(&self) -> Option<Shown> {
        let state = self.state.lock();
        let first = state.tls.peer_certificates()?.first()?;
        Some(Shown(first.clone()))
    }
}

/// Completes the handshake, so that a client verifies the server before it sends any data.
async fn shake_hands(socket: &TlsSocket) -> io::Result<()> {
    std::future::poll_fn(|cx| {
        loop {
            {
                let mut state = socket.state.lock();
                match state.flush(&*socket.under) {
                    Ok(()) => {}
                    Err(error) if waits(&error) => {
                        drop(state);
                        ready!(socket.under.poll_write_ready(cx))?;
                        continue;
                    }
                    Err(error) => return Poll::Ready(Err(error)),
                }
                if !state.tls.is_handshaking() {
                    return Poll::Ready(Ok(()));
                }
                if state.over {
                    return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                }
                match state.take(&*socket.under) {
                    Ok(()) => continue,
                    Err(error) if waits(&error) => {}
                    Err(error) => return Poll::Ready(Err(error)),
                }
            }
            ready!(socket.under.poll_read_ready(cx))?;
        }
    })
    .await
}
