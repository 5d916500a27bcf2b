//! Tests with two simulated nodes. The second serves a scripted broker, and the first calls it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::admission::Saturation;
use fanfare_core::code::Code;
use fanfare_core::gap::{Page, Resumed, Since};
use fanfare_core::id::{Generation, NodeId, ReplicaId, ShardId, Term};
use fanfare_core::link::{
    Attach, AttachId, EdgeMessage, LeaderMessage, PageRequest, PublishReply, PublishRequest,
    ReadError, Redirect, ResumeRequest, Run, Verdict,
};
use fanfare_core::message::{Draft, Message};
use fanfare_core::pattern_link::{FollowUpdate, Followed, MatchRequest, Matches};
use fanfare_core::position::Position;
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_core::repair::{Copies, Copy};
use fanfare_core::shard::RuleReport;
use fanfare_core::state::{State, StateRequest};
use fanfare_core::testing::{self, draft, publish_request};
use fanfare_core::view::{Command, NodeState, Outcome, View};
use fanfare_host::Connector;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{At, ClientSettings, PeerClients};
use crate::batch::{Batches, Outbox, batches};
use crate::identity::{Identity, Reason};
use crate::members::{
    Adopt, AdoptError, CallError, Dial as _, Envelope, Heartbeat, JoinError, Members, NodeInfo,
    ProposeError,
};
use crate::peer::{Peer, Peers as _, Read};
use crate::raft::{RaftCall, RaftError, RaftHandler, RaftRoute};
use crate::server::{PeerServices, peer_routes};
use crate::testing::{
    LocalState, Served, identity, local_state, machine, node_info, nowhere, serve, silent, view,
};
use crate::topics::{Preview, TopicCommand, TopicRow};

mod heartbeats;
mod lanes;
mod links;
mod members;
mod moved;
mod patterns;
mod raft;
mod saturation;

/// A scripted broker that acknowledges each draft with its position in the link. Shard 99 never
/// responds.
#[derive(Default)]
struct Script {
    edges: Mutex<BTreeSet<NodeId>>,
    tasks: TaskTracker,
    close: CancellationToken,
}

/// Returns the values of a link one at a time.
fn each<T: Send + 'static>(batches: Batches<T>) -> BoxStream<'static, T> {
    batches.flat_map(stream::iter).boxed()
}

fn receipt(draft: &Draft, offset: u64) -> Receipt {
    testing::receipt(&draft.topic, Position::new(7, offset))
}

fn message(offset: u64) -> Arc<Message> {
    testing::message(Position::new(7, offset), [b'x'; 100])
}

/// Returns a state that exceeds the 4 MiB which gRPC accepts by default.
fn large_state() -> State {
    let value = |offset| testing::message(Position::new(7, offset), vec![b'x'; 1 << 20]);
    State {
        resumed: resumed(5),
        values: (1..=4).map(value).collect(),
    }
}

fn resumed(head: u64) -> Resumed {
    testing::resumed(fanfare_core::gap::Answer::Latest, Position::new(7, head))
}

fn redirect(leader: u64) -> Redirect {
    let (leader, term) = (Some(NodeId(leader)), Term(5));
    Redirect { leader, term }
}

impl Peer for Script {
    fn publish(&self, drafts: Batches<PublishRequest>) -> Batches<PublishReply> {
        let mut drafts = each(drafts);
        let (responses, rx) = mpsc::channel(4);
        self.tasks.spawn(async move {
            let mut offset = 0;
            while let Some(PublishRequest {
                seq, draft, shard, ..
            }) = drafts.next().await
            {
                if shard == ShardId(99) {
                    continue;
                }
                offset += 1;
                let verdict = match shard {
                    ShardId(1) => Verdict::Reroute(redirect(3)),
                    ShardId(2) => {
                        Verdict::Refused(Refusal::for_publish(Code::StorageFull, "no room"))
                    }
                    _ => Verdict::Placed(receipt(&draft, offset)),
                };
                if responses.send(PublishReply { seq, verdict }).await.is_err() {
                    return;
                }
            }
        });
        batches(rx, |_| 0)
    }

    /// Sends a run of three messages after each attach, until the edge closes the link.
    fn deliver(
        &self,
        edge: NodeId,
        mut messages: mpsc::Receiver<EdgeMessage>,
    ) -> Batches<LeaderMessage> {
        self.edges.lock().insert(edge);
        let (words, rx) = mpsc::channel(4);
        self.tasks.spawn(async move {
            while let Some(sent) = messages.recv().await {
                let EdgeMessage::Attach(rows) = sent else {
                    continue;
                };
                for row in rows {
                    let run = Run {
                        after: row.after.unwrap_or(Position::new(7, 0)),
                        messages: (1..=3).map(message).collect(),
                    };
                    let sent = LeaderMessage::Run(row.id, run, Duration::from_micros(row.id.0));
                    if words.send(sent).await.is_err() {
                        return;
                    }
                }
            }
        });
        batches(rx, |_| 0)
    }

    fn resume_from(
        &self,
        shard: ShardId,
        requests: Vec<ResumeRequest>,
        _wait_ms: u32,
    ) -> BoxFuture<'static, Vec<Result<Resumed, ReadError>>> {
        async move {
            if shard == ShardId(99) {
                std::future::pending::<()>().await;
            }
            (0..requests.len() as u64)
                .map(|head| Ok(resumed(head)))
                .collect()
        }
        .boxed()
    }

    fn page(&self, request: PageRequest) -> Read<Page> {
        let messages = (request.after.offset.0 + 1..=5).map(message).collect();
        let page = testing::page(messages, Position::new(7, 5));
        std::future::ready(Ok(page)).boxed()
    }

    fn state(&self, _shard: ShardId, _request: StateRequest) -> Read<State> {
        std::future::ready(Ok(large_state())).boxed()
    }

    fn follow(&self, mut updates: mpsc::Receiver<FollowUpdate>) -> mpsc::Receiver<Followed> {
        let (events, rx) = mpsc::channel(4);
        self.tasks.spawn(async move {
            let mut added = BTreeMap::<u64, _>::new();
            while let Some(update) = updates.recv().await {
                added.extend(update.added);
                for follow in update.shards {
                    for event in patterns::events(&added[&1], &follow) {
                        events.send(event).await.unwrap();
                    }
                }
            }
        });
        rx
    }

    fn matching(&self, request: MatchRequest) -> Read<Matches> {
        std::future::ready(Ok(patterns::matches(&request))).boxed()
    }

    fn saturation(&self) -> BoxFuture<'static, Option<Saturation>> {
        std::future::ready(Some(saturation::REPORTED)).boxed()
    }

    fn leader(&self, shard: ShardId) -> BoxFuture<'static, Redirect> {
        std::future::ready(redirect(shard.0.into())).boxed()
    }

    fn topics(&self, shard: ShardId, _command: TopicCommand) -> Read<Vec<TopicRow>> {
        async move {
            match shard {
                ShardId(99) => std::future::pending().await,
                _ => Err(ReadError::Refused(Refusal::new(
                    Code::TopicExists,
                    "with other rules",
                ))),
            }
        }
        .boxed()
    }

    fn preview(&self, _shard: ShardId, _change: Preview) -> Read<RuleReport> {
        std::future::ready(Ok(RuleReport::default())).boxed()
    }
}

/// Echoes every body. Replica 99 is not on this node.
impl RaftHandler for Script {
    fn serve(
        &self,
        sender: NodeId,
        route: RaftRoute,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RaftError>> {
        async move {
            match route.to {
                99 => Err(RaftError::NotHere),
                98 => std::future::pending().await,
                _ => Ok(Bytes::from([&[sender.0 as u8], &body[..]].concat())),
            }
        }
        .boxed()
    }

    /// Serves one call at a time, and stops at the first error.
    fn serve_pipeline(
        &self,
        sender: NodeId,
        route: RaftRoute,
        mut bodies: mpsc::Receiver<Bytes>,
        responses: mpsc::Sender<Result<Bytes, RaftError>>,
    ) -> BoxFuture<'static, ()> {
        let script = Self::default();
        async move {
            while let Some(body) = bodies.recv().await {
                let response = script.serve(sender, route, body).await;
                let failed = response.is_err();
                if responses.send(response).await.is_err() || failed {
                    return;
                }
            }
        }
        .boxed()
    }
}

/// Returns the description of node 2, which advertises the address `n2:7070`.
fn info() -> NodeInfo {
    let mut info = node_info(true);
    info.addresses.peer = "n2:7070".to_owned();
    info
}

impl Members for Script {
    fn identify(&self, _name: String) -> BoxFuture<'static, Result<NodeInfo, CallError>> {
        std::future::ready(Ok(info())).boxed()
    }

    fn adopt(&self, adopt: Adopt) -> BoxFuture<'static, Result<(), AdoptError>> {
        let Adopt { cluster, node, .. } = adopt;
        std::future::ready(match node {
            NodeId(2) => Ok(()),
            _ => Err(AdoptError::Member { cluster, node }),
        })
        .boxed()
    }

    fn join(&self, info: NodeInfo) -> BoxFuture<'static, Result<NodeId, JoinError>> {
        std::future::ready(match info.name.as_str() {
            "n4" => Ok(NodeId(4)),
            "stranger" => Err(JoinError::Closed),
            "taken" => Err(JoinError::Refused(fanfare_core::view::Refusal::NameTaken {
                node: NodeId(1),
            })),
            _ => Err(JoinError::Later("no leader".to_owned())),
        })
        .boxed()
    }

    fn propose(
        &self,
        _envelope: Envelope,
        command: Command,
        _within: Duration,
    ) -> BoxFuture<'static, Result<Outcome, ProposeError>> {
        async move {
            if let Command::SetLevel { level } = command {
                let refusal = fanfare_core::view::Refusal::LevelNotAbove { level };
                return Ok(Outcome::Refused(refusal));
            }
            if let Command::RemoveNode { .. } = command {
                std::future::pending::<()>().await;
            }
            Err(ProposeError::NotLeader {
                leader: Some(NodeId(1)),
            })
        }
        .boxed()
    }

    fn heartbeat(
        &self,
        envelope: Envelope,
        heartbeat: Heartbeat,
    ) -> BoxFuture<'static, Result<Heartbeat, CallError>> {
        std::future::ready(match envelope.to {
            NodeId(2) => Ok(heartbeat),
            _ => Err(CallError::NotForMe {
                cluster: None,
                node: Some(NodeId(2)),
            }),
        })
        .boxed()
    }

    fn copies(&self, envelope: Envelope) -> BoxFuture<'static, Result<Copies, CallError>> {
        let copies = [None, Some(ShardId(4))].map(|shard| Copy {
            shard,
            replica: ReplicaId(envelope.to.0),
            last: shard.map(|_| fanfare_core::shard::At {
                term: Term(3),
                index: 8,
            }),
            voters: vec![ReplicaId(1), ReplicaId(2)],
            serves: shard.is_none(),
        });
        let (copies, damaged) = (copies.to_vec(), vec![ReplicaId(2)]);
        std::future::ready(Ok(Copies { copies, damaged })).boxed()
    }

    fn view(&self, _envelope: Envelope) -> BoxFuture<'static, Result<Arc<View>, CallError>> {
        std::future::ready(Ok(Arc::new(view(&[(2, "n2:7070".to_owned())])))).boxed()
    }
}

/// A server, node 2, and its client, node 1.
struct Pair {
    clients: PeerClients,
    caller: LocalState,
    callee: LocalState,
    script: Arc<Script>,
    served: Served,
}

impl Pair {
    fn at(&self, node: u64) -> At {
        self.clients.at(NodeId(node)).unwrap()
    }

    fn peer(&self, node: u64) -> Arc<dyn Peer> {
        self.clients.peer(NodeId(node)).unwrap()
    }

    fn members(&self) -> Arc<dyn Members> {
        self.clients.members(&self.served.address)
    }

    /// Opens a publish link to node 2.
    fn publish(
        &self,
    ) -> (
        mpsc::Sender<PublishRequest>,
        BoxStream<'static, PublishReply>,
    ) {
        let (drafts, rx) = mpsc::channel(16);
        (drafts, each(self.peer(2).publish(batches(rx, |_| 0))))
    }
}

fn services(script: &Arc<Script>, callee: &LocalState) -> PeerServices {
    PeerServices {
        local: callee.local.clone(),
        peer: script.clone(),
        raft: script.clone(),
        members: script.clone(),
        tasks: TaskTracker::new(),
        close: script.close.clone(),
    }
}

fn clients(caller: &LocalState, connector: Arc<dyn Connector>) -> PeerClients {
    let (own, local) = (Arc::new(Script::default()), caller.local.clone());
    let settings = ClientSettings::default();
    PeerClients::new(own, local, connector, TaskTracker::new(), settings)
}

fn envelope(to: u64) -> Envelope {
    Envelope {
        cluster: identity(1).cluster,
        to: NodeId(to),
        from: NodeId(1),
        generation: Generation(3),
    }
}

fn pair() -> Pair {
    let script = Arc::new(Script::default());
    let callee = local_state(2, view(&[(1, nowhere()), (2, nowhere())]));
    let served = serve(peer_routes(services(&script, &callee)));
    let caller = local_state(
        1,
        view(&[(1, nowhere()), (2, served.address.clone()), (3, nowhere())]),
    );
    let clients = clients(&caller, Arc::new(machine()));
    Pair {
        clients,
        caller,
        callee,
        script,
        served,
    }
}

fn request(seq: u64, shard: u32) -> PublishRequest {
    PublishRequest {
        shard: ShardId(shard),
        ..publish_request(seq, draft("news", seq.to_string()))
    }
}

fn route(to: u64) -> RaftRoute {
    RaftRoute {
        shard: Some(1),
        from: 5,
        to,
        kind: 2,
    }
}

/// Opens a publish link to `peer` with `count` drafts queued, and checks that none is sent.
async fn assert_no_draft_is_taken(peer: &dyn Peer, count: usize) {
    let (outbox, drafts) = Outbox::new(|_| 0);
    outbox.fill(count, None, || Some(request(0, 0)));
    assert_eq!(peer.publish(drafts).next().await, None);
    assert_eq!(outbox.close().len(), count);
}
