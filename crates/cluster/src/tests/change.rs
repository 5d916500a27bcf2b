//! Tests a running cluster: proposals, silent nodes, replacements and new nodes.

use std::time::Duration;

use super::net::{Cut, Loss};
use super::world::{
    TIMEOUT, World, admit, apply, leader_first, refused, several_rounds, stop, stop_all, until,
    until_row, wait_until,
};
use super::{THREE, leader_report, policy};
use crate::{AdmitError, ProposeFailed, StartError};
use fanfare_core::id::{ClusterId, Generation, NodeId};
use fanfare_core::view::{Command, NodeState, Refusal, View};
use fanfare_rpc::members::{CallError, Envelope, Heartbeat, ProposeError};
use futures_util::future::join_all;

#[tokio::test(start_paused = true)]
async fn a_proposal_finds_the_next_leader_when_the_first_dies() {
    let (_world, mut nodes) = World::three(4, 2).await;
    let leader = leader_first(&mut nodes);
    let (dead, handle) = nodes.remove(0);
    dead.kill(Some(handle)).await;
    for (number, (_, handle)) in (1..).zip(&nodes) {
        let version = apply(handle, &policy(number)).await;
        for (_, other) in &nodes {
            let view = until(other, |view| view.version >= version).await;
            assert!(view.rules.max_topics >= number);
        }
    }
    assert_ne!(nodes[0].1.leader(), Some(leader));
}

#[tokio::test(start_paused = true)]
async fn a_proposal_whose_response_is_lost_is_not_applied_twice() {
    let (world, mut nodes) = World::three(22, 1).await;
    leader_first(&mut nodes);
    let (leader, other) = (&nodes[0].1, &nodes[1].1);
    // The nodes report their budgets first.
    several_rounds().await;
    world.net.lose(Loss::Outcomes, &nodes[0].0.name);
    let before = leader.view().borrow().version;
    let lost = other.propose(&policy(8)).await;
    assert_eq!(lost, Err(ProposeFailed::Unknown));
    let view = until(other, |view| view.rules.max_topics == 8).await;
    assert_eq!(view.version, before + 1);
    assert_eq!(apply(leader, &policy(9)).await, before + 2);
}

#[tokio::test(start_paused = true)]
async fn a_leader_partitioned_only_from_the_other_voters_looks_up_the_new_leader() {
    let (world, mut nodes) = World::three(24, 1).await;
    let old = leader_first(&mut nodes);
    let (node, handle) = &nodes[0];
    world.net.cut(&node.name, Cut::Groups);
    wait_until(|| nodes[1].1.leader().is_some_and(|now| now != old)).await;
    let group = handle.shared().group().unwrap();
    wait_until(|| !group.has_quorum_contact()).await;
    assert_eq!(handle.leader(), Some(old), "it was not notified");
    apply(handle, &policy(6)).await;
    until(&nodes[1].1, |view| view.rules.max_topics == 6).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_a_proposal_fails_and_reports_its_possible_outcome() {
    let (_world, mut nodes) = World::three(5, 1).await;
    stop_all(nodes.drain(..2).collect()).await;
    let (_, last) = &nodes[0];
    let brief = Duration::from_millis(500);
    let failed = last.shared().propose(&policy(1), brief).await;
    assert!(
        matches!(
            failed,
            Err(ProposeFailed::NoLeader | ProposeFailed::Unknown)
        ),
        "{failed:?}"
    );
    assert_eq!(last.view().borrow().rules.max_topics, 0);
}

#[tokio::test(start_paused = true)]
async fn a_proposal_that_no_node_accepted_is_reported_as_not_proposed_at_any_timeout() {
    let (world, nodes) = World::three(25, 1).await;
    for name in THREE {
        world.net.cut(name, Cut::Groups);
    }
    for (_, handle) in &nodes {
        let group = handle.shared().group().unwrap();
        wait_until(|| !group.has_quorum_contact()).await;
    }
    world.net.delay_responses(Duration::from_millis(20));
    let command = policy(1);
    let proposals = (0..30).map(|nth| {
        let within = Duration::from_millis(2_000 + 3 * nth);
        let (_, handle) = &nodes[nth as usize % 3];
        handle.shared().propose(&command, within)
    });
    let result = join_all(proposals).await;
    let sure = |result: &Result<_, _>| *result == Err(ProposeFailed::NoLeader);
    assert!(result.iter().all(sure), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_with_late_responses_and_no_heartbeats_is_not_considered_lost() {
    let mut world = World::of(&THREE, 80);
    world.times.call = Duration::from_secs(6);
    let nodes = world.bootstrap_cluster(1).await;
    let (first, late) = (&nodes[0].1, nodes[2].1.identity().node);
    world.net.lose(Loss::Heartbeats, "n3");
    wait_until(|| !first.seen()[&late].alive).await;
    world.net.delay_responses(Duration::from_millis(3_200));
    let copies = first.survey().await;
    assert!(copies.contains_key(&late), "{copies:?}");
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_is_suspected_and_notified_until_its_heartbeats_return() {
    let (world, mut nodes) = World::three(15, 1).await;
    let (first, id) = (nodes[0].1.clone(), nodes[2].1.identity().node);
    let alive = || first.seen().get(&id).is_some_and(|seen| seen.alive);
    wait_until(alive).await;
    stop(&mut nodes, "n3").await;
    wait_until(|| !alive()).await;
    assert_eq!(
        first.view().borrow().nodes[&id].state,
        NodeState::Active,
        "it decides nothing"
    );
    let _again = world.boot("n3").join().await;
    wait_until(alive).await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_voter_is_replaced_by_a_learner() {
    let world = World::of(&["n1", "n2", "n3", "n4"], 18);
    let mut nodes = world.bootstrap_cluster(2).await;
    let id = stop(&mut nodes, "n2").await.node;
    world.remove("n2");
    let why = refused(world.boot("n2")).await;
    assert!(matches!(why, StartError::DataLoss { .. }), "{why:?}");
    let view = nodes[0].1.view().borrow().clone();
    let others = view.meta.iter().filter(|replica| replica.node != id);
    let wanted: Vec<_> = others.map(|replica| replica.id).collect();
    for (_, handle) in &nodes {
        wait_until(|| handle.status().voters == wanted).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replacement_under_the_same_name_is_another_node() {
    let (world, mut nodes) = World::three(19, 2).await;
    let old = stop(&mut nodes, "n2").await;
    world.remove("n2");
    let why = refused(world.boot("n2")).await;
    assert!(matches!(why, StartError::DataLoss { .. }), "{why:?}");

    let first = &nodes[0].1;
    apply(first, &Command::RemoveNode { node: old.node }).await;
    until_row(&nodes[1].1, old.node, |row| row.state == NodeState::Gone).await;
    world.remove("n2");
    let new = world.boot("n2");
    let admitting = async {
        wait_until(|| new.cluster.stage().is_some()).await;
        let admitted = first.admit("n2:7070").await.unwrap();
        assert_eq!(
            first.admit("n2:7070").await.unwrap(),
            admitted,
            "repeating it changes nothing"
        );
        admitted
    };
    let (handle, admitted) = tokio::join!(new.join(), admitting);
    assert_eq!(handle.identity().node, admitted);
    assert!(admitted > old.node && handle.identity().disk != old.disk);
    let replica = handle.view().borrow().meta_on(admitted).unwrap();
    wait_until(|| {
        let status = handle.status();
        status.voters.len() == 3 && status.voters.contains(&replica) && !status.joint
    })
    .await;
    // The new node is a voter, so it forms a majority with one of the original nodes.
    let (node, gone) = nodes.remove(1);
    node.kill(Some(gone)).await;
    apply(&handle, &policy(3)).await;
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_admission_can_be_resumed() {
    let world = World::of(&["n1"], 20);
    let nodes = world.bootstrap_cluster(1).await;
    let first = &nodes[0].1;
    let new = world.boot("n2");
    world.net.lose(Loss::Adoptions, "n2");
    let admitting = async {
        wait_until(|| new.cluster.stage().is_some()).await;
        let cut = first.admit("n2:7070").await;
        assert!(matches!(cut, Err(AdmitError::Adopt(_))), "{cut:?}");
        // The node is now recorded and silent, but must not conclude that it has lost its data.
        wait_until(|| first.seen().get(&NodeId(2)).is_some_and(|seen| !seen.alive)).await;
        several_rounds().await;
        world.net.stop_losing();
        first.admit("n2:7070").await.unwrap()
    };
    let (handle, admitted) = tokio::join!(new.join(), admitting);
    assert_eq!((handle.identity().node, admitted), (NodeId(2), NodeId(2)));
}

#[tokio::test(start_paused = true)]
async fn a_second_node_is_refused_while_its_name_is_being_admitted() {
    let world = World::of(&["n1"], 25);
    let nodes = world.bootstrap_cluster(1).await;
    let first = &nodes[0].1;
    let (new, twin) = (world.boot("n2"), world.twin_of("n2"));
    world.net.lose(Loss::Adoptions, "n2");
    let admitting = async {
        wait_until(|| new.cluster.stage().is_some() && twin.cluster.stage().is_some()).await;
        let cut = first.admit("n2:7070").await;
        assert!(matches!(cut, Err(AdmitError::Adopt(_))), "{cut:?}");
        let second = first.admit("elsewhere:7070").await;
        let taken = Refusal::NameTaken { node: NodeId(2) };
        assert!(
            matches!(&second, Err(AdmitError::Refused(why)) if *why == taken),
            "{second:?}"
        );
        twin.stop();
        world.net.stop_losing();
        first.admit("n2:7070").await.unwrap()
    };
    let (handle, refused, admitted) = tokio::join!(new.join(), twin.start(), admitting);
    assert_eq!((handle.identity().node, admitted), (NodeId(2), NodeId(2)));
    assert!(matches!(refused, Err(StartError::Stopped)));
}

#[tokio::test(start_paused = true)]
async fn a_call_for_another_node_or_from_an_old_generation_is_refused() {
    let (world, mut nodes) = World::three(21, 1).await;
    let third = stop(&mut nodes, "n3").await.node;
    let _again = world.boot("n3").join().await;
    let (first, handle) = &nodes[0];
    until_row(handle, third, |row| row.generation == Generation(2)).await;
    let me = handle.identity();
    let good = Envelope {
        cluster: me.cluster,
        to: me.node,
        from: third,
        generation: Generation(2),
    };
    let members = first.cluster.members();
    let heartbeat = |envelope| members.heartbeat(envelope, Heartbeat::default());
    assert_eq!(heartbeat(good).await.unwrap().generation, me.generation);

    let not_for_me = CallError::NotForMe {
        cluster: Some(me.cluster),
        node: Some(me.node),
    };
    for envelope in [
        Envelope { to: third, ..good },
        Envelope {
            cluster: ClusterId(1),
            ..good
        },
    ] {
        assert_eq!(heartbeat(envelope).await, Err(not_for_me.clone()));
        let refused = members.propose(envelope, policy(1), TIMEOUT).await;
        assert_eq!(refused, Err(ProposeError::NotForMe));
    }
    let old = CallError::OldGeneration {
        known: Generation(2),
    };
    let past = Envelope {
        generation: Generation(1),
        ..good
    };
    assert_eq!(heartbeat(past).await, Err(old.clone()));
    // A node without a generation may only report its own data loss.
    let lost = Envelope {
        generation: Generation(0),
        ..good
    };
    assert_eq!(heartbeat(lost).await, Err(old));
    for command in [policy(1), Command::RecordDataLoss { node: me.node }] {
        let refused = members.propose(lost, command, TIMEOUT).await;
        assert_eq!(refused, Err(ProposeError::NotForMe));
    }
    assert!(members.view(lost).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_admitted_node_gets_shards_once_they_have_leaders() {
    let (world, nodes) = World::three(23, 4).await;
    let first = &nodes[0].1;
    let new = world.boot("n4");
    let handle = admit(first, &new).await;
    let admitted = handle.identity().node;
    let view = handle.view().borrow().clone();
    let moved = |view: &View| {
        let rows = view.shards.iter();
        rows.filter_map(|row| row.replica_on(admitted))
            .collect::<Vec<_>>()
    };
    assert_eq!(moved(&view), [], "they have no leader");
    // Report each shard as led by its first replica, with the others as followers.
    for (node, handle) in &nodes {
        let mine = view
            .shards
            .iter()
            .filter(|row| row.replicas[0].node == handle.identity().node);
        let leads = mine.map(|row| {
            let behind = row.replicas[1..].iter().map(|r| (r.id, 0));
            leader_report(row.id, row.replicas[0].id, 2, behind)
        });
        node.replicas.send_replace(leads.collect());
    }
    let view = until(&handle, |view| !moved(view).is_empty()).await;
    let moved = moved(&view);
    assert!(moved.len() <= 2, "{moved:?} move at once");
    let old = view.meta.iter().map(|r| r.id).max().unwrap();
    assert!(moved.iter().all(|id| *id > old));
}
