use fanfare_core::hook::{HookFilter, HookId};
use fanfare_core::outbound::call::ProviderFailure;
use fanfare_core::position::Position;
use fanfare_core::push::device::Provider;
use fanfare_core::secret::Secret;

use super::*;

/// Returns the remarks on the hook `h`, which has a lag of 7.
fn hook_remarks(change: impl FnOnce(&mut Hook, &mut HookStatus)) -> String {
    let (id, filter) = (HookId(1), HookFilter::default());
    let mut hook = Hook::new("h".to_owned(), String::new(), filter, Secret::default());
    let mut row = HookStatus {
        id,
        lag: 7,
        missed: 0,
        oldest_ms: MINUTE_MS,
        failing_ms: None,
        last_error: None,
        blocked: Vec::new(),
        blocked_topics: 0,
        loss: None,
    };
    change(&mut hook, &mut row);
    let (mut hooks, mut status) = (Hooks::default(), OutboundStatus::default());
    hooks.rows.insert(id, hook);
    status.hooks.push(row);
    let remarks = Remarks::default();
    OutboundGauges::default().update(&hooks, &status, &remarks);
    remarks.get(|_| true).concat()
}

#[test]
fn a_hook_with_an_old_backlog_has_a_remark_even_without_an_error() {
    assert_eq!(hook_remarks(|_, status| status.oldest_ms -= 1), "");
    assert!(hook_remarks(|_, _| ()).contains("is behind: a message has waited for 1 min"));
    assert!(hook_remarks(|hook, _| hook.paused = true).contains("`fanfare hook resume h`"));
}

#[test]
fn the_remarks_name_the_message_that_blocks_a_hook_and_the_topic_of_a_loss() {
    let remarks = hook_remarks(|_, status| {
        (status.failing_ms, status.last_error) = (Some(MINUTE_MS), Some("400".to_owned()));
        status.blocked.push(BlockedTopic {
            topic: "orders.7".parse().unwrap(),
            position: Position::new(9, 42),
            failing_ms: MINUTE_MS,
            error: "400".to_owned(),
        });
        let topic = "rows".parse().ok();
        status.loss = Some(HookLoss { missed: 5, topic });
    });
    for part in [
        "blocked at orders.7 9-42. Last error: 400",
        "missed 5 messages",
        "in rows",
    ] {
        assert!(remarks.contains(part), "{remarks}");
    }
}

#[test]
fn a_provider_has_a_remark_only_while_it_has_failed_for_a_minute() {
    let remarks = Remarks::default();
    let after = |failing_ms| {
        let mut status = OutboundStatus::default();
        status.providers.push(ProviderFailure {
            provider: Provider::Fcm,
            failing_ms,
            last_error: "503".to_owned(),
        });
        OutboundGauges::default().update(Hooks::NONE, &status, &remarks);
        remarks.get(|_| true).concat()
    };
    assert_eq!(
        after(60_000),
        "the push provider fcm has been failing for 1 min. Last error: 503"
    );
    assert_eq!(after(59_999), "");
}
