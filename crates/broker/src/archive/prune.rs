//! Frees the space of messages that another replica knows to be gone.
//!
//! A replica whose disk is full falls behind, and so never applies the deletions and rules that
//! would free its files. The replica instead *prunes* a table: it replaces the table by the
//! messages that a replica further ahead still retains from the same entries.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fanfare_consensus::OtherReplica;
use fanfare_rpc::convert::stored::tables::{self as format, RecordsRequest, RecordsResponse};
use fanfare_store::Kind;

use super::job::Output;
use super::respond::MAX_READ_BYTES;
use super::tables::undecodable;
use super::transfer::{Pull, retained_in};
use super::{Archive, Fault};

/// A table is pruned only if it shrinks by more than its length divided by this number, because all
/// its remaining messages have to be fetched over the network.
const MIN_GAIN_DIVISOR: u64 = 16;

/// The size of the messages that another replica retains from a range of entries.
pub(super) struct Retained {
    /// The bytes that the retained messages take in a table.
    pub(super) bytes: u64,
    /// The other replica left out the messages that were trimmed or deleted up to this log entry.
    checkpoint: u64,
}

impl Archive {
    /// Asks `source` how many bytes of records it would send for a request. Returns `None` if the
    /// source runs an older release that does not support counting.
    pub(super) async fn count_at(
        &self,
        source: &OtherReplica,
        mut request: RecordsRequest,
    ) -> Result<Option<Retained>, Fault> {
        let (clock, mut bytes) = (&*self.storage.clock, 0);
        request.counts_only = true;
        loop {
            let since = clock.now();
            let body = source.fetch(format::encode(&request)).await;
            let body = body.map_err(|error| Fault::Unavailable(error.to_string()))?;
            let response: RecordsResponse = format::decode(&body).map_err(undecodable)?;
            let Some(counted) = response.counted_bytes else {
                return Ok(None);
            };
            bytes += counted;
            let Some(after) = response.resume_after else {
                let checkpoint = response.checkpoint;
                return Ok(Some(Retained { bytes, checkpoint }));
            };
            request.after = after;
            (self
                .storage
                .transfers
                .pace(clock, MAX_READ_BYTES as u64, since))
            .await;
        }
    }

    /// Replaces the table of messages that covers `entry` by the messages that `source` still
    /// retains, if the new table is smaller and fits on the disk. Returns true if the table was
    /// replaced. The old file stays until the next checkpoint.
    pub(crate) async fn prune(
        self: &Arc<Self>,
        entry: u64,
        source: &OtherReplica,
    ) -> Result<bool, Fault> {
        let Some(old) = self.tables().covering(entry).cloned() else {
            return Ok(false);
        };
        let (entries, length) = (old.listing().entries.clone(), old.listing().length);
        let request = retained_in(&entries, None);
        let retained = self.count_at(source, request.clone()).await?;
        let gains = |retained: &Retained| retained.bytes < length - length / MIN_GAIN_DIVISOR;
        let Some(Retained { bytes, checkpoint }) = retained.filter(gains) else {
            return Ok(false);
        };
        let mut pull = Pull::new(Output::new(self, Kind::Messages, entries.clone()));
        (pull.checkpoint, pull.has_room) = (checkpoint, true);
        if bytes > 0 {
            if !self.has_room_to_free(bytes).await? {
                return Ok(false);
            }
            self.pull(std::slice::from_ref(source), request, &mut pull)
                .await?;
        }
        let new = self.finish(&mut pull).await?;
        // Check that the new table really is smaller than the old table. The size that the source
        // reported includes only records, but a small table consists mostly of its index.
        let is_smaller = new.as_ref().is_none_or(|new| new.listing().length < length);
        if is_smaller {
            self.update(|tables| {
                tables.complete_from = tables.complete_from.max(pull.checkpoint);
                tables.replace(Kind::Messages, (std::slice::from_ref(&old), &entries), new);
            });
        }
        self.has_garbage.store(true, Ordering::SeqCst);
        Ok(is_smaller)
    }
}
