//! Forwards the bytes of one connection with a delay, or in one direction only.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rand::RngExt as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The maximum size of a chunk, and the maximum number of chunks in flight.
const MAX_CHUNK_BYTES: usize = 16 << 10;
const MAX_CHUNKS: usize = 256;
/// Milliseconds for which a connection works normally before it is half closed.
const HEALTHY_MS: std::ops::RangeInclusive<u64> = 200..=2_000;

/// Forwards both directions in order, delaying each chunk by `least` plus up to `jitter`.
pub(super) async fn late(
    caller: TcpStream,
    callee: TcpStream,
    least: Duration,
    jitter: Duration,
    met: &AtomicU64,
) -> io::Result<()> {
    let ((from_caller, to_caller), (from_callee, to_callee)) =
        (caller.into_split(), callee.into_split());
    let there = delay_one_way(from_caller, to_callee, least, jitter, met);
    let back = delay_one_way(from_callee, to_caller, least, jitter, met);
    tokio::try_join!(there, back)?;
    Ok(())
}

async fn delay_one_way(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    least: Duration,
    jitter: Duration,
    met: &AtomicU64,
) -> io::Result<()> {
    let (pieces, mut on_their_way) = mpsc::channel::<(Instant, Bytes)>(MAX_CHUNKS);
    let taken = async move {
        loop {
            let mut piece = BytesMut::with_capacity(MAX_CHUNK_BYTES);
            let ended = from.read_buf(&mut piece).await? == 0;
            let more = rand::rng().random_range(Duration::ZERO..=jitter);
            let due = Instant::now() + least + more;
            // Sending fails once the other side has stopped accepting data.
            if pieces.send((due, piece.freeze())).await.is_err() || ended {
                return Ok(());
            }
        }
    };
    let given = async move {
        while let Some((due, piece)) = on_their_way.recv().await {
            tokio::time::sleep_until(due).await;
            if piece.is_empty() {
                break;
            }
            to.write_all(&piece).await?;
            met.fetch_add(1, Ordering::Relaxed);
        }
        to.shutdown().await
    };
    tokio::try_join!(taken, given)?;
    Ok(())
}

/// Forwards both directions, then signals end of stream to a randomly chosen end. What that end
/// sends still arrives, and what the other end sends is lost, until one of them closes the
/// connection.
pub(super) async fn half_closed(
    mut caller: TcpStream,
    mut callee: TcpStream,
    met: &AtomicU64,
) -> io::Result<()> {
    let (whole, swap) = {
        let mut rng = rand::rng();
        let whole = Duration::from_millis(rng.random_range(HEALTHY_MS));
        (whole, rng.random_bool(0.5))
    };
    let carried = tokio::io::copy_bidirectional(&mut caller, &mut callee);
    if let Ok(ended) = tokio::time::timeout(whole, carried).await {
        ended?;
        return Ok(());
    }
    let (mut watched, mut other) = match swap {
        true => (caller, callee),
        false => (callee, caller),
    };
    watched.shutdown().await?;
    met.fetch_add(1, Ordering::Relaxed);
    let (mut from_watched, _closed) = watched.split();
    let (mut from_other, mut to_other) = other.split();
    let received = async {
        tokio::io::copy(&mut from_watched, &mut to_other).await?;
        // The end of the stream is not forwarded either.
        std::future::pending::<io::Result<()>>().await
    };
    let lost = async {
        tokio::io::copy(&mut from_other, &mut tokio::io::sink()).await?;
        Ok(())
    };
    tokio::select! {
        ended = received => ended,
        ended = lost => ended,
    }
}
