//! Resumes on an edge whose pages take a long round trip.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Gap, GapReason, Item, Page, Resumed, Since};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{
    EdgeMessage, LeaderMessage, PageRequest, PublishReply, PublishRequest, ReadError, Redirect,
    ResumeRequest,
};
use fanfare_core::name::TopicPattern;
use fanfare_core::pattern_link::{FollowUpdate, Followed, MatchRequest, Matches, ShardPlace};
use fanfare_core::position::Position;
use fanfare_core::rule::Slow;
use fanfare_core::shard::RuleReport;
use fanfare_rpc::batch::Batches;
use fanfare_rpc::peer::{Peer, Peers, Read};
use fanfare_rpc::topics::{Preview, TopicCommand, TopicRow};
use futures_util::future::join_all;
use tokio::sync::mpsc::Receiver;

use super::*;
use crate::auth::{Client, Principal};
use crate::config::EdgeConfig;
use crate::fetch::{FetchRequest, FetchResult};
use crate::session::{Event, Flush, Mode, Session, SubscribeRequest, Target, TopicStart, Wire};
use crate::testing::{FakeCluster, Fixture, NODES};
use crate::{Edge, EdgeRun};

const ROUND_TRIP: Duration = Duration::from_millis(80);
const BUDGET: u64 = 4 << 20;

/// The leader of the fake cluster, whose pages arrive late. It counts the messages in them.
#[derive(Clone)]
struct Distant(Arc<dyn Peer>, Arc<AtomicUsize>);

impl Distant {
    fn delay<T: Send + 'static>(&self, read: Read<T>, count: fn(&T) -> usize) -> Read<T> {
        let fetched = Arc::clone(&self.1);
        Box::pin(async move {
            let response = read.await;
            fetched.fetch_add(response.as_ref().map_or(0, count), Ordering::Relaxed);
            tokio::time::sleep(ROUND_TRIP).await;
            response
        })
    }
}

impl Peers for Distant {
    fn peer(&self, _: NodeId) -> Option<Arc<dyn Peer>> {
        Some(Arc::new(self.clone()))
    }
}

type Results<T> = BoxFuture<'static, Vec<Result<T, ReadError>>>;

impl Peer for Distant {
    fn page(&self, request: PageRequest) -> Read<Page> {
        self.delay(self.0.page(request), |page| page.messages.len())
    }

    fn matching(&self, request: MatchRequest) -> Read<Matches> {
        self.delay(self.0.matching(request), |page| page.items.len())
    }

    fn publish(&self, drafts: Batches<PublishRequest>) -> Batches<PublishReply> {
        self.0.publish(drafts)
    }

    fn deliver(&self, edge: NodeId, messages: Receiver<EdgeMessage>) -> Batches<LeaderMessage> {
        self.0.deliver(edge, messages)
    }

    fn resume_from(&self, shard: ShardId, all: Vec<ResumeRequest>, wait: u32) -> Results<Resumed> {
        self.0.resume_from(shard, all, wait)
    }

    fn follow(&self, updates: Receiver<FollowUpdate>) -> Receiver<Followed> {
        self.0.follow(updates)
    }

    fn heads(&self, shards: Vec<ShardId>) -> Results<ShardPlace> {
        self.0.heads(shards)
    }

    fn leader(&self, shard: ShardId) -> BoxFuture<'static, Redirect> {
        self.0.leader(shard)
    }

    fn topics(&self, shard: ShardId, command: TopicCommand) -> Read<Vec<TopicRow>> {
        self.0.topics(shard, command)
    }

    fn preview(&self, shard: ShardId, change: Preview) -> Read<RuleReport> {
        self.0.preview(shard, change)
    }
}

/// Records the offsets of messages, and 0 for a gap. Its client stops reading after `room` of them.
struct Reader {
    offsets: Vec<u64>,
    room: usize,
}

impl Wire for Reader {
    fn queue_run(&mut self, _: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        let messages = &run.run().messages[range.start as usize..range.end as usize];
        (self.offsets).extend(messages.iter().map(|message| message.position.offset.0));
        range.end - range.start
    }

    fn queue_gap(&mut self, _: &Target<'_>, _: &Gap) -> bool {
        self.offsets.push(0);
        true
    }

    fn queue_pattern_gap(&mut self, _: &TopicPattern, reason: GapReason, _: &str) -> bool {
        panic!("the pattern has a gap: {reason:?}")
    }

    fn send(&mut self, _: Event) {}

    fn flush(&mut self) -> (bool, Flush) {
        match self.has_room() {
            true => (true, Flush::Clear),
            false => (false, Flush::Pending),
        }
    }

    fn has_room(&self) -> bool {
        self.offsets.len() < self.room
    }

    fn queued_bytes(&self) -> usize {
        0
    }
}

struct FarEdge {
    fixture: Fixture,
    principal: Principal,
    fetched: Arc<AtomicUsize>,
}

impl FarEdge {
    async fn start() -> Self {
        let (mut fixture, fetched) = (Fixture::start().await, Arc::default());
        fixture.cluster.retain_all(Slow::CatchUp);
        let leader = fixture.cluster.peer(NODES[0]).unwrap();
        fixture.deps.peers = Arc::new(Distant(leader, Arc::clone(&fetched)));
        fixture.deps.metrics = Arc::default();
        let mut config = EdgeConfig::default();
        config.sessions.waiting_bytes = BUDGET;
        fixture.edge = Edge::build(config, fixture.deps.clone()).await.unwrap();
        let principal = fixture
            .edge
            .authenticate(None, Client::default())
            .await
            .unwrap();
        Self {
            fixture,
            principal,
            fetched,
        }
    }

    async fn open(&self, request: SubscribeRequest, room: usize) -> Session<Reader> {
        let offsets = Vec::new();
        let opening = (self.fixture.edge).subscribe(
            self.principal.clone(),
            request,
            Reader { offsets, room },
        );
        opening.await.unwrap()
    }

    async fn poll(&self, topics: Vec<TopicStart>, limit: usize) -> Arc<FetchResult> {
        let request = FetchRequest {
            topics,
            limit,
            ..FetchRequest::default()
        };
        self.fixture
            .edge
            .fetch(&self.principal, &request)
            .await
            .unwrap()
    }

    /// Returns the output of `work`, and the round trips that it has taken.
    async fn timed<T>(&self, work: impl Future<Output = T>) -> (T, u128) {
        let began = self.fixture.now();
        let output = work.await;
        (
            output,
            (self.fixture.now() - began).as_millis() / ROUND_TRIP.as_millis(),
        )
    }

    fn take_fetched(&self) -> usize {
        self.fetched.swap(0, Ordering::Relaxed)
    }
}

/// Publishes `count` messages of `bytes` bytes to a topic, and returns its head.
fn fill(cluster: &FakeCluster, topic: &str, count: usize, bytes: usize) -> Position {
    cluster.publish_all(topic, &vec![&*"x".repeat(bytes); count])
}

fn from_start(topics: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<TopicStart> {
    let starts = topics.into_iter().map(|name| TopicStart {
        topic: name.as_ref().parse().unwrap(),
        from: Some(Since::Earliest.into()),
        min_position: None,
    });
    starts.collect()
}

/// Publishes to `topics` topics, and returns the requests to read them from their start.
fn backlog(cluster: &FakeCluster, topics: usize, count: usize, bytes: usize) -> Vec<TopicStart> {
    let names = Vec::from_iter((0..topics).map(|n| format!("t.{n}")));
    for name in &names {
        fill(cluster, name, count, bytes);
    }
    from_start(names)
}

fn stream(topics: Vec<TopicStart>) -> SubscribeRequest {
    let joins = Ok(Vec::new());
    SubscribeRequest {
        topics,
        ..SubscribeRequest::new("test", Mode::Stream { joins }, Duration::from_secs(15))
    }
}

/// Returns all that a session has received, once that is at least `count` items.
async fn receive(session: &mut Session<Reader>, count: usize) -> Vec<u64> {
    let received = poll_fn(|cx| {
        session.poll_pump(cx);
        let offsets = session.handle().with_wire(|wire| wire.offsets.clone());
        match offsets.len() >= count {
            true => Poll::Ready(offsets),
            false => Poll::Pending,
        }
    });
    tokio::time::timeout(Duration::from_secs(20), received)
        .await
        .unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_session_reads_many_topics_at_once() {
    let far = FarEdge::start().await;
    let topics = backlog(&far.fixture.cluster, 100, 1, 10);
    let mut session = far.open(stream(topics), usize::MAX).await;
    let (offsets, round_trips) = far.timed(receive(&mut session, 100)).await;
    assert_eq!((offsets, far.take_fetched()), (vec![1; 100], 100));
    assert!(round_trips <= 10, "{round_trips}");
}

#[tokio::test(start_paused = true)]
async fn a_session_reads_several_pages_at_once_with_the_same_order_and_gaps() {
    let far = FarEdge::start().await;
    let head = fill(&far.fixture.cluster, "news", 32, 60_000);
    (far.fixture.cluster).delete_messages("news", [Position::new(head.epoch.0, 10)]);
    let mut session = far.open(stream(from_start(["news"])), usize::MAX).await;
    let (offsets, round_trips) = far.timed(receive(&mut session, 32)).await;
    let expected = Vec::from_iter((1..=32).map(|offset| if offset == 10 { 0 } else { offset }));
    assert_eq!((offsets, far.take_fetched()), (expected, 31));
    assert!(round_trips <= 7, "{round_trips}");
}

#[tokio::test(start_paused = true)]
async fn a_pattern_reads_several_shards_and_pages_at_once() {
    let far = FarEdge::start().await;
    let patterns = vec!["t.>".parse().unwrap()];
    let request = FetchRequest {
        patterns: &patterns,
        limit: 1,
        ..FetchRequest::default()
    };
    let before = far
        .fixture
        .edge
        .fetch(&far.principal, &request)
        .await
        .unwrap();
    let cursor: Cursor = before.cursor.parse().unwrap();
    let is_unfollowed = || far.fixture.deps.metrics.patterns.get() == 0;
    far.fixture.until("the tail is gone", is_unfollowed).await;
    for _ in 0..4 {
        backlog(&far.fixture.cluster, 8, 1, 60_000);
    }
    let request = SubscribeRequest {
        patterns,
        cursor: Some(cursor),
        ..stream(Vec::new())
    };
    let mut session = far.open(request, usize::MAX).await;
    let (offsets, round_trips) = far.timed(receive(&mut session, 32)).await;
    assert_eq!((offsets.iter().sum(), far.take_fetched()), (80_u64, 32));
    assert!(round_trips <= 6, "{round_trips}");
}

#[tokio::test(start_paused = true)]
async fn a_poll_reads_many_topics_at_once_in_their_order_and_no_more_than_it_returns() {
    let far = FarEdge::start().await;
    let topics = backlog(&far.fixture.cluster, 100, 5, 10);
    let (page, round_trips) = far.timed(far.poll(topics.clone(), 1_000)).await;
    let read = page.items.iter().step_by(5).map(|(item, _)| match item {
        Item::Message(topic, _) | Item::Gap(topic, _) => topic,
    });
    assert!(read.eq(topics.iter().map(|start| &start.topic)));
    assert_eq!(far.take_fetched(), 500);
    assert!(round_trips <= 10, "{round_trips}");

    let page = far.poll(topics, 48).await;
    assert_eq!(
        (page.items.len(), page.more, far.take_fetched()),
        (48, true, 50)
    );
}

#[tokio::test(start_paused = true)]
async fn a_storm_of_readers_that_stall_stays_within_the_budget_and_fetches_nothing_twice() {
    let far = FarEdge::start().await;
    let topics = backlog(&far.fixture.cluster, 20, 20, 60_000);
    let opening = topics
        .into_iter()
        .map(|topic| far.open(stream(vec![topic]), 6));
    let mut sessions = join_all(opening).await;
    let waiting = &far.fixture.deps.metrics.waiting;
    let mut most = 0;
    for _ in 0..100 {
        let pump = poll_fn(|cx| {
            for session in &mut sessions {
                session.poll_pump(cx);
                most = most.max(waiting.get());
            }
            Poll::Ready(())
        });
        pump.await;
        tokio::time::sleep(ROUND_TRIP / 2).await;
    }
    assert!((BUDGET / 4..=BUDGET / 2).contains(&most), "{most}");
    // Beyond what it has taken, each reader may hold two pages of one message without borrowing.
    let early = far.take_fetched();
    assert!(
        early <= 20 * (6 + 2) + BUDGET as usize / 2 / 60_000,
        "{early}"
    );

    let reading = sessions.iter_mut().map(|session| {
        session.handle().with_wire(|wire| wire.room = usize::MAX);
        receive(session, 20)
    });
    for offsets in join_all(reading).await {
        assert_eq!(offsets, Vec::from_iter(1..=20));
    }
    assert_eq!((early + far.take_fetched(), waiting.get()), (400, 0));
}
