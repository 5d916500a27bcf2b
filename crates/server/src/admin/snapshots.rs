//! The admin service for snapshots of the cluster. It authorizes and audits each call, and passes
//! those about a replica on to its node, so the command needs to reach only one node.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::level::KNOWN_REPOSITORIES;
use fanfare_core::receipt::Refusal;
use fanfare_core::view::{Command, Replica, ShardRow, View};
use fanfare_rpc::convert::stored::encode_view;
use fanfare_rpc::inspect::{NodeRequest, NodeResponse, ShardCommit};
use fanfare_rpc::public::{Caller, Reply};
use fanfare_rpc::snapshots::{
    Chunk, FinishedSnapshot, LoadRequest, LoadStatus, LostShards, PinRequest, PinStatus,
    ReadRequest, RecreateRequest, ReleaseRequest, ShardSources, SnapshotAdmin, SnapshotStart,
    Source, StoredView,
};
use futures_util::stream::{FuturesUnordered, StreamExt as _};

use super::changes::{record, require_level};
use super::{Admin, checked_wall_ms, loads};

/// The timeout for another node. The command waits twice as long, so it learns which node is silent.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum length of a snapshot's ID, in bytes.
const MAX_ID: usize = 64;
/// The maximum length of a repository's location that the view keeps, in bytes.
const MAX_LOCATION: usize = 1 << 10;

impl Admin {
    /// Returns this node's view, unless the cluster cannot be copied.
    fn view_to_copy(&self) -> Result<Arc<View>, Refusal> {
        self.require_view()?;
        let view = Arc::clone(&self.handle.view().borrow());
        require_level(&view, &Command::Barrier)?;
        if view.is_held() {
            let why = "the cluster is held after a restore, and may be incomplete: take a snapshot \
                       after `fanfare cluster resume`";
            return Err(Refusal::new(Code::InvalidArgument, why));
        }
        Ok(view)
    }

    async fn ask_replica(&self, node: NodeId, request: NodeRequest) -> NodeResponse {
        self.inspector.ask_one(node, NODE_TIMEOUT, request).await
    }

    /// Asks all replicas of a shard, because this node may not know which of them leads.
    async fn confirm_commit(&self, row: &ShardRow) -> Option<ShardCommit> {
        let mut calls = FuturesUnordered::new();
        for replica in row.present() {
            calls.push(self.ask_replica(replica.node, NodeRequest::ConfirmShard(row.id)));
        }
        while let Some(response) = calls.next().await {
            if let NodeResponse::Commit(commit) = response {
                return Some(commit);
            }
        }
        None
    }
}

/// Returns the error for a response that does not have what was asked for.
fn refusal(response: NodeResponse) -> Refusal {
    if let NodeResponse::PinFailed(why) = response {
        Refusal::new(Code::ExpectationFailed, why)
    } else if let NodeResponse::Failed(why) = response {
        Refusal::new(Code::NotReady, why)
    } else {
        Refusal::new(Code::Internal, "it has responded to another request")
    }
}

/// Returns the replicas of a shard that vote, in the order of their IDs.
fn sources(view: &View, row: &ShardRow, commit: &ShardCommit) -> Vec<Source> {
    let source = |replica: &Replica| {
        let node = view.nodes.get(&replica.node)?;
        commit.voters.contains(&replica.id).then(|| Source {
            replica: replica.id,
            node: node.id,
            node_name: node.name.clone(),
        })
    };
    let mut sources: Vec<Source> = row.present().filter_map(source).collect();
    sources.sort_by_key(|source| source.replica);
    sources
}

impl SnapshotAdmin for Admin {
    fn begin_snapshot(&self, caller: Caller) -> Reply<SnapshotStart> {
        self.as_operator(&caller, |admin, operator| async move {
            let view = admin.view_to_copy()?;
            let start = Ok(SnapshotStart {
                cluster: view.cluster,
                lineage: view.lineage(),
                shards: u32::try_from(view.shards.len()).unwrap_or(u32::MAX),
                started_ms: checked_wall_ms(&*admin.handle, &*admin.clock)?,
            });
            let touched = format!("{} shards and the metadata", view.shards.len());
            operator.log_action("snapshot started", &"the cluster", &touched, &start);
            start
        })
    }

    fn locate_shard(&self, caller: Caller, shard: ShardId) -> Reply<ShardSources> {
        self.as_operator(&caller, move |admin, _| async move {
            let view = admin.view_to_copy()?;
            let Some(row) = view.shard(shard) else {
                let why = format!("there is no shard {shard}");
                return Err(Refusal::new(Code::InvalidArgument, why).field("shard"));
            };
            let located = admin.confirm_commit(row).await.map(|commit| ShardSources {
                index: commit.index,
                sources: sources(&view, row, &commit),
            });
            let located = located.filter(|located| !located.sources.is_empty());
            located.ok_or_else(|| Refusal::new(Code::NoQuorum, "it has no leader"))
        })
    }

    fn pin_shard(&self, caller: Caller, request: PinRequest) -> Reply<PinStatus> {
        self.as_operator_to_completion(&caller, move |admin, operator| async move {
            admin.view_to_copy()?;
            let (node, shard) = (request.pin.node, request.shard);
            let response = admin.ask_replica(node, NodeRequest::Pin(request)).await;
            let pinned = if let NodeResponse::Pinned(status) = response {
                Ok(status)
            } else {
                Err(refusal(response))
            };
            // A pin can be read without another call that is logged, so even one that is not ready counts.
            let what = format!("shard {shard}");
            let touched = format!("its files on node {node}");
            operator.log_action("read for a snapshot", &what, &touched, &pinned);
            pinned
        })
    }

    fn read_pin(&self, caller: Caller, request: ReadRequest) -> Reply<Chunk> {
        self.as_operator(&caller, move |admin, _| async move {
            let read = NodeRequest::ReadPin(request);
            let response = admin.ask_replica(request.pin.node, read).await;
            if let NodeResponse::Chunk(data) = response {
                Ok(Chunk { data })
            } else {
                Err(refusal(response))
            }
        })
    }

    fn release_pin(&self, caller: Caller, request: ReleaseRequest) -> Reply<()> {
        self.as_operator_to_completion(&caller, move |admin, _| async move {
            let release = NodeRequest::ReleasePin(request);
            let response = admin.ask_replica(request.pin.node, release).await;
            if response == NodeResponse::Done {
                Ok(())
            } else {
                Err(refusal(response))
            }
        })
    }

    fn read_view(&self, caller: Caller) -> Reply<StoredView> {
        self.as_operator(&caller, |admin, operator| async move {
            admin.view_to_copy()?;
            let version = record(&*admin.handle, Command::Barrier).await?;
            let view = admin.view_to_copy()?;
            if view.version < version {
                let why = "this node is behind the cluster's metadata";
                return Err(Refusal::new(Code::NotReady, why));
            }
            let copy_of = Some(admin.cluster_name.to_string());
            let data = encode_view(&View {
                copy_of,
                ..Arc::unwrap_or_clone(view)
            });
            let read = Ok(StoredView {
                data,
                cluster_name: admin.cluster_name.to_string(),
            });
            let touched = "rules, quotas, API keys, revocations, and hooks with their secrets";
            operator.log_action("read for a snapshot", &"the metadata", &touched, &read);
            read
        })
    }

    fn finish_snapshot(&self, caller: Caller, snapshot: FinishedSnapshot) -> Reply<()> {
        self.as_operator_to_completion(&caller, |admin, operator| async move {
            let view = admin.view_to_copy()?;
            let shards = view.shards.len();
            if snapshot.id.len() > MAX_ID {
                let why = format!("must have at most {MAX_ID} bytes");
                return Err(Refusal::new(Code::InvalidArgument, why).field("id"));
            }
            let now_ms = checked_wall_ms(&*admin.handle, &*admin.clock)?;
            let started_ms = snapshot.started_ms.min(now_ms);
            if snapshot.is_verification {
                let command = Command::RecordVerified { started_ms };
                require_level(&view, &command)?;
                return record(&*admin.handle, command).await.map(drop);
            }
            let location = snapshot.repository;
            if view.level >= KNOWN_REPOSITORIES && (1..=MAX_LOCATION).contains(&location.len()) {
                record(&*admin.handle, Command::RecordRepository { location }).await?;
            }
            let command = Command::RecordSnapshot { started_ms, now_ms };
            let recorded = record(&*admin.handle, command).await;
            let touched = format!("{shards} shards and the metadata");
            operator.log_action("snapshot created", &snapshot.id, &touched, &recorded);
            recorded.map(drop)
        })
    }

    fn recreate_shards(&self, caller: Caller, request: RecreateRequest) -> Reply<LostShards> {
        self.as_operator_to_completion(&caller, |admin, operator| {
            super::lost_shards::recreate(admin, operator, request)
        })
    }

    fn load_shard(&self, caller: Caller, request: LoadRequest) -> Reply<LoadStatus> {
        self.as_operator_to_completion(&caller, |admin, operator| {
            loads::pass_on(admin, operator, request)
        })
    }
}
