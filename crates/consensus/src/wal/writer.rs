//! The log's writer, and the handle that replicas use to submit records.
//!
//! The writer takes the queued jobs of all replicas, commits them with one sync, and completes them
//! in order while the next batch accumulates. It runs on a thread, or on a task if the disk is
//! simulated.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use fanfare_core::readiness::Store as StoreState;
use fanfare_host::{Disk, Operation, PowerLost, as_blocking_thread, run_blocking_for};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::index::{Extent, Index};
use super::log::Wal;
use super::queue::{Job, Queue, Work};
use super::read::{self, Found, Read, ReadPurpose};
use super::readers::Readers;
use super::room::SpaceMonitor;
use super::segment;
use super::sync_time::SyncTime;
use crate::context::StoreContext;
use crate::{LogPosition, Metrics, OnPoison};

/// The state that all handles share. Dropping it stops the writer.
struct Shared {
    queue: Arc<Queue>,
    index: Arc<Mutex<Index>>,
    permits: Arc<Semaphore>,
    permit_limit: u32,
    largest_payload: usize,
    room: Arc<SpaceMonitor>,
    sync_time: Arc<SyncTime>,
    ended: watch::Receiver<bool>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.queue.close();
    }
}

/// A handle to the log. Clones refer to the same log, and its writer stops when the last one is
/// dropped.
#[derive(Clone)]
pub struct Log(Arc<Shared>);

impl Log {
    /// Starts the writer.
    pub(crate) fn start(
        wal: Wal,
        context: &StoreContext,
        dir: PathBuf,
        queue_bytes: usize,
    ) -> io::Result<Self> {
        let lag = context.disk.lag();
        let sync_time = Arc::new(SyncTime::by(Arc::clone(&context.clock)));
        let room = Arc::new(SpaceMonitor::new(context.clone(), dir)?);
        let queue = Arc::new(Queue::new(lag.is_some()));
        let index = Arc::clone(wal.index());
        let largest_payload = wal.largest_payload();
        let permit_limit = u32::try_from(queue_bytes).unwrap_or(u32::MAX >> 3);
        let (end, ended) = watch::channel(false);
        let mut writer = Writer {
            wal,
            queue: Arc::clone(&queue),
            on_poison: Arc::clone(&context.on_poison),
            metrics: Arc::clone(&context.metrics),
            sync_time: Arc::clone(&sync_time),
        };
        writer.measure();
        if lag.is_some() {
            start_task(writer, Arc::clone(&context.disk), end);
        } else {
            let watch = PanicGuard::over(&writer);
            let run = move || {
                let _watch = watch;
                while writer.step(writer.queue.take(writer.wal.is_quiet())) {}
                // Dropping the writer joins the thread that creates segments. Do so before
                // reporting the end, so that neither thread uses the files when the log is
                // reopened.
                drop(writer);
                end.send_replace(true);
            };
            thread::Builder::new().name("log".to_owned()).spawn(run)?;
        }
        let permits = queue_bytes.min(Semaphore::MAX_PERMITS);
        Ok(Self(Arc::new(Shared {
            queue,
            index,
            permits: Arc::new(Semaphore::new(permits)),
            permit_limit,
            largest_payload,
            room,
            sync_time,
            ended,
        })))
    }

    /// Makes the job's records visible to readers and queues them. A job with entries waits while the
    /// queue is full.
    ///
    /// Calls for the same replica must not overlap. Fails if the log is closed or poisoned, or if a
    /// record is too large.
    pub(crate) async fn submit(&self, mut job: Job) -> io::Result<()> {
        let mut sizes = job.records.iter().map(|record| record.payload.len());
        if sizes.any(|size| size > self.0.largest_payload) {
            let text = "an entry is too large";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let bytes = u32::try_from(job.bytes()).unwrap_or(u32::MAX);
        self.0.room.add(bytes.into());
        // Only a job with entries waits for room in the queue, because a waiting replica cannot
        // respond to vote requests and heartbeats. Other records need no limit: a replica queues
        // one vote at a time, and writes the remaining kinds of record only as a result of entries.
        if job.has_entries() {
            let bytes = bytes.min(self.0.permit_limit);
            let permits = Arc::clone(&self.0.permits);
            let closed = |_| io::Error::other("the log is closed");
            job.permit = Some(permits.acquire_many_owned(bytes).await.map_err(closed)?);
        }
        self.0.index.lock().stage(job.replica, &mut job.records);
        self.0.queue.push(job)
    }

    /// Like `submit`, but waits until the job is durable.
    pub(crate) async fn submit_and_wait(&self, mut job: Job) -> io::Result<()> {
        let (tx, rx) = tokio::sync::oneshot::channel();
        job.done = Some(Box::new(move |result| drop(tx.send(result))));
        self.submit(job).await?;
        let done = rx.await;
        done.unwrap_or_else(|_| Err(io::Error::other("the log is closed")))
    }

    /// Waits until everything that a replica has submitted is durable.
    ///
    /// An applied entry may not be on this disk yet. Call this before writing a snapshot, or a
    /// restart could find a log that conflicts with the snapshot.
    pub(crate) async fn settled(&self, replica: u64) -> io::Result<()> {
        self.submit_and_wait(Job::new(replica, Vec::new())).await
    }

    pub(crate) fn extent(&self, replica: u64) -> Extent {
        self.0.index.lock().extent(replica)
    }

    /// Returns the log bounds, commit position and vote of each replica that has records and is not
    /// lost.
    pub(crate) fn extents(&self) -> BTreeMap<u64, Extent> {
        let index = self.0.index.lock();
        let ids = index.replicas.keys().filter(|id| !index.lost.contains(id));
        ids.map(|id| (*id, index.extent(*id))).collect()
    }

    /// Returns the numbers of the oldest and the newest segment.
    pub(super) fn segment_numbers(&self) -> (u64, u64) {
        let index = self.0.index.lock();
        let mut numbers = index.segments.keys().copied();
        let oldest = numbers.next().unwrap_or(0);
        (oldest, numbers.next_back().unwrap_or(oldest))
    }

    /// Reads the entries in `from..to`, up to `limit` bytes of payload but at least one entry if
    /// there is any.
    ///
    /// Unless `limit` is `usize::MAX`, the result also stops before an unreadable entry. Disk reads
    /// run off the async runtime.
    pub(crate) async fn read(
        &self,
        replica: u64,
        from: u64,
        to: u64,
        limit: usize,
        why: ReadPurpose,
    ) -> io::Result<Vec<Read>> {
        let found = read::find(&self.0.index, replica, from, to, limit, why)?;
        let Some(first) = found.iter().find_map(Found::segment) else {
            return read::fetch_all(found);
        };
        let SpaceMonitor { context, dir, .. } = &*self.0.room;
        let path = segment::path(dir, first);
        let fetch = move || match limit {
            usize::MAX => read::fetch_all(found),
            _ => read::fetch_some(found),
        };
        run_blocking_for(&*context.disk, Operation::Read, &path, fetch)
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)))
    }

    /// A blocking version of `read`, which fails on any unreadable entry.
    pub(crate) fn read_blocking(
        &self,
        replica: u64,
        from: u64,
        to: u64,
        limit: usize,
    ) -> io::Result<Vec<Read>> {
        read::read(
            &self.0.index,
            replica,
            from,
            to,
            limit,
            ReadPurpose::Inspect,
        )
    }

    /// Lets the cache evict a replica's entries once `readers` have passed them.
    pub(crate) fn set_readers(&self, replica: u64, readers: Readers) {
        self.0.index.lock().cache.set_readers(replica, readers);
    }

    /// Records that an applied entry is corrupt on disk, so a snapshot must replace it.
    pub(crate) fn note_bad(&self, replica: u64, index: u64) {
        self.0.index.lock().note_bad(replica, index);
    }

    /// Returns the replica's last corrupt entry that is still in the log.
    pub(crate) fn last_bad(&self, replica: u64) -> Option<u64> {
        self.0.index.lock().last_bad(replica)
    }

    /// Sleeps on the node's clock.
    pub(crate) async fn pause(&self, time: Duration) {
        self.0.room.context.clock.sleep(time).await;
    }

    /// Returns the maximum size of a record's payload. A replica that submits a larger payload
    /// stops.
    pub(crate) fn largest_payload(&self) -> usize {
        self.0.largest_payload
    }

    /// Returns the live bytes and the total size of the log's segments.
    #[must_use]
    pub fn bytes(&self) -> (u64, u64) {
        self.0.index.lock().bytes()
    }

    /// Returns the replica with the most live bytes in the oldest segment, or `None` if there is
    /// only one segment.
    pub(crate) fn oldest_holder(&self) -> Option<u64> {
        self.0.index.lock().oldest_holder()
    }

    /// Returns the last entry of each term in `from..=to`.
    pub(crate) fn ends_of_terms(&self, replica: u64, from: u64, to: u64) -> Vec<LogPosition> {
        self.0.index.lock().ends_of_terms(replica, from, to)
    }

    /// Returns the term of an entry, if it is in the log.
    pub(crate) fn term(&self, replica: u64, index: u64) -> Option<u64> {
        let known = self.0.index.lock();
        let slot = known.replicas.get(&replica)?.slots.get(index)?;
        Some(slot.term)
    }

    /// Returns the memory used by the log's index.
    pub(crate) fn index_bytes(&self) -> usize {
        self.0.index.lock().memory().0
    }

    /// Returns true if the replica takes at least as much memory in the log's index as the average replica.
    pub(crate) fn uses_index_share(&self, replica: u64) -> bool {
        self.0.index.lock().uses_average_share(replica)
    }

    /// Returns the replica's last entry that can be purged while keeping the newest `keep` bytes of
    /// the entries up to `upto`.
    pub(crate) fn last_before(&self, replica: u64, upto: u64, keep: u64) -> Option<u64> {
        self.0.index.lock().last_before(replica, upto, keep)
    }

    /// Returns the approximate size of the replica's entries from `from` on.
    pub(crate) fn bytes_from(&self, replica: u64, from: u64) -> u64 {
        self.0.index.lock().bytes_from(replica, from)
    }

    /// Returns false if the free space is below the reserve or the directory is gone.
    ///
    /// This is cheap, because the disk is sampled only once a second and as the log grows. A volume
    /// that does not report its free space counts as having room.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.0.room.is_enough()
    }

    /// Returns true if the log accepts the small entries that free space, which may use the reserve
    /// on a full disk.
    #[must_use]
    pub fn has_reserve(&self) -> bool {
        self.0.room.has_reserve()
    }

    /// Returns the size of the log's volume, if it is known.
    #[must_use]
    pub fn volume_bytes(&self) -> Option<u64> {
        self.0.room.volume_bytes()
    }

    /// Returns whether the log accepts messages, and if not, why. This is as cheap as
    /// [`Log::has_room`].
    #[must_use]
    pub fn store(&self) -> StoreState {
        match self.is_poisoned() {
            true => StoreState::Failed,
            false => self.0.room.store(),
        }
    }

    /// Returns how long the current disk operation has been running. This reveals a hung disk,
    /// which never returns an error.
    #[must_use]
    pub fn waits_for(&self) -> Duration {
        self.0
            .sync_time
            .work_elapsed()
            .max(self.0.room.check_elapsed())
    }

    /// Returns the average sync latency, or `None` if there was no recent sync.
    #[must_use]
    pub fn sync_time(&self) -> Option<Duration> {
        self.0.sync_time.average()
    }

    /// Returns how long a new entry waits because of the volume of the entries that are not durable
    /// yet. The latency of a sync is not part of this time.
    #[must_use]
    pub fn backlog(&self) -> Duration {
        let free = self.0.permits.available_permits() as u64;
        let bytes = u64::from(self.0.permit_limit).saturating_sub(free);
        self.0.sync_time.time_for(bytes)
    }

    /// Returns true if a follower may append `bytes` of entries. On a full disk, followers may
    /// still use a limited part of the reserved disk space.
    pub(crate) fn takes(&self, bytes: usize) -> bool {
        self.0.room.takes(bytes as u64)
    }

    /// Returns true once a write or sync has failed, after which the log accepts nothing.
    #[must_use]
    pub fn is_poisoned(&self) -> bool {
        self.0.queue.is_poisoned()
    }

    /// Writes the queued jobs, appends a final durability mark, and stops the writer.
    pub(crate) async fn close(&self) {
        self.0.queue.close();
        let mut ended = self.0.ended.clone();
        // An error means that the writer has already exited.
        drop(ended.wait_for(|ended| *ended).await);
    }
}

/// Runs the writer on a task instead of a thread, sleeping for the disk's simulated latency before
/// each step.
#[expect(
    clippy::disallowed_methods,
    reason = "runs as a task instead of a thread"
)]
fn start_task(mut writer: Writer, disk: Arc<dyn Disk>, end: watch::Sender<bool>) {
    let watch = PanicGuard::over(&writer);
    tokio::spawn(async move {
        let _watch = watch;
        let queue = Arc::clone(&writer.queue);
        loop {
            let work = queue.take_in_task(writer.wal.is_quiet()).await;
            writer.sync_time.begin();
            let lag = disk.lag_of(Operation::Sync, &writer.wal.path());
            tokio::time::sleep(lag.unwrap_or_default()).await;
            if !as_blocking_thread(|| writer.step(work)) {
                break;
            }
        }
        drop(writer);
        end.send_replace(true);
    });
}

/// Poisons the log if its writer panics. Otherwise jobs would be accepted but never completed.
struct PanicGuard {
    queue: Arc<Queue>,
    on_poison: OnPoison,
}

impl PanicGuard {
    fn over(writer: &Writer) -> Self {
        Self {
            queue: Arc::clone(&writer.queue),
            on_poison: Arc::clone(&writer.on_poison),
        }
    }
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if thread::panicking() {
            let error = io::Error::other("the log's thread panicked");
            poison(&self.queue, &self.on_poison, &error, Vec::new());
        }
    }
}

struct Writer {
    wal: Wal,
    queue: Arc<Queue>,
    on_poison: OnPoison,
    metrics: Arc<Metrics>,
    sync_time: Arc<SyncTime>,
}

impl Writer {
    /// Makes the jobs durable and completes them. Returns false if the writer should stop.
    fn step(&mut self, work: Work) -> bool {
        let Self {
            wal,
            queue,
            on_poison,
            metrics,
            sync_time,
        } = self;
        sync_time.begin();
        let end = matches!(work, Work::End(_));
        let going_idle = !matches!(work, Work::Jobs(_));
        let (Work::Jobs(jobs) | Work::Idle(jobs) | Work::End(jobs)) = work;
        let committed = if jobs.is_empty() {
            sync_time.cancel();
            Ok(())
        } else {
            let bytes = jobs.iter().map(Job::bytes).sum::<usize>() as u64;
            let end_sync = || sync_time.end(bytes, queue.is_commit_full());
            wal.commit(&jobs).map(|()| metrics.syncs.add(end_sync()))
        };
        let result = committed.and_then(|()| {
            let mut steps = jobs.iter().filter_map(|job| job.erase);
            steps.try_for_each(|step| wal.erase(step))?;
            if going_idle {
                wal.mark_durable()
            } else {
                Ok(())
            }
        });
        if let Err(error) = &result {
            poison(queue, on_poison, error, jobs);
            return false;
        }
        jobs.into_iter().for_each(|job| job.complete(Ok(())));
        // Stop deleting segments when an urgent job waits. The job causes another call of `step` at
        // once, which continues with the remaining segments.
        if let Err(error) = wal.reclaim(|| !queue.has_urgent_jobs()) {
            poison(queue, on_poison, &error, Vec::new());
            return false;
        }
        sync_time.done();
        self.measure();
        !end
    }

    fn measure(&self) {
        let ((live, all), (index, cache)) = {
            let index = self.wal.index().lock();
            (index.bytes(), index.memory())
        };
        self.metrics.log_index_bytes.set(index as u64);
        self.metrics.log_cache_bytes.set(cache as u64);
        self.metrics.log_live_bytes.set(live);
        self.metrics.log_bytes.set(all);
    }
}

/// Notifies the node, and then fails `jobs`, all queued jobs, and all future ones.
fn poison(queue: &Queue, on_poison: &OnPoison, error: &io::Error, jobs: Vec<Job>) {
    match PowerLost::is_cause_of(error) {
        true => tracing::debug!("the log stops as if power was lost"),
        false => tracing::error!(%error, "the log failed and accepts nothing more"),
    }
    // Report the log's error before failing the jobs. A node reports only its first fatal error,
    // and a replica whose job fails would raise an error of its own.
    on_poison(error);
    let waiting = queue.poison(error);
    for job in jobs.into_iter().chain(waiting) {
        job.complete(Err(io::Error::new(error.kind(), error.to_string())));
    }
}
