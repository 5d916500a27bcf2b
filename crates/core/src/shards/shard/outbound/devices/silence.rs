//! Keeps restored devices from being notified, because their users may have logged out since the
//! copy was made. A device's silence ends when it registers again, or when an operator releases all.

use crate::push::device::DeviceId;
use crate::shard::Shard;
use crate::shards::shard::outbound::registry::Silence;

impl Shard {
    /// Silences all devices. `snapshot_ms` is when the copy was begun, if that is known. Unless an entry
    /// calls this, it is only for the first replica of a new group. The cluster must have feature level 12.
    pub fn silence_devices(&mut self, snapshot_ms: Option<u64>) {
        if self.device_count() == 0 {
            return;
        }
        let (mut through_ms, mut registered_ms) = (0, 0);
        for device in self.outbound.devices.freeze() {
            through_ms = through_ms.max(device.renewed_ms());
            registered_ms = registered_ms.max(device.registered_ms());
        }
        // Devices that are still silent may lack the logouts since an earlier copy. And no copy is older than
        // its newest registration.
        let copied_ms = self
            .devices_copied_ms()
            .or(snapshot_ms)
            .unwrap_or(registered_ms);
        self.outbound.devices.set_silence(Some(Silence {
            through_ms,
            copied_ms,
        }));
    }

    /// Returns why a device gets no notifications, if it is silent.
    pub fn silence_of(&self, id: DeviceId) -> Option<&'static str> {
        let why = "the device was restored, and is silent until it registers again: see `fanfare push status`";
        self.outbound.devices.is_silent(id).then_some(why)
    }

    /// Returns the number of silent devices.
    pub fn silent_devices(&self) -> u64 {
        self.outbound.devices.silent_count()
    }

    /// If any device is silent, returns the wall-clock time from which its logout may be lost.
    pub fn devices_copied_ms(&self) -> Option<u64> {
        let silence = self.outbound.devices.silence()?;
        (self.silent_devices() > 0).then_some(silence.copied_ms)
    }
}
