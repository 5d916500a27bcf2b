//! Tests for hooks and devices: history on disk, handover, and the checks at registration.

use std::sync::{Arc, OnceLock};

use fanfare_broker::Sender;
use fanfare_core::code::Code;
use fanfare_core::credential::Revoked;
use fanfare_core::fair::Pool;
use fanfare_core::hook::{HookChange, HookId};
use fanfare_core::id::NodeId;
use fanfare_core::level::KNOWN;
use fanfare_core::link::ReadError;
use fanfare_core::outbound::call::{Call, Reply};
use fanfare_core::outbound::{GoneDevice, HookBody, HookRequest, PushRequest, SendResult};
use fanfare_core::position::Position;
use fanfare_core::rule::PatternRules;
use fanfare_core::testing::{device, hook, topic};
use futures_util::future::{BoxFuture, FutureExt as _, join_all, pending, ready};
use parking_lot::Mutex;

use crate::clients::code;
use crate::world::{N1, SHARD, World, eventually, eventually_async, next_node};

const NOTIFICATION: &str = r#"{"notification":{"title":"Hello"}}"#;

/// Returns the response to a hook's request with this many messages, or `None` to never respond.
type Respond = fn(usize) -> Option<SendResult>;

/// Records the offsets of the messages that it accepts, which by default are all.
#[derive(Default)]
pub(crate) struct Receiver {
    offsets: Mutex<Vec<u64>>,
    respond: OnceLock<Respond>,
}

impl Sender for Receiver {
    fn post(&self, request: HookRequest) -> BoxFuture<'static, SendResult> {
        if let HookBody::Items { messages, .. } = request.body {
            match self.respond.get().map(|respond| respond(messages.len())) {
                None | Some(Some(SendResult::Accepted)) => {}
                Some(Some(failure)) => return ready(failure).boxed(),
                Some(None) => return pending().boxed(),
            }
            let offsets = messages.iter().map(|one| one.position.offset.0);
            self.offsets.lock().extend(offsets);
        }
        ready(SendResult::Accepted).boxed()
    }

    fn push(&self, request: PushRequest) -> BoxFuture<'static, SendResult> {
        self.offsets.lock().push(request.position.offset.0);
        ready(SendResult::Accepted).boxed()
    }

    fn remove(&self, device: GoneDevice) -> BoxFuture<'static, ()> {
        panic!("{device:?} is not gone");
    }
}

impl World {
    async fn put_hook(&self, leader: NodeId, paused: bool) {
        self.change(|view| {
            let hooks = Arc::make_mut(&mut view.hooks);
            hooks.version = 1;
            hooks
                .rows
                .entry(HookId(1))
                .or_insert_with(|| hook("news", &["news"], &[]))
                .paused = paused;
        });
        let broker = &self.nodes[&leader].broker;
        eventually("the shard has the hook", || {
            broker.outbound_status().hooks_version == 1
        })
        .await;
    }

    fn set_push_after(&self, delay: &str) {
        let mut rules = PatternRules::default();
        rules.push_after = delay.parse().ok();
        self.change(|view| {
            view.rules.version += 1;
            assert!(view.rules.put("news".parse().unwrap(), rules));
        });
    }

    async fn call(&self, call: Call) -> Result<Reply, ReadError> {
        self.peer(N1)
            .outbound_calls(vec![(SHARD, call)])
            .await
            .remove(0)
    }

    async fn register(&self, number: u64, issued_ms: u64) -> Result<Reply, ReadError> {
        let (device, issued_ms) = (device("anna", number, &["news"]), Some(issued_ms));
        self.call(Call::Register {
            device,
            issued_ms,
            granted: Vec::new(),
            stamp: 1,
        })
        .await
    }

    async fn register_first(&self) {
        self.set_push_after("1h");
        eventually_async("the shard has the rule", async || {
            self.register(1, 0).await.is_ok()
        })
        .await;
    }

    async fn received_through(&self, last: u64) -> Vec<u64> {
        eventually("the last message arrives", || {
            self.receiver.offsets.lock().contains(&last)
        })
        .await;
        self.receiver.offsets.lock().clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_hook_gets_its_backlog_from_the_disk_after_a_restart() {
    let mut world = World::tuned(1, |world| world.snapshot_after = 16 << 10).await;
    world.put_hook(N1, true).await;
    let mut alice = world.publisher(N1);
    for _ in 0..40 {
        alice.commit("news", &"x".repeat(2_000)).await;
    }
    eventually("there are files", || {
        world.status(N1).unwrap().disk_bytes > 0
    })
    .await;
    world.restart(N1).await;
    world.put_hook(N1, false).await;
    assert_eq!(world.received_through(40).await, Vec::from_iter(1..=40));
    assert!(world.metrics(N1).cold_reads.get() > 0);
}

#[tokio::test(start_paused = true)]
async fn a_hook_gets_nothing_until_the_hold_ends() {
    let world = World::new(1).await;
    world.hold(500).await;
    world.put_hook(N1, false).await;
    world.publisher(N1).commit_numbers("news", 3).await;
    tokio::time::sleep(std::time::Duration::from_secs(10)).await;
    assert!(world.receiver.offsets.lock().is_empty());
    world.change(|view| view.hold = None);
    assert_eq!(world.received_through(3).await, [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_successor_repeats_nothing_that_a_hook_has_accepted() {
    let world = World::new(3).await;
    let old = world.leader().await;
    world.put_hook(old, true).await;
    world.publisher(old).commit_numbers("news", 20).await;
    world.put_hook(old, false).await;
    world.received_through(20).await;
    let (new, replica) = next_node(old);
    assert!(world.nodes[&old].broker.transfer(SHARD, replica));
    world.leader_among(&[new]).await;
    world.publisher(new).commit("news", "last").await;
    assert_eq!(world.received_through(21).await, Vec::from_iter(1..=21));
}

#[tokio::test(start_paused = true)]
async fn a_batch_shrinks_after_a_timeout() {
    let world = World::new(1).await;
    let only_single = |messages| (messages == 1).then_some(SendResult::Accepted);
    world.receiver.respond.get_or_init(|| only_single);
    world.put_hook(N1, true).await;
    world.change(|view| {
        let hooks = &mut Arc::make_mut(&mut view.hooks).rows;
        hooks.get_mut(&HookId(1)).unwrap().batch = 2;
    });
    world.publisher(N1).commit_numbers("news", 2).await;
    world.put_hook(N1, false).await;
    assert_eq!(world.received_through(2).await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn the_pause_after_a_410_has_no_effect_if_it_arrives_after_a_resume() {
    let world = World::new(1).await;
    let gone = |_| Some(SendResult::Gone("410 Gone".to_owned()));
    world.receiver.respond.get_or_init(|| gone);
    world.put_hook(N1, false).await;
    world.publisher(N1).commit("news", "a").await;
    eventually("a pause", || !world.hook_changes.lock().is_empty()).await;
    let pause = world.hook_changes.lock()[0].clone();
    let paused = world.view.borrow().hooks.rows[&HookId(1)].changed(&pause, KNOWN);
    assert!(paused.paused);
    let resume = HookChange {
        paused: Some(false),
        ..HookChange::default()
    };
    assert!(!paused.changed(&resume, KNOWN).changed(&pause, KNOWN).paused);
}

#[tokio::test(start_paused = true)]
async fn a_full_node_refuses_new_devices_but_renews_known_ones() {
    let limit = device("anna", 1, &["news"]).cost();
    let world = World::tuned(1, |world| world.options.push_bytes = limit).await;
    world.register_first().await;
    assert!(!world.nodes[&N1].broker.is_push_full());
    assert_eq!(
        code(world.register(2, 0).await.unwrap_err()),
        Code::LimitExceeded
    );
    world.register(1, 0).await.unwrap();
    assert_eq!(world.nodes[&N1].broker.push_bytes(), limit);
    assert!(world.nodes[&N1].broker.is_push_full());
    let device = device("anna", 1, &[]).address.id();
    world
        .call(Call::Remove {
            device,
            stamp: 2,
            is_gone: false,
        })
        .await
        .unwrap();
    assert!(!world.nodes[&N1].broker.is_push_full());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_short_of_memory_refuses_new_devices_but_renews_known_ones() {
    let world = World::new(1).await;
    world.register_first().await;
    world.nodes[&N1].broker.set_memory_short(true);
    assert_eq!(
        code(world.register(2, 0).await.unwrap_err()),
        Code::Overloaded
    );
    world.register(1, 0).await.unwrap();
    world.nodes[&N1].broker.set_memory_short(false);
    world.register(2, 0).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn concurrent_registrations_of_one_subject_cannot_exceed_its_share() {
    let limit = 3 * device("anna", 1, &["news"]).cost();
    let world = World::tuned(1, |world| world.options.push_subject_bytes = limit).await;
    world.register_first().await;
    let results = join_all((2..9).map(|number| world.register(number, 0))).await;
    let refusals: Vec<_> = results
        .into_iter()
        .filter_map(Result::err)
        .map(code)
        .collect();
    assert!(refusals.len() >= 5 && refusals.iter().all(|code| *code == Code::LimitExceeded));
    world.register(1, 0).await.unwrap();
    let (device, issued_ms) = (device("ben", 9, &["news"]), None);
    world
        .call(Call::Register {
            device,
            issued_ms,
            granted: Vec::new(),
            stamp: 1,
        })
        .await
        .unwrap();
    assert!(!world.nodes[&N1].broker.is_push_full());
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_devices_keeps_no_other_subject_out_and_is_named() {
    let world = World::tuned(1, |world| world.options.push_subject_bytes = u64::MAX).await;
    world.register_first().await;
    let register = |subject: &str, number: u64| {
        let call = Call::Register {
            device: device(subject, number, &["news"]),
            issued_ms: None,
            granted: Vec::new(),
            stamp: 1,
        };
        (SHARD, call)
    };
    let mut calls = Vec::from_iter((2..2_100).map(|number| register("anna", number)));
    calls.push(register("ben", 5_000));
    let mut replies = world.peer(N1).outbound_calls(calls).await;
    replies.pop().unwrap().unwrap();
    assert_eq!(code(replies.pop().unwrap().unwrap_err()), Code::Overloaded);
    for number in 3_000..3_060 {
        world.register(number, 0).await.unwrap();
    }
    let pools = world.nodes[&N1].broker.node_pools();
    let named = pools.iter().find(|usage| usage.pool == Pool::UserDevices);
    assert_eq!(named.unwrap().prefix.as_deref(), Some("news"));
}

#[tokio::test(start_paused = true)]
async fn a_gone_address_is_refused_unless_it_has_registered_since_the_request() {
    let world = World::new(1).await;
    world.register_first().await;
    let device = device("anna", 1, &[]).address.id();
    let gone = |stamp| {
        world.call(Call::Remove {
            device,
            stamp,
            is_gone: true,
        })
    };
    assert_eq!(gone(0).await.unwrap().superseded_by, Some(1));
    assert!(!world.register(1, 0).await.unwrap().is_gone);
    gone(5).await.unwrap();
    let refused = world.register(1, 0).await.unwrap();
    assert_eq!((refused.is_gone, refused.superseded_by), (true, None));
    assert_eq!(world.nodes[&N1].broker.push_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_call_with_a_lower_stamp_changes_nothing() {
    let world = World::new(1).await;
    world.register_first().await;
    let device = device("anna", 1, &[]).address.id();
    let remove = |stamp| {
        world.call(Call::Remove {
            device,
            stamp,
            is_gone: false,
        })
    };
    assert_eq!(remove(0).await.unwrap().superseded_by, Some(1));
    let removed = remove(2).await.unwrap();
    assert_eq!(removed.previous_owner.as_deref(), Some("anna"));
    assert_eq!(world.register(1, 0).await.unwrap().superseded_by, Some(2));
    let listed = world.call(Call::Devices("anna".into())).await.unwrap();
    assert!(listed.devices.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_revocation_waits_for_the_view_and_keeps_old_tokens_out() {
    let world = World::new(1).await;
    world.register_first().await;
    let revoke = Call::Revoke {
        subject: "anna".into(),
        patterns: Vec::new(),
        revoked_ms: 5_000,
    };
    assert!(matches!(
        world.call(revoke.clone()).await,
        Err(ReadError::Reroute(_))
    ));
    let row = ("anna".into(), Revoked::new(5_000, u64::MAX));
    world.change(|view| Arc::make_mut(&mut view.credentials).revoked = [row].into_iter().collect());
    world.call(revoke).await.unwrap();
    assert_eq!(
        code(world.register(1, 4_000).await.unwrap_err()),
        Code::Unauthenticated
    );
    world.register(2, 6_000).await.unwrap();
    let devices = world
        .call(Call::Devices("anna".into()))
        .await
        .unwrap()
        .devices;
    assert!(matches!(&devices[..], [only] if only.id == device("anna", 2, &[]).address.id()));
}

#[tokio::test(start_paused = true)]
async fn a_leader_keeps_the_old_tokens_of_a_revoked_tenant_out() {
    let world = World::new(1).await;
    world.register_first().await;
    let row = ("$tenant.t.acme".into(), Revoked::new(5_000, u64::MAX));
    world.change(|view| Arc::make_mut(&mut view.credentials).revoked = [row].into_iter().collect());
    let register = |pattern: &str, issued_ms| Call::Register {
        device: device("anna", 2, &["news"]),
        issued_ms: Some(issued_ms),
        granted: vec![pattern.parse().unwrap()],
        stamp: 1,
    };
    let refused = world.call(register("t.acme.>", 4_000)).await.unwrap_err();
    assert_eq!(code(refused), Code::Unauthenticated);
    world.call(register("t.>", 4_000)).await.unwrap();
    world.call(register("t.acme.>", 6_000)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_receipt_above_the_head_covers_no_later_message() {
    let (world, mut alice) = World::single().await;
    world.register_first().await;
    alice.commit("news", NOTIFICATION).await;
    let position = Position::new(u64::MAX, 9);
    world
        .call(Call::Seen {
            subject: "anna".into(),
            topic: topic("news"),
            position,
        })
        .await
        .unwrap();
    alice.commit("news", NOTIFICATION).await;
    world.set_push_after("0s");
    assert_eq!(world.received_through(2).await, [2]);
}
