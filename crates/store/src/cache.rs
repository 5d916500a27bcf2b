//! The verified blocks and the open files that all tables of a node share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use fanfare_host::File;
use foldhash::fast::FixedState;
use parking_lot::Mutex;
use quick_cache::unsync::{self, DefaultLifecycle};
use quick_cache::{UnitWeighter, Weighter};

/// How a read gets its blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Only from the cache. The read never blocks.
    Cached,
    /// From the cache, or else from the disk. The blocks that are read enter the cache.
    Disk,
    /// Only from the disk, so that a merge evicts nothing and a check sees what is on the disk.
    Uncached,
}

/// Identifies an open table within its cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TableKey(u64);

/// A table and the offset of a block in it.
pub(crate) type BlockKey = (TableKey, u64);

const MAX_OPEN_FILES: u64 = 1_024;
/// The memory that a cached block needs in addition to its bytes.
const BLOCK_OVERHEAD: u64 = 128;

#[derive(Clone)]
struct BySize;

impl Weighter<BlockKey, Bytes> for BySize {
    fn weight(&self, _: &BlockKey, block: &Bytes) -> u64 {
        block.len() as u64 + BLOCK_OVERHEAD
    }
}

/// A cache of blocks and open files. Its hasher is fixed, so that a simulation can be repeated.
pub struct Cache {
    blocks: Mutex<unsync::Cache<BlockKey, Bytes, BySize, FixedState>>,
    files: Mutex<unsync::Cache<TableKey, Arc<dyn File>, UnitWeighter, FixedState>>,
    tables: AtomicU64,
}

impl Cache {
    /// Creates a cache whose blocks take at most `bytes` of memory.
    pub fn new(bytes: u64) -> Self {
        let hasher = FixedState::default;
        Self {
            blocks: Mutex::new(unsync::Cache::with(
                bytes,
                BySize,
                hasher(),
                DefaultLifecycle::default(),
            )),
            files: Mutex::new(unsync::Cache::with(
                MAX_OPEN_FILES,
                UnitWeighter,
                hasher(),
                DefaultLifecycle::default(),
            )),
            tables: AtomicU64::new(0),
        }
    }

    /// Returns the memory that the blocks take.
    pub fn bytes(&self) -> u64 {
        self.blocks.lock().weight()
    }

    /// Returns the memory that the blocks may take.
    pub fn capacity(&self) -> u64 {
        self.blocks.lock().capacity()
    }

    pub(crate) fn register(&self) -> TableKey {
        TableKey(self.tables.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn block(&self, key: BlockKey) -> Option<Bytes> {
        self.blocks.lock().get(&key).cloned()
    }

    pub(crate) fn insert_block(&self, key: BlockKey, block: Bytes) {
        self.blocks.lock().insert(key, block);
    }

    pub(crate) fn file(&self, table: TableKey) -> Option<Arc<dyn File>> {
        self.files.lock().get(&table).cloned()
    }

    pub(crate) fn insert_file(&self, table: TableKey, file: Arc<dyn File>) {
        self.files.lock().insert(table, file);
    }

    /// Closes a table's file. Otherwise deleting it would not free its space.
    pub(crate) fn close(&self, table: TableKey) {
        self.files.lock().remove(&table);
    }
}
