//! Tests for pattern links and searches, over real consensus.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::gap::GapReason;
use fanfare_core::link::ReadError;
use fanfare_core::pattern_link::{
    Follow, FollowUpdate, Followed, LEVEL, MatchRequest, PatternRun, ShardPlace,
};
use fanfare_core::testing::retain;
use fanfare_rpc::peer::Peer;
use fanfare_rpc::topics::TopicCommand;
use tokio::sync::mpsc;

use crate::clients::{code, delete};
use crate::world::{N1, SHARD, World, next_node, with_timeout};

/// The edge's end of a link. Its patterns are `orders.*`, and `t.N.>` with the number N from 2 to 100.
struct Link {
    updates: mpsc::Sender<FollowUpdate>,
    events: mpsc::Receiver<Followed>,
}

impl Link {
    fn open(peer: &Arc<dyn Peer>, after: Option<ShardPlace>) -> Self {
        let (updates, received) = mpsc::channel(1);
        let mut update = FollowUpdate::single("orders.*".parse().unwrap());
        for number in 2..=100 {
            (update.added).insert(number, format!("t.{number}.>").parse().unwrap());
        }
        update.shards.push(Follow {
            shard: SHARD,
            after,
        });
        updates.try_send(update).unwrap();
        Self {
            updates,
            events: peer.follow(received),
        }
    }

    async fn find(&mut self, is_wanted: impl Fn(&Followed) -> bool) -> Followed {
        let found = async {
            loop {
                if let Some(event) = Some(self.events.recv().await.unwrap()).filter(&is_wanted) {
                    return event;
                }
            }
        };
        with_timeout("an event of the pattern link", found).await
    }

    /// Returns the next event that does not just move the head.
    async fn next(&mut self) -> Followed {
        let is_empty = |run: &PatternRun| run.items.is_empty() && run.skipped.is_empty();
        self.find(|event| !matches!(event, Followed::Run(run) if is_empty(run)))
            .await
    }

    async fn run(&mut self, is_wanted: impl Fn(&PatternRun) -> bool) -> PatternRun {
        let event = self.find(|event| matches!(event, Followed::Run(run) if is_wanted(run)));
        let Followed::Run(run) = event.await else {
            unreachable!()
        };
        run
    }

    /// Returns the topics and offsets of the next `count` messages.
    async fn messages(&mut self, count: usize) -> Vec<String> {
        let mut all = Vec::new();
        while all.len() < count {
            let event = self.next().await;
            let Followed::Run(PatternRun { items, .. }) = event else {
                panic!("{event:?}")
            };
            all.extend(
                items
                    .iter()
                    .map(|one| format!("{} {}", one.topic, one.position().offset.0)),
            );
        }
        all
    }
}

fn request(after: ShardPlace) -> MatchRequest {
    MatchRequest {
        shard: SHARD,
        pattern: "orders.*".parse().unwrap(),
        after,
        until: None,
        min_index: 0,
        replay: None,
        limit: 10,
        bytes: 1 << 20,
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_gets_new_topics_and_messages_that_are_trimmed_at_once() {
    let (world, mut alice) = World::single().await;
    let peer = world.peer(N1);
    alice.commit("orders.old", "x").await;
    let (name, rules) = ("orders.2".parse().unwrap(), retain(1));
    peer.topics(SHARD, TopicCommand::Create { name, rules })
        .await
        .unwrap();
    let mut link = Link::open(peer, None);
    let Followed::Start { at: before, .. } = link.next().await else {
        panic!("the leader refused")
    };
    for topic in ["news", "orders.1", "orders.1.chat"] {
        alice.commit(topic, "x").await;
    }
    alice.send_numbers("orders.2", 2).await;
    assert_eq!(
        link.messages(3).await,
        ["orders.1 1", "orders.2 1", "orders.2 2"]
    );
    delete(peer, "orders.1").await;
    assert!(matches!(link.next().await, Followed::Erased { .. }));

    world.publisher(N1).commit("news", "x").await;
    let now = peer.heads(vec![SHARD]).await.remove(0).unwrap().index;
    link.run(|run| run.through.index >= now).await;
    let first = Link::open(peer, Some(before)).run(|_| true).await;
    assert_eq!(first.skipped, [1], "runs have no gaps");
}

#[tokio::test(start_paused = true)]
async fn on_a_link_that_is_not_read_only_the_largest_pattern_skips() {
    let (world, mut alice) = World::single().await;
    alice.commit("news", "x").await;
    let mut link = Link::open(world.peer(N1), None);
    assert!(matches!(link.next().await, Followed::Start { .. }));
    for n in 0..200 {
        alice.commit("orders.1", &"x".repeat(60_000)).await;
        if n == 100 {
            alice.commit("t.7.a", "x").await;
        }
    }
    let run = link.run(|run| !run.skipped.is_empty()).await;
    assert_eq!(run.skipped, [1]);
    assert_eq!(run.matches, BTreeMap::from([(7, vec![0])]));
}

#[tokio::test(start_paused = true)]
async fn patterns_come_and_go_on_an_open_link() {
    let (world, mut alice) = World::single().await;
    alice.commit("news", "x").await;
    let mut link = Link::open(world.peer(N1), None);
    let update = FollowUpdate {
        removed: vec![1],
        added: BTreeMap::from([(101, "news".parse().unwrap())]),
        shards: Vec::new(),
    };
    link.updates.send(update).await.unwrap();
    link.run(|run| run.newest == 101).await;
    alice.commit("orders.1", "x").await;
    alice.commit("news", "x").await;
    assert_eq!(link.messages(1).await, ["news 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_catch_up_skips_no_pattern_for_the_messages_or_deletions_of_others() {
    let (world, mut alice) = World::single().await;
    let peer = world.peer(N1);
    alice.commit("news", "x").await;
    let at = peer.heads(vec![SHARD]).await.remove(0).unwrap();
    // This is more than a catch-up reads of one pattern.
    for _ in 0..100 {
        alice.commit("news", &"x".repeat(60_000)).await;
    }
    alice.commit("t.7.a", "x").await;
    alice.commit("t.9.a", "x").await;
    delete(peer, "t.9.a").await;
    let mut link = Link::open(peer, Some(at));
    assert_eq!(link.next().await, Followed::Start { shard: SHARD, at });
    let run = link.run(|_| true).await;
    assert_eq!(run.matches, BTreeMap::from([(7, vec![0])]));
    assert_eq!(run.skipped, [9]);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_continues_at_the_place_of_the_edge() {
    let world = World::new(3).await;
    let (old, mut alice) = world.first_message().await;
    let (new, replica) = next_node(old);
    let mut link = Link::open(world.peer(old), None);
    let Followed::Start { at, .. } = link.next().await else {
        panic!("the leader refused")
    };
    alice.commit("orders.1", "x").await;
    assert!(world.nodes[&old].broker.transfer(SHARD, replica));
    link.find(|event| matches!(event, Followed::Ended { .. }))
        .await;
    let new = world.leader_among(&[new]).await;
    world.publisher(new).commit("orders.2", "x").await;
    let mut link = Link::open(world.peer(new), Some(at));
    assert_eq!(link.next().await, Followed::Start { shard: SHARD, at });
    assert_eq!(link.messages(2).await, ["orders.1 1", "orders.2 1"]);

    let (follower, leader) = (world.peer(old), world.peer(new));
    let page = follower.matching(request(at)).await.unwrap();
    assert_eq!(page.items[0].topic.as_str(), "orders.1");
    let ahead = request(ShardPlace {
        index: u64::MAX,
        ..at
    });
    assert!(matches!(
        follower.matching(ahead.clone()).await,
        Err(ReadError::Reroute(_))
    ));
    assert_eq!(
        leader.matching(ahead).await.unwrap().gap,
        Some(GapReason::PositionAhead)
    );
}

#[tokio::test(start_paused = true)]
async fn patterns_are_not_ready_before_the_upgrade() {
    let world = World::tuned(1, |world| world.change(|view| view.level = LEVEL - 1)).await;
    let peer = world.peer(world.first_message().await.0);
    let Followed::Ended { why, .. } = Link::open(peer, None).next().await else {
        panic!("it was accepted")
    };
    assert_eq!(peer.heads(vec![SHARD]).await, [Err(why.clone())]);
    assert_eq!(
        peer.matching(request(ShardPlace::default())).await,
        Err(why.clone())
    );
    assert_eq!(code(why), Code::NotReady);
}
