//! Tests for Raft calls and their identity checks.

use super::*;

/// Makes a Raft call with the body `v` to a replica on a node.
async fn call(pair: &Pair, node: u64, replica: u64) -> Result<Bytes, RaftError> {
    call_with(pair, node, replica, false).await
}

async fn call_with(pair: &Pair, node: u64, replica: u64, bulk: bool) -> Result<Bytes, RaftError> {
    let (route, body) = (route(replica), Bytes::from_static(b"v"));
    let call = RaftCall { route, body, bulk };
    let within = Duration::from_secs(5);
    pair.clients.raft(&pair.at(node), call, within).await
}

#[tokio::test(start_paused = true)]
async fn a_call_for_another_start_of_the_node_is_refused_before_anything_is_sent() {
    let pair = pair();
    let again = Identity {
        generation: Generation(4),
        ..identity(2)
    };
    pair.callee.identity.send(Some(again)).unwrap();
    assert_no_draft_is_taken(&*pair.peer(2), 1).await;
    // Raft calls are allowed, because they are how a node learns that its peers have restarted.
    assert_eq!(call(&pair, 2, 7).await.unwrap(), "\x01v");
}

#[tokio::test(start_paused = true)]
async fn a_generation_newer_than_the_view_is_called_once_the_node_reports_it() {
    let pair = pair();
    let known = pair.at(2).generation;
    let later = |by| Generation(known.0 + by);
    let again = Identity {
        generation: later(1),
        ..identity(2)
    };
    pair.callee.identity.send(Some(again)).unwrap();
    let peer = || pair.peer(2);
    assert_eq!(peer().leader(ShardId(3)).await, Redirect::default());
    assert_eq!(pair.at(2).generation, later(1));
    assert_eq!(peer().leader(ShardId(3)).await.leader, Some(NodeId(3)));
    // The view catches up, and then moves to a later generation.
    let mut newer = view(&[(1, nowhere()), (2, pair.served.address.clone())]);
    newer.nodes.get_mut(&NodeId(2)).unwrap().generation = later(2);
    pair.caller.view.send(Arc::new(newer)).unwrap();
    assert_eq!(pair.at(2).generation, later(2));
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_pipeline_is_not_opened() {
    let (_listener, address) = silent();
    let pair = pair();
    let at = At {
        address,
        ..pair.at(2)
    };
    let (bodies, rx) = mpsc::channel(4);
    drop(
        pair.clients
            .raft_pipeline(&at, route(7), false, rx, |error| error),
    );
    bodies.closed().await;
}

#[tokio::test(start_paused = true)]
async fn another_node_at_the_address_is_refused_and_named() {
    let pair = pair();
    let address = pair.served.address.clone();
    pair.caller
        .view
        .send(Arc::new(view(&[(1, nowhere()), (3, address)])))
        .unwrap();
    let response = call(&pair, 3, 7).await;
    let Err(RaftError::Misdirected(refused)) = response else {
        panic!("accepted by the wrong node: {response:?}");
    };
    assert_eq!(
        (refused.reason, refused.node),
        (Reason::OtherNode, NodeId(2))
    );
}

#[tokio::test(start_paused = true)]
async fn raft_calls_succeed_are_refused_or_time_out() {
    let pair = pair();
    for bulk in [false, true] {
        let response = call_with(&pair, 2, 7, bulk).await;
        assert_eq!(response.unwrap(), "\x01v");
    }
    assert_eq!(call(&pair, 2, 99).await, Err(RaftError::NotHere));
    assert_eq!(call(&pair, 2, 98).await, Err(RaftError::Timeout));
    let unknown = call(&pair, 3, 7).await;
    assert!(matches!(unknown, Err(RaftError::Refused(_))), "{unknown:?}");
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_responds_in_request_order() {
    let pair = pair();
    let (bodies, rx) = mpsc::channel(4);
    let mut responses = pair
        .clients
        .raft_pipeline(&pair.at(2), route(7), false, rx, |error| error);
    let sending = async {
        for n in 0..100_u8 {
            bodies.send(Bytes::from(vec![n])).await.unwrap();
        }
        drop(bodies);
    };
    let receiving = async {
        for n in 0..100_u8 {
            assert_eq!(responses.recv().await, Some(Ok(Bytes::from(vec![1, n]))));
        }
        assert_eq!(responses.recv().await, None);
    };
    tokio::join!(sending, receiving);
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_ends_with_its_first_error() {
    let pair = pair();
    let (bodies, rx) = mpsc::channel(4);
    let mut responses = pair
        .clients
        .raft_pipeline(&pair.at(2), route(99), false, rx, |error| error);
    bodies.send(Bytes::new()).await.unwrap();
    assert_eq!(responses.recv().await, Some(Err(RaftError::NotHere)));
    assert_eq!(responses.recv().await, None);
}
