//! Tests which connection carries heartbeats and votes.

use super::moved::Dns;
use super::*;
use crate::raft::Batched;

const TIMEOUT: Duration = Duration::from_secs(5);

/// A caller whose heartbeats and votes have a connection, and whose later connections go astray.
struct Caller {
    pair: Pair,
    dns: Arc<Dns>,
}

impl Caller {
    async fn with_new_connections_to(address: String) -> Self {
        let mut pair = pair();
        let dns = Arc::new(Dns(Mutex::new(pair.served.address.clone())));
        pair.clients = clients(&pair.caller, dns.clone());
        let caller = Self { pair, dns };
        assert_eq!(caller.heartbeat_and_vote().await, (true, true));
        *caller.dns.0.lock() = address;
        caller
    }

    async fn send(&self, kind: Batched) -> bool {
        let (clients, at) = (&self.pair.clients, self.pair.at(2));
        let sent = clients.raft_batched(kind, &at, route(7), Bytes::new(), TIMEOUT);
        sent.await.is_ok()
    }

    /// Returns whether a heartbeat and a vote get a response.
    async fn heartbeat_and_vote(&self) -> (bool, bool) {
        let vote = RaftCall {
            route: route(7),
            body: Bytes::new(),
            bulk: false,
        };
        let vote = self.pair.clients.raft(&self.pair.at(2), vote, TIMEOUT);
        (self.send(Batched::Heartbeat).await, vote.await.is_ok())
    }
}

#[tokio::test(start_paused = true)]
async fn heartbeats_and_votes_do_not_wait_for_appends() {
    let (_listener, address) = silent();
    let caller = Caller::with_new_connections_to(address).await;
    let (bodies, rx) = mpsc::channel(1);
    bodies.send(Bytes::new()).await.unwrap();
    let (clients, at) = (&caller.pair.clients, caller.pair.at(2));
    let mut streamed = clients.raft_pipeline(&at, route(7), false, rx, |error| error);
    tokio::select! { biased;
        _ = caller.send(Batched::Append) => panic!("the batched append has ended"),
        _ = streamed.recv() => panic!("the streamed append has ended"),
        responded = caller.heartbeat_and_vote() => assert_eq!(responded, (true, true)),
    }
}

#[tokio::test(start_paused = true)]
async fn heartbeats_and_votes_fail_for_as_long_as_appends_get_no_working_connection() {
    let (_listener, stuck) = silent();
    for address in [nowhere(), stuck] {
        let caller = Caller::with_new_connections_to(address).await;
        assert!(!caller.send(Batched::Append).await);
        for _ in 0..5 {
            assert!(!caller.send(Batched::Append).await);
            assert_eq!(caller.heartbeat_and_vote().await, (false, false));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn heartbeats_and_votes_recover_with_the_appends() {
    let caller = Caller::with_new_connections_to(nowhere()).await;
    assert!(!caller.send(Batched::Append).await);
    caller.dns.0.lock().clone_from(&caller.pair.served.address);
    assert!(caller.send(Batched::Append).await);
    let both = tokio::join!(caller.send(Batched::Append), caller.heartbeat_and_vote());
    assert_eq!(both, (true, (true, true)));
}

#[tokio::test(start_paused = true)]
async fn heartbeats_and_votes_return_to_their_own_connection() {
    let caller = Caller::with_new_connections_to(nowhere()).await;
    for _ in 0..2 {
        assert!(!caller.send(Batched::Append).await);
    }
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert_eq!(caller.heartbeat_and_vote().await, (true, true));
}
