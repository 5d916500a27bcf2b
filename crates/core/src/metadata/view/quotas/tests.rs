use super::*;
use crate::level::QUOTAS;
use crate::quota::QuotaLimit::{Max, Off};
use crate::quota::QuotaLimits;
use crate::testing::{cluster, cluster_at, done, limits, quota, refused};
use crate::view::Command;

fn put(pattern: &str, limits: QuotaLimits, merge: bool) -> Command {
    let quota = quota(pattern, limits);
    Command::PutQuota { quota, merge }
}

#[test]
fn a_quota_is_merged_replaced_and_deleted_without_touching_the_rules() {
    let mut view = cluster(1, 4);
    let (rules, pattern) = (view.rules.clone(), "t.*.>".parse().unwrap());
    let first = put("t.*.>", limits(None, Some(Max(5)), Some(Max(9))), true);
    assert_eq!(done(&mut view, &first), done(&mut view, &first));
    let no_rate = limits(None, None, Some(Off));
    done(&mut view, &put("t.*.>", no_rate, true));
    let merged = limits(None, Some(Max(5)), Some(Off));
    assert_eq!(view.quotas.get(&pattern), Some(merged));
    done(&mut view, &put("t.*.>", no_rate, false));
    assert_eq!(view.quotas.get(&pattern), Some(no_rate));

    let delete = Command::DeleteQuota { pattern };
    done(&mut view, &delete);
    assert_eq!(refused(&mut view, &delete), Refusal::NoSuchQuota);
    assert_eq!((view.quotas, view.rules), (Arc::default(), rules));
}

#[test]
fn a_quota_is_refused_if_it_nests_is_out_of_range_or_comes_too_early() {
    let (mut view, none) = (cluster(1, 4), QuotaLimits::default());
    done(&mut view, &put("t.*.>", none, false));
    for pattern in ["t.>", "*.>", "t.acme.*.>"] {
        let other = "t.*.>".parse().unwrap();
        let refusal = refused(&mut view, &put(pattern, none, false));
        assert_eq!(refusal, Refusal::NestedQuota { other });
    }
    let tiny = put("u.>", limits(Some(Max(1)), None, None), false);
    assert_eq!(refused(&mut view, &tiny), Refusal::BadQuota);
    let early = refused(&mut cluster_at(QUOTAS - 1, 1, 4), &put("u.>", none, false));
    assert!(matches!(early, Refusal::LevelBelow { needs: QUOTAS, .. }));
}
