//! Operator changes to the cluster: drain, remove or replace a node, or transfer a shard. This
//! module checks what the metadata cannot, namely that the nodes which a change needs are
//! reachable.

mod guards;

use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_broker::Broker;
use fanfare_cluster::ClusterHandle;
use fanfare_core::code::Code;
use fanfare_core::fitness::Unfit;
use fanfare_core::hook::Hooks;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::receipt::Refusal;
use fanfare_core::replica_lag::Lags;
use fanfare_core::view::{self, Command, Node, NodeState, Outcome, View};
use fanfare_rpc::public::{Changed, ClusterChange, Fault};

use super::metadata::MetadataAccess;
use super::storage::{StorageAdmin, alive, leaders, reachable_within};
use super::{no_cluster, propose_error, wait_for_version};
use crate::conditions::{faults, measure_lags, name};
use crate::gauges::replica_reports;
use guards::ClusterState;

/// Interval between reachability checks. `MAX_RECHECKS` of them take five seconds, in which a
/// running node sends several heartbeats.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);
const MAX_RECHECKS: u32 = 20;
/// The number of rechecks if all unreachable nodes have been silent for `LONG_SILENCE`, so that
/// none of them has just started.
const SETTLED_RECHECKS: u32 = 6;
const LONG_SILENCE: Duration = Duration::from_secs(5);

impl StorageAdmin {
    /// Validates and records a change.
    ///
    /// A change that is blocked by an unreachable node is rechecked for a while, because the
    /// heartbeats of a node that has just started or joined take a moment to arrive. Only
    /// heartbeats received after the request count, because a node that has just died is not
    /// suspected yet.
    pub(super) async fn apply_change(&self, change: ClusterChange) -> Result<Changed, Refusal> {
        if let Some(result) = self.change_edge_node(&change) {
            return result;
        }
        if let ClusterChange::Transfer { shard, node } = &change {
            let view = self.handle.view().borrow().clone();
            return self.transfer(&view, *shard, node);
        }
        let requested_at = self.clock.now();
        let mut rechecks_left = match self.is_settled() {
            true => SETTLED_RECHECKS,
            false => MAX_RECHECKS,
        };
        loop {
            let view = self.handle.view().borrow().clone();
            let since = self.clock.now().saturating_sub(requested_at);
            let faults = faults(&self.handle, &view);
            let reachable = reachable_within(&self.handle, since);
            // The last readiness check may be older than the heartbeats that make a node reachable.
            let (now, own) = (self.clock.now(), replica_reports(&self.broker));
            let lags = measure_lags(&mut self.health.lag_meter(), now, &self.handle, &own, &view);
            let state = ClusterState {
                view: &view,
                alive: &with_faulty(reachable, &faults),
                suspected: &self.suspected(&view, &faults),
                faults: &faults,
                behind: &lags.unreliable(),
                shards: &self.leaders(&view),
            };
            match check_change(state, &change) {
                Ok((node, command)) => {
                    let version = record(&self.handle, command).await?;
                    return Ok(Changed { node, version });
                }
                Err(Obstacle::Unreachable(_)) if rechecks_left > 0 => rechecks_left -= 1,
                Err(Obstacle::Unreachable(why) | Obstacle::Refused(why)) => return Err(why),
            }
            tokio::time::sleep(RECHECK_INTERVAL).await;
        }
    }

    /// Handles a change that names an edge node. Returns `None` if it names none.
    fn change_edge_node(&self, change: &ClusterChange) -> Option<Result<Changed, Refusal>> {
        let (view, edges) = (
            self.handle.view().borrow().clone(),
            self.handle.edge_nodes(),
        );
        let find = |name: &String| {
            let mut edges = edges.iter().filter(|_| view.node_named(name).is_none());
            edges.find(|edge| edge.node.name == *name || edge.node.id.to_string() == *name)
        };
        const NO_REMOVAL: &str = "stop it, and the cluster forgets it by itself";
        const NO_REPLICAS: &str = "it cannot have replicas, so choose a storage node";
        let (edge, why) = match change {
            ClusterChange::Drain { node } => {
                let edge = find(node)?;
                if edge.alive {
                    let (node, version) = (edge.node.id, view.version);
                    self.handle.drain_edge_node(node);
                    return Some(Ok(Changed { node, version }));
                }
                (
                    edge,
                    "it is not running, and the cluster forgets it by itself",
                )
            }
            ClusterChange::Remove { node }
            | ClusterChange::RemoveNow { node }
            | ClusterChange::Stay { node } => (find(node)?, NO_REMOVAL),
            ClusterChange::Replace { old, new } => match find(old) {
                Some(old) => (old, NO_REMOVAL),
                None => (find(new)?, NO_REPLICAS),
            },
            ClusterChange::Transfer { node, .. } => (find(node)?, NO_REPLICAS),
        };
        let why = format!("{} is an edge node: {why}", edge.node.name);
        Some(Err(Refusal::new(Code::InvalidArgument, why)))
    }

    /// Returns the nodes that have been silent for long enough to count as dead.
    fn suspected(&self, view: &View, faults: &[Fault]) -> BTreeSet<NodeId> {
        let alive = with_faulty(alive(&self.handle), faults);
        let all = view.member_nodes().map(|node| node.id);
        all.filter(|id| !alive.contains(id)).collect()
    }

    /// Returns true if some nodes are unreachable and all of them have been silent for a long time.
    fn is_settled(&self) -> bool {
        let seen = self.handle.seen();
        let mut silent = seen.values().filter(|seen| !seen.alive).peekable();
        silent.peek().is_some() && silent.all(|seen| seen.silence >= LONG_SILENCE)
    }

    fn transfer(&self, view: &View, shard: ShardId, to: &str) -> Result<Changed, Refusal> {
        let to = find_node(view, to, "node")?;
        let Some(row) = view.shard(shard) else {
            let why = format!(
                "there is no shard {shard}: shards are numbered 0 to {}",
                view.shards.len() - 1
            );
            return Err(Refusal::new(Code::InvalidArgument, why).field("shard"));
        };
        let Some(replica) = row.replica_on(to.id) else {
            let why = format!(
                "{} has no replica of shard {shard}: choose one of {}",
                to.name,
                names(view, row.replicas.iter().map(|r| r.node))
            );
            return Err(Refusal::new(Code::InvalidArgument, why).field("node"));
        };
        if self.handle.unfit().get(&to.id) == Some(&Unfit::VotesOnly) {
            let why = format!(
                "{} has `votes_only`, and would give the shard away again: choose another node",
                to.name
            );
            return Err(Refusal::new(Code::InvalidArgument, why).field("node"));
        }
        let done = Changed {
            node: to.id,
            version: view.version,
        };
        let own = self.broker.status().into_iter().find(|s| s.shard == shard);
        match own {
            Some(own) if own.group.role.leads && own.replica == replica => Ok(done),
            Some(own) if own.group.role.leads && self.broker.transfer(shard, replica) => Ok(done),
            Some(_) | None => {
                let why = format!("this node does not lead shard {shard}: ask the node that does");
                Err(Refusal::new(Code::NotReady, why))
            }
        }
    }
}

/// Adds the nodes with a fault to those that this node can call, because they are running too.
fn with_faulty(mut alive: BTreeSet<NodeId>, faults: &[Fault]) -> BTreeSet<NodeId> {
    alive.extend(
        faults
            .iter()
            .flat_map(|fault| fault.caller.into_iter().chain([fault.node])),
    );
    alive
}

/// Proposes a command and waits until this node's view includes it. Returns the version of that
/// view, or an error that says what to do.
pub(super) async fn record(handle: &dyn MetadataAccess, command: Command) -> Result<u64, Refusal> {
    let decided = decide(handle, &command).await?;
    decided.map_err(|why| refused(&handle.view().borrow(), &why))
}

/// Like [`record`], but returns false if the command is refused for the `harmless` reason.
pub(super) async fn record_unless(
    handle: &dyn MetadataAccess,
    command: Command,
    harmless: &view::Refusal,
) -> Result<bool, Refusal> {
    match decide(handle, &command).await? {
        Ok(_) => Ok(true),
        Err(why) if why == *harmless => Ok(false),
        Err(why) => Err(refused(&handle.view().borrow(), &why)),
    }
}

/// Returns the version that has a command, or why it is refused. Fails if there is no decision.
async fn decide(
    handle: &dyn MetadataAccess,
    command: &Command,
) -> Result<Result<u64, view::Refusal>, Refusal> {
    let view = handle.view().borrow().clone();
    require_level(&view, command)?;
    match handle.propose(command).await.map_err(propose_error)? {
        Outcome::Done { version } | Outcome::Added { version, .. } => {
            wait_for_version(handle.view(), version).await;
            Ok(Ok(version))
        }
        Outcome::Refused(why) => Ok(Err(why)),
    }
}

/// Like [`record`], for a revocation or its end. Fails if this node has not received the change in
/// time, because it then still judges credentials as before.
pub(super) async fn record_revocation(
    handle: &dyn MetadataAccess,
    command: Command,
) -> Result<(), Refusal> {
    let version = record(handle, command).await?;
    if handle.view().borrow().version >= version {
        return Ok(());
    }
    let why = "the change is recorded, but not in effect on this node yet, which is behind the cluster. \
               It takes effect once the node catches up: check `fanfare cluster status`";
    // Clients repeat a call after `not_ready`, and would then be told that the API key does not exist.
    Err(Refusal::new(Code::OutcomeUnknown, why))
}

/// Fails, with advice, if the cluster's feature level is too low for a command.
pub(super) fn require_level(view: &View, command: &Command) -> Result<(), Refusal> {
    check_level(view, command).map_err(|why| refused(view, &why))
}

/// Rejects a command that needs a higher feature level than the cluster has. A leader of an older
/// release could not decode it, and its error would not help the operator.
fn check_level(view: &View, command: &Command) -> Result<(), view::Refusal> {
    let (needs, level) = (command.level(), view.level);
    match needs > level.max(1) {
        true => Err(view::Refusal::LevelBelow { needs, level }),
        false => Ok(()),
    }
}

/// Returns the reason why some shards will have no leader once this node has stopped, if any will.
pub(crate) fn leaderless_after_stop(
    handle: &ClusterHandle,
    broker: &Broker,
    lags: &Lags,
) -> Option<String> {
    let view = handle.view().borrow().clone();
    let node = view.nodes.get(&handle.identity().node)?;
    let (own, faults) = (replica_reports(broker), faults(handle, &view));
    let state = ClusterState {
        view: &view,
        alive: &with_faulty(alive(handle), &faults),
        faults: &faults,
        behind: &lags.unreliable(),
        suspected: &BTreeSet::new(),
        shards: &leaders(handle, &own, &view),
    };
    state.can_drain(node).err().map(|why| why.detail)
}

/// The reason why a change cannot be made.
enum Obstacle {
    /// Some nodes are unreachable, which may be temporary.
    Unreachable(Refusal),
    /// The request itself is invalid, so a retry would not help.
    Refused(Refusal),
}

impl From<Refusal> for Obstacle {
    fn from(why: Refusal) -> Self {
        Self::Refused(why)
    }
}

/// Checks a change against the cluster's state. Returns the affected node and the command to
/// propose.
fn check_change(
    state: ClusterState<'_>,
    change: &ClusterChange,
) -> Result<(NodeId, Command), Obstacle> {
    let ClusterState { view, alive, .. } = state;
    Ok(match change {
        ClusterChange::Drain { node } => {
            let node = find_node(view, node, "node")?;
            state.check_faults(node).map_err(Obstacle::Unreachable)?;
            state.can_drain(node).map_err(Obstacle::Unreachable)?;
            let command = Command::Draining {
                node: node.id,
                generation: node.generation,
            };
            (node.id, command)
        }
        ClusterChange::Remove { node } => {
            let node = find_node(view, node, "node")?;
            if !view.may_have_data(node.id) && !state.can_rebuild(node) {
                return Ok((node.id, Command::RemoveNode { node: node.id }));
            }
            state.check_faults(node).map_err(Obstacle::Unreachable)?;
            state.can_move(node, None).map_err(Obstacle::Unreachable)?;
            (node.id, depart_command(node.id, None))
        }
        ClusterChange::RemoveNow { node } => {
            let node = find_node(view, node, "node")?;
            state.check_faults(node).map_err(Obstacle::Unreachable)?;
            state.can_lose(node).map_err(Obstacle::Unreachable)?;
            (node.id, Command::RemoveNode { node: node.id })
        }
        ClusterChange::Stay { node } => {
            let node = find_node(view, node, "node")?;
            (node.id, Command::Stay { node: node.id })
        }
        ClusterChange::Replace { old, new } => {
            let old = find_node(view, old, "old")?;
            // A node that has just joined may not be in this node's view yet.
            let successor = find_node(view, new, "new").map_err(Obstacle::Unreachable)?;
            if !alive.contains(&successor.id) {
                let (first, second) = (&old.name, &successor.name);
                let mut why =
                    format!("{second} does not respond: start it, or choose another node");
                if alive.contains(&old.id) {
                    why += &format!(
                        ". If {second} is the node that was lost, put its name first: `fanfare cluster \
                         replace {second} {first}`"
                    );
                }
                let why = Refusal::new(Code::InvalidArgument, why).field("new");
                return Err(Obstacle::Unreachable(why));
            }
            state.check_faults(old).map_err(Obstacle::Unreachable)?;
            let can_move = state.can_move(old, Some(successor.id));
            can_move.map_err(Obstacle::Unreachable)?;
            (old.id, depart_command(old.id, Some(successor.id)))
        }
        ClusterChange::Transfer { .. } => {
            let why = "a transfer does not change which nodes the cluster has";
            return Err(Obstacle::Refused(Refusal::new(Code::Internal, why)));
        }
    })
}

fn depart_command(node: NodeId, successor: Option<NodeId>) -> Command {
    Command::Depart { node, successor }
}

/// Finds a node by name or id, unless it has been removed. `field` names the argument in the error.
pub(super) fn find_node<'a>(view: &'a View, name: &str, field: &str) -> Result<&'a Node, Refusal> {
    if let Some(node) = view.node_named(name) {
        return Ok(node);
    }
    let id = name.parse().ok().map(NodeId);
    let known = id.and_then(|id| view.nodes.get(&id));
    if let Some(node) = known.filter(|node| node.state != NodeState::Gone) {
        return Ok(node);
    }
    let gone = view.nodes.values().any(|node| node.name == name) || known.is_some();
    let why = match gone {
        true => format!("node {name} was already removed: there is nothing to do"),
        false => format!(
            "there is no node named {name}: the nodes are {}. A new node can only join while most of them are \
             running",
            names(view, view.member_nodes().map(|node| node.id))
        ),
    };
    Err(Refusal::new(Code::InvalidArgument, why).field(field))
}

fn names(view: &View, ids: impl Iterator<Item = NodeId>) -> String {
    let names: Vec<String> = ids.map(|id| name(view, id)).collect();
    names.join(", ")
}

/// Converts a refusal by the metadata group into an error that says what to do.
fn refused(view: &View, why: &view::Refusal) -> Refusal {
    if *why == view::Refusal::NotBootstrapped {
        return no_cluster();
    }
    if let view::Refusal::TooFewNodes {
        replicas, nodes, ..
    } = why
    {
        let fewer = match *nodes > replicas / 2 {
            true => ", or use --fewer-replicas",
            false => {
                ": the remaining replicas would not be a majority, so --fewer-replicas does not help"
            }
        };
        let text = format!(
            "{why}; add a node first (run `fanfare serve` with an empty disk and these nodes as seeds){fewer}"
        );
        return Refusal::new(Code::InvalidArgument, text);
    }
    if let view::Refusal::LevelBelow { .. } = why {
        let text = format!(
            "{why}: `fanfare cluster upgrade` raises it once every node runs the new version. If \
             a node is permanently gone, remove it first with `fanfare cluster remove NODE \
             --fewer-replicas`"
        );
        return Refusal::new(Code::InvalidArgument, text);
    }
    if let view::Refusal::KeyExists = why {
        let text = format!("{why}: revoke that key first, or choose another name");
        return Refusal::new(Code::InvalidArgument, text).field("name");
    }
    if let view::Refusal::NoSuchKey = why {
        let text = format!("{why}: `fanfare token key list` shows the existing keys");
        return Refusal::new(Code::InvalidArgument, text).field("name");
    }
    if let view::Refusal::KeysFull | view::Refusal::QuotasFull = why {
        return Refusal::new(Code::LimitExceeded, why.to_string());
    }
    if let view::Refusal::RevokedFull = why {
        let text = format!("{why}: make room with `fanfare token revocation lift`");
        return Refusal::new(Code::LimitExceeded, text);
    }
    if let view::Refusal::NoSuchTenant = why {
        let text = format!(
            "{why}: give a whole prefix that a pattern of `fanfare quota list` matches, such as `t.acme` \
             for `t.*.>`. A quota without limits declares tenants too"
        );
        return Refusal::new(Code::InvalidArgument, text).field("tenant");
    }
    if let view::Refusal::HookExists = why {
        let text = format!("{why}: change it with `fanfare hook set`, or delete it first");
        return Refusal::new(Code::InvalidArgument, text).field("name");
    }
    if let view::Refusal::HooksFull = why {
        let text = format!("a cluster can have {} hooks: delete one first", Hooks::MAX);
        return Refusal::new(Code::LimitExceeded, text);
    }
    if let view::Refusal::NestedQuota { .. } = why {
        return Refusal::new(Code::InvalidArgument, why.to_string()).field("pattern");
    }
    if let view::Refusal::ShardMissing { .. } = why {
        let text = format!("{why}, so the cluster stays held: see `fanfare cluster status`");
        return Refusal::new(Code::NotReady, text);
    }
    if let view::Refusal::NoMajority { .. } = why {
        let text = format!("{why}; start the nodes that are down, or see `fanfare cluster repair`");
        return Refusal::new(Code::NoQuorum, text);
    }
    if let view::Refusal::BadSuccessor { node } = why {
        let text = format!(
            "{} cannot take over replicas; choose a node that stays in the cluster and has its data",
            name(view, *node)
        );
        return Refusal::new(Code::InvalidArgument, text);
    }
    Refusal::new(Code::InvalidArgument, why.to_string())
}

#[cfg(test)]
mod tests;
