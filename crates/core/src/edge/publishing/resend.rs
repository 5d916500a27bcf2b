//! Resends drafts that a leader rerouted, and drafts whose responses were lost with a link.

use super::lane::{PendingDraft, lane_mut};
use super::{Publishing, StreamId, Ticket, unknown};
use crate::id::ShardId;
use crate::receipt::{Receipt, Refusal};

impl Publishing {
    /// Checks that the receipt of a resent draft keeps the stream's order.
    ///
    /// On the first attempt, an earlier draft may have been refused and a later one stored, with
    /// both responses lost. The later draft then has the lower position. It is reported as unknown,
    /// because the acks of one stream and topic must be in order (C3).
    pub(super) fn check_receipt_order(
        &mut self,
        shard: ShardId,
        stream: StreamId,
        ticket: Ticket,
        receipt: Receipt,
    ) -> Result<Receipt, Refusal> {
        let Some((_, lane)) = lane_mut(&mut self.shards, shard, stream) else {
            return Ok(receipt);
        };
        let is_resent = |pending: &&mut Box<PendingDraft>| pending.maybe_stored;
        let Some(pending) = lane.pending_drafts.get_mut(&ticket).filter(is_resent) else {
            return Ok(receipt);
        };
        pending.maybe_stored = false;
        let high = lane.resent_high.entry(receipt.topic.clone()).or_default();
        let late = receipt.position.is_some_and(|position| position < *high);
        *high = receipt
            .position
            .map_or(*high, |position| position.max(*high));
        if !lane
            .pending_drafts
            .values()
            .any(|pending| pending.maybe_stored)
        {
            lane.resent_high.clear();
        }
        if late {
            return Err(unknown(
                "it was stored before an earlier message of its stream",
            ));
        }
        Ok(receipt)
    }

    /// Requeues a draft and all later drafts of its run, which the leader also rejects. If
    /// `maybe_stored` is set, their outcome is unknown instead.
    pub(super) fn reroute(
        &mut self,
        shard: ShardId,
        stream: StreamId,
        from: Ticket,
        maybe_stored: bool,
    ) {
        let Some((outstanding, lane)) = lane_mut(&mut self.shards, shard, stream) else {
            return;
        };
        for pending in lane
            .pending_drafts
            .range_mut(from..)
            .map(|(_, pending)| pending)
        {
            if let Some(seq) = pending.seq.take() {
                self.sent.remove(&seq);
                pending.maybe_stored |= maybe_stored;
                lane.sent -= 1;
                outstanding.settle_one();
            }
        }
        lane.cursor = lane.cursor.min(from);
        self.release(shard);
    }

    /// Handles the loss of a lane's outstanding requests. Keyed drafts are requeued, and the others
    /// end with an unknown outcome.
    pub(super) fn on_lane_lost(&mut self, shard: ShardId, stream: StreamId) {
        let Some((_, lane)) = lane_mut(&mut self.shards, shard, stream) else {
            return;
        };
        let gone: Vec<Ticket> = lane
            .pending_drafts
            .iter()
            .filter(|(_, pending)| pending.seq.is_some() && pending.draft.key.is_none())
            .map(|(ticket, _)| *ticket)
            .collect();
        for ticket in gone {
            self.finish(ticket, shard, stream, |_| {
                Err(unknown(
                    "the connection to the leader was lost before the response arrived",
                ))
            });
        }
        self.reroute(shard, stream, Ticket::default(), true);
    }
}
