//! A disk for fault injection tests. It counts calls, and can fail, stall or delay them, either on
//! all paths or only on matching ones.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::{DirLock, Disk, DiskLayer, File, HeldDir, Open, Operation, Space};

/// The call counts and planned faults of a [`FaultyDisk`]. Clones control the same disk.
#[derive(Clone, Debug, Default)]
pub struct Faults(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    plan: Mutex<Plan>,
    released: Condvar,
}

#[derive(Debug, Default)]
struct Plan {
    counts: BTreeMap<Operation, u64>,
    /// The operations that are stalled, with one element for each live guard.
    holders: Vec<Operation>,
    /// The delay added to each kind of call.
    slow: BTreeMap<Operation, Duration>,
    failures: BTreeMap<(Operation, u64), io::ErrorKind>,
    space: Option<Space>,
}

impl DiskLayer for Faults {
    fn wrap(&self, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        Arc::new(FaultyDisk::new(disk, self.clone()))
    }
}

impl Faults {
    /// Returns the number of calls of this kind so far, including failed ones.
    #[must_use]
    pub fn count(&self, operation: Operation) -> u64 {
        self.0
            .plan
            .lock()
            .counts
            .get(&operation)
            .copied()
            .unwrap_or(0)
    }

    /// Fails the `nth` call of this kind from now, where 1 is the next call. The failed call has no
    /// effect.
    pub fn fail(&self, operation: Operation, nth: u64, kind: io::ErrorKind) {
        let mut plan = self.0.plan.lock();
        let at = plan.counts.get(&operation).copied().unwrap_or(0) + nth;
        plan.failures.insert((operation, at), kind);
    }

    /// Cancels all planned failures.
    pub fn clear_failures(&self) {
        self.0.plan.lock().failures.clear();
    }

    /// Stalls calls of this kind until the guard is dropped. They are counted before they wait.
    #[must_use]
    pub fn hold(&self, operation: Operation) -> StallGuard {
        self.0.plan.lock().holders.push(operation);
        StallGuard {
            faults: self.clone(),
            operation,
        }
    }

    /// Delays every later call of this kind by `by`.
    pub fn slow(&self, operation: Operation, by: Duration) {
        self.0.plan.lock().slow.insert(operation, by);
    }

    fn takes(&self, operation: Operation) -> Duration {
        let plan = self.0.plan.lock();
        plan.slow.get(&operation).copied().unwrap_or_default()
    }

    /// Overrides the space that the volume reports. `None` restores the real values.
    pub fn set_space(&self, space: Option<Space>) {
        self.0.plan.lock().space = space;
    }

    /// Counts a call and returns its planned failure, if any. The call can only be stalled if
    /// `blocks` is true.
    fn pass(&self, operation: Operation, blocks: bool) -> io::Result<()> {
        let mut plan = self.0.plan.lock();
        let count = plan.counts.entry(operation).or_default();
        *count += 1;
        let this = (operation, *count);
        while blocks && plan.holders.contains(&operation) {
            self.0.released.wait(&mut plan);
        }
        match plan.failures.remove(&this) {
            Some(kind) => Err(io::Error::new(
                kind,
                format!("injected: {operation:?} {}", this.1),
            )),
            None => Ok(()),
        }
    }
}

/// A guard that stalls one kind of disk call until it is dropped.
#[derive(Debug)]
pub struct StallGuard {
    faults: Faults,
    operation: Operation,
}

impl Drop for StallGuard {
    fn drop(&mut self) {
        let mut plan = self.faults.0.plan.lock();
        if let Some(at) = plan.holders.iter().position(|held| *held == self.operation) {
            plan.holders.swap_remove(at);
        }
        drop(plan);
        self.faults.0.released.notify_all();
    }
}

/// A disk that injects the faults planned in [`Faults`].
///
/// On top of a simulated disk, whose calls return immediately, delays are reported through
/// [`Disk::lag_of`] and calls cannot be stalled.
#[derive(Clone)]
pub struct FaultyDisk {
    inner: Arc<dyn Disk>,
    faults: Faults,
    /// Only calls on paths that contain this string are affected.
    part: &'static str,
}

impl FaultyDisk {
    /// Wraps `inner`.
    #[must_use]
    pub fn new(inner: Arc<dyn Disk>, faults: Faults) -> Self {
        Self::of(inner, "", faults)
    }

    /// Wraps `inner`, but only affects paths that contain `part`, such as `.wal` or `/replicas/`.
    #[must_use]
    pub fn of(inner: Arc<dyn Disk>, part: &'static str, faults: Faults) -> Self {
        Self {
            inner,
            faults,
            part,
        }
    }

    fn applies_to(&self, path: &Path) -> bool {
        path.to_str().is_none_or(|path| path.contains(self.part))
    }

    fn pass(&self, operation: Operation, path: &Path) -> io::Result<()> {
        if !self.applies_to(path) {
            return Ok(());
        }
        let blocks = self.inner.lag().is_none();
        if blocks {
            std::thread::sleep(self.faults.takes(operation));
        }
        self.faults.pass(operation, blocks)
    }
}

impl Disk for FaultyDisk {
    fn lag(&self) -> Option<Duration> {
        self.inner.lag()
    }

    fn lag_of(&self, operation: Operation, path: &Path) -> Option<Duration> {
        let lag = self.inner.lag_of(operation, path)?;
        Some(match self.applies_to(path) {
            true => lag + self.faults.takes(operation),
            false => lag,
        })
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        if how == Open::Create {
            self.pass(Operation::Create, path)?;
        }
        let inner = self.inner.open(path, how)?;
        Ok(Box::new(FaultyFile {
            inner,
            disk: self.clone(),
            path: path.to_path_buf(),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.pass(Operation::Rename, from)?;
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.pass(Operation::Remove, path)?;
        self.inner.remove(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.pass(Operation::SyncDir, path)?;
        self.inner.sync_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        self.inner.list(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let space = self.faults.0.plan.lock().space;
        space.map_or_else(|| self.inner.space(path), Ok)
    }

    fn lock(&self, dir: &Path, make: bool) -> io::Result<DirLock> {
        self.inner.lock(dir, make)
    }

    fn hold(&self, dir: &Path) -> io::Result<Option<HeldDir>> {
        self.inner.hold(dir)
    }
}

struct FaultyFile {
    inner: Box<dyn File>,
    disk: FaultyDisk,
    /// The path that the file had when it was opened.
    path: PathBuf,
}

impl File for FaultyFile {
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        self.disk.pass(Operation::Read, &self.path)?;
        self.inner.read_exact_at(buf, at)
    }

    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        self.disk.pass(Operation::Write, &self.path)?;
        self.inner.write_all_at(buf, at)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.pass(Operation::Sync, &self.path)?;
        self.inner.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}
