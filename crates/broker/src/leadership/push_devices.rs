//! Writes the changes to a shard's devices in batches, in the order in which they were admitted.
//! A registration that was admitted before a revocation therefore cannot outlive it.

use std::collections::VecDeque;
use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::push::device::{DeviceChange, DeviceId};
use fanfare_core::receipt::Refusal;
use fanfare_core::shard::Command;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Leadership;

/// The maximum number of changes that wait in one shard.
const MAX_QUEUED: usize = 4_096;
/// A subject with fewer waiting registrations than this is not the one that fills the queue.
const FEW_QUEUED: usize = 32;
/// An entry ends with the change that exceeds this size.
const ENTRY_BYTES: u64 = 192 << 10;

/// The changes that are not applied yet. A task writes them for as long as there are any.
#[derive(Default)]
pub(super) struct DeviceWrites(Mutex<VecDeque<Write>>);

struct Write {
    change: DeviceChange,
    /// `None` for a change that may affect any device.
    device: Option<DeviceId>,
    bytes: u64,
    done: oneshot::Sender<()>,
}

impl Leadership {
    /// Returns the size of the registrations that are not applied yet, and of those of one subject.
    pub(crate) fn queued_device_bytes(&self, subject: &str) -> (u64, u64) {
        let (mut all, mut own) = (0, 0);
        for write in &*self.device_writes.0.lock() {
            if let DeviceChange::Set(device) = &write.change {
                all += write.bytes;
                own += write.bytes * u64::from(*device.subject == *subject);
            }
        }
        (all, own)
    }

    /// Queues a change, and returns a receiver for its commit, or `None` if it changes nothing.
    /// `admit` is told whether the change needs an entry.
    pub(crate) fn write_devices(
        self: &Arc<Self>,
        change: DeviceChange,
        admit: impl FnOnce(bool) -> Result<(), Refusal>,
    ) -> Result<Option<oneshot::Receiver<()>>, Refusal> {
        let (device, bytes) = match &change {
            DeviceChange::Set(device) => (Some(device.address.id()), device.cost()),
            DeviceChange::Remove(id) | DeviceChange::Gone(id) => (Some(*id), 32),
            DeviceChange::Revoke { patterns, .. } => (None, 256 * (1 + patterns.len() as u64)),
            // It changes a whole page of devices, so it ends its entry.
            DeviceChange::Prune { .. } => (None, ENTRY_BYTES),
            DeviceChange::Silence { .. } | DeviceChange::Release => (None, 32),
        };
        let running_ms = self.running_ms();
        let mut queue = self.device_writes.0.lock();
        let may_conflict = |other: &Write| device.zip(other.device).is_none_or(|(a, b)| a == b);
        if !queue.iter().any(may_conflict)
            && !self.replica.read().changes_devices(&change, running_ms)
        {
            return admit(false).map(|()| None);
        }
        if !has_room(&queue, &change) {
            let why = "too many changes to devices are waiting: try again";
            return Err(Refusal::new(Code::Overloaded, why).retry_after(1_000));
        }
        admit(true)?;
        if queue.is_empty() {
            self.deps.tasks().spawn(Arc::clone(self).write_queued());
        }
        let (done, committed) = oneshot::channel();
        queue.push_back(Write {
            change,
            device,
            bytes,
            done,
        });
        Ok(Some(committed))
    }

    async fn write_queued(self: Arc<Self>) {
        loop {
            let changes = self.device_writes.next_batch();
            let count = changes.len();
            let is_committed = self.commit(Command::SetDevices(changes)).await;
            let mut queue = self.device_writes.0.lock();
            for write in queue.drain(..count).filter(|_| is_committed) {
                // The caller may have given up.
                write.done.send(()).ok();
            }
            if queue.is_empty() {
                return;
            }
        }
    }
}

/// A flood of registrations must keep out neither those of other subjects, nor a revocation or a logout.
fn has_room(queue: &VecDeque<Write>, change: &DeviceChange) -> bool {
    let DeviceChange::Set(new) = change else {
        return queue.len() < MAX_QUEUED;
    };
    let is_own = |write: &&Write| {
        let change = &write.change;
        matches!(change, DeviceChange::Set(other) if other.subject == new.subject)
    };
    queue.len() < MAX_QUEUED / 2
        || (queue.len() < MAX_QUEUED / 4 * 3 && queue.iter().filter(is_own).count() < FEW_QUEUED)
}

impl DeviceWrites {
    fn next_batch(&self) -> Vec<DeviceChange> {
        let (queue, mut bytes) = (self.0.lock(), 0);
        let batch = queue.iter().take_while(|write| {
            let fits = bytes < ENTRY_BYTES;
            bytes += write.bytes;
            fits
        });
        batch.map(|write| write.change.clone()).collect()
    }
}
