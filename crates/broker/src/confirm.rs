//! Confirms leadership with a majority before a read (Raft's ReadIndex). Each shard runs one round
//! at a time, and reads that arrive during a round share the next one.

use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::ConfirmError;
use fanfare_host::{RequestCoalescer, Tasks};
use futures_util::future::BoxFuture;

use crate::metrics::Metrics;

type Answer = Result<(), ConfirmError>;

/// Runs one confirmation round.
pub(crate) type Round = Arc<dyn Fn() -> BoxFuture<'static, Answer> + Send + Sync>;

/// Batches the confirmation rounds of one shard leader.
pub(crate) struct Confirmer {
    round: Round,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    rounds: Arc<RequestCoalescer<(), Answer>>,
}

impl Confirmer {
    /// The timeout for one round.
    pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);
    /// The maximum number of reads waiting for a round. Further reads fail with `NoQuorum`.
    const MAX_WAITING: usize = 16_384;

    pub(crate) fn new(round: Round, tasks: Tasks, metrics: Arc<Metrics>) -> Self {
        Self {
            round,
            tasks,
            metrics,
            rounds: RequestCoalescer::new(Self::MAX_WAITING),
        }
    }

    /// Waits for a round that starts after this call.
    pub(crate) async fn confirm(&self) -> Answer {
        let (round, metrics) = (Arc::clone(&self.round), Arc::clone(&self.metrics));
        let ask = move |reads: usize| {
            metrics.confirmations.inc();
            metrics.confirmed_reads.add(reads as u64);
            round()
        };
        match self.rounds.join((), &self.tasks, ask) {
            Some(confirmed) => confirmed.await.unwrap_or(Err(ConfirmError::Stopped)),
            None => Err(ConfirmError::NoQuorum),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::Semaphore;

    #[tokio::test]
    async fn reads_that_come_during_a_round_share_the_next() {
        let gate = Arc::new(Semaphore::new(0));
        let metrics = Arc::new(Metrics::default());
        let round: Round = {
            let gate = Arc::clone(&gate);
            Arc::new(move || {
                let gate = Arc::clone(&gate);
                Box::pin(async move {
                    gate.acquire().await.unwrap().forget();
                    Ok(())
                })
            })
        };
        let confirmer = Arc::new(Confirmer::new(
            round,
            Tasks::default(),
            Arc::clone(&metrics),
        ));
        let reads: Vec<_> = (0..10).map(|_| confirmer.confirm()).collect();
        let mut reads = reads.into_iter().map(Box::pin).collect::<Vec<_>>();
        for read in &mut reads {
            assert!(futures_util::poll!(read).is_pending());
            tokio::task::yield_now().await;
        }
        gate.add_permits(2);
        for read in reads {
            assert_eq!(read.await, Ok(()));
        }
        assert_eq!(metrics.confirmed_reads.get(), 10);
        assert_eq!(metrics.confirmations.get(), 2);
    }
}
