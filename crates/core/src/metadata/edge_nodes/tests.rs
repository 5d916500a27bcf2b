//! Tests of the registry, the admission of edge nodes, and view updates.

use std::sync::Arc;

use super::*;
use crate::credential::Revoked;
use crate::testing::cluster;
use crate::view::{Command, View};

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn edge(number: u64, name: &str) -> EdgeNode {
    EdgeNode {
        id: NodeId::for_edge(number),
        name: name.to_owned(),
        addresses: Addresses::default(),
        version: String::new(),
        level: 8,
    }
}

fn report(state: EdgeState) -> EdgeReport {
    EdgeReport {
        state,
        ..EdgeReport::default()
    }
}

/// Lets a new edge node join and begin to serve.
fn join(registry: &mut Registry, node: EdgeNode, now: u64) -> Result<EdgeLink, EdgeRefusal> {
    let link = registry.open(node, report(EdgeState::Joining), &cluster(3, 4), secs(now))?;
    registry.report(link, report(EdgeState::Serving), secs(now));
    Ok(link)
}

fn listed(registry: &Registry, now: u64) -> Vec<(NodeId, bool)> {
    let list = registry.list(secs(now)).into_iter();
    list.map(|edge| (edge.node.id, edge.alive)).collect()
}

#[test]
fn edge_ids_are_apart_from_those_of_storage_nodes() {
    assert!(
        [0, 1, u64::MAX]
            .iter()
            .all(|n| NodeId::for_edge(*n).is_edge())
    );
    assert!(
        [0, 1, 1 << 32, u64::MAX]
            .iter()
            .all(|n| !NodeId(*n).is_edge())
    );
}

#[test]
fn a_name_is_free_once_its_node_has_disconnected_or_gone_silent() {
    let mut registry = Registry::new(10, secs(0));
    let first = join(&mut registry, edge(1, "e"), 0).unwrap();
    let in_use = Err(EdgeRefusal::NameInUse("e".to_owned()));
    assert_eq!(join(&mut registry, edge(2, "e"), 1), in_use);
    registry.close(first);
    join(&mut registry, edge(2, "e"), 1).unwrap();
    assert_eq!(listed(&registry, 1), [(NodeId::for_edge(2), true)]);
    assert_eq!(join(&mut registry, edge(3, "e"), 3), in_use);
    join(&mut registry, edge(3, "e"), 4).unwrap();
    assert_eq!(listed(&registry, 4), [(NodeId::for_edge(3), true)]);

    let storage = cluster(3, 4).nodes[&NodeId(1)].name.clone();
    let refused = join(&mut registry, edge(4, &storage), 4);
    assert_eq!(refused, Err(EdgeRefusal::NameOfStorageNode(storage)));
}

#[test]
fn the_limit_refuses_new_nodes_but_not_those_that_have_clients() {
    let mut registry = Registry::new(1, secs(0));
    join(&mut registry, edge(1, "a"), 0).unwrap();
    let too_many = Err(EdgeRefusal::TooMany(1));
    assert_eq!(join(&mut registry, edge(2, "b"), 0), too_many);
    let (serving, view) = (report(EdgeState::Serving), cluster(3, 4));
    registry
        .open(edge(3, "c"), serving.clone(), &view, secs(0))
        .unwrap();
    assert_eq!(
        registry.open(edge(4, "d"), serving, &view, secs(0)),
        too_many
    );
}

#[test]
fn nodes_that_come_and_go_quickly_take_bounded_memory() {
    let mut registry = Registry::new(2, secs(0));
    for number in 0..100 {
        let link = join(&mut registry, edge(number, &format!("e{number}")), 0).unwrap();
        registry.close(link);
    }
    assert_eq!(listed(&registry, 0).len(), 8);
}

#[test]
fn a_killed_node_is_awaited_for_its_members_and_then_forgotten() {
    let mut registry = Registry::new(10, secs(0));
    let (id, link) = (
        NodeId::for_edge(1),
        join(&mut registry, edge(1, "e"), 100).unwrap(),
    );
    registry.close(link);
    // Its successor has none of its members.
    join(&mut registry, edge(2, "e"), 101).unwrap();
    assert!(registry.may_have_members(secs(119)).contains(&id));
    assert!(!registry.may_have_members(secs(120)).contains(&id));
    registry.tick(true, secs(130));
    assert_eq!(listed(&registry, 130), [(NodeId::for_edge(2), false)]);
    registry.tick(true, secs(131));
    assert_eq!(listed(&registry, 131), []);
}

#[test]
fn a_new_storage_node_allows_for_edge_nodes_that_it_never_saw() {
    let mut registry = Registry::new(10, secs(0));
    assert!(registry.may_have_members(secs(1)).is_empty());
    join(&mut registry, edge(1, "e"), 10).unwrap();
    assert_eq!(registry.may_have_members(secs(19)).len(), 2);
    assert_eq!(registry.may_have_members(secs(20)).len(), 1);
}

#[test]
fn a_storage_node_that_was_cut_off_or_paused_allows_for_edge_nodes_that_it_missed() {
    for is_paused in [false, true] {
        let mut registry = Registry::new(10, secs(0));
        join(&mut registry, edge(1, "e"), 0).unwrap();
        for now in (0..60).filter(|_| !is_paused) {
            registry.tick(false, secs(now));
        }
        for now in 60..=80 {
            registry.tick(true, secs(now));
            let is_unsure = registry.may_have_members(secs(now)).contains(&NodeId(0));
            assert!(is_unsure == (now < 79) || now == 79, "at {now} s");
        }
        // Only the edge nodes could not reach it.
        let serving = report(EdgeState::Serving);
        registry
            .open(edge(1, "e"), serving, &cluster(3, 4), secs(81))
            .unwrap();
        assert!(registry.may_have_members(secs(81)).contains(&NodeId(0)));
    }
}

#[test]
fn a_stopped_node_is_no_longer_listed_but_its_members_may_return() {
    let mut registry = Registry::new(10, secs(0));
    let link = join(&mut registry, edge(1, "e"), 100).unwrap();
    assert_eq!(
        registry.report(link, report(EdgeState::Stopped), secs(101)),
        None
    );
    registry.close(link);
    assert_eq!(listed(&registry, 101), []);
    assert_eq!(registry.may_have_members(secs(102)).len(), 1);
}

#[test]
fn a_new_link_replaces_the_old_one_and_keeps_a_request_to_drain() {
    let mut registry = Registry::new(10, secs(0));
    let old = join(&mut registry, edge(1, "e"), 0).unwrap();
    registry.drain(NodeId::for_edge(1));
    let (serving, view) = (report(EdgeState::Serving), cluster(3, 4));
    let new = registry
        .open(edge(1, "e"), serving.clone(), &view, secs(1))
        .unwrap();
    assert_eq!(registry.report(old, serving.clone(), secs(1)), None);
    registry.close(old);
    assert_eq!(registry.report(new, serving, secs(2)), Some(true));
    assert_eq!(registry.alive(secs(2)), 1);
}

fn status(view: u64, metadata_leader: Option<u64>, leads: &[(u32, u64)]) -> StorageStatus {
    StorageStatus {
        view,
        metadata_leader: metadata_leader.map(NodeId),
        leads: leads.iter().map(|(s, t)| (ShardId(*s), Term(*t))).collect(),
        ..StorageStatus::default()
    }
}

#[test]
fn a_node_is_admitted_with_a_current_view_once_no_storage_node_refuses_it() {
    let view = cluster(3, 4);
    let mut links = StorageLinks::default();
    let waits = |links: &StorageLinks, part: &str| matches!(links.admission(&view), Admission::Waiting(why) if why.contains(part));
    links.set(NodeId(1), Ok(status(view.version, None, &[])));
    links.set(NodeId(2), Err(LinkError::Unreachable("refused".to_owned())));
    assert_eq!(links.admission(&view), Admission::Connecting);
    links.set(NodeId(3), Err(LinkError::Unsupported));
    assert!(matches!(links.admission(&view), Admission::Refused(why) if why.contains("older")));
    links.set(NodeId(3), Ok(status(view.version, None, &[])));
    assert!(waits(&links, "a majority") && waits(&links, "cannot be reached"));
    links.set(NodeId(3), Ok(status(view.version + 1, Some(3), &[])));
    assert!(waits(&links, "receiving"));
    assert_eq!(links.ahead_of(view.version), [NodeId(3)]);
    links.set(NodeId(3), Ok(status(view.version, Some(3), &[])));
    assert_eq!(links.admission(&view), Admission::Admitted);
    // A node that reaches the metadata leader may still be behind the others.
    links.set(NodeId(1), Ok(status(view.version, Some(3), &[])));
    links.set(NodeId(3), Ok(status(view.version + 1, Some(3), &[])));
    assert!(waits(&links, "receiving") && !links.readiness(&view).reach.informed);
}

#[test]
fn credentials_are_required_until_every_closed_node_has_opened_or_left() {
    let (mut links, open) = (StorageLinks::default(), status(1, None, &[]));
    let closed = StorageStatus {
        is_closed: true,
        ..open.clone()
    };
    links.set(NodeId(1), Ok(open.clone()));
    assert!(!links.requires_credentials());
    for node in [NodeId(2), NodeId(3)] {
        links.set(node, Ok(closed.clone()));
        links.set(node, Err(LinkError::Unreachable(String::new())));
    }
    links.set(NodeId(2), Ok(open));
    assert!(links.requires_credentials());
    links.remove(NodeId(3));
    assert!(!links.requires_credentials());
}

#[test]
fn only_reachable_leaders_count_and_the_highest_term_wins() {
    let view = cluster(3, 4);
    let mut links = StorageLinks::default();
    links.set(NodeId(1), Ok(status(1, Some(3), &[(0, 5), (1, 2)])));
    links.set(NodeId(2), Ok(status(1, Some(3), &[(0, 4)])));
    links.set(NodeId(3), Ok(status(1, Some(3), &[(2, 1), (3, 1)])));
    assert_eq!(links.leaders()[&ShardId(0)], (Term(5), NodeId(1)));
    assert_eq!(links.readiness(&view).reach.led, 4);
    links.set(NodeId(3), Err(LinkError::Unreachable(String::new())));
    assert_eq!(links.readiness(&view).reach.led, 2);
    assert!(links.metadata_leaders().is_empty());
}

#[test]
fn a_view_is_updated_with_commands_unless_some_are_missing() {
    let mut view = cluster(3, 4);
    view.level = crate::level::KNOWN;
    let (first, mut changes) = (view.clone(), RecentChanges::default());
    let revoke = |view: &mut View, changes: &mut RecentChanges, subject: &str| {
        let row = Revoked::new(1, 2);
        let (before, subject) = (view.version, subject.into());
        let command = Command::Revoke { subject, row };
        view.apply(&command);
        changes.record(before, &command, view.version);
    };
    revoke(&mut view, &mut changes, "anna");
    revoke(&mut view, &mut changes, "ben");
    let update = changes.update(first.version, Arc::new(view.clone()));
    assert!(matches!(&update, ViewUpdate::Commands { commands, .. } if commands.len() == 2));
    assert_eq!(update.clone().apply_to(&first).as_deref(), Some(&view));
    assert_eq!(update.apply_to(&View::empty()), None);

    // A snapshot is installed.
    view.version += 10;
    for _ in 0..2 {
        let whole = Arc::new(view.clone());
        assert_eq!(
            changes.update(first.version, whole.clone()),
            ViewUpdate::Whole(whole)
        );
        revoke(&mut view, &mut changes, "cleo");
    }
}

#[test]
fn a_view_from_before_a_hold_is_replaced_whole() {
    let (mut view, mut changes) = (cluster(3, 1), RecentChanges::default());
    let (before, after, seconds) = (view.version, 0, 500);
    let command = Command::AdoptCopy { after, seconds };
    view.apply(&command);
    changes.record(before, &command, view.version);
    let whole = Arc::new(view);
    assert_eq!(
        changes.update(before, Arc::clone(&whole)),
        ViewUpdate::Whole(whole)
    );
}
