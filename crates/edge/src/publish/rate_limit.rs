//! Counts messages and events towards the quota `rate` of their topics' tenants.

use std::time::Duration;

use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;

use super::{Publisher, Shared};

impl Publisher {
    /// Counts an event that an adapter delivers without publishing it, or refuses it for the rate of
    /// its topic's tenant.
    pub fn admit_event(&self, topic: &TopicName, bytes: usize) -> Result<(), Refusal> {
        let (shared, deps) = (&self.shared, &self.shared.deps);
        let counted = shared.check_rate(deps.clock.now(), topic, bytes, || Ok(()));
        counted.inspect_err(|refusal| deps.metrics.quota_refusals.note(refusal))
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
