//! Decides whether a node has the memory for a registration that needs more.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::fair::{Overuse, Pool, Usage};
use fanfare_core::push::device::Device;
use fanfare_core::receipt::Refusal;
use parking_lot::Mutex;

use crate::directory::Directory;
use crate::options::BrokerOptions;

#[derive(Default)]
pub(crate) struct PushLimits {
    pub(crate) is_memory_short: AtomicBool,
    /// The growth of the last registration that `push.bytes` refused, or 0 once one has fitted.
    refused_bytes: AtomicU64,
    overuse: Mutex<Overuse>,
}

impl PushLimits {
    /// Checks a device that replaces `old` in one shard. A renewal succeeds even at a limit.
    pub(crate) fn check(
        &self,
        directory: &Directory,
        options: &BrokerOptions,
        old: Option<&Device>,
        new: &Device,
        now: Duration,
    ) -> Result<(), Refusal> {
        let growth = |old: Option<&Device>| new.cost().saturating_sub(old.map_or(0, Device::cost));
        let own_growth = growth(old.filter(|old| old.subject == new.subject));
        if own_growth == 0 {
            return Ok(());
        }
        let (mut queued, mut own) = (0, directory.device_bytes_of(&new.subject));
        for lead in directory.leads().values() {
            let (all, of_subject) = lead.queued_device_bytes(&new.subject);
            (queued, own) = (queued + all, own + of_subject);
        }
        if own + own_growth > options.push_subject_bytes {
            self.note_overuse(new, now);
            let why = "the devices of this user need more than `push.subject_bytes`: remove a device, \
                       or follow fewer topics";
            return Err(Refusal::new(Code::LimitExceeded, why));
        }
        let growth = growth(old);
        if growth == 0 {
            return Ok(());
        }
        if directory.device_bytes() + queued + growth > options.push_bytes {
            self.refused_bytes.store(growth, Ordering::Relaxed);
            let why = "a node has no room for more devices: an operator can raise `push.bytes`";
            return Err(Refusal::new(Code::LimitExceeded, why));
        }
        self.refused_bytes.store(0, Ordering::Relaxed);
        if self.is_memory_short.load(Ordering::Relaxed) {
            let why = "a node is too low on memory for more devices: try again later";
            return Err(Refusal::new(Code::Overloaded, why).retry_after(2_000));
        }
        Ok(())
    }

    /// Records a registration whose subject already has all the devices that it may.
    pub(crate) fn note_overuse(&self, device: &Device, now: Duration) {
        if let Some(topic) = device.topics.first() {
            self.overuse.lock().note(now, topic);
        }
    }

    pub(crate) fn usage(&self, now: Duration) -> Usage {
        self.overuse.lock().usage(Pool::UserDevices, now)
    }

    /// Returns true if the last refused registration would still not fit, or none at all.
    pub(crate) fn is_full(&self, used: u64, limit: u64) -> bool {
        used + self.refused_bytes.load(Ordering::Relaxed) > limit
    }
}
