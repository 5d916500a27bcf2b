//! The disk of a simulated machine. It has latency, loses unsynced writes in a power cut, and can
//! lose directories or corrupt data. It also detects calls that would block a runtime thread.

use std::backtrace::Backtrace;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use fanfare_host::{
    DirLock, Disk, Faults, FaultyDisk, File, MemDisk, Open, Operation, Rng, SeededRng, Space,
    VolatileDisk, may_block,
};
use parking_lot::Mutex;

use crate::clock::now;
use crate::history::Activity;

/// The bytes of log that must follow a corrupted spot. They include a list of the replicas that had
/// records there. Without it the damage cannot be attributed, and the whole node must be replaced.
const MIN_TAIL: usize = 40 << 10;
/// A log with fewer matching messages than this is not corrupted.
const MIN_MATCHES: usize = 20;

/// The extensions of the files of messages and of rows.
pub const MESSAGES: &str = "msgs";
pub const ROWS: &str = "rows";

/// How full a disk is. A node reserves 256 MiB for its log, of which flushes may use half.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fullness {
    #[default]
    Roomy,
    /// Publishes and merges are refused, but flushes continue.
    WithinReserve,
    /// Flushes are refused too.
    ReserveUsedUp,
    /// The disk reports room, but writes to history files fail, as they do when it fills between
    /// two checks.
    FailingWrites,
}

/// The calls that wait while a disk hangs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hang {
    /// Only the syncs of the log.
    Syncs,
    /// All calls except reads, so flushes and checkpoints wait too.
    Writes,
}

/// The last hang of a disk, and the time at which it ends.
type Hanging = Arc<Mutex<Option<(Hang, Duration)>>>;

/// The state of the history files that persists across restarts.
#[derive(Default)]
struct Tables {
    fullness: Fullness,
    activity: Activity,
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|own| own == extension)
}

/// The disk of one machine, which persists across restarts.
pub struct SimDisk {
    durable: MemDisk,
    /// The disk as the running node sees it.
    powered: Mutex<VolatileDisk>,
    /// The current maximum latency of a call, in microseconds.
    lag: Arc<AtomicU64>,
    /// The normal maximum latency in microseconds. `is_slow` is set while anything is slower.
    usual: u64,
    is_slow: AtomicBool,
    hanging: Hanging,
    /// Extra latency for syncs of the log, and for reads of any file.
    of_log: Faults,
    of_all: Faults,
    blocking_call: BlockingCall,
    chance: Arc<SeededRng>,
    tables: Arc<Mutex<Tables>>,
}

impl SimDisk {
    /// Creates an empty disk whose calls take up to `lag`.
    pub fn new(lag: Duration, seed: u64) -> Self {
        let durable = MemDisk::new();
        Self {
            powered: Mutex::new(VolatileDisk::new(Arc::new(durable.clone()))),
            durable,
            usual: micros(lag),
            is_slow: AtomicBool::new(false),
            hanging: Arc::default(),
            lag: Arc::new(AtomicU64::new(micros(lag))),
            of_log: Faults::default(),
            of_all: Faults::default(),
            blocking_call: BlockingCall::default(),
            chance: Arc::new(SeededRng::new(seed)),
            tables: Arc::default(),
        }
    }

    /// Returns the disk for a node that is starting.
    pub fn power_on(&self) -> Arc<dyn Disk> {
        let disk = VolatileDisk::new(Arc::new(self.durable.clone()));
        *self.powered.lock() = disk.clone();
        let disk = Lagging {
            inner: disk,
            lag: Arc::clone(&self.lag),
            hanging: Arc::clone(&self.hanging),
            blocking_call: self.blocking_call.clone(),
            chance: Arc::clone(&self.chance),
            tables: Arc::clone(&self.tables),
        };
        let disk = FaultyDisk::of(Arc::new(disk), ".wal", self.of_log.clone());
        Arc::new(FaultyDisk::new(Arc::new(disk), self.of_all.clone()))
    }

    /// Cuts the power. Each unsynced block may or may not survive.
    pub fn power_off(&self) {
        let disk = self.powered.lock();
        let none = self.chance.below(2) == 0;
        let kept = disk.kill_keeping(|| !none && self.chance.below(2) == 0);
        kept.expect("a disk in memory does not fail");
    }

    /// Writes a file that an operator would provide.
    pub fn install(&self, path: &Path, text: String) {
        self.put_back(Taken {
            dirs: vec![path.parent().expect("a file has a directory").to_owned()],
            files: vec![(path.to_owned(), text.into_bytes())],
        });
    }

    /// Erases the disk.
    pub fn wipe(&self) {
        drop(self.take(Path::new("/")));
    }

    /// Removes a directory and its contents, like a volume that is not mounted. The power must be
    /// off.
    pub fn take(&self, from: &Path) -> Taken {
        let disk = &self.durable;
        let mut taken = Taken {
            dirs: vec![from.to_path_buf()],
            files: Vec::new(),
        };
        let mut at = 0;
        while let Some(dir) = taken.dirs.get(at).cloned() {
            at += 1;
            for entry in disk.list(&dir).unwrap_or_default() {
                match read(disk, &entry) {
                    Ok(bytes) => {
                        disk.remove(&entry).expect("it is there");
                        taken.files.push((entry, bytes));
                    }
                    Err(_) => taken.dirs.push(entry),
                }
            }
        }
        for dir in taken.dirs.iter().rev().filter(|dir| dir.parent().is_some()) {
            disk.remove_dir(dir).expect("it is empty");
        }
        taken
    }

    /// Restores a removed directory, replacing anything that was created there meanwhile.
    pub fn put_back(&self, taken: Taken) {
        if self.durable.list(&taken.dirs[0]).is_ok() {
            drop(self.take(&taken.dirs[0]));
        }
        for dir in &taken.dirs {
            self.durable.create_dir_all(dir).expect("a disk in memory");
        }
        for (path, bytes) in taken.files {
            let file = self.durable.open(&path, Open::Create);
            let written = file.and_then(|file| file.write_all_at(&bytes, 0));
            written.expect("a disk in memory does not fail");
        }
    }

    /// Corrupts the middle occurrence of `text` in the log. The power must be off.
    ///
    /// It flips two bits, because a single one would be corrected. An early occurrence may belong
    /// to a replica that is gone, and a late one is not yet known to be durable. Returns `false` if
    /// there are too few occurrences.
    pub fn rot(&self, log: &Path, text: &str) -> bool {
        let text = text.as_bytes();
        let mut places = Vec::new();
        for path in self.durable.list(log).unwrap_or_default() {
            let bytes = read(&self.durable, &path).expect("a file");
            let end = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
            let all = (0..end.saturating_sub(MIN_TAIL)).filter(|at| bytes[*at..].starts_with(text));
            places.extend(
                all.map(|at| (path.clone(), at as u64, [bytes[at] ^ 1, bytes[at + 1] ^ 1])),
            );
        }
        if places.len() < MIN_MATCHES {
            return false;
        }
        let (path, at, rotten) = places.swap_remove(places.len() / 2);
        let file = self.durable.open(&path, Open::Write);
        let written = file.and_then(|file| file.write_all_at(&rotten, at));
        written.expect("a disk in memory does not fail");
        true
    }

    /// Flips a random byte in about one of `one_in` history files with this extension, and returns
    /// their number. The power must be off.
    pub fn rot_tables(&self, replicas: &Path, extension: &str, one_in: u64) -> u64 {
        let dirs = self.durable.list(replicas).unwrap_or_default();
        let files = dirs
            .iter()
            .flat_map(|dir| self.durable.list(dir).unwrap_or_default());
        let mut corrupted = 0;
        for path in files.filter(|path| has_extension(path, extension)) {
            let bytes = read(&self.durable, &path).expect("a file");
            if bytes.is_empty() || self.chance.below(one_in) > 0 {
                continue;
            }
            let at = self.chance.below(bytes.len() as u64);
            let file = self.durable.open(&path, Open::Write);
            let written = file.and_then(|file| file.write_all_at(&[!bytes[at as usize]], at));
            written.expect("a disk in memory does not fail");
            corrupted += 1;
        }
        self.tables.lock().activity.corrupted += corrupted;
        corrupted
    }

    /// Fills the disk, or frees it again.
    pub fn set_fullness(&self, fullness: Fullness) {
        self.tables.lock().fullness = fullness;
    }

    /// Returns whether the disk lacks room for anything.
    pub fn is_full(&self) -> bool {
        self.tables.lock().fullness != Fullness::Roomy
    }

    /// Returns what has happened to the history files, as far as the disk can tell.
    pub fn activity(&self) -> Activity {
        self.tables.lock().activity
    }

    /// Sets the maximum latency of calls, and removes any extra latency.
    pub fn set_lag(&self, lag: Duration) {
        self.lag.store(micros(lag), Ordering::Relaxed);
        self.slow_log(Duration::ZERO);
        self.slow_reads(Duration::ZERO);
        self.is_slow
            .store(micros(lag) > self.usual, Ordering::Relaxed);
    }

    /// Returns whether anything has been slowed down since the usual latency was last set.
    pub fn is_slow(&self) -> bool {
        self.is_slow.load(Ordering::Relaxed)
    }

    /// Makes calls wait until the simulated time is `until`.
    pub(crate) fn hang(&self, hang: Hang, until: Duration) {
        *self.hanging.lock() = Some((hang, until));
    }

    /// Returns whether the disk hangs at this simulated time.
    pub fn hangs_at(&self, now: Duration) -> bool {
        self.hanging.lock().is_some_and(|(_, until)| now < until)
    }

    /// Adds latency to syncs of the log only.
    pub fn slow_log(&self, by: Duration) {
        self.of_log.slow(Operation::Sync, by);
        self.is_slow.fetch_or(!by.is_zero(), Ordering::Relaxed);
    }

    /// Adds latency to all reads.
    pub fn slow_reads(&self, by: Duration) {
        self.of_all.slow(Operation::Read, by);
        self.is_slow.fetch_or(!by.is_zero(), Ordering::Relaxed);
    }

    /// Returns the number of reads of the log.
    pub fn log_reads(&self) -> u64 {
        self.of_log.count(Operation::Read)
    }

    /// Describes the first call that blocked a runtime thread, if any.
    pub fn blocking_call(&self) -> Option<String> {
        self.blocking_call.0.lock().clone()
    }
}

/// The directories and files that were removed from a disk.
pub struct Taken {
    /// The first directory contains all the others.
    dirs: Vec<PathBuf>,
    files: Vec<(PathBuf, Vec<u8>)>,
}

fn read(disk: &MemDisk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, Open::Read)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).unwrap_or(usize::MAX)];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// The first call that would have blocked a runtime thread, and with it heartbeats, votes and
/// clients.
#[derive(Clone, Default)]
struct BlockingCall(Arc<Mutex<Option<String>>>);

impl BlockingCall {
    fn see(&self, call: &str, path: &Path) {
        if !may_block() {
            let from = Backtrace::force_capture();
            let text = || format!("{call} {} blocks the runtime:\n{from}", path.display());
            self.0.lock().get_or_insert_with(text);
        }
    }
}

/// A disk whose calls return immediately and report a simulated latency.
struct Lagging {
    inner: VolatileDisk,
    lag: Arc<AtomicU64>,
    hanging: Hanging,
    blocking_call: BlockingCall,
    chance: Arc<SeededRng>,
    tables: Arc<Mutex<Tables>>,
}

impl Lagging {
    fn latency(&self, is_hit: impl Fn(Hang) -> bool) -> Duration {
        let hanging = self.hanging.lock().filter(|(hang, _)| is_hit(*hang));
        let rest = hanging.map_or(Duration::ZERO, |(_, until)| until.saturating_sub(now()));
        let most = self.lag.load(Ordering::Relaxed);
        rest + Duration::from_micros(self.chance.below(most + 1))
    }
}

impl Disk for Lagging {
    fn lag(&self) -> Option<Duration> {
        Some(self.latency(|hang| hang == Hang::Writes))
    }
    fn lag_of(&self, operation: Operation, _: &Path) -> Option<Duration> {
        Some(self.latency(|_| operation != Operation::Read))
    }
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        self.blocking_call.see("opening", path);
        let inner = self.inner.open(path, how)?;
        let is_messages = has_extension(path, MESSAGES);
        self.tables.lock().activity.created += u64::from(is_messages && how == Open::Create);
        let is_table = is_messages || has_extension(path, ROWS);
        Ok(Box::new(Opened {
            inner,
            tables: is_table.then(|| Arc::clone(&self.tables)),
            path: path.to_path_buf(),
            blocking_call: self.blocking_call.clone(),
        }))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.blocking_call.see("renaming", from);
        self.inner.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.blocking_call.see("removing", path);
        self.inner.remove(path)?;
        self.tables.lock().activity.deleted += u64::from(has_extension(path, MESSAGES));
        Ok(())
    }
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.blocking_call.see("removing", path);
        self.inner.remove_dir(path)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.blocking_call.see("syncing", path);
        self.inner.sync_dir(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        self.blocking_call.see("listing", path);
        self.inner.list(path)
    }
    fn space(&self, path: &Path) -> io::Result<Space> {
        let space = self.inner.space(path)?;
        let free = match self.tables.lock().fullness {
            Fullness::Roomy | Fullness::FailingWrites => return Ok(space),
            Fullness::WithinReserve => 200 << 20,
            Fullness::ReserveUsedUp => 10 << 20,
        };
        let total = 8 << 30;
        Ok(Space { free, total })
    }
    fn lock(&self, dir: &Path, make: bool) -> io::Result<DirLock> {
        self.inner.lock(dir, make)
    }
}

struct Opened {
    inner: Box<dyn File>,
    /// Set for a history file.
    tables: Option<Arc<Mutex<Tables>>>,
    path: PathBuf,
    blocking_call: BlockingCall,
}

impl File for Opened {
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        self.blocking_call.see("reading", &self.path);
        self.inner.read_exact_at(buf, at)
    }
    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        self.blocking_call.see("writing", &self.path);
        if let Some(mut tables) = self.tables.as_ref().map(|tables| tables.lock())
            && tables.fullness == Fullness::FailingWrites
        {
            tables.activity.refused_writes += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.inner.write_all_at(buf, at)
    }
    fn sync(&self) -> io::Result<()> {
        self.blocking_call.see("syncing", &self.path);
        self.inner.sync()
    }
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
}

#[cfg(test)]
mod tests {
    use fanfare_host::as_blocking_thread;

    use super::*;

    #[test]
    fn a_blocking_read_is_reported() {
        let disk = SimDisk::new(Duration::ZERO, 1);
        let (powered, path) = (disk.power_on(), Path::new("/log.wal"));
        powered.create_dir_all(Path::new("/")).unwrap();
        let file = as_blocking_thread(|| powered.open(path, Open::Create)).unwrap();
        as_blocking_thread(|| file.write_all_at(b"text", 0)).unwrap();
        assert_eq!(disk.blocking_call(), None);
        file.read_exact_at(&mut [0; 4], 0).unwrap();
        let named = disk.blocking_call().unwrap();
        assert!(named.starts_with("reading /log.wal blocks"), "{named}");
    }
}
