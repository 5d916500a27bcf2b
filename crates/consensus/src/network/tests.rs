//! Tests how the append pipeline sends requests, and which responses it passes on to openraft.

use fanfare_host::MemDisk;
use fanfare_host::simulated::ManualClock;
use futures_util::FutureExt as _;
use openraft::EntryPayload;
use tokio::sync::{mpsc, oneshot};

use super::pipeline::{MAX_BATCHED_BYTES, MAX_DELAYED_BYTES, WINDOW};
use super::*;
use crate::raft_types::{CommittedLeaderId, Encoded};
use crate::snapshot::Transfers;
use crate::testing::{Counter, GROUP, open_snapshots};

type Request = AppendEntriesRequest<Types<Counter>>;
type Response = Result<Bytes, TransportError>;

/// A transport on which the test plays the peer replica.
#[derive(Default)]
struct ScriptedPeer {
    ends: Mutex<Option<(mpsc::Receiver<Bytes>, mpsc::Sender<Response>)>>,
    calls: Mutex<Vec<oneshot::Sender<Response>>>,
}

fn success() -> Response {
    Ok(format::append_response::<Counter>(&Ok(None)))
}

impl ScriptedPeer {
    /// Returns the number of requests without a response: as calls, and on the stream.
    fn waiting(&self) -> (usize, usize) {
        let streamed = self.ends.lock().as_ref().unwrap().0.len();
        (self.calls.lock().len(), streamed)
    }

    fn respond_to_call(&self) {
        self.calls.lock().remove(0).send(success()).unwrap();
    }

    fn respond_on_stream(&self) {
        let mut ends = self.ends.lock();
        let (bodies, responses) = ends.as_mut().unwrap();
        bodies.try_recv().expect("a request has left");
        responses.try_send(success()).unwrap();
    }
}

impl Transport for ScriptedPeer {
    fn call(&self, _: Call) -> BoxFuture<'static, Response> {
        let (respond, response) = oneshot::channel();
        self.calls.lock().push(respond);
        Box::pin(async { response.await.unwrap() })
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

/// Returns an append of `entry` with a payload of `bytes`, or a commit notification.
fn request(previous: u64, entry: Option<(u64, usize)>) -> Request {
    let entry = entry.map(|(index, bytes)| openraft::Entry {
        log_id: id(index),
        payload: EntryPayload::Normal(Encoded {
            bytes: vec![0; bytes].into(),
            command: None,
        }),
    });
    AppendEntriesRequest {
        vote: Vote::new(7, 1),
        prev_log_id: Some(id(previous)),
        entries: entry.into_iter().collect(),
        leader_commit: Some(id(40)),
    }
}

/// A pipeline whose first append, of entry 41, has been acknowledged.
struct Leader<'p> {
    requests: mpsc::Sender<Request>,
    responses: Responses<'p, Counter>,
}

impl<'p> Leader<'p> {
    async fn start(peer: &'p mut Peer, wire: &ScriptedPeer) -> Self {
        let (requests, mut input) = mpsc::channel(WINDOW);
        let input = stream::poll_fn(move |context| input.poll_recv(context));
        let option = RPCOption::new(Duration::from_secs(1));
        let responses = peer.stream_append(input, option).await.unwrap();
        let mut leader = Self {
            requests,
            responses,
        };
        // A commit notification that follows closely does not delay the append's response.
        leader.send(request(40, Some((41, 1))));
        leader.send(request(41, None));
        wire.respond_on_stream();
        assert_eq!(leader.acknowledged(), Some(41));
        leader
    }

    fn send(&mut self, request: Request) {
        self.requests.try_send(request).unwrap();
        assert_eq!(self.acknowledged(), None);
    }

    /// Returns the last entry of the next response that openraft receives, if one is ready.
    fn acknowledged(&mut self) -> Option<u64> {
        let response = self.responses.next().now_or_never()??;
        Some(response.unwrap().unwrap().unwrap().index)
    }
}

fn scripted_peer() -> (Peer, Arc<ScriptedPeer>, Arc<ManualClock>) {
    let wire = Arc::new(ScriptedPeer::default());
    let clock = Arc::new(ManualClock::default());
    let network = Network {
        contact: watch::channel(Contact::default()).1,
        wire: wire.clone(),
        clock: clock.clone(),
        group: GROUP,
        replica: ReplicaId(1),
        heartbeat_timeout: Duration::from_secs(1),
        append_timeout: Duration::from_secs(10),
        sender: Sender {
            snapshots: open_snapshots(&MemDisk::new()).unwrap(),
            transfers: Transfers::default(),
            files: None,
            response_timeout: Duration::MAX,
        },
        acked: Acked::default(),
        round_trips: RoundTrips::default(),
        readers: Readers::default(),
        kept: RetentionFloor::default(),
        spares: Arc::default(),
    };
    (network.peer(2, false), wire, clock)
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_without_a_response_times_out() {
    let (mut peer, _wire, clock) = scripted_peer();
    let option = RPCOption::new(Duration::from_millis(300));
    let mut sent = std::pin::pin!(peer.append_entries(request(40, None), option));
    assert!(sent.as_mut().now_or_never().is_none());
    clock.advance(Duration::from_secs(1));
    let response = sent.now_or_never();
    assert!(matches!(response, Some(Err(RPCError::Unreachable(_)))));
}

#[tokio::test(start_paused = true)]
async fn batched_and_streamed_appends_never_overtake_each_other() {
    let (mut peer, wire, _) = scripted_peer();
    let mut leader = Leader::start(&mut peer, &wire).await;
    leader.send(request(41, Some((42, 1))));
    leader.send(request(42, Some((43, MAX_BATCHED_BYTES))));
    leader.send(request(43, Some((44, 1))));
    assert_eq!(
        wire.waiting(),
        (1, 0),
        "the others wait for the batched append"
    );
    wire.respond_to_call();
    assert_eq!(leader.acknowledged(), Some(42));
    assert_eq!(leader.acknowledged(), None);
    assert_eq!(
        wire.waiting(),
        (0, 2),
        "a small append follows a large one on the stream"
    );
}

#[tokio::test(start_paused = true)]
async fn a_commit_notification_is_sent_alone_only_if_no_append_follows() {
    let (mut peer, wire, clock) = scripted_peer();
    let mut leader = Leader::start(&mut peer, &wire).await;
    assert_eq!(wire.waiting(), (0, 0));
    clock.advance(Duration::from_secs(1));
    assert_eq!(leader.acknowledged(), None);
    assert_eq!(wire.waiting(), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_batched_append_without_a_response_times_out() {
    let (mut peer, wire, clock) = scripted_peer();
    let mut leader = Leader::start(&mut peer, &wire).await;
    leader.send(request(41, Some((42, 1))));
    clock.advance(Duration::from_secs(9));
    assert_eq!(leader.acknowledged(), None);
    clock.advance(Duration::from_secs(1));
    let response = leader.responses.next().now_or_never();
    assert!(matches!(
        response,
        Some(Some(Err(RPCError::Unreachable(_))))
    ));
}

#[tokio::test(start_paused = true)]
async fn queued_appends_time_out_only_once_the_follower_stops_responding() {
    let (mut peer, wire, clock) = scripted_peer();
    let mut leader = Leader::start(&mut peer, &wire).await;
    for index in 42..=45 {
        leader.send(request(index - 1, Some((index, MAX_BATCHED_BYTES))));
    }
    for index in 42..=44 {
        clock.advance(Duration::from_secs(9));
        assert_eq!(leader.acknowledged(), None);
        wire.respond_on_stream();
        assert_eq!(leader.acknowledged(), Some(index));
    }
    clock.advance(Duration::from_secs(10));
    let response = leader.responses.next().now_or_never();
    assert!(matches!(response, Some(Some(Err(_)))));
}

/// Makes the peer spare, and gives its pipeline entry 43, which is then delayed.
fn delay_an_append(leader: &mut Leader<'_>, wire: &ScriptedPeer, spares: &Spares) {
    leader.send(request(41, Some((42, 1))));
    spares.on_commit(42);
    wire.respond_to_call();
    assert_eq!(leader.acknowledged(), Some(42));
    leader.send(request(42, Some((43, 1))));
    assert_eq!(wire.waiting(), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_gets_its_entries_late_and_together() {
    let (mut peer, wire, clock) = scripted_peer();
    let spares = Arc::clone(&peer.network.spares);
    let mut leader = Leader::start(&mut peer, &wire).await;
    delay_an_append(&mut leader, &wire, &spares);
    leader.send(request(43, Some((44, 1))));
    spares.on_commit(44);
    clock.advance(Duration::from_millis(200));
    assert_eq!(leader.acknowledged(), None);
    wire.respond_to_call();
    assert_eq!(leader.acknowledged(), Some(44));
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_that_becomes_needed_is_no_longer_delayed() {
    let (mut peer, wire, clock) = scripted_peer();
    let spares = Arc::clone(&peer.network.spares);
    let mut leader = Leader::start(&mut peer, &wire).await;
    delay_an_append(&mut leader, &wire, &spares);
    spares.suspend(clock.now());
    assert_eq!(leader.acknowledged(), None);
    wire.respond_to_call();
    assert_eq!(leader.acknowledged(), Some(43));
    clock.advance(Duration::from_secs(5));
    leader.send(request(43, Some((44, 1))));
    assert_eq!(wire.waiting(), (1, 0), "its ack came before the commit");
}

#[tokio::test(start_paused = true)]
async fn entries_that_a_busy_group_commits_during_an_append_are_delayed_unless_large() {
    for (bytes, is_delayed) in [(1, true), (MAX_DELAYED_BYTES, false)] {
        let (mut peer, wire, clock) = scripted_peer();
        let spares = Arc::clone(&peer.network.spares);
        let mut leader = Leader::start(&mut peer, &wire).await;
        leader.send(request(41, Some((42, 1))));
        spares.on_commit(44);
        wire.respond_to_call();
        assert_eq!(leader.acknowledged(), Some(42));

        let mut both = request(42, Some((43, 1)));
        both.entries.extend(request(43, Some((44, bytes))).entries);
        leader.send(both);
        assert_eq!(wire.waiting() == (0, 0), is_delayed);

        spares.on_slow_commit(clock.now());
        assert_eq!(leader.acknowledged(), None);
        assert_ne!(wire.waiting(), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn once_an_append_has_waited_for_another_the_next_ones_overlap() {
    let (mut peer, wire, _) = scripted_peer();
    let mut leader = Leader::start(&mut peer, &wire).await;
    leader.send(request(41, Some((42, 1))));
    leader.send(request(42, Some((43, 1))));
    assert_eq!(wire.waiting(), (1, 0));
    wire.respond_to_call();
    assert_eq!(leader.acknowledged(), Some(42));
    for index in 44..44 + WINDOW as u64 {
        leader.send(request(index - 1, Some((index, 1))));
    }
    assert_eq!(wire.waiting(), (0, WINDOW));
}
