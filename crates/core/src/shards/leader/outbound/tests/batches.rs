//! Webhooks under strain: batches that are too much, blocked topics, losses and shared connections.

use super::*;
use crate::testing::retain;

fn offsets(request: &HookRequest) -> Vec<u64> {
    let HookBody::Items { messages, .. } = &request.body else {
        return Vec::new();
    };
    messages.iter().map(|one| one.position.offset.0).collect()
}

fn respond(is_rejected: bool) -> Option<SendResult> {
    Some(if is_rejected {
        SendResult::Rejected("413".to_owned())
    } else {
        OK
    })
}

/// Returns a node whose hook takes batches of 100, and has a backlog in the topic `a`.
fn with_backlog(count: usize) -> Node {
    let mut node = Node::with_hook();
    node.edit_hook(|hook| hook.batch = 100);
    for _ in 0..count {
        node.publish("a", "hi");
    }
    node
}

#[test]
fn a_batch_that_is_too_much_shrinks_until_everything_has_arrived_in_order() {
    let mut node = with_backlog(300);
    let log = node.run_hook(10_000, |request| respond(offsets(request).len() > 20));
    let batches = Vec::from_iter(log.iter().map(|(_, request)| offsets(request)));
    let sizes = Vec::from_iter(batches.iter().map(Vec::len));
    assert_eq!(sizes[..8], [100, 50, 25, 12, 12, 12, 12, 15]);
    let accepted = batches.into_iter().filter(|batch| batch.len() <= 20);
    assert_eq!(Vec::from_iter(accepted.flatten()), Vec::from_iter(1..=300));
    node.assert_idle();
}

#[test]
fn an_outage_does_not_shrink_a_batch() {
    let mut node = with_backlog(100);
    let log = node.run_hook(60_000, |_| Some(failure()));
    assert!(log.iter().all(|(_, request)| offsets(request).len() == 100));
}

#[test]
fn a_bad_message_is_isolated_and_named_until_it_is_accepted() {
    let mut node = with_backlog(100);
    node.run_hook(60_000, |request| respond(offsets(request).contains(&70)));
    for name in ["b", "c", "d"] {
        node.publish(name, "hi");
    }
    node.run_hook(1_000, |_| respond(true));
    let status = node.status().hooks.remove(0);
    let blocked = status.blocked.iter();
    let blocked = blocked.map(|one| (one.topic.as_str(), one.position.offset.0));
    assert_eq!(Vec::from_iter(blocked), [("a", 70), ("b", 1), ("c", 1)]);
    assert_eq!((status.lag, status.blocked_topics), (34, 4));

    let log = node.run_hook(70_000, |_| Some(OK));
    assert!(log.iter().any(|(_, request)| offsets(request).len() == 30));
    assert!(node.status().hooks[0].blocked.is_empty());
    node.assert_idle();
}

#[test]
fn a_healthy_hook_reports_for_an_hour_what_retention_has_taken_from_it() {
    let mut node = Node::with_hook();
    node.cluster.worlds[0].rules("a", retain(3));
    for missed in [7, 14] {
        for _ in 0..10 {
            node.publish("a", "hi");
        }
        node.run_hook(3_000_000, |_| Some(OK));
        let loss = node.status().hooks.remove(0).loss.unwrap();
        assert_eq!((loss.missed, loss.topic), (missed, Some(topic("a"))));
    }
    node.publish("deleted", "hi");
    node.delete("deleted");
    node.run_hook(600_000, |_| Some(OK));
    assert_eq!(node.status().hooks[0].loss, None);
}

#[test]
fn slow_hooks_leave_connections_for_the_others() {
    let mut node = Node::new();
    node.scheduler.hooks.max_requests = Some(100);
    for (id, parallel) in [(1, 256), (2, 256), (3, 16)] {
        let mut hook = hook(&format!("h{id}"), &[">"], &[]);
        hook.parallel = parallel;
        node.hooks.rows.insert(HookId(id), hook);
        node.hooks.version = id;
    }
    node.scheduler.set_hooks(&node.hooks);
    node.apply(SHARD, Command::SetHooks(node.hooks.table()));
    for n in 0..300 {
        node.publish(&format!("t{n}"), "hi");
    }
    node.settle();
    let in_flight = |id| node.posts.iter().filter(|(_, one)| one.id.0 == id).count();
    assert_eq!([1, 2, 3].map(in_flight), [42, 42, 16]);
}
