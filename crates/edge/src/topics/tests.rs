//! Tests of how topic commands and rule changes are routed to the right leader.

use fanfare_core::code::Outcome;
use parking_lot::Mutex;

use super::*;
use crate::Edge;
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
}

fn admin(edge: &Edge, keeper: &Arc<Keeper>) -> Arc<dyn TopicAdmin> {
    let gate = |caller: &Caller| match caller.authorization {
        None => Ok(Operator::default()),
        Some(_) => Err(Refusal::new(Code::Unauthenticated, "an unknown token")),
    };
    edge.topic_admin(Arc::new(gate), keeper.clone())
}

fn count(count: u64) -> RuleLayer {
    RuleLayer {
        retain_count: Some(count),
        ..RuleLayer::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_created_described_listed_and_deleted_on_its_leader() {
    let Fixture { cluster, edge, .. } = Fixture::start().await;
    cluster.elect(Some(NODES[2]));
    let admin = admin(&edge, &Arc::default());
    let caller = Caller::default;
    let news: TopicName = "news".parse().unwrap();
    let made = admin
        .create(caller(), news.clone(), count(5))
        .await
        .unwrap();
    assert_eq!(made.info.rules.retain_count, 5);
    let other = admin
        .create(caller(), news.clone(), count(6))
        .await
        .unwrap_err();
    assert_eq!(
        (other.code, other.topic),
        (Code::TopicExists, Some(news.clone()))
    );
    for name in ["d", "b", "c", "a"] {
        admin
            .create(caller(), name.parse().unwrap(), RuleLayer::default())
            .await
            .unwrap();
    }
    let list = ListTopics {
        pattern: None,
        after: Some("a".parse().unwrap()),
        limit: 3,
    };
    let rows = admin.list(caller(), list).await.unwrap();
    let names: Vec<&str> = rows.iter().map(|row| row.info.name.as_str()).collect();
    assert_eq!(names, ["b", "c", "d"], "over all shards, in order");
    admin.delete(caller(), news.clone(), None).await.unwrap();
    assert_eq!(
        admin.get(caller(), news).await.unwrap_err().code,
        Code::TopicNotFound
    );
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_there_is_no_quorum_after_a_while() {
    let fixture = Fixture::start().await;
    fixture.cluster.elect(None);
    let start = fixture.now();
    let get = admin(&fixture.edge, &Arc::default()).get(Caller::default(), "news".parse().unwrap());
    assert_eq!(get.await.unwrap_err().code, Code::NoQuorum);
    assert!(fixture.now() - start < LEADER_TIMEOUT * 2);
}

#[tokio::test(start_paused = true)]
async fn a_change_without_a_response_from_the_leader_is_not_reported_as_failed() {
    let Fixture { cluster, edge, .. } = Fixture::start().await;
    let admin = admin(&edge, &Arc::default());
    let news: TopicName = "news".parse().unwrap();
    cluster.set_behavior(LeaderBehavior::ApplySilently);
    let made = admin.create(Caller::default(), news.clone(), count(5));
    let unknown = made.await.unwrap_err();
    let told = (Code::OutcomeUnknown, Outcome::Unknown);
    assert_eq!((unknown.code, unknown.outcome), told);
    let read = admin.get(Caller::default(), news.clone()).await;
    assert_eq!(read.unwrap_err().code, Code::NoQuorum);
    cluster.set_behavior(LeaderBehavior::Serve);
    let there = admin.get(Caller::default(), news.clone()).await.unwrap();
    assert_eq!(there.rules.retain_count, 5);

    cluster.set_behavior(LeaderBehavior::ApplySilently);
    let ended = admin.delete(Caller::default(), news.clone(), None).await;
    assert_eq!(ended.unwrap_err().outcome, Outcome::Unknown);
    cluster.set_behavior(LeaderBehavior::Serve);
    let gone = admin.get(Caller::default(), news).await;
    assert_eq!(gone.unwrap_err().code, Code::TopicNotFound);
}

#[tokio::test(start_paused = true)]
async fn rules_are_checked_and_then_kept() {
    let Fixture { edge, .. } = Fixture::start().await;
    let keeper = Arc::<Keeper>::default();
    let admin = admin(&edge, &keeper);
    let pattern: TopicPattern = "chat.>".parse().unwrap();
    let bad = admin
        .put_rule(Caller::default(), pattern.clone(), count(0).into())
        .await
        .unwrap_err();
    assert_eq!(
        (bad.code, bad.field.as_deref()),
        (Code::InvalidArgument, Some("retain_count"))
    );
    assert!(keeper.0.lock().is_empty());
    admin
        .put_rule(Caller::default(), pattern.clone(), count(9).into())
        .await
        .unwrap();
    assert_eq!(*keeper.0.lock(), std::slice::from_ref(&pattern));
    admin.delete_rule(Caller::default(), pattern).await.unwrap();
    assert!(keeper.0.lock().is_empty());
    let anonymous_caller = Caller {
        authorization: Some("Bearer x".to_owned()),
        ..Caller::default()
    };
    assert_eq!(
        admin.list_rules(anonymous_caller).await.unwrap_err().code,
        Code::Unauthenticated
    );
    assert!(
        admin
            .list_rules(Caller::default())
            .await
            .unwrap()
            .is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn a_rule_too_large_for_any_shard_is_refused_with_the_limit() {
    let Fixture { edge, view, .. } = Fixture::start().await;
    view.send_modify(|view| {
        for node in Arc::make_mut(view).nodes.values_mut() {
            node.history_budget = 1 << 20;
        }
    });
    let keeper = Arc::<Keeper>::default();
    let admin = admin(&edge, &keeper);
    let bytes = |bytes| RuleLayer {
        retain_bytes: Some(bytes),
        ..RuleLayer::default()
    };
    let caller = Caller::default;
    // Two shards on each node.
    let fits = 1 << 19;
    let pattern: TopicPattern = "chat.>".parse().unwrap();
    let bad = admin
        .put_rule(caller(), pattern.clone(), bytes(fits + 1).into())
        .await
        .unwrap_err();
    assert_eq!(
        (bad.code, bad.field.as_deref()),
        (Code::InvalidArgument, Some("retain_bytes"))
    );
    assert!(bad.detail.contains("at most 512 KiB"), "{}", bad.detail);
    let name: TopicName = "chat.7".parse().unwrap();
    let bad = admin
        .create(caller(), name, bytes(fits + 1))
        .await
        .unwrap_err();
    assert_eq!(bad.field.as_deref(), Some("retain_bytes"));
    assert!(keeper.0.lock().is_empty());
    admin
        .put_rule(caller(), pattern, bytes(fits).into())
        .await
        .unwrap();
}
