//! Passes the steps of a restore on to the node of their shard, and responds for this node's own.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Operator;
use fanfare_rpc::inspect::{NodeRequest, NodeResponse};
use fanfare_rpc::snapshots::{LoadRequest, LoadStatus, LoadStep};

use super::{Admin, RoleAdmin};

/// The timeout for the shard's node, which responds after 2 s even if it is still working.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn pass_on(
    admin: Admin,
    operator: Operator,
    request: LoadRequest,
) -> Result<LoadStatus, Refusal> {
    admin.require_view()?;
    let (view, shard) = (Arc::clone(&admin.handle.view().borrow()), request.shard);
    if view.cluster != request.cluster {
        let why = "--grpc and --ops are addresses of different clusters, and this one is not the \
                   one that is being restored";
        return Err(Refusal::new(Code::InvalidArgument, why));
    }
    let first = view.shard(shard).and_then(|row| row.replicas.first());
    let Some(node) = first.and_then(|replica| view.nodes.get(&replica.node)) else {
        let why = format!("there is no shard {shard}");
        return Err(Refusal::new(Code::InvalidArgument, why).field("shard"));
    };
    if !view.is_unloaded(shard) {
        let shards = admin.status().await.shards;
        let leader = shards.get(shard.0 as usize).and_then(|row| row.leader);
        if leader.is_some() && view.pending_repair(shard).is_none() {
            return Ok(LoadStatus::Serving);
        }
        return Ok(LoadStatus::Loaded);
    }
    let act = match request.step {
        LoadStep::Begin {
            accepts_damage: true,
            ..
        } => Some("restore started, data loss accepted"),
        LoadStep::Begin { .. } => Some("restore started"),
        LoadStep::Write { .. } | LoadStep::Finish | LoadStep::Cancel | LoadStep::Empty => None,
    };
    // A node that does not know yet that the shard was recreated would report it as loaded.
    let is_lost = view.shard(shard).is_some_and(|row| row.awaits_load());
    if is_lost && matches!(request.step, LoadStep::Begin { .. } | LoadStep::Empty) {
        let caught_up = NodeRequest::AwaitView(view.version);
        if admin
            .inspector
            .ask_one(node.id, NODE_TIMEOUT, caught_up)
            .await
            != NodeResponse::Done
        {
            let why = format!(
                "{}: it does not respond, or is behind the cluster",
                node.name
            );
            return Err(Refusal::new(Code::NotReady, why));
        }
    }
    let request = NodeRequest::Load(request);
    let response = admin
        .inspector
        .ask_one(node.id, NODE_TIMEOUT, request)
        .await;
    if let NodeResponse::Failed(why) = &response {
        let why = format!("{}: {why}", node.name);
        return Err(Refusal::new(Code::NotReady, why));
    }
    let NodeResponse::Load(status) = response else {
        let why = format!("{} has responded to another request", node.name);
        return Err(Refusal::new(Code::Internal, why));
    };
    if let Some(act) = act.filter(|_| status == LoadStatus::Accepted) {
        let (what, touched) = (
            format!("shard {shard}"),
            format!("its files on {}", node.name),
        );
        operator.log_action(act, &what, &touched, &Ok(()));
    }
    if let LoadStatus::Failed(why) = &status {
        return Ok(LoadStatus::Failed(format!("{}: {why}", node.name)));
    }
    Ok(status)
}

impl RoleAdmin {
    pub(super) async fn load(&self, request: LoadRequest) -> NodeResponse {
        let Self::Storage(storage) = self else {
            return NodeResponse::Failed("it is an edge node".to_owned());
        };
        // A view that is still being replayed may lack a load whose replica has moved away since.
        let (me, view) = (
            storage.handle.identity(),
            Arc::clone(&storage.handle.view().borrow()),
        );
        let recorded = view.nodes.get(&me.node).map(|node| node.generation);
        if recorded != Some(me.generation) {
            return NodeResponse::Failed("it is starting".to_owned());
        }
        NodeResponse::Load(storage.broker.load(request).await)
    }
}
