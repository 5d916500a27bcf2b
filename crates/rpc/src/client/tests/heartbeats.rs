//! Tests for batched heartbeats, against both a scripted server and the real one.

use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use futures_util::stream::{BoxStream, FuturesUnordered};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use super::*;
use crate::pb::peer as pb;
use crate::pb::peer::raft_server::{Raft, RaftServer};
use crate::server::Routes;

const TIMEOUT: Duration = Duration::from_secs(60);

type Sent = mpsc::Receiver<(pb::RaftCalls, Reply)>;
type Reply = mpsc::Sender<Result<pb::RaftAnswers, Status>>;

/// Passes each incoming message to the test, with the sender for responses on its stream.
struct Scripted(mpsc::Sender<(pb::RaftCalls, Reply)>);

#[tonic::async_trait]
impl Raft for Scripted {
    async fn call(
        &self,
        _: tonic::Request<pb::RaftCall>,
    ) -> Result<Response<pb::RaftAnswer>, Status> {
        Err(Status::internal("a heartbeat on its own"))
    }

    type PipelineStream = BoxStream<'static, Result<pb::RaftAnswer, Status>>;

    async fn pipeline(
        &self,
        _: tonic::Request<Streaming<pb::RaftCall>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        Err(Status::internal("a heartbeat in a pipeline"))
    }

    type HeartbeatsStream = BoxStream<'static, Result<pb::RaftAnswers, Status>>;

    async fn heartbeats(
        &self,
        call: tonic::Request<Streaming<pb::RaftCalls>>,
    ) -> Result<Response<Self::HeartbeatsStream>, Status> {
        let (reply, responses) = mpsc::channel(16);
        let (to_test, mut incoming) = (self.0.clone(), call.into_inner());
        TaskTracker::new().spawn(async move {
            while let Ok(Some(calls)) = incoming.message().await {
                if to_test.send((calls, reply.clone())).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(responses).boxed()))
    }
}

/// Connects node 1 to node 2 at `address`.
fn connected(address: String) -> (PeerClients, At) {
    let caller = local_state(1, view(&[(2, address)]));
    let clients = clients(&caller, Arc::new(machine()));
    let at = clients.at(NodeId(2)).unwrap();
    (clients, at)
}

fn scripted() -> (PeerClients, At, Sent, Served) {
    let (to_test, sent) = mpsc::channel(16);
    let served = serve(Routes::new(RaftServer::new(Scripted(to_test))));
    let (clients, at) = connected(served.address.clone());
    (clients, at, sent, served)
}

fn heartbeat(
    clients: &PeerClients,
    at: &At,
    replica: u64,
) -> BoxFuture<'static, Result<Bytes, RaftError>> {
    clients.raft_batched(
        crate::raft::Batched::Heartbeat,
        at,
        route(replica),
        Bytes::from(vec![replica as u8]),
        TIMEOUT,
    )
}

fn replica_of(numbered: &pb::raft_calls::Numbered) -> u64 {
    numbered.call.as_ref().unwrap().route.unwrap().to
}

/// Echoes the body of a call.
fn echo(pb::raft_calls::Numbered { number, call }: pb::raft_calls::Numbered) -> pb::RaftAnswers {
    let result = pb::raft_answer::Result::Body(call.unwrap().body);
    pb::RaftAnswers {
        answers: vec![pb::raft_answers::Numbered {
            number,
            answer: Some(pb::RaftAnswer {
                result: Some(result),
            }),
        }],
    }
}

/// Sends a heartbeat to replica 2, echoes it, and checks that the response arrives.
async fn assert_next_gets_response(clients: &PeerClients, at: &At, sent: &mut Sent) {
    let responding = async {
        let (mut calls, reply) = sent.recv().await.unwrap();
        reply.send(Ok(echo(calls.calls.remove(0)))).await.unwrap();
    };
    let (response, ()) = tokio::join!(heartbeat(clients, at, 2), responding);
    assert_eq!(response, Ok(Bytes::from_static(b"\x02")));
}

#[track_caller]
fn assert_unreachable(result: &Result<Bytes, RaftError>) {
    let unreachable = matches!(
        result,
        Err(RaftError::Unreachable(_) | RaftError::Refused(_))
    );
    assert!(unreachable, "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn concurrent_heartbeats_share_one_message_and_each_gets_its_response() {
    let (clients, at, mut sent, _served) = scripted();
    for _ in 0..3 {
        let heartbeats = (0..50).map(|replica| heartbeat(&clients, &at, replica));
        let responding = async {
            let (pb::RaftCalls { calls }, reply) = sent.recv().await.unwrap();
            let order: Vec<u64> = calls.iter().map(replica_of).collect();
            assert_eq!(
                order,
                (0..50).collect::<Vec<u64>>(),
                "in the order they were sent"
            );
            // Respond to each separately, in reverse order.
            for call in calls.into_iter().rev() {
                reply.send(Ok(echo(call))).await.unwrap();
            }
        };
        let (responses, ()) = tokio::join!(join_all(heartbeats), responding);
        for (replica, response) in responses.into_iter().enumerate() {
            assert_eq!(response, Ok(Bytes::from(vec![replica as u8])));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_without_a_response_blocks_no_other() {
    let (clients, at, mut sent, _served) = scripted();
    let silent = heartbeat(&clients, &at, 7);
    let others = join_all((10..20).map(|replica| heartbeat(&clients, &at, replica)));
    let responding = async {
        for _ in 0..2 {
            let (calls, reply) = sent.recv().await.unwrap();
            for call in calls.calls {
                if replica_of(&call) != 7 {
                    reply.send(Ok(echo(call))).await.unwrap();
                }
            }
        }
    };
    let going_on = async {
        assert!(others.await.iter().all(Result::is_ok));
        assert!(heartbeat(&clients, &at, 21).await.is_ok());
    };
    tokio::select! { biased;
        response = silent => panic!("answered: {response:?}"),
        _ = async { tokio::join!(going_on, responding) } => {}
    }
}

#[tokio::test(start_paused = true)]
async fn beyond_the_bound_a_heartbeat_is_refused_at_once() {
    let (_listener, address) = silent();
    let (clients, at) = connected(address);
    let mut heartbeats: FuturesUnordered<_> = (0..2_049)
        .map(|replica| heartbeat(&clients, &at, replica))
        .collect();
    assert_unreachable(&heartbeats.next().await.unwrap());
    assert_eq!(heartbeats.next().now_or_never(), None, "the others wait");
    // Abandoned heartbeats stay in the queue, so they free no room.
    drop(heartbeats);
    assert!(heartbeat(&clients, &at, 1).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_never_responds_is_sent_no_more_than_the_bound() {
    let (clients, at, mut sent, _served) = scripted();
    let mut reached = 0;
    while reached < 4_096 {
        let given_up = join_all((0..512).map(|replica| heartbeat(&clients, &at, replica)));
        let message = async { sent.recv().await.unwrap().0.calls.len() };
        tokio::select! { biased;
            _ = given_up => panic!("answered"),
            count = message => reached += count,
        }
    }
    assert_unreachable(&heartbeat(&clients, &at, 1).await);
}

#[tokio::test(start_paused = true)]
async fn a_closed_stream_fails_and_the_next_heartbeat_opens_another() {
    let (clients, at, mut sent, _served) = scripted();
    let ending = async {
        let (_, reply) = sent.recv().await.unwrap();
        reply
            .send(Err(Status::unavailable("stopping")))
            .await
            .unwrap();
    };
    let (response, ()) = tokio::join!(heartbeat(&clients, &at, 1), ending);
    assert_unreachable(&response);
    assert_next_gets_response(&clients, &at, &mut sent).await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_stream_is_replaced() {
    let (clients, at, mut sent, _served) = scripted();
    let first = heartbeat(&clients, &at, 1);
    let receiving = async { sent.recv().await.unwrap() };
    let (response, _open) = tokio::join!(first, receiving);
    assert_eq!(response, Err(RaftError::Timeout));
    assert_next_gets_response(&clients, &at, &mut sent).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_never_opens_fails_and_is_retried() {
    let (_listener, address) = silent();
    let (clients, at) = connected(address);
    for _ in 0..2 {
        assert_eq!(heartbeat(&clients, &at, 1).await, Err(RaftError::Timeout));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_the_stream_is_probed_once_and_then_gets_single_calls() {
    let script = Arc::new(Script::default());
    let services = services(&script, &local_state(2, view(&[])));
    let probes = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&probes);
    let older = tower::service_fn(move |_| {
        count.fetch_add(1, Ordering::SeqCst);
        let refused: http::Response<String> = Status::unimplemented("").into_http();
        std::future::ready(Ok::<_, Infallible>(refused))
    });
    let routes = peer_routes(services)
        .into_axum_router()
        .route_service("/fanfare.peer.v1.Raft/Heartbeats", older);
    let served = serve(Routes::from(routes));
    let (clients, at) = connected(served.address);
    for _ in 0..2 {
        let heartbeats = join_all((1..20).map(|replica| heartbeat(&clients, &at, replica)));
        for (nth, response) in heartbeats.await.into_iter().enumerate() {
            assert_eq!(response, Ok(Bytes::from(vec![1, nth as u8 + 1])));
        }
    }
    assert_eq!(probes.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn each_replica_responds_or_is_reported_absent_and_a_hung_one_blocks_none() {
    let pair = pair();
    let at = pair.at(2);
    let hangs = heartbeat(&pair.clients, &at, 98);
    let going_on = async {
        for _ in 0..3 {
            let replicas = [7, 99, 8];
            let heartbeats =
                join_all(replicas.map(|replica| heartbeat(&pair.clients, &at, replica)));
            let [here, elsewhere, also] = heartbeats.await.try_into().unwrap();
            assert_eq!(here, Ok(Bytes::from_static(b"\x01\x07")));
            assert_eq!(elsewhere, Err(RaftError::NotHere));
            assert_eq!(also, Ok(Bytes::from_static(b"\x01\x08")));
        }
        // The replica has a heartbeat in progress, so the next one is refused instead of queued.
        let again = heartbeat(&pair.clients, &at, 98).await;
        assert!(matches!(again, Err(RaftError::Failed(_))), "{again:?}");
    };
    tokio::select! { biased;
        response = hangs => panic!("answered: {response:?}"),
        () = going_on => {}
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_stream_is_refused_once_the_node_identity_changes() {
    let pair = pair();
    let at = pair.at(2);
    assert!(heartbeat(&pair.clients, &at, 7).await.is_ok());
    let again = Identity {
        node: NodeId(4),
        ..identity(2)
    };
    pair.callee.identity.send(Some(again)).unwrap();
    let Err(RaftError::Misdirected(refused)) = heartbeat(&pair.clients, &at, 7).await else {
        panic!("accepted by another node");
    };
    assert_eq!(
        (refused.reason, refused.node),
        (Reason::OtherNode, NodeId(4))
    );
    // Opening a new stream is refused too.
    let refused = heartbeat(&pair.clients, &at, 7).await;
    assert!(
        matches!(refused, Err(RaftError::Misdirected(_))),
        "{refused:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn closing_the_listener_ends_the_stream_and_its_pending_heartbeats() {
    let pair = pair();
    let at = pair.at(2);
    assert!(heartbeat(&pair.clients, &at, 7).await.is_ok());
    let hangs = heartbeat(&pair.clients, &at, 98);
    let closing = async { pair.script.close.cancel() };
    let (response, ()) = tokio::join!(hangs, closing);
    assert_unreachable(&response);
}
