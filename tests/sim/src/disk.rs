//! The disk of a simulated machine: it takes its time, forgets what was not synced when the power goes,
//! can lack a part and rot, and notes who uses it where a thread of the runtime would wait for it.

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

/// Bytes of the log behind a rotten place: among them is a list of who had records there. Without one nobody can
/// tell, and the whole node is to be replaced.
const BEHIND: usize = 40 << 10;
/// Messages of a log of which none rots.
const FEW: usize = 20;

/// The disk of one machine over all its starts.
pub struct SimDisk {
    durable: MemDisk,
    /// What the running node sees.
    powered: Mutex<VolatileDisk>,
    /// Most µs that a call takes.
    lag: Arc<AtomicU64>,
    /// Most µs that a call takes while all is well, and whether something is slower now.
    usual: u64,
    is_slow: AtomicBool,
    /// What syncs of the log take beside that, and reads of anything.
    of_log: Faults,
    of_all: Faults,
    in_the_way: InTheWay,
    chance: Arc<SeededRng>,
}

impl SimDisk {
    /// An empty disk whose calls take up to `lag`.
    pub fn new(lag: Duration, seed: u64) -> Self {
        let durable = MemDisk::new();
        Self {
            powered: Mutex::new(VolatileDisk::new(Arc::new(durable.clone()))),
            durable,
            usual: micros(lag),
            is_slow: AtomicBool::new(false),
            lag: Arc::new(AtomicU64::new(micros(lag))),
            of_log: Faults::default(),
            of_all: Faults::default(),
            in_the_way: InTheWay::default(),
            chance: Arc::new(SeededRng::new(seed)),
        }
    }

    /// The disk as a node finds it that starts now.
    pub fn power_on(&self) -> Arc<dyn Disk> {
        let disk = VolatileDisk::new(Arc::new(self.durable.clone()));
        *self.powered.lock() = disk.clone();
        let disk = Lagging {
            inner: disk,
            lag: Arc::clone(&self.lag),
            in_the_way: self.in_the_way.clone(),
            chance: Arc::clone(&self.chance),
        };
        let disk = FaultyDisk::of(Arc::new(disk), ".wal", self.of_log.clone());
        Arc::new(FaultyDisk::new(Arc::new(disk), self.of_all.clone()))
    }

    /// The power goes. Of what was not synced each block is there afterwards or not.
    pub fn power_off(&self) {
        let disk = self.powered.lock();
        let none = self.chance.below(2) == 0;
        let kept = disk.kill_keeping(|| !none && self.chance.below(2) == 0);
        kept.expect("a disk in memory does not fail");
    }

    /// All that was ever written is gone.
    pub fn wipe(&self) {
        drop(self.take(Path::new("/")));
    }

    /// Takes a directory away with all that is in it, as a volume that is not mounted. The power is off.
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

    /// Puts it back, in the place of what came there meanwhile.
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

    /// Flips two bits, for one would be put right, in the middle one of the places where the log has `text`:
    /// an early one may be of a replica that is gone, and behind a late one nothing says yet that it was
    /// durable. False if there are only few. The power is off.
    pub fn rot(&self, log: &Path, text: &str) -> bool {
        let text = text.as_bytes();
        let mut places = Vec::new();
        for path in self.durable.list(log).unwrap_or_default() {
            let bytes = read(&self.durable, &path).expect("a file");
            let end = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
            let all = (0..end.saturating_sub(BEHIND)).filter(|at| bytes[*at..].starts_with(text));
            places.extend(
                all.map(|at| (path.clone(), at as u64, [bytes[at] ^ 1, bytes[at + 1] ^ 1])),
            );
        }
        if places.len() < FEW {
            return false;
        }
        let (path, at, rotten) = places.swap_remove(places.len() / 2);
        let file = self.durable.open(&path, Open::Write);
        let written = file.and_then(|file| file.write_all_at(&rotten, at));
        written.expect("a disk in memory does not fail");
        true
    }

    /// From now on calls take up to so long, and none longer.
    pub fn set_lag(&self, lag: Duration) {
        self.lag.store(micros(lag), Ordering::Relaxed);
        self.slow_log(Duration::ZERO);
        self.slow_reads(Duration::ZERO);
        self.is_slow
            .store(micros(lag) > self.usual, Ordering::Relaxed);
    }

    /// True from when anything is slowed down until the usual lag is set again.
    pub fn is_slow(&self) -> bool {
        self.is_slow.load(Ordering::Relaxed)
    }

    /// From now on each sync of the log takes so much longer, and nothing else does.
    pub fn slow_log(&self, by: Duration) {
        self.of_log.slow(Operation::Sync, by);
        self.is_slow.fetch_or(!by.is_zero(), Ordering::Relaxed);
    }

    /// From now on whatever is read takes so much longer.
    pub fn slow_reads(&self, by: Duration) {
        self.of_all.slow(Operation::Read, by);
        self.is_slow.fetch_or(!by.is_zero(), Ordering::Relaxed);
    }

    /// How often the log was read.
    pub fn log_reads(&self) -> u64 {
        self.of_log.count(Operation::Read)
    }

    /// Who was the first to hold up a whole node with it.
    pub fn in_the_way(&self) -> Option<String> {
        self.in_the_way.lock().clone()
    }
}

/// What was taken from a disk.
pub struct Taken {
    /// The first holds all others.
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

/// The first call that a thread of the runtime would have waited for, and with it heartbeats, votes and
/// clients.
#[derive(Clone, Default)]
struct InTheWay(Arc<Mutex<Option<String>>>);

impl InTheWay {
    fn lock(&self) -> parking_lot::MutexGuard<'_, Option<String>> {
        self.0.lock()
    }

    fn see(&self, call: &str, path: &Path) {
        if !may_block() {
            let from = Backtrace::force_capture();
            let text = || format!("{call} {} holds up the node:\n{from}", path.display());
            self.lock().get_or_insert_with(text);
        }
    }
}

/// A disk whose calls return at once and say how long they took.
struct Lagging {
    inner: VolatileDisk,
    lag: Arc<AtomicU64>,
    in_the_way: InTheWay,
    chance: Arc<SeededRng>,
}

impl Disk for Lagging {
    fn lag(&self) -> Option<Duration> {
        let most = self.lag.load(Ordering::Relaxed);
        Some(Duration::from_micros(self.chance.below(most + 1)))
    }
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        self.in_the_way.see("opening", path);
        Ok(Box::new(Opened {
            inner: self.inner.open(path, how)?,
            path: path.to_path_buf(),
            in_the_way: self.in_the_way.clone(),
        }))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.in_the_way.see("renaming", from);
        self.inner.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.in_the_way.see("removing", path);
        self.inner.remove(path)
    }
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.in_the_way.see("removing", path);
        self.inner.remove_dir(path)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.in_the_way.see("syncing", path);
        self.inner.sync_dir(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        self.in_the_way.see("listing", path);
        self.inner.list(path)
    }
    fn space(&self, path: &Path) -> io::Result<Space> {
        self.inner.space(path)
    }
    fn lock(&self, dir: &Path, make: bool) -> io::Result<DirLock> {
        self.inner.lock(dir, make)
    }
}

struct Opened {
    inner: Box<dyn File>,
    path: PathBuf,
    in_the_way: InTheWay,
}

impl File for Opened {
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        self.in_the_way.see("reading", &self.path);
        self.inner.read_exact_at(buf, at)
    }
    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        self.in_the_way.see("writing", &self.path);
        self.inner.write_all_at(buf, at)
    }
    fn sync(&self) -> io::Result<()> {
        self.in_the_way.see("syncing", &self.path);
        self.inner.sync()
    }
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.in_the_way.see("cutting", &self.path);
        self.inner.set_len(len)
    }
}

#[cfg(test)]
mod tests {
    use fanfare_host::as_thread;

    use super::*;

    #[test]
    fn who_reads_where_others_would_have_to_wait_is_named() {
        let disk = SimDisk::new(Duration::ZERO, 1);
        let (powered, path) = (disk.power_on(), Path::new("/log.wal"));
        powered.create_dir_all(Path::new("/")).unwrap();
        let file = as_thread(|| powered.open(path, Open::Create)).unwrap();
        as_thread(|| file.write_all_at(b"text", 0)).unwrap();
        assert_eq!(disk.in_the_way(), None);
        file.read_exact_at(&mut [0; 4], 0).unwrap();
        let named = disk.in_the_way().unwrap();
        assert!(named.starts_with("reading /log.wal holds up"), "{named}");
    }
}
