//! Tests of how topic commands and rule changes are routed to the right leader.

use fanfare_core::code::Outcome;
use fanfare_core::testing::{retain, topic};
use parking_lot::Mutex;

use super::*;
use crate::leader_call::LEADER_TIMEOUT;
use crate::testing::{Fixture, LeaderBehavior, NODES};

#[derive(Default)]
struct Keeper(Mutex<Vec<TopicPattern>>);

impl RuleProposer for Keeper {
    fn put(&self, pattern: TopicPattern, _: PatternRules) -> Reply<()> {
        self.0.lock().push(pattern);
        std::future::ready(Ok(())).boxed()
    }

    fn delete(&self, pattern: TopicPattern) -> Reply<()> {
        self.0.lock().retain(|have| *have != pattern);
        std::future::ready(Ok(())).boxed()
    }

    fn set_create_policy(&self, _: CreatePolicy) -> Reply<()> {
        std::future::ready(Ok(())).boxed()
    }

    fn await_rules(&self) -> Reply<()> {
        std::future::ready(Ok(())).boxed()
    }

    fn set_defaults(&self, _: RuleLayer) -> Reply<()> {
        std::future::ready(Ok(())).boxed()
    }
}

/// Starts an edge, and returns its service and the record of the rules that it has proposed.
async fn start() -> (Fixture, Arc<dyn TopicAdmin>, Arc<Keeper>) {
    let gate = |caller: &Caller| match caller.authorization {
        None => Ok(Operator::default()),
        Some(_) => Err(Refusal::new(Code::Unauthenticated, "an unknown token")),
    };
    let (fixture, keeper) = (Fixture::start().await, Arc::<Keeper>::default());
    let delete_gate = Arc::new(move |caller: &Caller, _: &TopicName| gate(caller));
    let admin = fixture
        .edge
        .topic_admin(Arc::new(gate), delete_gate, keeper.clone());
    (fixture, admin, keeper)
}

fn caller() -> Caller {
    Caller::default()
}

/// Returns the code of a call's refusal.
async fn code<T>(call: Reply<T>) -> Code {
    call.await.map(drop).unwrap_err().code
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_created_described_listed_and_deleted_on_its_leader() {
    let (fixture, admin, _) = start().await;
    fixture.cluster.elect(Some(NODES[2]));
    let create = |name, count| admin.create(caller(), topic(name), retain(count));
    assert_eq!(create("news", 5).await.unwrap().info.rules.retain_count, 5);
    let other = create("news", 6).await.unwrap_err();
    assert_eq!(other.code, Code::TopicExists);
    assert_eq!(other.topic, Some(topic("news")));
    for name in ["d", "b", "c", "a"] {
        create(name, 5).await.unwrap();
    }
    let list = ListTopics {
        pattern: None,
        after: Some(topic("a")),
        limit: 3,
        shards: Default::default(),
    };
    let rows = admin.list(caller(), list).await.unwrap().topics;
    let names: Vec<&str> = rows.iter().map(|row| row.info.name.as_str()).collect();
    assert_eq!(names, ["b", "c", "d"], "over all shards, in order");
    admin.delete(caller(), topic("news"), None).await.unwrap();
    let gone = admin.get(caller(), topic("news"));
    assert_eq!(code(gone).await, Code::TopicNotFound);
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_there_is_no_quorum_after_a_while() {
    let (fixture, admin, _) = start().await;
    fixture.cluster.elect(None);
    let start = fixture.now();
    let get = admin.get(caller(), topic("news"));
    assert_eq!(code(get).await, Code::NoQuorum);
    assert!(fixture.now() - start < LEADER_TIMEOUT * 2);
}

#[tokio::test(start_paused = true)]
async fn a_change_without_a_response_from_the_leader_is_not_reported_as_failed() {
    let (Fixture { cluster, .. }, admin, _) = &start().await;
    let get = || admin.get(caller(), topic("news"));
    cluster.set_behavior(LeaderBehavior::ApplySilently);
    let made = admin.create(caller(), topic("news"), retain(5));
    let refusal = made.await.unwrap_err();
    assert_eq!(refusal.code, Code::OutcomeUnknown);
    assert_eq!(refusal.outcome, Outcome::Unknown);
    assert_eq!(code(get()).await, Code::NoQuorum);
    cluster.set_behavior(LeaderBehavior::Serve);
    assert_eq!(get().await.unwrap().rules.retain_count, 5);

    cluster.set_behavior(LeaderBehavior::ApplySilently);
    let ended = admin.delete(caller(), topic("news"), None).await;
    assert_eq!(ended.unwrap_err().outcome, Outcome::Unknown);
    cluster.set_behavior(LeaderBehavior::Serve);
    assert_eq!(code(get()).await, Code::TopicNotFound);
}

#[tokio::test(start_paused = true)]
async fn rules_are_checked_against_the_budget_of_each_shard_and_then_kept() {
    let (fixture, admin, keeper) = start().await;
    fixture.view.send_modify(|view| {
        for node in Arc::make_mut(view).nodes.values_mut() {
            (node.history_budget, node.history_disk) = (1 << 20, 1 << 20);
        }
    });
    let bytes = |bytes| RuleLayer {
        retain_bytes: Some(bytes),
        ..RuleLayer::default()
    };
    // Two shards on each node.
    let fits = 1 << 19;
    let pattern: TopicPattern = "chat.>".parse().unwrap();
    let change =
        |rules| admin.change_rule(caller(), pattern.clone(), rules, RuleOptions::default());
    let put = |rules: RuleLayer| change(Some(rules.into()));
    for (rules, field, detail) in [
        (retain(0), "retain_count", ""),
        (bytes(fits + 1), "retain_bytes", "at most 512 KiB"),
    ] {
        let create = admin.create(caller(), topic("chat.7"), rules.clone());
        for bad in [put(rules).await.unwrap_err(), create.await.unwrap_err()] {
            assert_eq!(bad.code, Code::InvalidArgument, "{field}");
            assert_eq!(bad.field.as_deref(), Some(field));
            assert!(bad.detail.contains(detail), "{}", bad.detail);
        }
    }
    assert!(keeper.0.lock().is_empty());
    put(bytes(fits)).await.unwrap();
    assert_eq!(*keeper.0.lock(), std::slice::from_ref(&pattern));
    change(None).await.unwrap();
    assert!(keeper.0.lock().is_empty());
    let unknown = Caller {
        authorization: Some("Bearer x".to_owned()),
        ..caller()
    };
    assert_eq!(code(admin.list_rules(unknown)).await, Code::Unauthenticated);
    assert!(admin.list_rules(caller()).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_deleted_with_its_presence_events_even_if_it_has_no_messages() {
    let (fixture, admin, _) = start().await;
    let state = &fixture.sessions().state;
    let all = [
        "chat.1",
        "$events.chat.1",
        "$events.chat.2",
        "$events.chat.3",
    ];
    for name in all.map(topic) {
        let shard = state.directory.shard_of(&name).unwrap();
        let rules = RuleLayer::default();
        let create = TopicCommand::Create { name, rules };
        run_at_leader(state, shard, create).await.unwrap();
    }
    for room in ["chat.1", "chat.2"] {
        admin.delete(caller(), topic(room), None).await.unwrap();
    }
    for (name, remains) in all.into_iter().zip([false, false, false, true]) {
        let found = admin.get(caller(), topic(name)).await;
        assert_eq!(found.is_ok(), remains, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_loss_that_cannot_be_counted_is_reported_and_stops_only_a_change_that_may_not_drop() {
    let (fixture, admin, keeper) = start().await;
    let put = |options| {
        let pattern = "chat.>".parse().unwrap();
        admin.change_rule(caller(), pattern, Some(retain(5).into()), options)
    };
    let plain = RuleOptions::default();
    assert_eq!(put(plain.dry_run()).await.unwrap().0, Dropped::Nothing);
    fixture.cluster.elect(None);
    assert_eq!(put(plain.dry_run()).await.unwrap().0, Dropped::Uncountable);
    assert_eq!(
        code(put(plain.may_drop(false))).await,
        Code::ExpectationFailed
    );
    assert!(keeper.0.lock().is_empty());
    assert_eq!(put(plain).await.unwrap().0, Dropped::Uncountable);
    assert_eq!(keeper.0.lock().len(), 1);
}
