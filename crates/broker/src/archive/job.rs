//! Runs work on a replica's files in short steps, so that it can be paced and ends when the replica
//! stops.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use fanfare_host::run_blocking;
use fanfare_store::{Directory, Kind, Table, Writer};

use super::{Archive, Fault};

/// The bytes that one step of a job reads. A replica that stops has to wait for the current step.
pub(super) const STEP_BYTES: u64 = 1 << 20;

/// Long work on tables, such as a merge or an audit, which runs in steps of about `STEP_BYTES`.
pub(super) trait Job: Send + 'static {
    /// Does the next step of the job, and returns false if the job is finished. This blocks.
    fn step(&mut self) -> Result<bool, Fault>;
}

impl Archive {
    /// Runs blocking work that may change the directory, unless the replica has stopped.
    pub(super) async fn write<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &Directory) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        let archive = Arc::clone(self);
        let done = run_blocking(&*self.storage.volume.disk, move || {
            let _writing = archive.writing.read();
            let done = work(&archive, &*archive.directory()?);
            match &done {
                Err(Fault::Write(error)) if error.kind() != io::ErrorKind::Interrupted => {
                    archive.storage.volume.report(error);
                }
                Err(fault) => archive.note(fault),
                Ok(_) => {}
            }
            done
        });
        let done = done.await;
        done.unwrap_or_else(|error| Err(Fault::Unavailable(error.to_string())))
    }

    /// Returns true if the disk has room to write `bytes` for work that frees space afterwards.
    /// Such work may use part of the log's reserve.
    pub(super) async fn has_room_to_free(self: &Arc<Self>, bytes: u64) -> Result<bool, Fault> {
        self.write(move |archive, _| {
            Ok(bytes == 0 || archive.storage.volume.has_room_to_free(bytes))
        })
        .await
    }

    /// Runs a job to its end. With `is_paced`, the job pauses between steps to stay within the rate
    /// limit that all scrubs share.
    pub(super) async fn run<J: Job>(
        self: &Arc<Self>,
        mut job: J,
        is_paced: bool,
    ) -> Result<J, Fault> {
        let clock = &*self.storage.clock;
        loop {
            let (since, has_more);
            since = clock.now();
            (has_more, job) = self.write(move |_, _| Ok((job.step()?, job))).await?;
            if !has_more {
                return Ok(job);
            }
            if is_paced {
                self.storage.pace_scrub(STEP_BYTES, since).await;
            }
        }
    }
}

/// A table that is being written. It has no file until it has a record.
pub(super) struct Output {
    archive: Arc<Archive>,
    kind: Kind,
    pub(super) entries: RangeInclusive<u64>,
    writer: Option<Writer>,
}

impl Output {
    pub(super) fn new(archive: &Arc<Archive>, kind: Kind, entries: RangeInclusive<u64>) -> Self {
        Self {
            archive: Arc::clone(archive),
            kind,
            entries,
            writer: None,
        }
    }

    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => {
                let (directory, rng) = (self.archive.directory()?, &*self.archive.storage.rng);
                let created = directory.create(self.kind, self.entries.clone(), rng);
                self.writer.insert(created?)
            }
        };
        writer.add(key, value)
    }

    /// Makes the table durable. Returns `None` if it has no records.
    pub(super) fn finish(&mut self) -> io::Result<Option<Arc<Table>>> {
        let table = self.writer.take().map(Writer::finish).transpose();
        match &table {
            Ok(table) => {
                let length = table.as_ref().map_or(0, |table| table.listing().length);
                self.archive.storage.metrics.history_written.add(length);
            }
            Err(_) => self.archive.has_garbage.store(true, Ordering::SeqCst),
        }
        table
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if self.writer.take().is_some() {
            self.archive.has_garbage.store(true, Ordering::SeqCst);
        }
    }
}
