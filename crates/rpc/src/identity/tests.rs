//! Tests that a node accepts the calls meant for it, and refuses others with its own identity.

use super::*;
use crate::testing::{self, local_state};

fn identity(node: u64, generation: u64) -> Identity {
    Identity {
        generation: Generation(generation),
        ..testing::identity(node)
    }
}

/// Returns a view in which both nodes are at generation 3.
fn view() -> View {
    View {
        version: 5,
        next_node: 8,
        ..testing::view(&[(1, String::new()), (2, String::new())])
    }
}

/// Returns the metadata of a call to node `to`, which the caller believes to be in `generation`.
fn call(from: Identity, to: u64, generation: u64) -> MetadataMap {
    let caller = local_state(from.node.0, view());
    caller.identity.send_replace(Some(from));
    let header = caller.local.header(NodeId(to), Generation(generation));
    let mut metadata = MetadataMap::new();
    put_header(&mut metadata, header.unwrap());
    metadata
}

/// Checks a call as node 2 in generation 3.
fn verified(metadata: &MetadataMap, check: Check) -> Result<NodeId, Reason> {
    verify_header(metadata, Some(identity(2, 3)), &view(), check)
}

#[test]
fn a_call_for_this_node_is_accepted() {
    for check in [Check::Exact, Check::Raft] {
        assert_eq!(verified(&call(identity(1, 3), 2, 3), check), Ok(NodeId(1)));
    }
}

#[test]
fn a_call_for_another_node_cluster_or_start_is_refused() {
    let exact = |metadata| verified(&metadata, Check::Exact).unwrap_err();
    assert_eq!(exact(call(identity(1, 3), 1, 3)), Reason::OtherNode);
    let unknown_node = Identity {
        cluster: ClusterId(8),
        ..identity(1, 3)
    };
    assert_eq!(exact(call(unknown_node, 2, 3)), Reason::OtherCluster);
    assert_eq!(exact(call(identity(1, 3), 2, 2)), Reason::OtherGeneration);
    assert_eq!(exact(call(identity(1, 3), 2, 4)), Reason::OtherGeneration);
    assert_eq!(exact(MetadataMap::new()), Reason::BadHeader);
    let unknown = verify_header(&call(identity(1, 3), 2, 3), None, &view(), Check::Raft);
    assert_eq!(unknown, Err(Reason::NoIdentity));
}

#[test]
fn a_sender_that_does_not_match_the_view_is_refused() {
    let by = |from| verified(&call(from, 2, 3), Check::Exact).unwrap_err();
    assert_eq!(by(identity(7, 1)), Reason::SenderUnknown);
    assert_eq!(
        by(Identity {
            disk: DiskId(99),
            ..identity(1, 3)
        }),
        Reason::SenderUnknown
    );
    assert_eq!(by(identity(1, 2)), Reason::SenderOld);
}

/// A replica that replays its log from the start passes through views in which the leader has not
/// joined yet.
#[test]
fn raft_calls_of_a_node_that_joined_after_the_view_are_accepted() {
    let call = |from| call(identity(from, 1), 2, 3);
    assert_eq!(verified(&call(8), Check::Raft), Ok(NodeId(8)));
    assert_eq!(verified(&call(8), Check::Exact), Err(Reason::SenderUnknown));
    assert_eq!(verified(&call(7), Check::Raft), Err(Reason::SenderUnknown));
}

/// After a cold start every view is out of date, and only Raft can deliver a newer one.
#[test]
fn raft_calls_pass_between_nodes_that_have_both_started_again() {
    let own = identity(2, 4);
    let metadata = call(identity(1, 4), 2, 3);
    assert_eq!(
        verify_header(&metadata, Some(own), &view(), Check::Raft),
        Ok(NodeId(1))
    );
    let exact = verify_header(&metadata, Some(own), &view(), Check::Exact);
    assert_eq!(exact, Err(Reason::OtherGeneration));
    let future = verified(&call(identity(1, 4), 2, 9), Check::Raft);
    assert_eq!(future, Err(Reason::OtherGeneration));
}

#[test]
fn a_refusal_names_the_refusing_node() {
    let local = local_state(2, view()).local;
    let status = local
        .check(&call(identity(1, 3), 1, 3), Check::Exact)
        .unwrap_err();
    let refused = Misdirected::from_status(&status).unwrap();
    assert_eq!(
        refused,
        Misdirected {
            reason: Reason::OtherNode,
            cluster: ClusterId(9),
            node: NodeId(2),
            generation: Generation(3),
            view: 5,
        }
    );
    assert_eq!(
        Misdirected::from_status(&tonic::Status::unavailable("x")),
        None
    );
}
