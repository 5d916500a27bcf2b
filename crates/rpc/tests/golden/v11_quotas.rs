//! Version 11: feature level 11 adds quotas.

use fanfare_core::quota::QuotaLimit::{Max, Off};
use fanfare_core::testing::{limits, quota};
use fanfare_core::view::Command;

use crate::log::{assert_view_matches_golden, bootstrap};

#[test]
fn the_view_keeps_quotas() {
    let put = |quota, merge| Command::PutQuota { quota, merge };
    let big = quota("t.big.>", limits(None, None, Some(Off)));
    let all = quota("t.*.>", limits(Some(Max(1 << 30)), None, Some(Max(200))));
    let more = quota("t.*.>", limits(None, Some(Max(10_000)), None));
    let pattern = big.pattern.clone();
    let commands = vec![
        ("bootstrap", Command::Bootstrap(bootstrap(11, 1, 1))),
        ("put_exception", put(big, false)),
        ("put", put(all, false)),
        ("merge", put(more, true)),
        ("delete", Command::DeleteQuota { pattern }),
    ];
    assert_view_matches_golden("v11/quotas", commands);
}
