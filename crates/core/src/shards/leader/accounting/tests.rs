//! Tests of one node's accounts, with measurements that the test carries out.

use super::*;
use crate::code::Code;
use crate::end::EndReason;
use crate::quota::QuotaLimit::Max;
use crate::quota::QuotaTable;
use crate::shard::tests::World;
use crate::testing::{
    draft, end_after, ending, keyed, limits, outbox_row, quota, setting, shared_state, topic,
    unsetting,
};

const LIMIT: u64 = 120_000;
const SECOND: Duration = Duration::from_secs(1);

fn tenant(name: &str, bytes: u64) -> Tenant<'_> {
    let limits = limits(Some(Max(bytes)), Some(Max(10)), None);
    Tenant { name, limits }
}

fn amount(bytes: u64, topics: u64) -> Amount {
    Amount { bytes, topics }
}

#[derive(Default)]
struct Node {
    accounts: Accounts,
    now: Duration,
}

impl Node {
    /// Returns a node that has just measured `t.a`.
    fn after(used: Amount) -> Self {
        let mut node = Self::default();
        node.accounts.set_storage_nodes(3);
        node.store("t.a", 1).unwrap();
        node.measure(used);
        node
    }

    fn admit(&mut self, tenant: Tenant<'_>, amount: Amount) -> Result<Charge, Refusal> {
        self.accounts
            .admit(self.now, tenant, amount.into(), || u32::MAX)
    }

    fn store(&mut self, name: &str, bytes: u64) -> Result<(), Refusal> {
        let charge = self.admit(tenant(name, LIMIT), amount(bytes, 0))?;
        self.accounts.settle(&charge);
        Ok(())
    }

    fn order(&mut self) -> Option<Order> {
        match self.accounts.next(self.now) {
            Next::Measure(order) => Some(order),
            Next::WaitUntil(_) => None,
        }
    }

    fn record(&mut self, order: &Order, used: Amount) {
        let finding = Finding {
            used,
            ..Finding::default()
        };
        self.accounts.record(self.now, order, &finding);
    }

    fn measure(&mut self, used: Amount) {
        let order = self.order().expect("a measurement is due");
        self.record(&order, used);
    }

    /// Carries out all measurements of the next `time`, each of which takes `steps`.
    fn count_measurements(&mut self, time: Duration, steps: u64) -> usize {
        let (end, mut count) = (self.now + time, 0);
        let finding = Finding {
            steps,
            ..Finding::default()
        };
        while self.now < end {
            match self.accounts.next(self.now) {
                Next::Measure(order) => {
                    self.accounts.record(self.now, &order, &finding);
                    count += 1;
                }
                Next::WaitUntil(at) => self.now = at.min(end),
            }
        }
        count
    }
}

#[test]
fn only_a_measurement_refuses_and_it_names_the_first_limit() {
    let mut node = Node::default();
    (0..5).for_each(|_| node.store("t.a", LIMIT).unwrap());
    node.measure(amount(LIMIT, 10));
    let refusal = node.admit(tenant("t.a", LIMIT), amount(1, 1)).unwrap_err();
    assert_eq!(refusal.code, Code::LimitExceeded);
    assert_eq!(refusal.field.as_deref(), Some("quota.bytes"));
    assert!(refusal.detail.contains("`t.a`"), "{refusal:?}");
    assert_eq!(crate::lasting::remedy(&refusal), None);
    node.store("t.b", 1).unwrap();
}

#[test]
fn the_limit_of_topics_refuses_only_new_ones() {
    let mut node = Node::after(amount(LIMIT - 1, 10));
    let refusal = node.admit(tenant("t.a", LIMIT), amount(1, 1)).unwrap_err();
    assert_eq!(refusals::limit_of(&refusal), Some(Resource::Topics));
    node.store("t.a", 1).unwrap();
}

#[test]
fn a_node_measures_once_it_has_admitted_its_part_of_the_room() {
    let mut node = Node::after(amount(LIMIT / 2, 1));
    node.accounts.take_news();
    node.store("t.a", LIMIT / 2 / 12 - 1).unwrap();
    assert!(!node.accounts.take_news() && node.order().is_none());
    node.store("t.a", 1).unwrap();
    assert!(node.accounts.take_news() && node.order().unwrap().exact);
}

#[test]
fn a_draft_in_flight_at_the_start_of_a_measurement_stays_counted() {
    let mut node = Node::default();
    let charge = node.admit(tenant("t.a", LIMIT), amount(LIMIT, 0)).unwrap();
    node.measure(amount(0, 0));
    assert!(node.order().is_none(), "another would miss it too");
    node.accounts.settle(&charge);
    node.measure(amount(LIMIT / 2, 1));
    assert!(node.order().is_none());
}

#[test]
fn refusals_repeat_the_measurement_once_a_second_and_an_old_one_is_not_final() {
    let mut node = Node::after(amount(LIMIT, 1));
    node.store("t.a", 1).unwrap_err();
    assert!(node.order().is_none());
    node.now += SECOND;
    node.measure(amount(LIMIT, 1));
    node.now += 6 * SECOND;
    assert!(node.order().is_none(), "an idle tenant is not measured");
    let refusal = node.store("t.a", 1).unwrap_err();
    assert!(refusal.code == Code::Overloaded && refusals::is_undecided(&refusal));
    node.measure(amount(0, 0));
    node.store("t.a", 1).unwrap();
}

#[test]
fn a_measurement_for_other_limits_refuses_nothing() {
    let mut node = Node::after(amount(LIMIT, 1));
    let charge = node.admit(tenant("t.a", LIMIT - 1), amount(1, 0)).unwrap();
    node.accounts.settle(&charge);
    let order = node.order().expect("the tenant seems full");
    node.store("t.a", 1).unwrap();
    node.record(&order, amount(LIMIT, 1));
    node.store("t.a", 1).unwrap();
    node.measure(amount(LIMIT, 1));
    node.store("t.a", 1).unwrap_err();
}

#[test]
fn a_quota_that_was_gone_for_a_while_needs_a_new_measurement() {
    let mut node = Node::after(amount(0, 0));
    node.accounts.on_new_quotas(&QuotaTable::default());
    node.now += SECOND;
    node.store("t.a", 1).unwrap();
    node.measure(amount(LIMIT, 1));
    node.store("t.a", 1).unwrap_err();
}

#[test]
fn a_missing_shard_counts_as_empty_until_a_repetition() {
    let mut node = Node::after(amount(LIMIT, 1));
    node.store("t.a", 1).unwrap_err();
    node.now += SECOND;
    let finding = Finding {
        is_partial: true,
        ..Finding::default()
    };
    let order = node.order().unwrap();
    node.accounts.record(node.now, &order, &finding);
    node.store("t.a", 1).unwrap();
    node.now += SECOND;
    node.measure(amount(LIMIT, 1));
    node.store("t.a", 1).unwrap_err();
}

#[test]
fn a_tenant_counts_as_full_for_a_minute_or_until_its_quota_changes() {
    let table = |bytes| QuotaTable::from_iter([quota("t.*.>", tenant("", bytes).limits)]);
    let mut node = Node::after(amount(LIMIT, 1));
    node.accounts.on_new_quotas(&table(LIMIT));
    assert_eq!(node.accounts.count_full(59 * SECOND), 1);
    assert_eq!(node.accounts.count_full(60 * SECOND), 0);
    let mut node = Node::after(amount(LIMIT, 1));
    node.accounts.on_new_quotas(&table(2 * LIMIT));
    assert_eq!(node.accounts.count_full(SECOND), 0);
}

#[test]
fn first_measurements_are_paced_and_slow_down_under_a_large_backlog() {
    for (tenants, expected) in [(1_000, 500), (20_000, 10)] {
        let mut node = Node::default();
        (0..tenants).for_each(|n| node.store(&format!("t.{n}"), 1).unwrap());
        assert_eq!(node.count_measurements(10 * SECOND, 1), expected);
    }
}

#[test]
fn measurements_take_a_tenth_of_a_core_and_the_fullest_go_first() {
    let mut node = Node::default();
    (0..500).for_each(|n| node.store(&format!("t.{n}"), LIMIT / 4).unwrap());
    node.store("t.77", LIMIT / 4).unwrap();
    assert_eq!(&*node.order().unwrap().tenant, "t.77");
    // Each costs 10 ms, and the burst allows for 20 more.
    assert_eq!(node.count_measurements(10 * SECOND, 50), 120);
}

#[test]
fn a_draft_adds_a_topic_only_if_it_is_the_first_of_one_that_does_not_count() {
    let mut world = World::new();
    world.publish("t.a.old");
    let topics = |world: &World, name: &str, is_behind: bool| {
        let (draft, tenant) = (draft(name, "x"), tenant("t.a", LIMIT));
        let charged = charge_draft(&draft, tenant, is_behind, &world.shard, Ok);
        charged.unwrap().unwrap().amount.topics
    };
    assert_eq!(topics(&world, "t.a.old", false), 0);
    assert_eq!(topics(&world, "t.a.new", false), 1);
    assert_eq!(topics(&world, "t.a.new", true), 0);
    world.later(400 * 86_400_000).publish("t.b.other");
    assert_eq!(topics(&world, "t.a.old", false), 1, "it is to be forgotten");
}

#[test]
fn a_full_tenant_waits_for_a_key_that_may_be_about_to_be_stored() {
    let mut world = World::new();
    let row = |key| outbox_row("t.a.x", key, (1, 1));
    world.store(row(1));
    let code = |draft: Draft, is_behind: bool| {
        let full = |_| Err::<(), _>(refusals::full("t.a", Resource::Bytes, LIMIT));
        let refusal = charge_draft(&draft, tenant("t.a", LIMIT), is_behind, &world.shard, full);
        let refusal = refusal.err()?;
        assert_eq!(refusal.topic, Some(topic("t.a.x")));
        Some(refusal.code)
    };
    assert_eq!(
        code(keyed("t.a.x", "x", "new"), true),
        Some(Code::Overloaded)
    );
    assert_eq!(code(row(2), false), Some(Code::LimitExceeded));
    assert_eq!(code(row(2), true), Some(Code::Overloaded));
    assert_eq!(code(draft("t.a.x", "x"), true), Some(Code::LimitExceeded));
}

#[test]
fn a_value_is_charged_beside_its_message_and_a_full_tenant_can_finish_what_it_has() {
    let (mut world, tenant) = (World::new(), tenant("t.a", LIMIT));
    let passes_when_full = |world: &World, draft: Draft| {
        let full = |_| Err::<(), _>(refusals::full("t.a", Resource::Bytes, LIMIT));
        charge_draft(&draft, tenant, false, &world.shard, full).is_ok()
    };
    world.rules("t.a.>", shared_state());
    let set = setting("t.a.x", "a", "1");
    let charged = |world: &World| {
        let claim = charge_draft(&set, tenant, false, &world.shard, Ok);
        claim.unwrap().unwrap().amount.bytes
    };
    assert_eq!(charged(&world), 2 * set.content.cost() + 1);
    world.store(set.clone());
    assert_eq!(charged(&world), set.content.cost());
    assert!(passes_when_full(&world, unsetting("t.a.x", "a")));
    assert!(!passes_when_full(&world, unsetting("t.a.x", "b")));

    world.rules("t.a.>", end_after(30));
    let end = |topic: &str| ending(EndReason::Done, draft(topic, ""));
    assert!(passes_when_full(&world, end("t.a.x")));
    assert!(!passes_when_full(&world, end("t.a.new")));
}

#[test]
fn a_full_tenant_cannot_store_payloads_in_ends_and_unsets() {
    let (mut world, tenant) = (World::new(), tenant("t.a", LIMIT));
    world.rules("t.a.board", shared_state());
    world.store(setting("t.a.board", "a", "1"));
    world.rules("t.a.run", end_after(30));
    world.store(draft("t.a.run", "word"));
    let code = |draft: &Draft, bytes: usize, is_behind| {
        let mut draft = draft.clone();
        draft.content.payload = vec![b'x'; bytes].into();
        let full = |_| Err::<(), _>(refusals::full("t.a", Resource::Bytes, LIMIT));
        let charged = charge_draft(&draft, tenant, is_behind, &world.shard, full);
        charged.err().map(|refusal| refusal.code)
    };
    let end = ending(EndReason::Failed, draft("t.a.run", ""));
    let unset = unsetting("t.a.board", "a");
    for draft in [&end, &unset] {
        assert_eq!(code(draft, 100, false), None);
        assert_eq!(code(draft, 1_000, false), Some(Code::LimitExceeded));
    }
    assert_eq!(code(&end, 0, true), None);
    assert_eq!(code(&unset, 0, true), Some(Code::Overloaded));
}

#[test]
fn a_set_that_does_not_grow_may_overdraw_and_one_that_frees_room_needs_nothing() {
    let (mut world, tenant) = (World::new(), tenant("t.a", LIMIT));
    world.rules("t.a.>", shared_state());
    let set = |bytes: usize| setting("t.a.x", "a", vec![0; bytes]);
    world.store(set(1_000));
    let may_overdraw = |bytes| {
        let claim = charge_draft(&set(bytes), tenant, false, &world.shard, Ok);
        claim.unwrap().unwrap().may_overdraw
    };
    assert_eq!([1_000, 1_001].map(may_overdraw), [true, false]);
    let code = |bytes, is_behind| {
        let full = |_| Err::<(), _>(refusals::full("t.a", Resource::Bytes, LIMIT));
        let charged = charge_draft(&set(bytes), tenant, is_behind, &world.shard, full);
        charged.err().map(|refusal| refusal.code)
    };
    assert_eq!(code(900, false), Some(Code::LimitExceeded));
    assert_eq!(code(100, false), None);
    assert_eq!(code(100, true), Some(Code::Overloaded));
}

#[test]
fn an_overdraft_ends_at_its_limit_and_returns_as_far_as_the_usage_falls() {
    let claim = Claim {
        amount: amount(1_024, 0),
        may_overdraw: true,
    };
    let exhaust = |node: &mut Node| {
        let refused = (0..100).find_map(|count| {
            let charge = node
                .accounts
                .admit(node.now, tenant("t.a", LIMIT), claim, || 0);
            let settled = charge.map(|charge| node.accounts.settle(&charge));
            Some((count, settled.err()?.code))
        });
        node.now += SECOND;
        refused.unwrap()
    };
    let mut node = Node::after(amount(3 * LIMIT, 1));
    assert_eq!(exhaust(&mut node), (16, Code::Overloaded));
    node.measure(amount(3 * LIMIT + 16 * 1_024, 1));
    assert_eq!(exhaust(&mut node), (0, Code::LimitExceeded));
    node.measure(amount(3 * LIMIT + 10 * 1_024, 1));
    assert!(node.store("t.a", 1).is_err());
    assert_eq!(exhaust(&mut node), (6, Code::Overloaded));
}

/// The example in the module's documentation.
#[test]
fn measurements_become_more_frequent_until_one_finds_the_tenant_full() {
    let mut node = Node::after(amount(60_000, 1));
    for (portion, found) in [(5_000, 72_000), (4_000, 121_000)] {
        node.store("t.a", portion - 1).unwrap();
        assert!(node.order().is_none());
        node.store("t.a", 1).unwrap();
        node.measure(amount(found, 1));
    }
    node.now += 5 * SECOND;
    assert_eq!(node.store("t.a", 1).unwrap_err().code, Code::LimitExceeded);
    node.now += SECOND;
    assert_eq!(node.store("t.a", 1).unwrap_err().code, Code::Overloaded);
}
