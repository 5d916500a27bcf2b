//! Scenarios for changes to nodes and topics, and for readers that fall behind.

use std::time::Duration;

use anyhow::ensure;
use fanfare_client::probe::{Probe, Target};
use fanfare_core::rule::RuleLayer;
use fanfare_rpc::public::ClusterChange;
use fanfare_sim::client::machine;
use fanfare_sim::links::Block;
use fanfare_sim::place::EDGE;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::{story, story_that};
use fanfare_sim::world::World;

use crate::{holds, leader, secs, three};

/// Nodes are added and removed while others die.
#[test]
fn members_change_while_nodes_die() {
    let plan = Plan {
        spare: 2,
        ..Plan::healthy(7, 5)
    };
    story(plan, |world| {
        world.revive(3);
        world.revive(4);
        world.pass(secs(8))?;
        world.kill(1);
        world.pass(secs(4))?;
        world.revive(1);
        world.pass(secs(4))?;
        for name in ["n1", "n3"] {
            let node = name.to_owned();
            world.administer(3, async move |admin| {
                admin.change(&ClusterChange::Remove { node }).await
            })?;
            world.pass(secs(2))?;
            world.kill(4);
            world.pass(secs(3))?;
            world.revive(4);
            world.pass(secs(20))?;
            let view = world.view(3)?;
            ensure!(!holds(&view, name), "{name} still has replicas");
        }
        Ok(())
    });
}

/// Each of three zones loses power in turn. Within 5 s, every shard has a leader in another one.
#[test]
fn every_shard_survives_the_loss_of_any_zone() {
    let plan = Plan {
        zones: vec!["a", "a", "b", "b", "c", "c"],
        shards: 4,
        settle: secs(20),
        ..Plan::healthy(13, 6)
    };
    story(plan, |world| {
        for zone in [[0, 1], [2, 3], [4, 5]] {
            for at in zone {
                world.kill(at);
            }
            world.pass(secs(5))?;
            for shard in 0..world.plan.shards {
                let leader = world.leader(shard, (zone[1] + 1) % 6)?;
                ensure!(!zone.contains(&leader), "shard {shard} has a dead leader");
            }
            for at in zone {
                world.revive(at);
            }
            world.pass(secs(5))?;
        }
        Ok(())
    });
}

/// An isolated node reports that it is not ready, instead of returning a stale head as the
/// latest.
#[test]
fn a_node_without_its_peers_does_not_know_the_latest() {
    story(three(12), |world| {
        for _ in 0..3 {
            let (leader, [lone, other]) = leader(world)?;
            world.cut(lone, leader);
            world.cut(lone, other);
            // Ask soon enough that its subscriptions still look alive.
            world.pass(Duration::from_millis(500))?;
            for topic in 2..5 {
                let (seed, node) = (world.plan.seed, &world.places[lone].name);
                let target = Target::read(&format!("http://{node}:{EDGE}"))?;
                let topic = world.plan.topic(topic);
                let path = format!("/v1/poll?topic={topic}&from=latest&wait=1");
                let response = world.ask("the latest", secs(40), async move {
                    Probe::new(machine(seed), target).get(&path, secs(30)).await
                })??;
                let code = response.refusal().map(|(code, _)| code);
                ensure!(code.as_deref() == Some("not_ready"), "{response:?}");
            }
            world.heal_all();
            world.pass(secs(4))?;
        }
        Ok(())
    });
}

/// A node that was cut off while a topic was deleted and recreated keeps nothing of the old
/// topic.
#[test]
fn a_topic_is_deleted_and_recreated_while_a_node_is_away() {
    story(three(9), |world| {
        for _ in 0..3 {
            let (leader, others) = leader(world)?;
            world.cut(leader, others[0]);
            world.cut(others[1], others[0]);
            let name = world.plan.topic(3);
            world.fault("delete_topic", &name, "installed");
            let topic = name.parse()?;
            world.administer(leader, async move |admin| admin.delete(&topic, None).await)?;
            world.pass(secs(6))?;
            world.heal_all();
            world.pass(secs(4))?;
        }
        Ok(())
    });
}

/// With short retention, a node returns long after its part of the log was purged, and readers
/// resume at positions that were trimmed.
#[test]
fn trimmed_messages_are_reported_and_a_late_node_gets_a_snapshot() {
    let plan = Plan {
        payload: 1_000,
        snapshot_after: 32 << 10,
        segment: 256 << 10,
        pace: Duration::from_millis(10),
        ..three(10)
    };
    let script = |world: &mut World| {
        let rule = RuleLayer {
            retain_count: Some(50),
            ..RuleLayer::default()
        };
        let kept = "kept.>".parse()?;
        world.administer(0, async move |admin| admin.put_rule(&kept, &rule).await)?;
        for at in [0, 1, 2] {
            world.kill(at);
            world.pass(secs(12))?;
            world.revive(at);
            world.pass(secs(6))?;
        }
        Ok(())
    };
    story_that(plan, script, |report| {
        ensure!(report.gaps > 0, "nothing was trimmed\n{report}");
        Ok(())
    });
}

/// Returns the faults in words, which must be the same whichever storage node is asked.
fn faults(world: &mut World) -> anyhow::Result<Vec<String>> {
    let mut answers = Vec::new();
    for at in 0..3 {
        let survey = world.administer(at, async |admin| admin.survey().await)?;
        ensure!(fanfare_cli::first_problem(&survey).is_some(), "healthy");
        answers.push(Vec::from_iter(
            survey.faults.into_iter().map(|fault| fault.detail),
        ));
    }
    answers.dedup();
    ensure!(answers.len() == 1, "{answers:?}");
    Ok(answers.remove(0))
}

/// Asks node `at` to drain `node`. Returns the refusal, if there is one.
fn drain(world: &mut World, at: usize, node: usize) -> anyhow::Result<Option<String>> {
    let node = world.places[node].name.clone();
    world.administer(at, async move |admin| {
        let refusal = admin.change(&ClusterChange::Drain { node }).await.err();
        Ok(refusal.map(|why| why.to_string()))
    })
}

#[test]
fn with_a_closed_peer_port_only_that_node_may_be_drained() {
    let plan = Plan {
        users: 0,
        ..Plan::healthy(61, 3)
    };
    story(plan, |world| {
        world.block(1, 0, Block::Filtered);
        world.block(2, 0, Block::Filtered);
        world.pass(secs(12))?;
        let named = faults(world)?;
        ensure!(
            named == ["n2 cannot call n1", "n3 cannot call n1"],
            "{named:?}"
        );
        let refusal = drain(world, 2, 1)?.unwrap_or_default();
        ensure!(refusal.contains("cannot call n1"), "{refusal}");
        let refusal = drain(world, 2, 0)?;
        ensure!(refusal.is_none(), "{refusal:?}");
        world.heal_all();
        world.kill(0);
        world.pass(secs(5))?;
        let survey = world.administer(1, async |admin| admin.survey().await)?;
        ensure!(survey.faults.is_empty(), "a dead node: {:?}", survey.faults);
        world.revive(0);
        Ok(())
    });
}

#[test]
fn an_end_of_a_broken_link_lets_itself_be_drained_but_not_the_third_node() {
    let plan = Plan {
        users: 0,
        ..Plan::healthy(62, 3)
    };
    story(plan, |world| {
        world.cut(0, 1);
        world.pass(secs(15))?;
        let named = faults(world)?;
        ensure!(
            named == ["n2 cannot call n1", "n1 cannot call n2"],
            "{named:?}"
        );
        let refusal = drain(world, 0, 2)?.unwrap_or_default();
        ensure!(refusal.contains("cannot call"), "{refusal}");
        let refusal = drain(world, 0, 0)?;
        ensure!(refusal.is_none(), "{refusal:?}");
        world.heal_all();
        world.kill(0);
        world.revive(0);
        Ok(())
    });
}
