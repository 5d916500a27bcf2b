//! Reports what the history budgets have trimmed or would trim.

use std::time::Duration;

use bytesize::ByteSize;
use fanfare_core::budget::lowering::Unconfirmed;

use crate::remarks::{Remarks, TRIM_REMARK_TIME};

/// Keeps the remarks about this node's budgets current.
#[derive(Default)]
pub(crate) struct BudgetRemarks {
    /// The number of trimmed messages at the last update, and before the current remark appeared.
    trimmed: u64,
    trimmed_before: u64,
    until: Duration,
    has_warned: bool,
}

impl BudgetRemarks {
    /// `trimmed` is the number of messages that the shards led here have trimmed so far.
    pub(crate) fn update(
        &mut self,
        remarks: &Remarks,
        now: Duration,
        trimmed: u64,
        unconfirmed: Option<Unconfirmed>,
    ) {
        if trimmed > self.trimmed {
            (self.trimmed, self.until) = (trimmed, now + TRIM_REMARK_TIME);
        } else if now >= self.until {
            self.trimmed_before = trimmed;
        }
        let lost = trimmed - self.trimmed_before;
        let remark = (lost > 0).then(|| {
            format!(
                "its shards have trimmed messages before their retention ended ({lost}, the last \
                 within an hour), because `history.disk` is used up, or `history.budget` for \
                 ephemeral topics. Raise that on all nodes, add a node, or retain less"
            )
        });
        remarks.set("trimmed messages", remark);

        let remark = unconfirmed.map(|unconfirmed| {
            format!(
                "{}, so it is not in effect. Correct it and restart the node, or accept the loss \
                 with `fanfare cluster confirm-budget NODE`",
                describe(unconfirmed)
            )
        });
        if let Some(remark) = remark.as_ref().filter(|_| !self.has_warned) {
            tracing::warn!("{remark}");
        }
        self.has_warned = remark.is_some();
        remarks.set("unconfirmed budget", remark);
    }
}

/// Says what a budget would trim.
pub(super) fn describe(unconfirmed: Unconfirmed) -> String {
    let (setting, bytes) = (unconfirmed.budget.setting(), ByteSize(unconfirmed.bytes));
    let before = match unconfirmed.current {
        0 => String::new(),
        current => format!(" (before: {})", ByteSize(current)),
    };
    let (excess, shards) = (ByteSize(unconfirmed.excess), unconfirmed.shards);
    format!(
        "its `{setting}` of {bytes}{before} would trim about {excess} of stored messages on all \
         replicas of {shards} of its shards"
    )
}

#[test]
fn trimmed_messages_are_a_remark_until_an_hour_after_the_last_trim() {
    let (remarks, mut budget) = (Remarks::default(), BudgetRemarks::default());
    let mut at = |minute: u64, trimmed| {
        budget.update(&remarks, Duration::from_secs(minute * 60), trimmed, None);
        remarks.get(|_| true).concat()
    };
    assert_eq!(at(0, 0), "");
    assert!(at(1, 500).contains("(500,"));
    assert!(at(30, 700).contains("(700,"));
    assert!(at(89, 700).contains("Raise that on all nodes"));
    assert_eq!(at(90, 700), "");
    assert!(at(100, 703).contains("(3,"));
}
