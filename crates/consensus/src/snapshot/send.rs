//! Sends a snapshot as an offer followed by the file's chunks, several of which can be in flight.
//!
//! Each response has a timeout, but the whole transfer has none, so a large snapshot continues as
//! long as it makes progress.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::id::ReplicaId;
use fanfare_host::{Tasks, within};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{SnapshotFile, Snapshots};
use crate::disk::reading;
use crate::format::{Reply, chunk, offer, read_reply};
use crate::raft_types::Vote;
use crate::{GroupId, Route, StateFiles, Transport, TransportError};

/// The size of a chunk in bytes.
pub(crate) const CHUNK: u64 = 512 << 10;
/// The maximum number of chunks in flight.
const WINDOW: u64 = 4;

/// The last index of the snapshot being sent to each follower. The log after it must be kept.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transfers(Arc<Mutex<BTreeMap<u64, u64>>>);

impl Transfers {
    /// Returns the last index of the snapshot that is being sent to `replica`.
    pub(crate) fn to(&self, replica: u64) -> Option<u64> {
        self.0.lock().get(&replica).copied()
    }

    fn begin(&self, replica: u64, index: u64) -> TransferGuard {
        self.0.lock().insert(replica, index);
        TransferGuard {
            transfers: self.clone(),
            replica,
        }
    }
}

struct TransferGuard {
    transfers: Transfers,
    replica: u64,
}

impl Drop for TransferGuard {
    fn drop(&mut self) {
        self.transfers.0.lock().remove(&self.replica);
    }
}

/// Sends one replica's snapshots.
#[derive(Clone)]
pub(crate) struct Sender {
    pub(crate) snapshots: Snapshots,
    pub(crate) transfers: Transfers,
    pub(crate) files: Option<Arc<dyn StateFiles>>,
    /// The timeout for each response.
    pub(crate) response_timeout: Duration,
}

impl Sender {
    /// Sends a snapshot on `route`. Returns the receiver's vote, or `None` if cancelled. An error
    /// leaves the receiving replica unchanged.
    pub(crate) async fn send(
        &self,
        wire: &dyn Transport,
        route: Route,
        vote: &Vote,
        file: SnapshotFile,
        cancel: impl Future<Output = impl Sized>,
    ) -> Option<Result<Vote, TransportError>> {
        let index = file.meta.last_log_id.map_or(0, |id| id.index);
        let _under_way = self.transfers.begin(route.to.0, index);
        let _pinned = self.files.as_ref().map(|files| files.pin());
        let bytes = file.length;
        tracing::debug!(group = ?route.group, to = %route.to, index, bytes, "sending a checkpoint");
        let (bodies, from_here) = mpsc::channel(usize::try_from(WINDOW).unwrap_or(1) + 1);
        let responded = AtomicBool::new(false);
        let sending = Sending {
            responded: &responded,
            sender: self,
            route,
            file,
            bodies,
            responses: wire.snapshot(route, from_here),
        };
        let sent = tokio::select! {
            biased;
            _ = pin!(cancel) => return None,
            sent = sending.run(vote) => sent,
        };
        let metrics = &self.snapshots.share().metrics;
        match &sent {
            Ok(_) => {
                metrics.snapshots_sent.inc();
                tracing::info!(group = ?route.group, to = %route.to, index, "a checkpoint has arrived");
            }
            Err(error) if *error == busy() => {}
            // An unreachable node is retried continually, so it does not count as a failed
            // snapshot.
            Err(error) if !responded.load(Ordering::Relaxed) => {
                tracing::debug!(group = ?route.group, to = %route.to, %error, "no node accepts a checkpoint");
            }
            Err(error) => {
                metrics.snapshots_failed.inc();
                tracing::warn!(group = ?route.group, to = %route.to, index, %error, "a checkpoint did not arrive");
            }
        }
        Some(sent)
    }

    async fn in_time<T>(&self, step: impl Future<Output = T>) -> Result<T, TransportError> {
        let clock = &*self.snapshots.share().clock;
        let done = within(clock, self.response_timeout, step).await;
        done.ok_or(TransportError::Timeout)
    }
}

/// Sends the latest snapshot to the stalled replicas that ask for it.
#[derive(Clone)]
pub(crate) struct Responder {
    pub(crate) sender: Sender,
    pub(crate) wire: Arc<dyn Transport>,
    pub(crate) tasks: Tasks,
    pub(crate) own: (GroupId, ReplicaId),
}

impl Responder {
    /// Begins a transfer to the replica that `request` names. It ends early if `stop` is cancelled.
    pub(crate) fn begin(
        &self,
        request: &[u8],
        stop: CancellationToken,
    ) -> Result<(), TransportError> {
        let refused = |why: &str| TransportError::Unreachable(why.to_owned());
        let to = <[u8; 8]>::try_from(request)
            .map_err(|_| refused("a checkpoint must come in pieces"))?;
        let file = self.sender.snapshots.current();
        let file = file.ok_or_else(|| refused("the replica has no checkpoint"))?;
        let (this, (group, from)) = (self.clone(), self.own);
        self.tasks.spawn(async move {
            let to = ReplicaId(u64::from_le_bytes(to));
            let (route, vote) = (Route { group, from, to }, Vote::new(0, from.0));
            let sent = this
                .sender
                .send(&*this.wire, route, &vote, file, stop.cancelled());
            // The result is logged, and the other replica asks again after a failure.
            drop(sent.await);
        });
        Ok(())
    }
}

/// Returns the error for a busy receiver. It is retried like any other, but not counted as a
/// failure.
fn busy() -> TransportError {
    TransportError::Unreachable(
        "the other node is already receiving as many checkpoints as it can".to_owned(),
    )
}

fn ended() -> TransportError {
    TransportError::Unreachable("the transfer ended".to_owned())
}

struct Sending<'a> {
    /// Whether the receiver has responded at all.
    responded: &'a AtomicBool,
    sender: &'a Sender,
    route: Route,
    file: SnapshotFile,
    bodies: mpsc::Sender<Bytes>,
    responses: mpsc::Receiver<Result<Bytes, TransportError>>,
}

impl Sending<'_> {
    async fn run(mut self, vote: &Vote) -> Result<Vote, TransportError> {
        let length = self.file.length;
        self.put(offer(vote, &self.file.meta, length)).await?;
        let (mut sent, mut taken) = (0, None);
        loop {
            // Chunks only flow once the offer is accepted, and while the window has space.
            let going = taken.is_some_and(|taken| sent - taken < WINDOW * CHUNK);
            if going && sent < length {
                let bytes = self.read(sent).await?;
                self.put(chunk(self.route.group, sent, &bytes)).await?;
                sent += bytes.len() as u64;
                continue;
            }
            let reply = self.reply().await?;
            self.responded.store(true, Ordering::Relaxed);
            match reply {
                Reply::Taken(at) if at <= sent && Some(at) >= taken => taken = Some(at),
                Reply::Taken(at) => {
                    let text = format!("{at} of {sent} bytes were received");
                    return Err(TransportError::Unreachable(text));
                }
                Reply::Working => {}
                Reply::Busy => return Err(busy()),
                Reply::Done(vote) => return Ok(vote),
                Reply::Corrupt(why) => {
                    self.verify_local_file().await;
                    return Err(TransportError::Unreachable(format!("refused: {why}")));
                }
            }
        }
    }

    async fn put(&self, body: Bytes) -> Result<(), TransportError> {
        let sent = self.sender.in_time(self.bodies.send(body)).await?;
        sent.map_err(|_| ended())
    }

    async fn reply(&mut self) -> Result<Reply, TransportError> {
        let response = self.sender.in_time(self.responses.recv()).await?;
        Ok(read_reply(response.ok_or_else(ended)??)?)
    }

    async fn read(&self, at: u64) -> Result<Bytes, TransportError> {
        let (file, path) = (self.file.clone(), &self.file.path);
        let disk = &*self.sender.snapshots.share().disk;
        let read = reading(disk, path, move || file.read(at, CHUNK)).await;
        read.map_err(|error| TransportError::Unreachable(format!("cannot be read: {error}")))
    }

    /// Verifies the local file after the receiver reported corruption. If it is corrupt here too, a
    /// new snapshot becomes due.
    async fn verify_local_file(&self) {
        let (file, path) = (self.file.clone(), &self.file.path);
        let disk = &*self.sender.snapshots.share().disk;
        if let Err(error) = reading(disk, path, move || file.verify()).await {
            tracing::error!(group = ?self.route.group, %error, "a checkpoint on this disk is damaged");
            self.sender.snapshots.growth().damage();
        }
    }
}
