//! Confirms leadership with a majority before a read (Raft's ReadIndex). Each shard runs one round
//! at a time, and reads that arrive during a round share the next one.

use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::{ConfirmError, Group};
use fanfare_host::{RequestCoalescer, Tasks};

use crate::machine::ShardMachine;
use crate::metrics::Metrics;

type Confirmed = Result<(), ConfirmError>;

/// Batches the confirmation rounds of one shard leader.
pub(crate) struct Confirmer {
    group: Group<ShardMachine>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    rounds: Arc<RequestCoalescer<(), Confirmed>>,
}

impl Confirmer {
    /// The timeout for one round.
    const TIMEOUT: Duration = Duration::from_secs(2);
    /// The maximum number of reads waiting for a round. Further reads fail with `NoQuorum`.
    const MAX_WAITING: usize = 16_384;

    pub(crate) fn new(group: Group<ShardMachine>, tasks: Tasks, metrics: Arc<Metrics>) -> Self {
        Self {
            group,
            tasks,
            metrics,
            rounds: RequestCoalescer::new(Self::MAX_WAITING),
        }
    }

    /// Waits for a round that starts after this call.
    pub(crate) async fn confirm(&self) -> Confirmed {
        let (group, metrics) = (self.group.clone(), Arc::clone(&self.metrics));
        let round = move |reads: usize| {
            metrics.confirmations.inc();
            metrics.confirmed_reads.add(reads as u64);
            let group = group.clone();
            async move { group.confirm(Self::TIMEOUT).await.map(drop) }
        };
        match self.rounds.join((), &self.tasks, round) {
            Some(confirmed) => confirmed.await.unwrap_or(Err(ConfirmError::Stopped)),
            None => Err(ConfirmError::NoQuorum),
        }
    }
}
