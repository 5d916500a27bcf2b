//! Scenarios in which a subscriber's node cannot serve its topic. The subscribers know all nodes, and
//! must move if another node does better, but not otherwise.

use std::cell::Cell;
use std::rc::Rc;

use anyhow::{Context as _, Result, ensure};
use fanfare_client::{Event, SubscribeOptions, Subscriber, Transport};
use fanfare_core::gap::Since;
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_sim::client::{endpoints, machine};
use fanfare_sim::links::Block;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::story;
use fanfare_sim::world::World;

use crate::{leader, millis, secs};

const TRANSPORTS: [Transport; 5] = [
    Transport::Ws,
    Transport::Sse,
    Transport::Tail,
    Transport::LongPoll,
    Transport::Grpc,
];

fn plan(seed: u64, nodes: usize, edges: usize) -> Plan {
    Plan {
        edges,
        users: 0,
        pace: millis(100),
        settle: secs(20),
        ..Plan::healthy(seed, nodes)
    }
}

/// What one subscriber has seen.
#[derive(Default)]
struct Seen {
    position: Cell<Option<Position>>,
    reconnects: Cell<u32>,
}

/// One subscriber of a topic in shard 0 for each transport.
struct Audience {
    topic: TopicName,
    seen: Vec<(Transport, Rc<Seen>)>,
}

impl Audience {
    /// Subscribes at the first of `nodes`. The others follow in the subscribers' lists.
    fn gather(world: &mut World, nodes: &[usize]) -> Result<Self> {
        let of_shard = |topic: &TopicName| topic.shard(world.plan.shards) == ShardId(0);
        let mut topics = (0..world.plan.topics).map(|n| world.plan.topic(n).parse());
        let topic = topics.find_map(|topic| topic.ok().filter(of_shard));
        let topic = topic.context("no topic of the shard")?;
        let mut all = endpoints(&world.places[nodes[0]].name);
        for other in nodes[1..]
            .iter()
            .map(|at| endpoints(&world.places[*at].name))
        {
            all.edges.extend(other.edges);
            all.grpc.extend(other.grpc);
        }
        let seen = Vec::from(TRANSPORTS.map(|transport| (transport, Rc::<Seen>::default())));
        for (transport, seen) in seen.clone() {
            let mut options = SubscribeOptions::new(vec![topic.clone()]);
            (options.from, options.transports) = (Since::Latest, vec![transport]);
            let all = all.clone();
            world.begin("follow", async move {
                let mut subscriber = Subscriber::new(machine(1), all, options);
                while let Ok(event) = subscriber.next().await {
                    if let Event::Message(news) = &event {
                        seen.position.set(Some(news.message.position));
                    }
                    let ended = matches!(event, Event::Resuming { .. });
                    seen.reconnects.update(|count| count + u32::from(ended));
                    subscriber.processed();
                }
            });
        }
        let audience = Self { topic, seen };
        world.pass(secs(3))?;
        audience.ensure_served(world)?;
        Ok(audience)
    }

    /// Checks that every subscriber gets a message that is acknowledged from now on, within 5 s.
    fn ensure_served(&self, world: &mut World) -> Result<()> {
        let acked = world.events.acked(self.topic.as_str());
        world.pass(secs(5))?;
        for (transport, seen) in &self.seen {
            ensure!(seen.position.get() > acked, "{transport:?} gets nothing");
        }
        Ok(())
    }

    fn ensure_reconnects(&self, allowed: std::ops::RangeInclusive<u32>) -> Result<()> {
        for (transport, seen) in &self.seen {
            let count = seen.reconnects.get();
            ensure!(
                allowed.contains(&count),
                "{transport:?}: {count} reconnects"
            );
        }
        Ok(())
    }
}

/// Drops all packets between `lone` and the `others`, and expects its subscribers to move once.
fn isolate(world: &mut World, lone: usize, others: &[usize]) -> Result<()> {
    let audience = Audience::gather(world, &[&[lone], others].concat())?;
    for other in others {
        world.block(lone, *other, Block::Lost);
        world.block(*other, lone, Block::Lost);
    }
    world.pass(secs(13))?;
    audience.ensure_reconnects(1..=1)?;
    audience.ensure_served(world)
}

#[test]
fn the_subscribers_on_an_isolated_leader_move() {
    story(plan(891, 3, 0), |world| {
        let (lone, others) = leader(world)?;
        isolate(world, lone, &others)
    });
}

#[test]
fn the_subscribers_on_an_isolated_edge_node_move() {
    story(plan(892, 3, 1), |world| isolate(world, 3, &[0, 1, 2]));
}

#[test]
fn subscribers_stay_while_the_leader_moves_away_from_a_broken_link() {
    story(plan(893, 3, 0), |world| {
        let (old, [near, third]) = leader(world)?;
        let audience = Audience::gather(world, &[near, third])?;
        world.block(near, old, Block::Lost);
        world.pass(secs(15))?;
        audience.ensure_served(world)?;
        audience.ensure_reconnects(0..=0)
    });
}

#[test]
fn subscribers_stay_while_their_shard_has_no_majority_anywhere() {
    story(plan(894, 5, 0), |world| {
        let view = world.view(0)?;
        let replicas = view.shards[0].replicas.iter();
        let replicas = replicas.map(|replica| world.index_of(&view, replica.node));
        let lost = replicas.take(2).collect::<Result<Vec<_>>>()?;
        let others = Vec::from_iter((0..5).filter(|at| !lost.contains(at)));
        let audience = Audience::gather(world, &others)?;
        lost.iter().for_each(|at| world.kill(*at));
        world.pass(secs(18))?;
        lost.iter().for_each(|at| world.revive(*at));
        world.pass(secs(10))?;
        audience.ensure_served(world)?;
        // A long poll that is repeated meanwhile is refused, because no leader confirms its position.
        let streams = audience.seen.iter();
        let mut streams = streams.filter(|(transport, _)| *transport != Transport::LongPoll);
        ensure!(
            streams.all(|(_, seen)| seen.reconnects.get() == 0),
            "a stream has ended"
        );
        Ok(())
    });
}

#[test]
fn subscribers_that_return_to_the_last_node_do_not_spin() {
    story(plan(895, 3, 0), |world| {
        let (last, others) = leader(world)?;
        let audience = Audience::gather(world, &[last])?;
        others.iter().for_each(|at| world.kill(*at));
        world.pass(secs(40))?;
        // The subscribers are told after about 10 s, and then try at most once every three seconds.
        audience.ensure_reconnects(1..=11)?;
        others.iter().for_each(|at| world.revive(*at));
        world.pass(secs(30))?;
        audience.ensure_served(world)
    });
}
