//! Submits batches from a shard's actor to its Raft group, in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_consensus::ProposeError;
use fanfare_core::injected::bug;
use fanfare_core::leader::NextBatch;
use fanfare_core::shard::{Command, Entry};
use fanfare_host::Tasks;
use tokio::sync::mpsc;

use super::{BatchResult, Msg, ShardRef};
use crate::leadership::Leadership;
use crate::rounds::Turn;

/// A batch that the actor has closed.
pub(super) struct ReadyBatch {
    pub(super) next: NextBatch,
    /// The running time at which it was closed.
    pub(super) running_ms: u64,
    /// The turn that ends with this batch.
    pub(super) turn: Option<Turn>,
}

/// Submits batches in order, so that the drafts of a stream are appended in order (C3). Their
/// outcomes are awaited concurrently.
pub(super) async fn propose_in_order(
    lead: Arc<Leadership>,
    mut batches: mpsc::Receiver<ReadyBatch>,
    shard: ShardRef,
    tasks: Tasks,
) {
    // Set once a batch has been refused for lack of a quorum.
    let quorum_lost = Arc::new(AtomicBool::new(false));
    let settled = |quorum_lost: &AtomicBool, shard: &ShardRef, id, outcome: BatchResult| {
        if matches!(outcome, Err(ProposeError::NoQuorum)) {
            quorum_lost.store(true, Ordering::Relaxed);
        }
        // A stopped actor has already answered its drafts.
        shard.cast(Msg::Settled(id, outcome)).ok();
    };
    while let Some(ReadyBatch {
        next,
        running_ms,
        turn,
    }) = batches.recv().await
    {
        let (id, within, shard) = (next.id, next.within, shard.clone());
        // The lease may have been renewed by now, but a queued batch must not overtake one that was
        // refused.
        if next.is_alone {
            quorum_lost.store(false, Ordering::Relaxed);
        } else if quorum_lost.load(Ordering::Relaxed) {
            settled(&quorum_lost, &shard, id, Err(ProposeError::NoQuorum));
            continue;
        }
        let command = Command::Place(next.batch);
        let entry = Entry {
            running_ms,
            command,
        };
        if bug("B2")
            && let Some(predicted) = crate::injected::predict(&lead.replica, lead.term, &entry)
        {
            crate::injected::place(&lead.group, lead.term, entry, within, || {
                shard.cast(Msg::Settled(id, Ok(predicted))).ok();
            })
            .await;
            continue;
        }
        match lead.group.submit(lead.term, entry).await {
            Ok(proposal) => {
                let quorum_lost = Arc::clone(&quorum_lost);
                tasks.spawn(async move {
                    let outcome = proposal.outcome(within).await;
                    settled(&quorum_lost, &shard, id, outcome);
                    drop(turn);
                });
            }
            Err(error) => settled(&quorum_lost, &shard, id, Err(error)),
        }
    }
}
