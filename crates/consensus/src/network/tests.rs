//! Tests which responses the append pipeline passes on to openraft.

use fanfare_host::MemDisk;
use futures_util::FutureExt as _;
use openraft::EntryPayload;
use parking_lot::Mutex;

use super::*;
use crate::raft_types::CommittedLeaderId;
use crate::snapshot::Transfers;
use crate::testing::{Counter, GROUP, ManualClock, open_snapshots};

type Response = Result<Bytes, TransportError>;

/// A transport on which the test plays the peer replica.
#[derive(Default)]
struct ScriptedPeer {
    ends: Mutex<Option<(mpsc::Receiver<Bytes>, mpsc::Sender<Response>)>>,
}

impl ScriptedPeer {
    fn respond_to_next(&self) {
        let mut ends = self.ends.lock();
        let (bodies, responses) = ends.as_mut().unwrap();
        bodies.try_recv().expect("a request has left");
        let success = format::append_response::<Counter>(&AppendEntriesResponse::Success);
        responses.try_send(Ok(success)).unwrap();
    }
}

impl Transport for ScriptedPeer {
    fn call(&self, _: Call) -> BoxFuture<'static, Response> {
        Box::pin(std::future::pending())
    }

    fn appends(&self, _: Route, bodies: mpsc::Receiver<Bytes>) -> mpsc::Receiver<Response> {
        let (responses, receiver) = mpsc::channel(WINDOW);
        *self.ends.lock() = Some((bodies, responses));
        receiver
    }
}

fn id(index: u64) -> LogId {
    let leader_id = CommittedLeaderId::new(7);
    LogId { leader_id, index }
}

fn request(previous: u64, entry: Option<u64>) -> AppendEntriesRequest<Types<Counter>> {
    let entry = entry.map(|index| openraft::Entry {
        log_id: id(index),
        payload: EntryPayload::Blank,
    });
    AppendEntriesRequest {
        vote: Vote::new(7, 1),
        prev_log_id: Some(id(previous)),
        entries: entry.into_iter().collect(),
        leader_commit: Some(id(previous)),
    }
}

#[tokio::test]
async fn an_old_response_is_not_matched_to_a_new_request() {
    let wire = Arc::new(ScriptedPeer::default());
    let clock = Arc::new(ManualClock::default());
    let network = Network {
        wire: wire.clone(),
        clock: clock.clone(),
        group: GROUP,
        replica: ReplicaId(1),
        append_timeout: Duration::from_secs(10),
        sender: Sender {
            snapshots: open_snapshots(&MemDisk::new()).unwrap(),
            transfers: Transfers::default(),
            response_timeout: Duration::MAX,
        },
        acked: Acked::default(),
        kept: RetentionFloor::default(),
    };
    let (requests, mut input) = mpsc::channel(WINDOW);
    let input = stream::poll_fn(move |context| input.poll_recv(context));
    let mut peer = network.peer(2, false);
    let option = RPCOption::new(Duration::from_secs(1));
    let mut responses = peer.stream_append(input, option).await.unwrap();
    let mut passed_on = || {
        responses
            .next()
            .now_or_never()
            .flatten()
            .map(Result::unwrap)
    };

    // A commit notification that follows closely does not delay the append's response.
    requests.try_send(request(40, Some(41))).unwrap();
    requests.try_send(request(41, None)).unwrap();
    assert_eq!(passed_on(), None);
    wire.respond_to_next();
    assert_eq!(passed_on(), Some(Ok(Some(id(41)))));

    requests.try_send(request(41, Some(42))).unwrap();
    assert_eq!(passed_on(), None);
    clock.pass(Duration::from_secs(3));
    requests.try_send(request(42, None)).unwrap();
    assert_eq!(passed_on(), None);
    wire.respond_to_next();
    assert_eq!(passed_on(), None, "it may follow another leader by now");
    wire.respond_to_next();
    assert_eq!(passed_on(), Some(Ok(Some(id(42)))));
}
