//! Tells the node's outbound actor what has happened in a shard that the node leads.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use fanfare_core::name::TopicName;
use fanfare_core::shard::{Effects, Reader, Shard};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// What the actor has not seen yet.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) backlogged: BTreeSet<(Reader, TopicName)>,
    /// A handover that waits for the cursors to be committed.
    pub(crate) drain: Option<oneshot::Sender<()>>,
}

/// The changes of one replica.
#[derive(Default)]
pub(crate) struct Backlogs {
    changes: Mutex<Option<Changes>>,
    actor: OnceLock<Arc<Notify>>,
}

impl Backlogs {
    pub(crate) fn connect(&self, actor: &Arc<Notify>) {
        self.actor.get_or_init(|| Arc::clone(actor));
    }

    /// Takes note of an entry that the leader has applied. Most entries wake nobody.
    pub(crate) fn note(&self, shard: &Shard, effects: Effects) {
        let mut backlogs = shard
            .hooks()
            .rows
            .keys()
            .map(|hook| shard.hook_backlog(*hook));
        if !effects.backlogged.is_empty()
            || (effects.rules_changed && shard.device_count() > 0)
            || backlogs.any(|backlog| backlog.lost != backlog.reported)
        {
            self.change(|changes| changes.backlogged.extend(effects.backlogged));
        }
    }

    /// Asks the actor to commit its progress, unless the shard has neither hooks nor devices.
    pub(crate) fn drain(&self, shard: &Shard) -> Option<oneshot::Receiver<()>> {
        (!shard.hooks().rows.is_empty() || shard.device_count() > 0).then(|| {
            let (done, drained) = oneshot::channel();
            self.change(|changes| changes.drain = Some(done));
            drained
        })
    }

    fn change(&self, edit: impl FnOnce(&mut Changes)) {
        edit(self.changes.lock().get_or_insert_default());
        if let Some(actor) = self.actor.get() {
            actor.notify_one();
        }
    }

    pub(crate) fn take(&self) -> Option<Changes> {
        self.changes.lock().take()
    }
}
