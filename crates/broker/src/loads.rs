//! The shards whose files a restore sends to this node. `history::loading` writes them, and
//! `core::load` decides which chunks count and when a load ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::id::ReplicaId;
use fanfare_core::load::Load;
use fanfare_host::File;
use parking_lot::Mutex;

use crate::archive::Damage;

/// What the directory of a shard's first replica has.
#[derive(Default)]
pub(crate) enum Slot {
    /// It may have a whole replica, or the rest of an unfinished load.
    #[default]
    Unknown,
    Empty,
    Receiving(Receiving),
    /// It is empty. The reason is kept, because the response with it may be lost.
    Failed {
        number: u64,
        why: String,
    },
    Loaded,
}

pub(crate) struct Receiving {
    pub(crate) load: Load,
    pub(crate) accepts_damage: bool,
    pub(crate) snapshot_ms: Option<u64>,
    /// The file of the last chunk. All earlier ones are synced.
    pub(crate) file: Option<Arc<dyn File>>,
}

#[derive(Default)]
pub(crate) struct NodeLoads {
    /// A slot's lock is held until a step has ended, even if its caller has gone.
    slots: Mutex<BTreeMap<ReplicaId, Arc<tokio::sync::Mutex<Slot>>>>,
    /// The damage that loads have accepted, until their replicas start and report it.
    pub(crate) damage: Mutex<BTreeMap<ReplicaId, Vec<Damage>>>,
}

impl NodeLoads {
    pub(crate) fn slot(&self, replica: ReplicaId) -> Arc<tokio::sync::Mutex<Slot>> {
        Arc::clone(self.slots.lock().entry(replica).or_default())
    }
}
