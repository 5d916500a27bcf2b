//! A `QuotaAdmin` that responds with what it was asked, and tests of how limits are sent.

use fanfare_core::quota::QuotaLimit::{Max, Off};
use fanfare_core::quota::{Quota, TenantPattern};
use fanfare_core::testing::{limits, quota};

use super::*;
use crate::quotas::{QuotaAdmin, QuotaChange, UsagePage, UsageQuery};

pub(super) struct Mirror;

impl QuotaAdmin for Mirror {
    fn put_quota(&self, _caller: Caller, change: QuotaChange) -> Reply<Quota> {
        let (pattern, limits) = (change.pattern, change.limits);
        async move { Ok(Quota { pattern, limits }) }.boxed()
    }

    fn quotas(&self, _caller: Caller) -> Reply<Vec<Quota>> {
        async { Ok(Vec::new()) }.boxed()
    }

    fn delete_quota(&self, _caller: Caller, _pattern: TenantPattern) -> Reply<bool> {
        async { Ok(false) }.boxed()
    }

    fn usage(&self, _caller: Caller, _query: UsageQuery) -> Reply<UsagePage> {
        async { Ok(UsagePage::default()) }.boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn an_absent_limit_differs_from_zero_and_from_off() {
    let public = public().await;
    let sent = quota("t.*.>", limits(None, Some(Max(0)), Some(Off)));
    let change = QuotaChange::new(sent.pattern.clone(), sent.limits);
    assert_eq!(public.client().put_quota(change).await, Ok(sent));
}

#[test]
fn a_malformed_quota_is_refused_with_its_field() {
    let field = |pattern: &str, rate| {
        let request = pb::PutQuotaRequest {
            pattern: pattern.to_owned(),
            limits: Some(pb::QuotaLimits {
                rate,
                ..pb::QuotaLimits::default()
            }),
            merge: false,
        };
        QuotaChange::try_from(request).unwrap_err().field
    };
    assert_eq!(field("t.*", None), "pattern");
    let both = pb::QuotaLimit { max: 5, off: true };
    assert_eq!(field("t.*.>", Some(both)), "limits.rate");
}
