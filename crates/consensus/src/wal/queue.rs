//! The queue of jobs for the log's writer.
//!
//! An *urgent* job starts a group commit as soon as the writer is free. Each wakeup costs a context
//! switch, so the writer is only woken if it is asleep. A non-urgent job only wakes the writer from
//! a sleep that has no timeout.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::coalescing::Coalescing;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, OwnedSemaphorePermit};

use super::record::{Record, RecordKind};

/// After this long without an urgent job, the writer appends a durability mark. The mark costs a
/// sync, but until the mark is written, recovery would mistake corruption of the last commit for a
/// torn write.
const IDLE_TIMEOUT: Duration = Duration::from_millis(50);
/// The maximum number of bytes in one group commit, unless a single job is larger. The limit bounds
/// latency, because no job completes until the whole commit is synced.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// A callback that runs once, when a job is durable or has failed.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A request, attached to a job, that helps to erase purged entries from the disk. The writer
/// carries it out after the job's group commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Erase {
    /// Ends the current segment, and continues the log in a new segment.
    Roll,
    /// If the oldest segment's number is below the given number, copies the segment's live records
    /// to the end of the log and deletes the segment.
    Below(u64),
}

/// Records of one replica that are written together.
pub struct Job {
    pub replica: u64,
    pub records: Vec<Record>,
    /// Whether the job is urgent. If not, it may wait for the next urgent job or until the log is
    /// idle.
    pub urgent: bool,
    pub done: Option<Done>,
    pub(super) permit: Option<OwnedSemaphorePermit>,
    pub(super) erase: Option<Erase>,
}

impl Job {
    /// Creates an urgent job, which is written without waiting for a later job or for an idle log.
    #[must_use]
    pub fn new(replica: u64, records: Vec<Record>) -> Self {
        Self {
            replica,
            records,
            urgent: true,
            done: None,
            permit: None,
            erase: None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.records.iter().map(Record::size).sum()
    }

    pub(super) fn has_entries(&self) -> bool {
        self.records.iter().any(|one| one.kind == RecordKind::Entry)
    }

    pub(super) fn complete(mut self, result: io::Result<()>) {
        if let Some(done) = self.done.take() {
            done(result);
        }
    }
}

/// Fails a job that is dropped before completion, so that its caller never waits forever on a dead
/// writer.
impl Drop for Job {
    fn drop(&mut self) {
        if let Some(done) = self.done.take() {
            done(Err(io::Error::other("the log stopped")));
        }
    }
}

/// Work for the writer.
pub(super) enum Work {
    Jobs(Vec<Job>),
    /// No urgent job arrived within `IDLE_TIMEOUT`. The field has the non-urgent jobs that were
    /// waiting.
    Idle(Vec<Job>),
    /// The log is closing. This holds the remaining jobs.
    End(Vec<Job>),
}

/// Whether the writer is asleep, and which jobs must wake it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum WriterState {
    /// The writer is busy, and checks the queue again before it sleeps.
    #[default]
    Busy,
    /// The writer is sleeping without a timeout, so any job must wake it.
    SleepingUntilAnyJob,
    /// The writer is sleeping with a short timeout, so only an urgent job must wake it.
    SleepingUntilUrgentJob,
}

#[derive(Default)]
struct QueueState {
    jobs: VecDeque<Job>,
    urgent_jobs: usize,
    /// True if the latest group commit had no room for all jobs.
    is_commit_full: bool,
    closed: bool,
    writer_state: WriterState,
    /// Tracks whether recent group commits had several urgent jobs. If so, waking the writer is
    /// delayed so that more jobs can join the commit.
    coalescing: Coalescing,
    /// The kind and message of the I/O error that poisoned the log.
    poison: Option<(io::ErrorKind, String)>,
}

/// The jobs that wait for the writer, which is a thread or a task.
pub(super) struct Queue {
    waiting: Mutex<QueueState>,
    wake: Condvar,
    /// Used instead of `wake` if the writer is a task.
    wake_task: Option<Notify>,
}

impl Queue {
    pub(super) fn new(writer_is_task: bool) -> Self {
        Self {
            waiting: Mutex::default(),
            wake: Condvar::new(),
            wake_task: writer_is_task.then(Notify::new),
        }
    }

    /// Queues a job. If the log is closed or poisoned, returns an error and passes the same error
    /// to the job's callback.
    pub(super) fn push(self: &Arc<Self>, job: Job) -> io::Result<()> {
        let mut waiting = self.waiting.lock();
        let error = || match &waiting.poison {
            Some((kind, text)) => Some(io::Error::new(*kind, text.clone())),
            None if waiting.closed => Some(io::Error::other("the log is closed")),
            None => None,
        };
        // `io::Error` cannot be cloned, so the callback and the caller each get their own.
        if let (Some(callback_error), Some(return_error)) = (error(), error()) {
            drop(waiting);
            job.complete(Err(callback_error));
            return Err(return_error);
        }
        let must_wake = waiting.push(job);
        let should_wait = waiting.coalescing.should_wait();
        // Unlock before notifying, because the writer needs the lock as soon as it wakes.
        drop(waiting);
        match &self.wake_task {
            Some(task) => task.notify_one(),
            None if must_wake && should_wait => WakeOnDrop(Arc::clone(self)).after_ready_tasks(),
            None if must_wake => drop(self.wake.notify_one()),
            None => {}
        }
        Ok(())
    }

    /// Blocks until there is work. If `may_sleep_indefinitely` is true and no job is queued, it
    /// waits without the idle timeout.
    pub(super) fn take(&self, may_sleep_indefinitely: bool) -> Work {
        let mut waiting = self.waiting.lock();
        loop {
            if let Some(work) = waiting.next() {
                return work;
            }
            if may_sleep_indefinitely && waiting.jobs.is_empty() {
                waiting.writer_state = WriterState::SleepingUntilAnyJob;
                self.wake.wait(&mut waiting);
                waiting.writer_state = WriterState::Busy;
                continue;
            }
            waiting.writer_state = WriterState::SleepingUntilUrgentJob;
            let timeout = self.wake.wait_for(&mut waiting, IDLE_TIMEOUT);
            waiting.writer_state = WriterState::Busy;
            if timeout.timed_out() && waiting.urgent_jobs == 0 && !waiting.closed {
                return Work::Idle(waiting.jobs.drain(..).collect());
            }
        }
    }

    /// Waits until the writer has work, without blocking the thread. The wait ends after `IDLE_TIMEOUT` on
    /// the runtime's clock, unless `may_sleep_indefinitely` is true and no job is queued.
    pub(super) async fn take_in_task(&self, may_sleep_indefinitely: bool) -> Work {
        let woken = async || match &self.wake_task {
            Some(task) => task.notified().await,
            None => std::future::pending().await,
        };
        loop {
            let idle = {
                let mut waiting = self.waiting.lock();
                if let Some(work) = waiting.next() {
                    return work;
                }
                may_sleep_indefinitely && waiting.jobs.is_empty()
            };
            if idle {
                woken().await;
            } else if tokio::time::timeout(IDLE_TIMEOUT, woken()).await.is_err() {
                let mut waiting = self.waiting.lock();
                if waiting.urgent_jobs == 0 && !waiting.closed {
                    return Work::Idle(waiting.jobs.drain(..).collect());
                }
            }
        }
    }

    /// Stops the writer once the queue is empty.
    pub(super) fn close(&self) {
        self.waiting.lock().closed = true;
        match &self.wake_task {
            Some(task) => task.notify_one(),
            None => drop(self.wake.notify_one()),
        }
    }

    pub(super) fn has_urgent_jobs(&self) -> bool {
        self.waiting.lock().urgent_jobs > 0
    }

    /// Returns true if the work that the writer took last had no room for all jobs.
    pub(super) fn is_commit_full(&self) -> bool {
        self.waiting.lock().is_commit_full
    }

    pub(super) fn is_poisoned(&self) -> bool {
        self.waiting.lock().poison.is_some()
    }

    /// Rejects all future jobs, and returns the queued ones.
    pub(super) fn poison(&self, why: &io::Error) -> Vec<Job> {
        let mut waiting = self.waiting.lock();
        waiting.poison = Some((why.kind(), why.to_string()));
        waiting.urgent_jobs = 0;
        waiting.jobs.drain(..).collect()
    }
}

/// A guard that wakes the writer's thread when the guard is dropped. The writer therefore wakes
/// even if the runtime shuts down before running the task that holds the guard.
struct WakeOnDrop(Arc<Queue>);

impl WakeOnDrop {
    /// Wakes the writer after the runtime's ready tasks have run. Those tasks include other
    /// replicas that are about to append entries, whose jobs would otherwise have to wait for a
    /// second sync.
    fn after_ready_tasks(self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                tokio::task::yield_now().await;
                drop(self);
            });
        }
    }
}

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.wake.notify_one();
    }
}

impl QueueState {
    /// Adds a job, and returns true if the writer must be woken.
    fn push(&mut self, job: Job) -> bool {
        let must_wake = match self.writer_state {
            WriterState::Busy => false,
            WriterState::SleepingUntilAnyJob => true,
            WriterState::SleepingUntilUrgentJob => job.urgent,
        };
        if must_wake {
            self.writer_state = WriterState::Busy;
        }
        self.urgent_jobs += usize::from(job.urgent);
        self.jobs.push_back(job);
        must_wake
    }

    /// Takes the work that must be done now, if there is any.
    fn next(&mut self) -> Option<Work> {
        self.is_commit_full = false;
        if self.urgent_jobs == 0 {
            return self
                .closed
                .then(|| Work::End(self.jobs.drain(..).collect()));
        }
        self.coalescing.record(self.urgent_jobs);
        let mut jobs = Vec::new();
        let mut bytes = 0;
        while let Some(job) = self.jobs.front() {
            if !jobs.is_empty() && bytes + job.bytes() > MAX_BATCH_BYTES {
                self.is_commit_full = true;
                break;
            }
            bytes += job.bytes();
            let Some(job) = self.jobs.pop_front() else {
                break;
            };
            self.urgent_jobs -= usize::from(job.urgent);
            jobs.push(job);
        }
        Some(Work::Jobs(jobs))
    }
}

#[cfg(test)]
mod tests;
