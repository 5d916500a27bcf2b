//! The workers of a bulk job. Each waits for its response before it sends again, and never retries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::flood::FULL_LOAD;
use super::request::{Credential, Request, Tally};
use crate::clock::now;

/// The bounds for the requests in flight during a measurement. The nodes should not idle between large
/// requests, and small ones should not form a queue.
const LEAST_AT_ONCE: u32 = 2;
const MOST_AT_ONCE: u32 = 60;

/// A caller with one connection, which sends requests of one shape.
#[derive(Clone, Copy, Debug)]
pub struct Worker {
    pub node: usize,
    pub credential: Credential,
    pub request: Request,
}

/// Returns the time in which the cluster serves one request of each worker. The workers take turns,
/// so that the nodes are busy and hardly anything waits in them.
pub async fn time_one_of_each(workers: &[Worker], tally: &Tally) -> Duration {
    let (began, room) = (now(), Arc::new(Semaphore::new(FULL_LOAD as usize)));
    let mut requests = JoinSet::new();
    for &worker in workers {
        let messages = worker.request.messages;
        let share = messages.clamp(FULL_LOAD / MOST_AT_ONCE, FULL_LOAD / LEAST_AT_ONCE);
        let turn = Arc::clone(&room).acquire_many_owned(share).await;
        let tally = tally.clone();
        requests.spawn(async move {
            let mut http = worker.request.client(worker.node, worker.credential);
            worker.request.send(&mut http, &tally).await;
            drop(turn);
        });
    }
    requests.join_all().await;
    now() - began
}

/// Starts all workers at once, and lets each send `rounds` requests. The faster ones go on meanwhile,
/// for at most as many timeouts.
pub async fn run(workers: &[Worker], rounds: u32, tally: &Tally) {
    let unfinished = Arc::new(AtomicUsize::new(workers.len()));
    let mut tasks = JoinSet::new();
    for &worker in workers {
        let (unfinished, tally) = (Arc::clone(&unfinished), tally.clone());
        tasks.spawn(async move {
            let end = now() + rounds * worker.request.timeout;
            let mut http = worker.request.client(worker.node, worker.credential);
            for _ in 0..rounds {
                worker.request.send(&mut http, &tally).await;
            }
            unfinished.fetch_sub(1, Ordering::Relaxed);
            while unfinished.load(Ordering::Relaxed) > 0 && now() < end {
                worker.request.send(&mut http, &tally).await;
            }
        });
    }
    tasks.join_all().await;
}
