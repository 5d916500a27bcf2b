//! Keeps `prune` from deleting the tables that a running `create` relies on.
//!
//! Each writes its own lock, and then lists the others. Of two that start together, at least one
//! sees the other. `rules` has the decisions.

mod rules;

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use fanfare_host::within;
use futures_util::TryStreamExt as _;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::id::SnapshotId;
use crate::layout;
use crate::observer::Observer;
use crate::repository::Repository;
use crate::store::Entry;
pub(crate) use rules::Holder;
use rules::{EXPIRY, Lease, Moment, OtherLock, RENEW_EVERY, Written};

/// The time between looks at the other locks, while a command waits for them.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A longer file is not a lock of this release.
const MAX_BYTES: u64 = 1 << 10;

#[derive(Serialize, Deserialize)]
struct Contents {
    holder: Holder,
    renewed_ms: u64,
}

/// The lock of this process.
pub(crate) struct Lock<'a> {
    repository: &'a Repository,
    holder: Holder,
    id: SnapshotId,
    lease: Cell<Lease>,
    /// Set while the store has no room even for an empty lock.
    is_unwritten: Cell<bool>,
}

fn now(repository: &Repository) -> Moment {
    Moment {
        monotonic: repository.clock.now(),
        wall_ms: repository.clock.wall_ms(),
    }
}

fn describe(other: &OtherLock) -> String {
    let command = match other.holder {
        Some(Holder::Create) => "`fanfare snapshot create`",
        Some(Holder::Prune) => "`fanfare snapshot prune`",
        None => "another command",
    };
    let minutes = EXPIRY.saturating_sub(other.age).as_secs().div_ceil(60);
    format!(
        "{command} holds the lock {}. If that command no longer runs, delete the lock, or wait \
         {minutes} min until it expires",
        other.path
    )
}

impl<'a> Lock<'a> {
    pub(crate) fn new(repository: &'a Repository, holder: Holder, id: SnapshotId) -> Self {
        Self {
            repository,
            holder,
            id,
            lease: Cell::new(Lease::new(now(repository))),
            is_unwritten: Cell::new(false),
        }
    }

    /// Writes the lock, renews it while `work` runs, and removes it. `work` must look at the other
    /// locks before it relies on this one.
    pub(crate) async fn hold<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
        observer: &dyn Observer,
    ) -> Result<T, Error> {
        self.repository.lock.set(Some(self.id));
        let done = match self.write().await {
            Err(error) => Err(error),
            Ok(()) => tokio::select! { biased;
                lost = self.keep_renewing() => Err(lost),
                done = work => done,
            },
        };
        self.repository.close(observer).await;
        done
    }

    /// Fails if others may no longer respect the lock. Call it before each step that relies on it.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.lease.get().is_valid(now(self.repository)) {
            return Ok(());
        }
        let why = "the process was paused, or the clock has jumped";
        Err(Error::LockLost(why.to_owned()))
    }

    pub(crate) fn is_unwritten(&self) -> bool {
        self.is_unwritten.get()
    }

    /// Call this before each deletion. A store that refuses this lock also refuses that of a `create`,
    /// so a prune needs none until it has made room.
    pub(crate) async fn secure(&self) -> Result<(), Error> {
        if self.is_unwritten.take() {
            self.write().await?;
            match self.require_alone().await {
                Err(Error::Locked(why)) => return Err(Error::LockLost(why)),
                alone => drop(alone?),
            }
        }
        self.check()
    }

    /// Fails if another lock excludes this one. Otherwise it returns the paths of the expired ones.
    pub(crate) async fn require_alone(&self) -> Result<Vec<String>, Error> {
        let others = self.others().await?;
        if let Some(other) = others.iter().find(|other| self.is_excluded_by(other)) {
            return Err(Error::Locked(describe(other)));
        }
        let expired = others.into_iter().filter(OtherLock::is_expired);
        Ok(expired.map(|other| other.path).collect())
    }

    /// Waits until no other lock excludes this one.
    pub(crate) async fn wait_for_turn(&self, observer: &dyn Observer) -> Result<(), Error> {
        let mut noted = None;
        loop {
            let others = self.others().await?;
            let Some(other) = others.iter().find(|other| self.is_excluded_by(other)) else {
                return Ok(());
            };
            let text = Some(format!("waiting: {}", describe(other)));
            if text != noted {
                observer.note(text.as_deref().unwrap_or_default());
                noted = text;
            }
            self.repository.clock.sleep(POLL_INTERVAL).await;
        }
    }

    fn is_excluded_by(&self, other: &OtherLock) -> bool {
        // The writer of an unfinished lock has not listed the others yet, so it will see this one.
        layout::finished(&other.path).is_none() && other.excludes(self.holder)
    }

    async fn write(&self) -> Result<(), Error> {
        let (repository, path) = (self.repository, layout::lock(self.id));
        let contents = Contents {
            holder: self.holder,
            renewed_ms: repository.clock.wall_ms(),
        };
        let contents = serde_json::to_vec(&contents).unwrap_or_default();
        match repository.write(&path, contents.into()).await {
            // An empty file needs no space and excludes everybody, so a full disk can be pruned.
            Err(error) if error.is_full() && self.holder == Holder::Prune => {
                match repository.write(&path, Bytes::new()).await {
                    Err(error) if error.is_full() => {
                        self.is_unwritten.set(true);
                        Ok(())
                    }
                    written => written,
                }
            }
            written => written,
        }
    }

    /// Renews the lock until it is lost, and returns the reason.
    async fn keep_renewing(&self) -> Error {
        let clock = &*self.repository.clock;
        loop {
            clock.sleep(RENEW_EVERY).await;
            let began = now(self.repository);
            let why = match within(clock, RENEW_EVERY / 2, self.write()).await {
                Some(Ok(())) => {
                    (self.lease).set(self.lease.get().renewed(began, now(self.repository)));
                    match self.check() {
                        Ok(()) => continue,
                        Err(lost) => return lost,
                    }
                }
                Some(Err(error)) => error.to_string(),
                None => "the store does not respond".to_owned(),
            };
            self.lease.set(self.lease.get().failed());
            if self.check().is_err() {
                return Error::LockLost(why);
            }
        }
    }

    async fn others(&self) -> Result<Vec<OtherLock>, Error> {
        let (repository, own_path) = (self.repository, layout::lock(self.id));
        let listed = repository.store.files(layout::LOCKS).try_collect().await;
        let entries: Vec<Entry> = listed.map_err(Error::of_store("list", layout::LOCKS))?;
        let own = entries.iter().find(|entry| entry.path == own_path);
        let own = Written {
            by_store_ms: own.and_then(|own| own.modified_ms),
            by_writer_ms: Some(repository.clock.wall_ms()),
        };
        let mut others = Vec::new();
        for entry in entries.into_iter().filter(|entry| entry.path != own_path) {
            let length = entry.length.min(MAX_BYTES);
            let Some(bytes) = repository.read_small(&entry.path, length).await? else {
                continue;
            };
            let contents = serde_json::from_slice::<Contents>(&bytes).ok();
            let written = Written {
                by_store_ms: entry.modified_ms,
                by_writer_ms: contents.as_ref().map(|contents| contents.renewed_ms),
            };
            others.push(OtherLock {
                path: entry.path,
                holder: contents.map(|contents| contents.holder),
                age: own.since(written),
            });
        }
        Ok(others)
    }
}

#[cfg(test)]
mod tests;
