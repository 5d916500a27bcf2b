//! Tests for deliberate leadership transfers: which requests wait, where they are redirected, and
//! what happens if the successor does not take over.

use std::collections::BTreeMap;
use std::sync::Arc;

use std::time::Duration;

use fanfare_core::id::{NodeId, Term};
use fanfare_core::link::{Ended, Verdict};
use fanfare_core::testing::end_after;
use fanfare_core::testing::node;
use fanfare_core::view::NodeState;

use crate::clients::{Edge, draft};
use crate::world::{SHARD, World, eventually, next_node};

fn term(world: &World, node: NodeId) -> Term {
    world.nodes[&node].broker.status()[0].group.role.term
}

/// Adds the three nodes to the view. All are active except those in `leaving`.
fn add_nodes_to_view(world: &World, leaving: &[NodeId]) {
    let mut nodes: BTreeMap<_, _> = (1..=3).map(|id| (NodeId(id), node(id))).collect();
    for id in leaving {
        nodes.get_mut(id).unwrap().state = NodeState::Draining;
    }
    world.change(|view| view.nodes = nodes);
}

#[tokio::test(start_paused = true)]
async fn publishers_and_edges_of_the_old_leader_learn_the_new_one_and_its_term() {
    let world = World::new(3).await;
    let (old, mut alice) = world.first_message().await;
    let (new, replica) = next_node(old);
    let before = term(&world, old);
    let mut edge = Edge::of(world.peer(old));
    let attached = edge.attach("news", None).await;
    assert!(world.nodes[&old].broker.transfer(SHARD, replica));
    let (id, why) = edge.ended().await;
    assert_eq!(id, attached.id);
    let Ended::NotLeader(to) = why else {
        panic!("redirected for another reason: {why:?}");
    };
    assert_eq!(to.leader, Some(new), "every redirect names the new leader");
    assert!(to.term > before);
    let Verdict::Reroute(to) = alice.publish(draft("news", "b")).await else {
        panic!("the old leader places nothing");
    };
    assert_eq!(to.leader, Some(new));
    // A request that arrives immediately waits at the successor until that can serve.
    world.publisher(new).commit("news", "b").await;
    let mut edge = Edge::of(world.peer(new));
    edge.attach("news", None).await;
}

#[tokio::test(start_paused = true)]
async fn a_handover_to_a_partitioned_successor_loses_nothing() {
    let world = World::new(3).await;
    let leader = world.leader().await;
    let before = term(&world, leader);
    let (cut, replica) = next_node(leader);
    world.net.cut(cut);
    let mut alice = world.publisher(leader);
    // The successor lacks this entry, so it is never asked to lead.
    let mut last = alice.commit("news", "first").await;
    for n in 0..40 {
        assert!(world.nodes[&leader].broker.transfer(SHARD, replica));
        last = last.next();
        assert_eq!(alice.commit("news", &n.to_string()).await, last);
    }
    assert_eq!(term(&world, leader), before, "it is still the leader");
}

#[tokio::test(start_paused = true)]
async fn a_transfer_request_for_an_old_term_has_no_effect() {
    let world = World::new(3).await;
    let old = world.leader().await;
    let lead = term(&world, old);
    let (new, replica) = next_node(old);
    assert!(!world.nodes[&new].broker.transfer_in(SHARD, lead, replica));
    assert!(world.nodes[&old].broker.transfer_in(SHARD, lead, replica));
    world.leader_among(&[new]).await;
    let (_, third) = next_node(new);
    assert!(!world.nodes[&new].broker.transfer_in(SHARD, lead, third));
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_hands_over_and_does_not_wait_for_other_leaving_nodes() {
    let world = World::new(3).await;
    let old = world.leader().await;
    add_nodes_to_view(&world, &[old]);
    world.nodes[&old].broker.hand_over_all().await;
    assert!(!world.leads(old));
    let new = world.leader().await;
    assert_ne!(new, old);
    add_nodes_to_view(&world, &[1, 2, 3].map(NodeId));
    world.nodes[&new].broker.hand_over_all().await;
    assert!(world.leads(new), "there is no successor");
}

#[tokio::test(start_paused = true)]
async fn a_damaged_replica_is_not_chosen_as_the_successor() {
    let world = World::new(3).await;
    let (old, _) = world.first_message().await;
    let broker = &world.nodes[&old].broker;
    // Without the damage, the lower ID would win.
    let mut others = [next_node(old), next_node(next_node(old).0)];
    others.sort_unstable();
    let [(_, damaged), (sound, _)] = others;
    (world.reports).send_modify(|all| Arc::make_mut(all).damaged.extend([damaged]));
    assert!(!broker.transfer_in(SHARD, term(&world, old), damaged));

    eventually("both followers have caught up", || {
        let behind = &broker.status()[0].group.behind;
        behind.len() >= 2 && behind.iter().all(|(_, entries)| *entries == 0)
    })
    .await;
    add_nodes_to_view(&world, &[old]);
    broker.hand_over_all().await;
    assert_eq!(world.leader().await, sound);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stops_without_a_successor_abandons_no_topic() {
    let world = World::new(1).await;
    world.change(|view| {
        view.rules.version += 1;
        assert!(view.rules.put("run".parse().unwrap(), end_after(4)));
    });
    let mut publisher = world.publisher(world.leader().await);
    let first = publisher.commit("run", "x").await;
    world.stopping.cancel();
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert_eq!(publisher.commit("run", "x").await, first.next());
}
