//! Subscribers are served by a new leader, or sent to another node.

use fanfare_core::gap::Since;
use fanfare_core::id::Term;
use fanfare_core::outage::ServedElsewhere;
use fanfare_core::position::Position;
use fanfare_core::testing::draft;
use futures_util::future::join_all;

use super::*;
use crate::auth::{Client, Principal};
use crate::session::attach::AttachRequest;
use crate::testing::{Fixture, NODES, Subscriber};

const MOVED: Option<&str> = Some("disconnect not_ready");

fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn anyone(fixture: &Fixture) -> Principal {
    let access = fixture.edge.access();
    access.authenticate(None, Client::default()).unwrap()
}

async fn subscribe(fixture: &Fixture, topic: &str) -> Subscriber {
    let opening = Subscriber::open(&fixture.edge, anyone(fixture), topic);
    opening.await.unwrap()
}

async fn resume(fixture: &Fixture, at: Position) -> Result<Subscriber, Refusal> {
    let from = Some(Since::After(at).into());
    Subscriber::open_at(&fixture.edge, anyone(fixture), "news", from).await
}

async fn publish(fixture: &Fixture) -> Result<(), Code> {
    let (edge, principal) = (&fixture.edge, anyone(fixture));
    let result = edge.publish(&principal, draft("news", "1"), secs(5)).await;
    result.map(drop).map_err(|why| why.code)
}

/// Returns a topic that is not in the shard of `news`.
fn other_topic() -> String {
    let home = |name: &str| name.parse::<TopicName>().unwrap().shard(2);
    let mut names = (0..20).map(|number| format!("other.{number}"));
    names.find(|name| home(name) != home("news")).unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_subscribers_of_an_unreachable_leader_move_and_are_refused_until_it_returns() {
    let fixture = Fixture::start().await;
    let at = fixture.cluster.publish("news", "1");
    let mut news = subscribe(&fixture, "news").await;
    let mut pattern = subscribe(&fixture, "chat.>").await;
    let mut other = subscribe(&fixture, &other_topic()).await;
    fixture.cut_off(&["news"]);
    assert_eq!(news.line_within(secs(7)).await, None);
    assert_eq!(news.line_within(secs(2)).await.as_deref(), MOVED);
    assert_eq!(pattern.line_within(secs(1)).await.as_deref(), MOVED);
    let counts = fixture.deps.metrics.refusals.get();
    assert!(counts.contains(&("not_ready", 2)), "{counts:?}");
    assert_eq!(other.line_within(secs(60)).await, None);

    // The relay's tail is still live, as that of a deposed leader would be.
    let refusal = resume(&fixture, at).await.err().unwrap();
    assert_eq!(refusal.code, Code::NotReady);
    let opening = Subscriber::open(&fixture.edge, anyone(&fixture), "chat.>");
    assert_eq!(opening.await.err().unwrap().code, Code::NotReady);
    fixture.cut_off(&[]);
    fixture.sleep_secs(1).await;
    assert!(resume(&fixture, at).await.is_ok());
    drop((news, pattern, other));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn subscriptions_that_wait_for_the_leader_are_refused_when_the_outage_begins() {
    let fixture = Fixture::start().await;
    let at = fixture.cluster.publish("news", "1");
    fixture.cluster.elect(None);
    fixture.cut_off(&["news"]);
    fixture.sleep_secs(6).await;
    let pattern = Subscriber::open(&fixture.edge, anyone(&fixture), "chat.>");
    let (topic, pattern) = tokio::join!(resume(&fixture, at), pattern);
    for refusal in [topic.err().unwrap(), pattern.err().unwrap()] {
        assert!(refusal.detail.contains("other nodes reach"), "{refusal:?}");
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_session_with_a_working_topic_moves_if_another_subscription_is_refused() {
    let fixture = Fixture::start().await;
    fixture.cut_off(&["news"]);
    fixture.sleep_secs(9).await;
    for refused in ["news", "chat.>"] {
        let mut session =
            Subscriber::open_interactive(&fixture.edge, anyone(&fixture), &other_topic()).await;
        assert_eq!(session.line_within(secs(10)).await, None);
        session.subscribe(refused);
        assert_eq!(session.next_line().await, "error not_ready");
        let line = session.line_within(secs(2)).await;
        assert_eq!(line.as_deref(), MOVED, "{refused}");
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_session_stays_if_every_node_would_refuse_its_subscription() {
    let fixture = Fixture::start().await;
    let mut session =
        Subscriber::open_interactive(&fixture.edge, anyone(&fixture), &other_topic()).await;
    assert_eq!(session.line_within(secs(1)).await, None);
    fixture.cluster.elect(None);
    fixture.edge.set_coverage(Coverage {
        here: [].into(),
        elsewhere: ServedElsewhere::Shards([].into()),
    });
    for refused in ["news", "chat.>"] {
        session.subscribe(refused);
        let line = session.line_within(secs(6)).await;
        assert_eq!(line.as_deref(), Some("error not_ready"), "{refused}");
    }
    assert_eq!(session.line_within(secs(12)).await, None);
    drop(session);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn subscribers_move_if_their_leader_is_reachable_but_delivers_nothing() {
    let fixture = Fixture::start().await;
    fixture.cut_off(&[]);
    let mut news = subscribe(&fixture, "news").await;
    assert_eq!(news.line_within(secs(60)).await, None, "an idle topic");
    fixture.cluster.ignore("news");
    fixture.cluster.hush();
    assert_eq!(news.line_within(secs(11)).await.as_deref(), MOVED);

    let mut pattern = subscribe(&fixture, "chat.>").await;
    assert_eq!(pattern.line_within(secs(60)).await, None, "other links");
    fixture.cluster.elect(None);
    assert_eq!(pattern.line_within(secs(11)).await.as_deref(), MOVED);
    drop((news, pattern));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn subscribers_stay_while_no_node_has_a_leader() {
    let fixture = Fixture::start().await;
    let mut news = subscribe(&fixture, "news").await;
    let mut pattern = subscribe(&fixture, "chat.>").await;
    fixture.cluster.elect(None);
    fixture.edge.set_coverage(Coverage {
        here: [].into(),
        elsewhere: ServedElsewhere::Shards([].into()),
    });
    assert_eq!(news.line_within(secs(120)).await, None);
    fixture.cluster.elect(Some(NODES[0]));
    fixture.cut_off(&[]);
    assert_eq!(news.line_within(secs(20)).await, None);
    assert_eq!(pattern.line_within(secs(1)).await, None);
    drop((news, pattern));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_waits_for_its_files_strands_nobody() {
    let fixture = Fixture::start().await;
    let shard = fixture.edge.directory().shard_of(&"news".parse().unwrap());
    fixture.hold();
    fixture.view.send_modify(|view| {
        let hold = Arc::make_mut(view).hold.as_mut().unwrap();
        hold.unloaded.extend(shard);
    });
    fixture.cut_off(&["news"]);
    fixture.sleep_secs(20).await;
    assert_eq!(fixture.edge.state().outages.current(), None);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn publishers_move_while_only_other_nodes_reach_the_leader() {
    let fixture = Fixture::start().await;
    fixture.cut_off(&["news"]);
    assert_eq!(publish(&fixture).await, Ok(()));
    fixture.sleep_secs(9).await;
    assert_eq!(publish(&fixture).await, Err(Code::NotReady));
    fixture.cut_off(&[]);
    assert_eq!(publish(&fixture).await, Ok(()));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_sessions_end_one_after_another_and_new_ones_wait() {
    let fixture = Fixture::start().await;
    let at = fixture.cluster.publish("news", "1");
    let mut all = join_all((0..32).map(|_| subscribe(&fixture, "news"))).await;
    fixture.cluster.mute(NODES[0]);
    fixture.edge.set_coverage(Coverage {
        here: [].into(),
        elsewhere: ServedElsewhere::AtLeast([].into()),
    });
    let ends = join_all(all.iter_mut().map(async |one| {
        assert_eq!(one.line_within(secs(9)).await.as_deref(), MOVED);
        fixture.now()
    }));
    let ends = ends.await;
    let spread = *ends.iter().max().unwrap() - *ends.iter().min().unwrap();
    assert!(spread > secs(1) / 2, "{spread:?}");

    let start = fixture.now();
    let refusal = resume(&fixture, at).await.err().unwrap();
    assert_eq!(refusal.code, Code::NotReady);
    assert!(fixture.now() - start >= secs(5));
    drop(all);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn subscribers_leave_a_deposed_leader_that_still_sends_digests() {
    let fixture = Fixture::start().await;
    let mut news = subscribe(&fixture, "news").await;
    fixture.until_attached(1).await;
    fixture.cluster.depose_hung_leader(NODES[1]);
    let mut coverage = fixture.coverage();
    for leader in coverage.here.values_mut() {
        *leader = (Term(2), NODES[1]);
    }
    fixture.edge.set_coverage(coverage);
    assert_eq!(news.line_within(secs(1) / 2).await, None);
    assert_eq!(fixture.cluster.attach_requests().pop().unwrap().0, NODES[1]);
    drop(news);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_relay_does_not_wait_for_a_former_leader_to_respond() {
    let fixture = Fixture::start().await;
    fixture.cluster.ignore("news");
    let relay = fixture.lease("news");
    fixture.until_attach_requests(1).await;
    let start = fixture.now();
    fixture.cluster.replace_leader_silently(NODES[1]);
    fixture.until_attach_requests(2).await;
    assert_eq!(fixture.cluster.attach_requests().pop().unwrap().0, NODES[1]);
    assert!(fixture.now() - start < secs(4));
    drop(relay);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_publish_finds_the_successor_of_this_nodes_hung_replica() {
    let fixture = Fixture::start().await;
    assert_eq!(publish(&fixture).await, Ok(()));
    fixture.cluster.depose_hung_leader(NODES[1]);
    fixture.cluster.mute(NODES[2]);
    for _ in 0..100 {
        assert_eq!(publish(&fixture).await, Err(Code::NoQuorum));
    }
    fixture.deps.clock.sleep(secs(1) / 5).await;
    assert_eq!(publish(&fixture).await, Ok(()));
    assert_eq!(fixture.cluster.leader_requests(), NODES.len());
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_read_finds_the_successor_too() {
    let fixture = Fixture::start().await;
    let at = fixture.cluster.publish("news", "1");
    let head = |fixture: &Fixture| {
        let request = AttachRequest::at(&"news".parse().unwrap(), Since::After(at));
        let reading = Arc::clone(fixture.sessions().reading());
        async move { reading.resume_from(request.resume(), Duration::ZERO).await }
    };
    fixture.cluster.depose_hung_leader(NODES[1]);
    assert_eq!(head(&fixture).await.unwrap_err().code, Code::Overloaded);
    fixture.deps.clock.sleep(secs(1) / 5).await;
    assert_eq!(head(&fixture).await.unwrap().head, at);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_at_a_silent_leader_moves_once_its_successor_is_known() {
    let fixture = Fixture::start().await;
    fixture.cluster.mute(NODES[0]);
    let start = fixture.now();
    let succession = async {
        fixture.deps.clock.sleep(secs(1) / 10).await;
        let redirect = fixture.cluster.replace_leader_silently(NODES[1]);
        let directory = fixture.edge.directory();
        directory.learn(
            directory.shard_of(&"news".parse().unwrap()).unwrap(),
            redirect,
        );
    };
    let (news, ()) = tokio::join!(subscribe(&fixture, "news"), succession);
    assert!(fixture.now() - start < secs(1));
    drop(news);
    fixture.close().await;
}
