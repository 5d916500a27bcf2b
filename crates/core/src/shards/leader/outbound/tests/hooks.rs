//! Webhooks: order, retries, limits and gaps.

use super::*;
use crate::shard::tests::SHARDS;
use crate::testing::retain;

/// Describes a request, such as `a gap(2) 3 4`.
fn items(request: &HookRequest) -> String {
    match &request.body {
        HookBody::Lost { reason, missed, .. } => format!("{reason:?}({missed})"),
        HookBody::Repaired { shard, .. } => format!("DataLoss({})", shard.0),
        HookBody::Items {
            topic,
            gap,
            messages,
        } => {
            let mut words = vec![topic.to_string()];
            words.extend(gap.map(|gap| format!("gap({})", gap.missed.unwrap_or(0))));
            words.extend(messages.iter().map(|one| one.position.offset.0.to_string()));
            words.join(" ")
        }
    }
}

impl Node {
    fn accept_posts(&mut self, ms: u64) -> Vec<String> {
        self.run_hook(ms, |_| Some(OK))
            .iter()
            .map(|(_, request)| items(request))
            .collect()
    }

    fn publish_to_many(&mut self, count: usize) {
        (0..count).for_each(|n| self.place(SHARD, draft(&format!("t{n}"), "hi")));
    }
}

#[test]
fn a_failed_message_is_retried_with_backoff_and_holds_back_the_next() {
    let mut node = Node::with_hook();
    node.publish("a", "1");
    node.publish("a", "2");
    let attempts = node.run_hook(200_000, |_| Some(failure()));
    let seconds: Vec<_> = attempts.iter().map(|(ms, _)| ms / 1_000).collect();
    assert_eq!(seconds, [0, 1, 3, 7, 15, 31, 63, 123, 183]);
    let status = node.status().hooks.remove(0);
    assert_eq!(
        (status.lag, status.oldest_ms, status.failing_ms),
        (2, 200_000, Some(200_000))
    );
    node.fail_over();
    let sent = node.run_hook(100, |_| Some(OK));
    assert_eq!(sent[0].1.webhook_id(), attempts[0].1.webhook_id());
    assert_ne!(sent[1].1.webhook_id(), attempts[0].1.webhook_id());
    node.assert_idle();
}

#[test]
fn backoff_has_jitter_and_honours_retry_after_up_to_an_hour() {
    let wait =
        |after, random| gate::backoff(2, Some(Duration::from_secs(after)), random).as_millis();
    assert_eq!(
        [wait(0, 0), wait(1, 400), wait(9, 0), wait(9_999, 0)],
        [1_600, 2_400, 9_000, 3_600_000]
    );
}

#[test]
fn shards_share_the_limit_and_take_turns() {
    let mut node = Node::with_hook();
    node.edit_hook(|hook| hook.parallel = 1);
    for (shard, name) in [(0, "a"), (0, "a"), (0, "a"), (1, "b"), (1, "b")] {
        node.place(ShardId(shard), draft(name, "hi"));
    }
    node.settle();
    assert_eq!(node.posts.len(), 1);
    let entries = node.cluster.worlds[0].log.len();
    assert_eq!(node.accept_posts(99), ["a 1", "b 1", "a 2", "b 2", "a 3"]);
    assert_eq!(
        node.cluster.worlds[0].log.len(),
        entries + 1,
        "one commit in 100 ms"
    );
}

#[test]
fn a_dead_hook_gets_one_request_a_second_and_everything_afterwards() {
    let mut node = Node::with_hook();
    node.publish_to_many(1_000);
    assert_eq!(node.run_hook(600_000, |_| Some(failure())).len(), 16 + 600);
    assert_eq!(node.accept_posts(1_100).len(), 1_000);
    node.assert_idle();
}

#[test]
fn failing_topics_delay_another_only_by_the_throttle() {
    let mut node = Node::with_hook();
    node.publish_to_many(40);
    node.run_hook(100_000, |_| Some(failure()));
    // Their retries now hang.
    node.run_hook(60_000, |_| None);
    node.publish("healthy", "hi");
    let sent = node.run_hook(1_000, |request| {
        (items(request) == "healthy 1").then_some(OK)
    });
    assert_eq!(sent.len(), 1);
}

#[test]
fn a_new_topic_goes_ahead_of_untried_ones_although_another_arrives_after_it() {
    let mut node = Node::with_hook();
    node.publish_to_many(500);
    node.run_hook(5_000, |_| Some(failure()));
    for name in ["healthy", "broken"] {
        node.publish(name, "hi");
    }
    node.run_hook(4_000, |request| match items(request) == "healthy 1" {
        true => Some(OK),
        false => Some(failure()),
    });
    assert_eq!(node.shard().hook_cursor(HOOK, &topic("healthy")), None);
}

#[test]
fn a_410_stops_the_node_at_once_and_its_message_is_sent_after_a_resume() {
    let mut node = Node::with_hook();
    node.edit_hook(|hook| hook.revision = 7);
    node.publish("a", "hi");
    node.run_hook(0, |_| Some(SendResult::Gone("410".to_owned())));
    node.publish("b", "hi");
    assert!(node.accept_posts(3_000).is_empty());
    assert!(matches!(
        node.others[..],
        [Effect::Pause(HOOK, 7), Effect::Pause(HOOK, 7)]
    ));
    node.edit_hook(|hook| hook.paused = true);
    assert_eq!(node.settle(), None);
    node.edit_hook(|hook| hook.paused = false);
    assert_eq!(node.accept_posts(0).len(), 2);
}

#[test]
fn a_410_from_a_replaced_url_pauses_nothing() {
    let mut node = Node::with_hook();
    node.publish("a", "hi");
    node.settle();
    node.edit_hook(|hook| hook.url.push('2'));
    node.run_hook(0, |request| {
        Some(match request.hook.url.ends_with('2') {
            true => OK,
            false => SendResult::Gone("410".to_owned()),
        })
    });
    node.assert_idle();
}

#[test]
fn trimmed_messages_and_deleted_topics_become_gaps() {
    let mut node = Node::with_hook();
    node.edit_hook(|hook| hook.batch = 2);
    node.cluster.worlds[0].rules("a", retain(3));
    for name in ["a", "a", "a", "a", "a", "b"] {
        node.publish(name, "hi");
    }
    node.delete("b");
    assert_eq!(
        node.accept_posts(100),
        ["EpochChanged(1)", "a gap(2) 3", "a 4 5"]
    );
    assert_eq!(node.status().hooks[0].missed, 3);
    node.assert_idle();
}

#[test]
fn a_paused_hook_does_not_accumulate_the_lanes_of_deleted_topics() {
    let mut node = Node::with_hook();
    node.publish("t0", "hi");
    node.run_hook(0, |_| Some(failure()));
    node.edit_hook(|hook| hook.paused = true);
    node.publish("kept", "hi");
    node.place(ShardId(1), draft("elsewhere", "hi"));
    for name in (0..600).map(|n| format!("t{n}")) {
        node.publish(&name, "hi");
        node.delete(&name);
    }
    assert!(node.scheduler.hooks.lane_count(HOOK, SHARD) < 100);
    assert_eq!(node.status().hooks[0].failing_ms, None);
    node.publish("t0", "again");
    node.edit_hook(|hook| hook.paused = false);
    let mut sent = node.accept_posts(200);
    sent.sort();
    assert_eq!(sent, ["EpochChanged(601)", "elsewhere 1", "kept 1", "t0 1"]);
    node.assert_idle();
}

#[test]
fn the_size_of_a_batch_counts_its_encoding() {
    let mut node = Node::with_hook();
    node.edit_hook(|hook| hook.batch = 1_000);
    for _ in 0..3 {
        node.publish("a", &"\0".repeat(60_000));
    }
    assert_eq!(node.accept_posts(0), ["a 1 2", "a 3"]);
}

#[test]
fn a_handover_waits_briefly_for_responses_and_commits_them() {
    let mut node = Node::with_hook();
    for name in ["a", "a", "slow"] {
        node.publish(name, "hi");
    }
    node.settle();
    node.cluster.serves = false;
    node.scheduler.drain(SHARD, node.now());
    node.run_hook(50, |request| items(request).starts_with('a').then_some(OK));
    assert!(matches!(node.others[..], [Effect::Drained(SHARD)]));
    node.cluster.serves = true;
    node.fail_over();
    assert_eq!(node.accept_posts(0), ["a 2", "slow 1"]);
}

#[test]
fn a_hook_that_the_view_does_not_have_yet_loses_nothing() {
    let (mut node, hooks) = (Node::new(), Node::with_hook().hooks);
    node.apply(SHARD, Command::SetHooks(hooks.table()));
    node.publish("a", "hi");
    assert!(node.accept_posts(1_000).is_empty());
    node.scheduler.set_hooks(&hooks);
    assert_eq!(node.accept_posts(0), ["a 1"]);
}

#[test]
fn a_healthy_topic_does_not_wait_behind_the_failing_ones_of_an_earlier_leader() {
    let mut node = Node::with_hook();
    node.publish_to_many(500);
    node.now_ms += 1_000;
    node.place(ShardId(1), draft("x", "hi"));
    node.fail_over();
    let respond = |request: &HookRequest| {
        Some(if items(request).starts_with('x') {
            OK
        } else {
            failure()
        })
    };
    node.run_hook(5_000, respond);
    assert_eq!(node.cluster.worlds[1].shard.hook_backlog(HOOK).lag, 0);
    node.publish("x", "hi");
    node.run_hook(1_000, respond);
    assert_eq!(node.shard().hook_cursor(HOOK, &topic("x")), None);
}

#[test]
fn a_hook_without_a_backlog_gets_one_gap_for_each_repair_through_failovers() {
    let mut node = Node::with_hook();
    node.apply(SHARD, Command::Repair { seconds: 500 });
    let refused = node.run_hook(100, |_| Some(failure()));
    assert_eq!(node.status().hooks[0].failing_ms, Some(100));
    node.fail_over();
    let accepted = node.run_hook(1_000, |_| Some(OK));
    assert_eq!(
        (accepted.len(), &*items(&accepted[0].1)),
        (1, "DataLoss(0)")
    );
    assert_eq!(accepted[0].1.webhook_id(), refused[0].1.webhook_id());
    node.fail_over();
    assert_eq!(node.accept_posts(1_000), [""; 0]);

    node.apply(SHARD, Command::Repair { seconds: 600 });
    let again = node.run_hook(1_000, |_| Some(OK));
    assert_ne!(again[0].1.webhook_id(), accepted[0].1.webhook_id());
    node.assert_idle();
}

#[test]
fn a_hook_without_wildcards_hears_only_of_repairs_in_the_shards_of_its_topics() {
    let mut node = Node::new();
    let mut names = (0..).map(|n| format!("t{n}"));
    let name = names
        .find(|name| topic(name).shard(SHARDS) == ShardId(1))
        .unwrap();
    node.hooks.version = HOOK.0;
    node.hooks.rows.insert(HOOK, hook("one", &[&name], &[]));
    node.scheduler.set_hooks(&node.hooks);
    for shard in [SHARD, ShardId(1)] {
        node.apply(shard, Command::SetHooks(node.hooks.table()));
        node.apply(shard, Command::Repair { seconds: 500 });
    }
    assert_eq!(node.accept_posts(1_000), ["DataLoss(1)"]);
    node.assert_idle();
}
