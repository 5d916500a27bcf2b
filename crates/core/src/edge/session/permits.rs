//! Permits: a permit allows a session one topic whatever its grants are, and has its own lifetime.

use super::{Session, not_subscribed};
use crate::name::TopicName;
use crate::receipt::Refusal;
use crate::validity::Validity;

impl Session {
    /// Like [`on_subscribe`](Self::on_subscribe), with a permit that the caller has verified.
    pub fn on_subscribe_with(
        &mut self,
        topic: &TopicName,
        permit: Validity,
    ) -> Result<(), Refusal> {
        self.add_topic(topic)?;
        self.set_permit(topic, permit)
    }

    /// Sets or replaces the permit of a subscribed topic.
    pub fn set_permit(&mut self, topic: &TopicName, permit: Validity) -> Result<(), Refusal> {
        if !self.is_subscribed(topic) {
            return Err(not_subscribed(topic));
        }
        self.permits.retain(|(own, _)| own != topic);
        self.permits.reserve_exact(1);
        self.permits.push((topic.clone(), permit));
        Ok(())
    }

    /// Returns the subscribed topics that have a permit.
    pub fn permits(&self) -> &[(TopicName, Validity)] {
        &self.permits
    }

    /// Returns when the rights or the first permit expire, in Unix milliseconds.
    pub fn next_expiry_ms(&self) -> Option<u64> {
        let permits = self
            .permits
            .iter()
            .filter_map(|(_, permit)| permit.expires_ms);
        permits.chain(self.rights.expires_ms).min()
    }
}
