//! Scenarios for leadership under link and node failures.

mod stranded;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_client::{Event, SubscribeOptions, Subscriber, Transport};
use fanfare_core::gap::Since;
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_rpc::public::ClusterChange;
use fanfare_sim::client::{endpoints, machine};
use fanfare_sim::peer_proxy::Rule;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::story;
use fanfare_sim::world::World;
use parking_lot::Mutex;

use crate::{leader, secs, terms, three};

/// Runs one publisher per node, so that one gets its responses from an isolated leader itself.
fn publishing_to_each_node(seed: u64) -> Plan {
    Plan {
        publishers: 3,
        pace: Duration::from_millis(20),
        ..three(seed)
    }
}

/// Breaks the links from the leader to the others with `fault` until it is replaced, three times.
fn isolate_leaders(world: &mut World, fault: fn(&mut World, usize, usize)) -> Result<()> {
    for _ in 0..3 {
        let (old, others) = leader(world)?;
        others.iter().for_each(|at| fault(world, old, *at));
        world.pass(secs(10))?;
        ensure!(world.leader(0, others[0])? != old, "no leader change");
        world.heal_all();
        world.pass(secs(4))?;
        // The simulation never resends a dropped packet, so a connection stays dead until its ping times out.
        world.until("the former leader to be ready", |world| {
            world.places[old].is_ready()
        })?;
    }
    Ok(())
}

/// An isolated leader acknowledges nothing that the others lack, and delayed requests and
/// responses from its term do no harm.
#[test]
fn a_leader_whose_traffic_is_delayed_is_replaced() {
    story(three(1), |world| isolate_leaders(world, World::hold));
}

/// The same, but the traffic is dropped instead of delayed.
#[test]
fn a_leader_whose_traffic_is_dropped_is_replaced() {
    story(publishing_to_each_node(2), |world| {
        isolate_leaders(world, World::cut)
    });
}

/// The followers of a killed leader see its connections close, and do not wait for its lease to end.
#[test]
fn a_killed_leader_is_replaced_before_its_lease_ends() {
    story(three(24), |world| {
        for _ in 0..3 {
            let (old, others) = leader(world)?;
            world.kill(old);
            world.pass(world.plan.election)?;
            let nodes = others.iter().filter_map(|at| world.places[*at].inspector());
            let mut replicas = nodes.flat_map(|node| node.replicas());
            let is_led = replicas.any(|replica| replica.shard == ShardId(0) && replica.leads);
            ensure!(is_led, "shard 0 has no leader yet");
            world.revive(old);
            world.pass(secs(5))?;
        }
        Ok(())
    });
}

/// Two leaders die one after the other, each with entries that no other node has.
#[test]
fn entries_that_only_dead_leaders_had_are_discarded() {
    story(three(3), |world| {
        let (first, others) = leader(world)?;
        others.iter().for_each(|at| world.hold(first, *at));
        // Give it time to append entries that are never replicated.
        world.pass(Duration::from_millis(300))?;
        world.kill(first);
        world.heal_all();
        world.pass(secs(4))?;
        let second = world.leader(0, others[0])?;
        let third = 3 - first - second;
        world.hold(second, third);
        world.pass(Duration::from_millis(300))?;
        world.kill(second);
        world.heal_all();
        world.revive(first);
        world.pass(secs(6))?;
        world.revive(second);
        world.pass(secs(4))
    });
}

/// A lone node acknowledges nothing, and a node that has lost the end of its log causes no
/// other to lose data.
#[test]
fn a_lone_replica_acknowledges_nothing() {
    story(three(4), |world| {
        let (leader, others) = leader(world)?;
        world.cut(others[0], others[1]);
        world.cut(leader, others[0]);
        world.pass(secs(3))?;
        world.kill(others[1]);
        world.kill(leader);
        world.revive(others[1]);
        world.pass(secs(8))?;
        let before = world.events.acks();
        world.pass(secs(4))?;
        ensure!(world.events.acks() == before, "a node alone acked");
        Ok(())
    });
}

/// Shards do not depend on the metadata group for normal operation.
#[test]
fn shards_work_without_the_metadata_group() {
    let plan = Plan {
        proxies: true,
        ..three(14)
    };
    story(plan, |world| {
        let acks = |world: &mut World, seconds| -> Result<u64> {
            let before = world.events.acks();
            world.pass(secs(seconds))?;
            Ok((world.events.acks() - before) / seconds)
        };
        let (baseline, before) = (acks(world, 10)?, world.view(0)?);
        world.set_calls(None, Rule::WithoutMetadata);
        let cut = acks(world, 60)?;
        ensure!(
            cut * 100 >= baseline * 80,
            "{cut} acks a second, {baseline} before"
        );
        let lost = world.places.iter().flat_map(|place| &place.proxy);
        ensure!(
            lost.map(|proxy| proxy.met()).sum::<u64>() > 0,
            "nothing was lost"
        );
        let node = "n3".to_owned();
        let drained = world.administer(0, async move |admin| {
            admin.change(&ClusterChange::Drain { node }).await
        });
        let refused = drained.err().map(|why| why.to_string());
        let reported = refused.as_ref();
        ensure!(
            reported.is_some_and(|why| why.starts_with("no_quorum")),
            "draining without metadata: {refused:?}"
        );
        let view = world.view(0)?;
        ensure!(
            view.version == before.version,
            "{view:?}, before {before:?}"
        );
        let (dead, _) = leader(world)?;
        world.kill(dead);
        world.pass(secs(5))?;
        let two = acks(world, 10)?;
        ensure!(
            two * 100 >= baseline * 50,
            "{two} acks a second of two nodes, {baseline} before"
        );
        world.revive(dead);
        world.pass(secs(5))?;
        world.set_calls(None, Rule::Whole);
        Ok(())
    });
}

/// A leader whose peers process its requests but never respond stops leading.
#[test]
fn a_leader_that_gets_no_responses_stops_leading() {
    let plan = Plan {
        proxies: true,
        ..three(15)
    };
    story(plan, |world| {
        for _ in 0..3 {
            let (old, others) = leader(world)?;
            world.set_calls(Some(old), Rule::Unanswered);
            world.pass(secs(10))?;
            ensure!(world.leader(0, others[0])? != old, "no leader change");
            world.set_calls(None, Rule::Whole);
            world.pass(secs(4))?;
        }
        Ok(())
    });
}

/// Subscribes to a topic on one node from the latest position, and stores its progress in `at`.
async fn follow(node: String, topic: TopicName, at: Arc<Mutex<Option<Position>>>) {
    let mut options = SubscribeOptions::new(vec![topic]);
    options.from = Since::Latest;
    options.transports = vec![Transport::Ws];
    let mut subscriber = Subscriber::new(machine(1), endpoints(&node), options);
    while let Ok(event) = subscriber.next().await {
        if let Event::Message(news) = event {
            *at.lock() = Some(news.message.position);
        }
        subscriber.processed();
    }
}

/// A node without a replica stays connected to a leader that the other replicas cannot reach.
/// Its subscribers must move to the new leader.
#[test]
fn subscribers_of_a_deposed_leader_move_to_the_new_one() {
    let plan = Plan {
        settle: secs(20),
        ..Plan::healthy(42, 5)
    };
    story(plan, |world| {
        let old = world.leader(0, 0)?;
        let view = world.view(old)?;
        let holds = |at: &usize| {
            let node = view.nodes.iter().find(|n| n.name == world.places[*at].name);
            let mut replicas = view.shards[0].replicas.iter();
            node.is_some_and(|node| replicas.any(|replica| replica.node == node.id))
        };
        let (with, without): (Vec<usize>, Vec<usize>) = (0..5).partition(holds);
        ensure!(with.len() == 3, "{} replicas", with.len());
        let mut topics = (0..world.plan.topics).map(|n| world.plan.topic(n).parse());
        let shards = world.plan.shards;
        let of_shard = |topic: &TopicName| topic.shard(shards) == ShardId(0);
        let topic = topics.find_map(|topic| topic.ok().filter(of_shard));
        let topic = topic.context("no topic of the shard")?;

        let at = Arc::<Mutex<Option<Position>>>::default();
        let received = || *at.lock();
        let node = world.places[without[0]].name.clone();
        world.begin("follow", follow(node, topic.clone(), Arc::clone(&at)));
        world.pass(secs(3))?;
        ensure!(received().is_some(), "nothing was received");
        let before = world.events.acked(topic.as_str());
        let others = with.iter().filter(|at| **at != old);
        others.for_each(|at| world.hold(old, *at));
        world.pass(secs(5))?;
        ensure!(world.leader(0, without[0])? != old, "no leader change");
        let acked = world.events.acked(topic.as_str());
        ensure!(acked > before, "nothing new was acked");
        let end = world.now() + secs(5);
        while received() < acked {
            let received = received();
            ensure!(
                world.now() < end,
                "{acked:?} was acked, {received:?} was received"
            );
            world.step()?;
        }
        Ok(())
    });
}

/// Nodes with high latency between them keep their leaders if the election timeout is long enough.
#[test]
fn a_long_election_timeout_keeps_leaders_under_high_latency() {
    let plan = Plan {
        election: secs(2),
        pace: secs(3),
        settle: secs(30),
        ..three(16)
    };
    story(plan, |world| {
        world.part(Duration::from_millis(150));
        // Wait until the leaderships have moved to their preferred nodes. At this latency a
        // transfer takes longer than a round and counts as instability, so each waits for its own
        // quiet period and they are 30 s apart.
        world.pass(secs(150))?;
        let before = terms(world)?;
        world.pass(secs(120))?;
        let after = terms(world)?;
        ensure!(before == after, "terms rose from {before:?} to {after:?}");
        Ok(())
    });
}

/// A node that can only send, or only receive, does no lasting harm.
#[test]
fn one_way_links_do_no_lasting_harm() {
    story(three(5), |world| {
        let before: u64 = terms(world)?.iter().sum();
        for from in 0..3 {
            for to in (0..3).filter(|to| *to != from) {
                world.cut_one_way(from, to);
                world.pass(secs(8))?;
                world.heal_all();
                world.pass(secs(4))?;
            }
        }
        let risen = terms(world)?.iter().sum::<u64>() - before;
        // With two shards and six cuts, allow an election or two for each cut that affects a
        // leader.
        ensure!(risen <= 36, "terms rose by {risen}");
        Ok(())
    });
}

/// A leader that can send but not receive stops serving, and does not report drafts that the
/// others received as `not_placed`.
#[test]
fn a_leader_that_cannot_receive_stops_serving() {
    story(publishing_to_each_node(13), |world| {
        isolate_leaders(world, |world, old, other| world.cut_one_way(other, old))
    });
}

/// Leaderships are transferred repeatedly, including from and to nodes that die.
#[test]
fn leaderships_are_transferred_while_nodes_die() {
    story(three(8), |world| {
        for round in 0..24 {
            let to = world.places[round % 3].name.clone();
            let shard = ShardId(u32::from(round % 2 == 1));
            let by = (round + 1) % 3;
            // The transfer may fail, because a node that has just died cannot hand over.
            let result = world.administer(by, async move |admin| admin.transfer(shard, &to).await);
            if let Err(why) = result {
                tracing::info!(%why, round, "not handed over");
            }
            if round % 6 == 5 {
                world.pass(Duration::from_millis(20))?;
                world.kill(round % 3);
                world.pass(secs(3))?;
                world.revive(round % 3);
            }
            world.pass(secs(1))?;
        }
        Ok(())
    });
}
