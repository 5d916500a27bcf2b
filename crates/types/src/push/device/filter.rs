//! Selects the registrations that an operator lists or removes.

use std::fmt;
use std::sync::Arc;

use super::{Device, DeviceId};
use crate::name::{TopicName, TopicPattern};

/// Conditions that must all hold. The default selects every topic of every device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceFilter {
    pub subject: Option<Arc<str>>,
    pub device: Option<DeviceId>,
    /// Without patterns, all topics are selected.
    pub topics: Vec<TopicPattern>,
    /// A bound for [`Device::registered_ms`], so a device without a time is always selected.
    pub before_ms: Option<u64>,
}

impl DeviceFilter {
    /// Takes the selected topics out of a device, and returns them.
    pub fn take_topics(&self, id: DeviceId, device: &mut Device) -> Vec<TopicName> {
        let is_selected = self.device.is_none_or(|wanted| wanted == id)
            && self.subject.iter().all(|wanted| *wanted == device.subject)
            && self.before_ms.is_none_or(|end| device.registered_ms < end);
        let matches = |topic: &mut TopicName| {
            is_selected
                && (self.topics.is_empty() || self.topics.iter().any(|one| one.matches(topic)))
        };
        device.topics.extract_if(.., matches).collect()
    }
}

impl fmt::Display for DeviceFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = self.subject.iter().map(|name| format!("subject '{name}'"));
        let parts: Vec<_> = subject
            .chain(self.device.map(|id| format!("device {id}")))
            .chain(self.topics.iter().map(|one| format!("topic {one}")))
            .chain(self.before_ms.map(|ms| format!("before_ms {ms}")))
            .collect();
        f.write_str(&parts.join(", "))
    }
}
