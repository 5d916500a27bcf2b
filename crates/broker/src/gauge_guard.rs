//! A part of one of the node's gauges, which its owner takes back however it ends.

use fanfare_host::Gauge;

/// Keeps a gauge raised until it is dropped.
pub(crate) struct GaugeGuard<'a> {
    gauge: &'a Gauge,
    part: u64,
}

impl<'a> GaugeGuard<'a> {
    pub(crate) fn new(gauge: &'a Gauge, part: u64) -> Self {
        gauge.add(part);
        Self { gauge, part }
    }

    pub(crate) fn set(&mut self, part: u64) {
        let old = std::mem::replace(&mut self.part, part);
        self.gauge.add(part.saturating_sub(old));
        self.gauge.sub(old.saturating_sub(part));
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.gauge.sub(self.part);
    }
}
