//! Version 13: a repair leaves each hook a gap.

use fanfare_core::hook::{HookId, HookTable};
use fanfare_core::shard::{Advance, Command, Losses};
use fanfare_core::testing::hook;

use crate::log::{assert_log_matches_golden, begin};

#[test]
fn the_same_log_leaves_a_hook_the_same_gap() {
    let id = HookId(1);
    let rows = [(id, hook("orders", &["orders.>"], &[]).filter)].into();
    let losses = Losses {
        repaired: 500 << 20,
        ..Losses::default()
    };
    let report = Command::Advance(vec![Advance::Reported { hook: id, losses }]);
    let log = vec![
        ("begin", 0, begin(13)),
        (
            "hooks",
            0,
            Command::SetHooks(HookTable { version: 1, rows }),
        ),
        ("repair", 1_000, Command::Repair { seconds: 500 }),
        ("report", 2_000, report),
        ("repair_again", 3_000, Command::Repair { seconds: 600 }),
    ];
    let backlog = assert_log_matches_golden("v13/hooks", log).hook_backlog(id);
    assert_eq!(
        (backlog.reported, backlog.lost.repaired),
        (losses, 600 << 20)
    );
}
