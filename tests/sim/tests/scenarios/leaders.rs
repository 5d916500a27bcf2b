//! Who leads, while links and nodes fail.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_client::{Event, SubscribeOptions, Subscriber, Transport};
use fanfare_core::gap::Since;
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_rpc::public::ClusterChange;
use fanfare_sim::peer_proxy::Rule;
use fanfare_sim::plan::Plan;
use fanfare_sim::reader::{endpoints, machine};
use fanfare_sim::story::story;
use fanfare_sim::world::World;
use parking_lot::Mutex;

use crate::{leader, secs, terms, three};

/// F1, F20: whoever led and was cut off acks nothing that the others do not have, nor do late calls and
/// answers of its time do harm when they come.
#[test]
fn a_leader_that_was_held_up_for_long_is_no_leader_any_more() {
    story(three(1), |world| {
        for _ in 0..3 {
            let (old, others) = leader(world)?;
            others.iter().for_each(|at| world.hold(old, *at));
            world.pass(secs(10))?;
            ensure!(world.leader(0, others[0])? != old, "nobody else leads");
            world.heal_all();
            world.pass(secs(4))?;
        }
        Ok(())
    });
}

/// F1: the same with what was sent lost instead of late.
#[test]
fn a_leader_that_was_cut_off_is_no_leader_any_more() {
    story(three(2), |world| {
        let (old, others) = leader(world)?;
        others.iter().for_each(|at| world.cut(old, *at));
        world.pass(secs(10))?;
        ensure!(world.leader(0, others[0])? != old, "nobody else leads");
        Ok(())
    });
}

/// F2: two leaders die one after the other, each with entries that nobody else has.
#[test]
fn entries_that_only_dead_leaders_had_are_gone_for_everybody() {
    story(three(3), |world| {
        let (first, others) = leader(world)?;
        others.iter().for_each(|at| world.hold(first, *at));
        // Time to take entries that stay here.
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

/// F3: a node that is alone acks nothing, and one that lost its tail makes nobody forget.
#[test]
fn the_last_replica_standing_acks_nothing_alone() {
    story(three(4), |world| {
        let (leader, others) = leader(world)?;
        world.cut(others[0], others[1]);
        world.cut(leader, others[0]);
        world.pass(secs(3))?;
        world.kill(others[1]);
        world.kill(leader);
        world.revive(others[1]);
        world.pass(secs(8))?;
        let before = world.book.acks();
        world.pass(secs(4))?;
        ensure!(world.book.acks() == before, "a node alone acked");
        Ok(())
    });
}

/// F4: shards need the metadata group for nothing that they do all the time.
#[test]
fn without_metadata_shards_go_on() {
    let plan = Plan {
        proxies: true,
        ..three(14)
    };
    story(plan, |world| {
        let acks = |world: &mut World, seconds| -> Result<u64> {
            let before = world.book.acks();
            world.pass(secs(seconds))?;
            Ok((world.book.acks() - before) / seconds)
        };
        let (calm, before) = (acks(world, 10)?, world.view(0)?);
        world.set_calls(None, Rule::WithoutMetadata);
        let cut = acks(world, 60)?;
        ensure!(cut * 100 >= calm * 80, "{cut} acks a second, {calm} before");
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
        let told = refused.as_ref();
        ensure!(
            told.is_some_and(|why| why.starts_with("no_quorum")),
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
            two * 100 >= calm * 50,
            "{two} acks a second of two nodes, {calm} before"
        );
        world.revive(dead);
        world.pass(secs(5))?;
        world.set_calls(None, Rule::Whole);
        Ok(())
    });
}

/// F8: a node whose peers carry out what it asks and never answer leads no longer.
#[test]
fn a_leader_that_gets_no_answers_falls_silent() {
    let plan = Plan {
        proxies: true,
        ..three(15)
    };
    story(plan, |world| {
        for _ in 0..3 {
            let (old, others) = leader(world)?;
            world.set_calls(Some(old), Rule::Unanswered);
            world.pass(secs(10))?;
            ensure!(world.leader(0, others[0])? != old, "nobody else leads");
            world.set_calls(None, Rule::Whole);
            world.pass(secs(4))?;
        }
        Ok(())
    });
}

/// Reads a topic at one node, from the latest on, and says how far it is.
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

/// F8: a node without a replica goes on hearing a leader that the other replicas do not hear: its
/// subscribers go over to the new one.
#[test]
fn who_listens_to_a_deposed_leader_goes_over_to_the_new_one() {
    let plan = Plan {
        calm: secs(20),
        ..Plan::calm(42, 5)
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
        let heard = || *at.lock();
        let node = world.places[without[0]].name.clone();
        world.begin("follow", follow(node, topic.clone(), Arc::clone(&at)));
        world.pass(secs(3))?;
        ensure!(heard().is_some(), "nothing is heard");
        let before = world.book.acked(topic.as_str());
        let others = with.iter().filter(|at| **at != old);
        others.for_each(|at| world.hold(old, *at));
        world.pass(secs(5))?;
        ensure!(world.leader(0, without[0])? != old, "nobody else leads");
        let acked = world.book.acked(topic.as_str());
        ensure!(acked > before, "nothing new was acked");
        let end = world.now() + secs(5);
        while heard() < acked {
            let heard = heard();
            ensure!(
                world.now() < end,
                "{acked:?} was acked, {heard:?} was heard"
            );
            world.step()?;
        }
        Ok(())
    });
}

/// Nodes far apart keep their leaders, if elections wait long enough.
#[test]
fn where_answers_take_long_longer_elections_keep_leaders() {
    let plan = Plan {
        election: secs(2),
        pace: secs(3),
        calm: secs(30),
        ..three(16)
    };
    story(plan, |world| {
        world.part(Duration::from_millis(150));
        // Until leaderships have gone to the nodes that are to have them. That is unrest here, where it takes
        // longer than a round: each waits for a calm of its own, and goes half a minute after the other.
        world.pass(secs(150))?;
        let before = terms(world)?;
        world.pass(secs(120))?;
        let after = terms(world)?;
        ensure!(before == after, "terms rose from {before:?} to {after:?}");
        Ok(())
    });
}

/// F8: whoever can send and not hear, or hear and not send, does no lasting harm.
#[test]
fn each_link_that_is_open_one_way_only_does_no_lasting_harm() {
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
        // Two shards, six cuts: an election or two for each of a leader's.
        ensure!(risen <= 36, "terms rose by {risen}");
        Ok(())
    });
}

/// F8: a leader that can send and not hear falls silent, and does not say of what the others took from it
/// that it was not placed.
#[test]
fn a_leader_that_hears_nobody_falls_silent() {
    // One publisher at each node, so that one of them is told by the leader itself.
    let plan = Plan {
        publishers: 3,
        pace: Duration::from_millis(20),
        ..three(13)
    };
    story(plan, |world| {
        for _ in 0..3 {
            let (old, others) = leader(world)?;
            others.iter().for_each(|at| world.cut_one_way(*at, old));
            world.pass(secs(10))?;
            ensure!(world.leader(0, others[0])? != old, "nobody else leads");
            world.heal_all();
            world.pass(secs(4))?;
        }
        Ok(())
    });
}

/// F23: leaderships are handed over again and again, also by and to nodes that die.
#[test]
fn leaderships_go_round_while_nodes_die() {
    story(three(8), |world| {
        for round in 0..24 {
            let to = world.places[round % 3].name.clone();
            let shard = ShardId(u32::from(round % 2 == 1));
            let by = (round + 1) % 3;
            // Who has just died hands nothing over.
            let asked = world.administer(by, async move |admin| admin.transfer(shard, &to).await);
            if let Err(why) = asked {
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
