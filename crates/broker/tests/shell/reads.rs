//! Tests for resuming, pages and topic administration on one replica.

use fanfare_core::code::Code;
use fanfare_core::gap::{Answer, GapReason, Since};
use fanfare_core::level::OWN_RULES;
use fanfare_core::link::{Ended, ReadError, ResumeRequest};
use fanfare_core::position::Position;
use fanfare_core::rule::{Class, RuleLayer, Slow};
use fanfare_core::testing::{ephemeral, retain};
use fanfare_rpc::topics::TopicCommand;

use crate::clients::{Edge, Publisher, code, page, request, resume, resume_from};
use crate::world::{N1, SHARD, World, eventually_async, let_time_pass, with_timeout};

#[tokio::test(start_paused = true)]
async fn a_resume_on_a_new_shard_is_retried_and_never_refused() {
    let mut world = World::unplaced(1).await;
    world.place(1);
    let first_response = async {
        loop {
            match resume_from(world.peer(N1), request("news", Since::Latest), 0).await {
                Err(ReadError::Reroute(_)) => let_time_pass().await,
                response => return response,
            }
        }
    };
    let response = with_timeout("the shard begins", first_response).await;
    assert_eq!(response.unwrap().answer, Answer::Latest);
}

#[tokio::test(start_paused = true)]
async fn a_resume_waits_for_its_minimum_position_until_the_timeout() {
    let (world, mut alice) = World::single().await;
    let peer = world.peer(N1);
    // The head of the ephemeral topic advances without a log entry.
    for topic in ["news", "live.a"] {
        let first = alice.commit(topic, "a").await;
        let wanted = ResumeRequest {
            min_position: Some(first.next()),
            ..request(topic, Since::Latest)
        };
        let early = resume_from(peer, wanted.clone(), 20).await;
        assert_eq!(early.map_err(code), Err(Code::NotReady), "{topic}");
        let waits = resume_from(peer, wanted, 20_000);
        let (resumed, next) = tokio::join!(waits, alice.commit(topic, "b"));
        assert_eq!(resumed.unwrap().head, next, "{topic}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_position_above_the_head_is_reported_and_counted() {
    let (world, mut alice) = World::single().await;
    let peer = world.peer(N1);
    let head = alice.commit("news", "a").await;
    let ahead = Position::new(head.epoch.0, 40);
    let resumed = resume(peer, "news", Since::After(ahead)).await;
    let Answer::Gap(gap) = resumed.answer else {
        panic!("{:?}", resumed.answer)
    };
    assert_eq!(
        (gap.reason, gap.from, gap.to),
        (GapReason::PositionAhead, ahead, head)
    );
    let page = page(peer, "news", ahead, true).await.unwrap();
    assert_eq!(
        page.gap.map(|gap| gap.reason),
        Some(GapReason::PositionAhead)
    );
    assert_eq!(world.metrics(N1).positions_ahead.get(), 2);
}

#[tokio::test(start_paused = true)]
async fn concurrent_reads_share_a_confirmation() {
    let (world, mut alice) = World::single().await;
    alice.commit("news", "a").await;
    let reads = (0..10).map(|_| resume(world.peer(N1), "news", Since::Latest));
    futures_util::future::join_all(reads).await;
    let metrics = world.metrics(N1);
    assert_eq!(metrics.confirmed_reads.get(), 10);
    assert_eq!(metrics.confirmations.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn pages_bring_a_reader_to_the_head() {
    let (world, mut alice) = World::single().await;
    let peer = world.peer(N1);
    let last = alice.commit_numbers("news", 250).await;
    let mut at = Position::new(last.epoch.0, 0);
    let mut pages = 0;
    while at < last {
        let page = page(peer, "news", at, false).await.unwrap();
        assert_eq!(page.messages.first().map(|m| m.position), Some(at.next()));
        at = page.messages.last().unwrap().position;
        pages += 1;
    }
    assert_eq!((at, pages), (last, 3));
}

#[tokio::test(start_paused = true)]
async fn topics_are_created_listed_and_deleted() {
    let world = World::new(1).await;
    let peer = world.peer(N1);
    let topics = |command| with_timeout("topics", peer.topics(SHARD, command));
    let create = |name: &str, count| {
        let (name, rules) = (name.parse().unwrap(), retain(count));
        topics(TopicCommand::Create { name, rules })
    };
    let made = create("news", 5).await.unwrap();
    assert_eq!(
        (made[0].class, made[0].rules.retain_count),
        (Class::Durable, 5)
    );
    let again = create("news", 5).await.unwrap();
    assert_eq!(again, made, "the same again changes nothing");
    assert_eq!(
        code(create("news", 6).await.unwrap_err()),
        Code::TopicExists
    );
    assert_eq!(
        code(create("bad", 0).await.unwrap_err()),
        Code::InvalidArgument
    );
    let list = TopicCommand::List {
        pattern: None,
        after: None,
        limit: 10,
    };
    assert_eq!(topics(list).await.unwrap(), made);
    let delete = TopicCommand::Delete {
        name: "news".parse().unwrap(),
        epoch: None,
    };
    topics(delete.clone()).await.unwrap();
    assert_eq!(code(topics(delete).await.unwrap_err()), Code::TopicNotFound);
    let get = TopicCommand::Get {
        name: "news".parse().unwrap(),
    };
    assert_eq!(code(topics(get).await.unwrap_err()), Code::TopicNotFound);
}

#[tokio::test(start_paused = true)]
async fn topic_rules_can_change_once_every_replica_supports_it() {
    let mut world = World::unplaced(1).await;
    world.change(|view| view.level = OWN_RULES - 1);
    world.place(1);
    world.leader().await;
    let peer = world.peer(N1);
    let mut alice = Publisher::of(peer);
    alice.commit_numbers("news", 10).await;
    let mut edge = Edge::of(peer);
    let attached = edge.attach("news", None).await;
    let set = |rules: &RuleLayer| {
        let command = TopicCommand::SetOwn {
            name: "news".parse().unwrap(),
            rules: rules.clone(),
            whole: false,
        };
        with_timeout("set", peer.topics(SHARD, command))
    };
    let few = RuleLayer {
        retain_count: Some(3),
        slow: Some(Slow::Conflate),
        ..RuleLayer::default()
    };
    assert_eq!(code(set(&few).await.unwrap_err()), Code::NotReady);
    let retained = async || world.dump(N1).await[0].records.len();
    assert_eq!(retained().await, 10);
    world.change(|view| view.level = OWN_RULES);
    // The shard learns the new level through an entry in its own log.
    let changed = async {
        loop {
            match set(&few).await {
                Ok(changed) => return changed,
                Err(why) => assert_eq!(code(why), Code::NotReady),
            }
            let_time_pass().await;
        }
    };
    let changed = with_timeout("the shard's level", changed).await;
    assert_eq!((changed[0].own.clone(), retained().await), (few, 3));
    assert_eq!(edge.ended().await, (attached.id, Ended::StreamEnded));
    for bad in [retain(0), ephemeral()] {
        assert_eq!(code(set(&bad).await.unwrap_err()), Code::InvalidArgument);
    }
}

#[tokio::test(start_paused = true)]
async fn new_rules_of_the_view_reach_the_shard() {
    let (world, mut alice) = World::single().await;
    alice.commit_numbers("news", 10).await;
    world.put_rule("news", retain(3));
    eventually_async("the history is trimmed", async || {
        world.dump(N1).await[0].records.len() == 3
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_poll_reaches_the_head_that_a_session_received_for_a_missing_topic() {
    let world = World::new(1).await;
    let peer = world.peer(N1);
    // Each new topic raises the epoch that the next one would get.
    Publisher::of(peer).commit("other", "a").await;
    let mut latest = request("news", Since::Latest);
    let head = resume_from(peer, latest.clone(), 0).await.unwrap().head;
    latest.poll = true;
    assert!(resume_from(peer, latest.clone(), 0).await.unwrap().head < head);
    latest.min_position = Some(head);
    assert_eq!(resume_from(peer, latest, 0).await.unwrap().head, head);
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_never_created_by_rules_that_the_view_has_replaced() {
    let (world, mut alice) = World::single().await;
    world.put_rule("other", retain(3));
    alice.commit("other", "a").await;
    world.put_rule("typing", ephemeral());
    let draft = fanfare_core::testing::draft("typing", "a");
    assert_eq!(alice.publish_committed(draft).await.class, Class::Ephemeral);

    world.put_rule("cursors", ephemeral());
    let create = TopicCommand::Create {
        name: "cursors".parse().unwrap(),
        rules: RuleLayer::default(),
    };
    let created = world.peer(N1).topics(SHARD, create).await.unwrap();
    assert_eq!(created[0].info.class, Class::Ephemeral);
}
