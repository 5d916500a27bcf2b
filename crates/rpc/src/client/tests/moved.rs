//! Tests for a name that resolves to the wrong node at first, as with stale DNS.

use std::io;

use fanfare_host::Stream;

use super::*;

const NAME: &str = "n2:7070";

/// Connects every name to the address that it holds at that moment.
pub(super) struct Dns(pub(super) Mutex<String>);

impl Connector for Dns {
    fn connect(&self, _name: &str) -> BoxFuture<'static, io::Result<Stream>> {
        machine().connect(&self.0.lock())
    }
}

/// Repeats a request until it succeeds.
async fn eventually(what: &str, request: impl AsyncFn() -> bool) {
    let repeated = async {
        while !request().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let done = tokio::time::timeout(Duration::from_secs(30), repeated).await;
    assert!(done.is_ok(), "{what} still goes to the wrong node");
}

#[tokio::test(start_paused = true)]
async fn every_lane_dials_again_after_another_node_has_responded() {
    let nodes = || view(&[(1, "n1:7070".to_owned()), (2, NAME.to_owned())]);
    let script = Arc::new(Script::default());
    let (caller, second, third) = (
        local_state(1, nodes()),
        local_state(2, nodes()),
        local_state(3, nodes()),
    );
    let right = serve(peer_routes(services(&script, &second)));
    let wrong = serve(peer_routes(services(&script, &third)));
    let dns = Arc::new(Dns(Mutex::new(wrong.address)));
    let clients = clients(&caller, dns.clone());
    let at = clients.at(NodeId(2)).unwrap();
    let peer = clients.peer(NodeId(2)).unwrap();
    let within = Duration::from_secs(10);
    let reached = |result: Result<Bytes, RaftError>| {
        !matches!(
            result,
            Err(RaftError::Misdirected(_)
                | RaftError::Unreachable(_)
                | RaftError::Refused(_)
                | RaftError::Timeout)
        )
    };
    let links = async || peer.leader(ShardId(7)).await.leader == Some(NodeId(7));
    let heartbeat = async || {
        let sent = clients.raft_batched(
            crate::raft::Batched::Heartbeat,
            &at,
            route(6),
            Bytes::from("beat"),
            within,
        );
        reached(sent.await)
    };
    let bulk = async || {
        let call = RaftCall {
            route: route(6),
            body: Bytes::from("piece"),
            bulk: true,
        };
        reached(clients.raft(&at, call, within).await)
    };
    assert!(!links().await && !heartbeat().await && !bulk().await);

    *dns.0.lock() = right.address;
    eventually("a question", links).await;
    eventually("a heartbeat", heartbeat).await;
    eventually("a snapshot", bulk).await;
}

#[tokio::test(start_paused = true)]
async fn membership_requests_dial_again_after_another_node_has_responded() {
    let pair = pair();
    let dns = Arc::new(Dns(Mutex::new(pair.served.address.clone())));
    let clients = clients(&pair.caller, dns.clone());
    let (third, fourth) = (clients.members("n3:7070"), clients.members("n4:7070"));
    let heartbeat = async || third.heartbeat(envelope(3), Heartbeat::default()).await;
    assert!(matches!(heartbeat().await, Err(CallError::NotForMe { .. })));
    assert_eq!(fourth.identify(String::new()).await, Ok(info()));

    // Node 2 keeps its connections open, so only a new one can fail to connect.
    *dns.0.lock() = nowhere();
    eventually("a heartbeat", async || {
        matches!(heartbeat().await, Err(CallError::Unreachable(_)))
    })
    .await;
    eventually("identify", async || {
        let info = fourth.identify(String::new()).await;
        matches!(info, Err(CallError::Unreachable(_)))
    })
    .await;
}
