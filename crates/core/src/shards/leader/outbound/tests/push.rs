//! Push notifications: delay, receipts, fan-out and devices that fall behind.

use super::*;
use crate::outbound::stamps::stamp_above;
use crate::push::device::{Provider, PushAddress};
use crate::testing::retain;

impl Node {
    /// Returns a node on which one device of Anna follows the topic `a`.
    fn with_device(delay: &str) -> (Self, DeviceId) {
        let mut node = Self::new();
        node.set_push_after(delay);
        let id = node.register(device("anna", 0, &["a"]));
        (node, id)
    }

    fn register_phones(&mut self, count: u64) {
        for n in 0..count {
            let address = PushAddress::FcmToken(n.to_string());
            self.register(Device {
                address,
                ..device(&n.to_string(), 0, &["a"])
            });
        }
    }

    /// Returns the offsets of what is pushed.
    fn accept_pushes(&mut self, ms: u64) -> Vec<u64> {
        let sent = self.run_push(ms, |_| Some(OK));
        sent.iter()
            .map(|(_, request)| request.position.offset.0)
            .collect()
    }

    fn last_error(&self, id: DeviceId) -> String {
        let status = self.scheduler.describe(self.shard().device(id).unwrap());
        status.last_error.unwrap_or_default()
    }

    /// Registers a device again without a change, which needs no entry.
    fn renew(&mut self, id: DeviceId) {
        let stamps = self.scheduler.stamps();
        let stamp = stamp_above(stamps.highest(id), self.now_ms, 0);
        stamps.admit(id, stamp).unwrap();
        self.scheduler.on_registered(id);
    }

    fn count(&self, result: PushResult) -> usize {
        self.events
            .iter()
            .filter(|event| event.result == result)
            .count()
    }
}

#[test]
fn a_notification_waits_for_its_delay_and_is_skipped_if_seen_or_own() {
    let (mut node, _) = Node::with_device("10s");
    let seen = node.publish("a", "!");
    let mut own = draft("a", "!");
    own.content.sign(Some("anna".into()));
    node.place(SHARD, own);
    node.publish("a", "no notification");
    node.publish("a", "!");
    node.register(device("late", 1, &["a"]));
    assert!(node.accept_pushes(9_999).is_empty());
    node.with(|all, cx| all.on_seen(cx, SHARD, "anna".into(), (&topic("a"), seen)));
    let sent = node.run_push(1_000, |_| Some(OK));
    assert!(matches!(&sent[..], [(_, one)] if (one.position.offset.0, one.ttl_s) == (4, 3_590)));
    assert_eq!(node.count(PushResult::Seen), 2);
    node.assert_idle();
}

#[test]
fn a_failover_does_not_restart_the_delay_and_a_new_rule_changes_it() {
    let (mut node, _) = Node::with_device("60s");
    node.publish("a", "!");
    assert!(node.accept_pushes(50_000).is_empty());
    node.fail_over();
    node.publish("a", "!");
    assert!(node.accept_pushes(9_999).is_empty());
    assert_eq!(node.accept_pushes(3_000), [1]);
    node.set_push_after("1s");
    assert_eq!(node.accept_pushes(0), [2]);
}

#[test]
fn a_retried_device_gets_the_newest_of_each_tag_and_the_last_ten_even_after_a_failover() {
    let (mut node, id) = Node::with_device("0s");
    node.publish("a", "!");
    node.run_push(0, |_| Some(failure()));
    assert_eq!(node.last_error(id), "503");
    for n in 2..=100 {
        node.publish("a", if n > 50 { "!score" } else { "!" });
    }
    assert!(node.accept_pushes(500).is_empty());
    node.fail_over();
    assert_eq!(
        node.accept_pushes(100),
        [42, 43, 44, 45, 46, 47, 48, 49, 50, 100]
    );
    node.assert_idle();
}

#[test]
fn a_slow_device_delays_others_by_a_second_and_misses_nothing() {
    let (mut node, slow) = Node::with_device("0s");
    node.register(device("ben", 1, &["a"]));
    for _ in 0..15 {
        node.publish("a", "!score");
    }
    let sent = node.run_push(1_100, |request| {
        (request.address.id() != slow).then_some(OK)
    });
    assert_eq!(sent.len(), 15);
    node.fail_over();
    assert_eq!(node.accept_pushes(100), Vec::from_iter(1..=15));
    node.assert_idle();
}

#[test]
fn a_dead_provider_with_many_devices_delays_no_other_by_two_seconds() {
    for response in [None, Some(failure())] {
        let (mut node, _) = Node::with_device("0s");
        node.register_phones(1_500);
        node.publish("a", "!");
        node.publish("a", "!");
        node.run_push(1_999, |request| match request.address.provider() {
            Provider::Web => Some(OK),
            Provider::Fcm | Provider::Apns => response.clone(),
        });
        assert_eq!(node.count(PushResult::Sent), 2);
        assert_eq!(
            node.pushes.len(),
            if response.is_none() { 1_024 } else { 0 }
        );
        assert_eq!(
            node.status().providers.len(),
            usize::from(response.is_some())
        );
        assert_eq!(node.accept_pushes(5_000).len(), 3_000);
        node.assert_idle();
    }
}

#[test]
fn a_failover_continues_a_large_fan_out() {
    let (mut node, _) = Node::with_device("0s");
    node.register_phones(999);
    node.publish("a", "!");
    let first_half = node.run_push(100, |request| {
        (request.address.id().0[0] < 128).then_some(OK)
    });
    assert_eq!(node.pushes.len(), 256);
    node.fail_over();
    assert_eq!(first_half.len() + node.accept_pushes(100).len(), 1_000);
    node.assert_idle();
}

#[test]
fn a_rejection_drops_one_message_and_a_gone_device_gets_no_more() {
    let (mut node, id) = Node::with_device("0s");
    node.publish("a", "!");
    assert_eq!(
        node.run_push(70_000, |_| Some(SendResult::Rejected("403".to_owned())))
            .len(),
        1
    );
    assert_eq!(node.last_error(id), "403");
    assert_eq!(node.status().providers[0].failing_ms, 0);
    node.publish("a", "!");
    node.publish("a", "!");
    assert_eq!(
        node.run_push(100, |_| Some(SendResult::Gone("410".to_owned())))
            .len(),
        1
    );
    assert!(matches!(node.others[..], [Effect::Remove(gone)] if gone.id == id));
    node.assert_idle();
}

#[test]
fn notifications_expire_with_their_retention_and_their_ttl() {
    let (mut node, _) = Node::with_device("0s");
    node.cluster.worlds[0].create("a", retain(1)).unwrap();
    node.publish("a", "!");
    node.publish("a", "!");
    node.run_push(4_000_000, |_| Some(failure()));
    assert_eq!(node.count(PushResult::Expired), 2);
    node.assert_idle();
}

#[test]
fn a_device_that_registers_anew_does_not_get_its_old_backlog() {
    for owner in ["anna", "ben"] {
        let (mut node, _) = Node::with_device("0s");
        node.publish("a", "!");
        node.run_push(500, |_| Some(failure()));
        node.register(device("anna", 0, &[]));
        node.register(device(owner, 0, &["a"]));
        node.publish("a", "!");
        assert_eq!(node.accept_pushes(5_000), [2]);
        node.assert_idle();
    }
}

#[test]
fn a_repair_keeps_the_backlog_of_a_retried_device() {
    let (mut node, _) = Node::with_device("0s");
    node.publish("a", "!");
    node.run_push(500, |_| Some(failure()));
    node.publish("a", "!");
    node.apply(SHARD, Command::Repair { seconds: 0 });
    assert_eq!(node.accept_pushes(5_000), [1, 2]);
    node.assert_idle();
}

#[test]
fn a_repair_repeats_no_notification_that_a_device_has_received() {
    let (mut node, anna) = Node::with_device("1s");
    let ben = node.register(device("ben", 1, &["a"]));
    let position = node.publish("a", "!");
    let served = Advance::Push {
        topic: topic("a"),
        to: position.before(),
        served: Some(anna.min(ben)),
    };
    node.apply(SHARD, Command::Advance(vec![served]));
    for seconds in [8, 9] {
        node.apply(SHARD, Command::Repair { seconds });
    }
    let sent = node.run_push(5_000, |_| Some(OK));
    assert!(matches!(&sent[..], [(_, one)] if one.address.id() == anna.max(ben)));
    node.assert_idle();
}

#[test]
fn a_provider_at_which_half_of_the_devices_hang_delays_no_other_by_two_seconds() {
    let (mut node, web) = Node::with_device("0s");
    node.register_phones(1_800);
    node.publish("a", "!");
    node.publish("a", "!");
    let is_healthy = |id: DeviceId| id == web || id.0[15] < 128;
    let sent = node.run_push(1_999, |request| {
        is_healthy(request.address.id()).then_some(OK)
    });
    assert_eq!(
        sent.iter()
            .filter(|(_, one)| one.address.id() == web)
            .count(),
        2
    );
}

#[test]
fn a_device_without_a_subject_is_notified_only_by_an_open_node() {
    let (mut node, anna) = Node::with_device("0s");
    let stranger = node.register(device("", 1, &["a"]));
    node.publish("a", "!");
    let sent = node.run_push(100, |_| Some(OK));
    assert!(matches!(&sent[..], [(_, only)] if only.address.id() == anna));
    assert!(node.last_error(stranger).contains("without a token"));
    node.assert_idle();

    node.scheduler = OutboundScheduler::new(parse, true);
    node.with(|scheduler, cx| scheduler.start(cx, SHARD));
    node.publish("a", "!");
    assert_eq!(node.accept_pushes(100), [2, 2]);

    // The backlog of a retried device does not outlast the closing either.
    node.publish("a", "!");
    node.run_push(500, |_| Some(failure()));
    node.fail_over();
    assert_eq!(node.accept_pushes(5_000), [3]);
    node.assert_idle();
}

#[test]
fn a_late_verdict_does_not_affect_a_newer_registration() {
    for verdict in [SendResult::Gone, SendResult::Invalid] {
        let (mut node, id) = Node::with_device("0s");
        node.renew(id);
        node.publish("a", "!");
        node.run_push(100, |_| None);
        node.renew(id);
        node.run_push(0, |_| Some(verdict("410".to_owned())));
        assert!(node.others.is_empty());
        assert_eq!(node.last_error(id), "410, for an earlier registration");
        node.publish("a", "!");
        let sent = node.run_push(100, |_| Some(OK));
        assert!(matches!(&sent[..], [(_, next)] if next.registered_ms == 100));
    }
}

#[test]
fn an_invalid_token_is_suspended_until_it_registers_again_and_its_provider_keeps_failing() {
    let (mut node, id) = Node::with_device("0s");
    let mut requests = 0;
    for _ in 0..4 {
        node.publish("a", "!");
        let invalid = |_: &PushRequest| Some(SendResult::Invalid("400".to_owned()));
        requests += node.run_push(60_000, invalid).len();
    }
    assert_eq!((requests, node.count(PushResult::Dropped)), (1, 4));
    assert!(
        node.last_error(id)
            .starts_with("400: the device is suspended")
    );
    assert_eq!(node.status().providers[0].failing_ms, 180_000);
    node.renew(id);
    node.publish("a", "!");
    assert_eq!(node.accept_pushes(100), [5]);
    assert_eq!(node.last_error(id), "");
}

#[test]
fn a_suspension_ends_with_the_leadership() {
    let (mut node, _) = Node::with_device("0s");
    node.publish("a", "!");
    node.run_push(500, |_| Some(SendResult::Invalid("400".to_owned())));
    node.scheduler.stop(SHARD, node.now());
    node.with(|scheduler, cx| scheduler.start(cx, SHARD));
    node.publish("a", "!");
    assert_eq!(node.accept_pushes(100), [2]);
}
