//! A replica without Raft. The test decides when it applies, flushes, restarts and receives.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use fanfare_consensus::barrier::Barriers;
use fanfare_consensus::{
    Call, FrozenState, GroupId, LogPosition, OtherReplica, Reserve, Route, StateFiles as _,
    StateMachine as _, Transport, TransportError, Volume,
};
use fanfare_core::id::{ReplicaId, ShardId, Term};
use fanfare_core::shard::{Entry, Outcome};
use fanfare_host::simulated::InlineDisk;
use fanfare_host::{Disk, MemDisk, RealClock, SeededRng, read_file, replace_file};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use tokio::sync::mpsc;

use crate::archive::{Archive, Storage};
use crate::machine::ShardMachine;
use crate::options::BrokerOptions;
use crate::replica::Replica;

pub(super) const DIR: &str = "/replica";

pub(super) fn new_disk() -> Arc<dyn Disk> {
    let disk = InlineDisk::new(MemDisk::new(), Duration::ZERO);
    disk.create_dir_all(Path::new(DIR)).unwrap();
    Arc::new(disk)
}

fn checkpoint_path() -> PathBuf {
    Path::new(DIR).join("checkpoint")
}

fn read_checkpoint(disk: &dyn Disk) -> Vec<Bytes> {
    let mut bytes = match read_file(disk, &checkpoint_path(), u64::from(u32::MAX)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Bytes::new(),
        read => Bytes::from(read.unwrap()),
    };
    let next = || {
        let len = bytes.try_get_u32().ok()?;
        Some(bytes.split_to(len as usize))
    };
    std::iter::from_fn(next).collect()
}

fn write_checkpoint(disk: &dyn Disk, blocks: impl IntoIterator<Item = Bytes>) -> io::Result<()> {
    let mut bytes = Vec::new();
    for block in blocks {
        bytes.put_u32(block.len().try_into().unwrap());
        bytes.put(block);
    }
    replace_file(disk, Path::new(DIR), &checkpoint_path(), &bytes)
}

pub(super) struct Node {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) replica: Arc<Replica>,
    machine: ShardMachine,
    /// A checkpoint that has been begun, and is not written yet.
    frozen: Option<Box<dyn FrozenState>>,
    budget: u64,
}

impl Node {
    /// Starts from the disk's checkpoint. A `budget` of 0 leaves no memory for any cache.
    pub(super) fn start(disk: Arc<dyn Disk>, budget: u64) -> Self {
        let options = BrokerOptions {
            history_budget: budget,
            copy_rate: u64::MAX,
            ..BrokerOptions::default()
        };
        Self::with_options(disk, options)
    }

    pub(super) fn with_options(disk: Arc<dyn Disk>, options: BrokerOptions) -> Self {
        let volume = Volume {
            disk: Arc::clone(&disk),
            dir: DIR.into(),
            reserve: Reserve {
                bytes: 0,
                percent: 0,
            },
            on_poison: Arc::new(|error| panic!("{error}")),
        };
        let budget = options.history_budget;
        let (clock, rng) = (Arc::new(RealClock::new()), Arc::new(SeededRng::new(budget)));
        let storage = Storage::new(volume, (clock, rng), Arc::default(), &options);
        let replica = Arc::new(Replica::new(1, 1_000, &Arc::new(storage)));
        let ids = (ShardId(0), ReplicaId(1));
        let mut machine = ShardMachine::new(&Barriers::default(), ids, Arc::clone(&replica));
        let blocks = read_checkpoint(&*disk);
        let opened = replica.archive.open(Path::new(DIR), blocks.first());
        opened.unwrap();
        if !blocks.is_empty() {
            machine.restore(&mut blocks.into_iter()).unwrap();
        }
        Self {
            disk,
            replica,
            machine,
            frozen: None,
            budget,
        }
    }

    /// Returns a replica that has applied `log`, and has all of it in memory.
    pub(super) async fn after(log: &[Entry]) -> Self {
        let mut node = Self::start(new_disk(), 1 << 20);
        node.catch_up(log).await;
        node
    }

    pub(super) fn restart(&mut self) {
        *self = Self::start(Arc::clone(&self.disk), self.budget);
    }

    pub(super) fn archive(&self) -> &Arc<Archive> {
        &self.replica.archive
    }

    /// Returns the number of entries that it has applied.
    pub(super) fn applied(&self) -> usize {
        self.replica.read().applied().index.try_into().unwrap()
    }

    pub(super) async fn apply_at(&mut self, index: usize, entry: &Entry) -> Outcome {
        self.prepare(entry).await;
        self.apply_prepared(index, entry)
    }

    pub(super) async fn prepare(&mut self, entry: &Entry) {
        if let Some(work) = self.machine.prepare(entry) {
            work.await.unwrap();
        }
    }

    pub(super) fn apply_prepared(&mut self, index: usize, entry: &Entry) -> Outcome {
        let at = LogPosition {
            term: Term(1),
            index: index as u64,
        };
        self.machine.apply(at, Some(entry)).unwrap()
    }

    pub(super) async fn catch_up(&mut self, log: &[Entry]) {
        for (before, entry) in log.iter().enumerate().skip(self.applied()) {
            self.apply_at(before + 1, entry).await;
        }
    }

    /// Begins a checkpoint, unless one is under way.
    pub(super) fn freeze(&mut self) {
        self.frozen.get_or_insert_with(|| self.machine.freeze());
    }

    /// Writes the checkpoint that was begun, or else one of the current state.
    pub(super) fn checkpoint(&mut self) {
        let mut frozen = self.frozen.take().unwrap_or_else(|| self.machine.freeze());
        let flush = frozen.take_flush();
        let mut write = |first: Option<Bytes>| {
            let blocks = std::iter::from_fn(|| frozen.next_block());
            write_checkpoint(&*self.disk, first.into_iter().chain(blocks))
        };
        match flush {
            Some(flush) => flush(&mut |first| write(Some(first))).unwrap(),
            None => write(None).unwrap(),
        }
    }

    /// Scrubs the files as of now, and deletes those that were replaced.
    pub(super) async fn scrub(&mut self) {
        self.frozen = None;
        self.checkpoint();
        for table in self.archive().audit().await.unwrap() {
            self.archive().erase_messages(&table).await.unwrap();
        }
        self.archive().erase_rows().await.unwrap();
        self.checkpoint();
        assert!(self.archive().collect_garbage().await.unwrap());
    }

    /// Installs the checkpoint of `sender`, which must be ahead of this replica.
    pub(super) async fn receive(&mut self, sender: &Self) {
        let mut blocks = read_checkpoint(&*sender.disk);
        let _pinned = sender.archive().pin();
        let fetch = Arc::clone(self.archive()).fetch(blocks[0].clone(), sender.as_source());
        if let Some(own) = fetch.await.unwrap() {
            blocks[0] = own;
        }
        self.frozen = None;
        write_checkpoint(&*self.disk, blocks.clone()).unwrap();
        self.machine.restore(&mut blocks.into_iter()).unwrap();
    }

    pub(super) fn as_source(&self) -> OtherReplica {
        let route = Route {
            group: GroupId::Shard(ShardId(0)),
            from: ReplicaId(1),
            to: ReplicaId(2),
        };
        OtherReplica::new(Arc::new(Direct(Arc::clone(self.archive()))), route)
    }

    /// Returns the paths of the files with this extension.
    pub(super) fn files(&self, extension: &str) -> Vec<PathBuf> {
        let mut paths = self.disk.list(Path::new(DIR)).unwrap();
        paths.retain(|path| path.extension().is_some_and(|end| end == extension));
        paths
    }

    /// Returns true if any file contains `text`.
    pub(super) fn stores(&self, text: &str) -> bool {
        let paths = self.disk.list(Path::new(DIR)).unwrap();
        paths.iter().any(|path| {
            let bytes = read_file(&*self.disk, path, u64::from(u32::MAX)).unwrap();
            bytes
                .windows(text.len())
                .any(|part| part == text.as_bytes())
        })
    }
}

/// Passes each request straight to an archive.
struct Direct(Arc<Archive>);

impl Transport for Direct {
    fn call(&self, call: Call) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let response = Arc::clone(&self.0).serve(call.body);
        response.map_err(TransportError::Unreachable).boxed()
    }

    fn appends(
        &self,
        _: Route,
        _: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Result<Bytes, TransportError>> {
        mpsc::channel(1).1
    }
}
