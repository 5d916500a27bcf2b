//! Counts messages, events and deletions towards the quota `rate` of their topics' tenants.

use std::time::Duration;

use fanfare_core::code::Outcome;
use fanfare_core::grant::Rights;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;

use super::{Publisher, Shared};

/// About the payload of an announcement. The largest deletion then counts less than a message of 64 KiB.
const ANNOUNCEMENT_BYTES: usize = 32;

impl Publisher {
    /// Counts an event that an adapter delivers without publishing it, or refuses it for the rate of
    /// its topic's tenant.
    pub fn admit_event(&self, topic: &TopicName, bytes: usize) -> Result<(), Refusal> {
        let (shared, deps) = (&self.shared, &self.shared.deps);
        let counted = shared.check_rate(deps.clock.now(), topic, bytes, || Ok(()));
        counted.inspect_err(|refusal| deps.metrics.quota_refusals.note(refusal))
    }

    /// Counts a request that deletes or trims messages, like one message with all its announcements.
    ///
    /// An erasure must not take hours, nor wait for the flood that it cleans up. So an administrator's
    /// request counts only if it asks for announcements.
    pub(crate) fn admit_deletion(
        &self,
        topic: &TopicName,
        rights: &Rights,
        announcements: usize,
    ) -> Result<(), Refusal> {
        if rights.grants.admin && announcements == 0 {
            return Ok(());
        }
        let counted = self.admit_event(topic, announcements * ANNOUNCEMENT_BYTES);
        counted.map_err(|refusal| Refusal {
            outcome: Outcome::None,
            ..refusal.topic(topic.clone())
        })
    }
}

impl Shared {
    /// Applies [`TenantRates::admit`](crate::limits::TenantRates::admit) to a topic's tenant.
    pub(super) fn check_rate(
        &self,
        now: Duration,
        topic: &TopicName,
        bytes: usize,
        next_limit: impl FnOnce() -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let tenant = self.deps.view.borrow().quotas.tenant_of(topic);
        self.tenants.admit(now, tenant, bytes, next_limit)
    }
}
