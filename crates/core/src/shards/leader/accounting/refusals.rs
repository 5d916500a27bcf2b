//! The errors that quotas cause. Each error sets `field`, which distinguishes it from other errors with
//! the same code.

use std::time::Duration;

use crate::code::Code;
use crate::millis;
use crate::quota::{QuotaLimit, Resource};
use crate::receipt::Refusal;

const BYTES: &str = "quota.bytes";
const TOPICS: &str = "quota.topics";
const RATE: &str = "quota.rate";
const UNDECIDED: &str = "quota";

/// Returns the final refusal for a tenant that was measured at or above its limit of bytes or topics.
pub(super) fn full(tenant: &str, resource: Resource, max: u64) -> Refusal {
    let max = resource.show(QuotaLimit::Max(max));
    let (field, unit, remedy) = if resource == Resource::Bytes {
        (
            BYTES,
            "",
            "delete messages or topics, lower their retention,",
        )
    } else {
        (TOPICS, " topics", "delete some,")
    };
    let detail = format!(
        "the tenant `{tenant}` has reached its quota of {max}{unit}: {remedy} or raise the quota \
         (`fanfare quota set`)"
    );
    Refusal::for_publish(Code::LimitExceeded, detail).field(field)
}

/// Returns a refusal that asks the client to retry. The tenant was full, but a new measurement or a
/// pending draft may change the decision.
pub(super) fn undecided(tenant: &str) -> Refusal {
    let detail =
        format!("the tenant `{tenant}` was at its quota, which is being checked: try again");
    Refusal::for_publish(Code::Overloaded, detail)
        .field(UNDECIDED)
        .retry_after(100)
}

/// Returns the refusal for a tenant that exceeds its message rate on this node. `wait` is the time
/// until the rate allows the message.
pub fn too_fast(tenant: &str, max: u64, wait: Duration) -> Refusal {
    let detail = format!(
        "the tenant `{tenant}` exceeds its quota of {max} messages per second, in which every 4 KiB \
         of payload count as one"
    );
    Refusal::for_publish(Code::RateLimited, detail)
        .field(RATE)
        .retry_after(millis(wait) + 1)
}

/// Returns `refusal.field`, such as `quota.bytes`, if a quota has caused the refusal.
pub fn quota_field(refusal: &Refusal) -> Option<&'static str> {
    let field = refusal.field.as_deref()?;
    // `InvalidArgument` never comes from a quota. A request with an unknown JSON member is refused with
    // the member's name in `field`, and the name could happen to be `quota`.
    let is_invalid = refusal.code == Code::InvalidArgument;
    let mut known = [BYTES, TOPICS, RATE, UNDECIDED].into_iter();
    known.find(|known| *known == field && !is_invalid)
}

/// Returns the resource whose quota has caused a refusal. Returns `None` if the refusal is undecided,
/// or does not come from a quota.
pub fn limit_of(refusal: &Refusal) -> Option<Resource> {
    Resource::named(quota_field(refusal)?.strip_prefix("quota.")?)
}

/// Returns true if the refusal is undecided: the tenant's quota is being checked again, and the client
/// should retry.
pub fn is_undecided(refusal: &Refusal) -> bool {
    quota_field(refusal) == Some(UNDECIDED)
}
