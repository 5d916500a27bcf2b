//! Raises the feature level by one step, once every node's binary supports it.

use std::collections::BTreeMap;

use bytesize::ByteSize;
use fanfare_core::code::Code;
use fanfare_core::edge_nodes::EdgeStatus;
use fanfare_core::id::NodeId;
use fanfare_core::level::ON_DISK;
use fanfare_core::receipt::Refusal;
use fanfare_core::view::{Command, View};
use fanfare_rpc::members::Heartbeat;
use fanfare_rpc::public::Upgraded;

use super::changes::record;
use super::storage::StorageAdmin;

impl StorageAdmin {
    /// Raises the level by one, unless it is already the highest that this binary supports. Fails
    /// with the names of the nodes that do not support the next level.
    pub(super) async fn upgrade_by_one(&self) -> Result<Upgraded, Refusal> {
        let view = self.handle.view().borrow().clone();
        let known = self.handle.level();
        if view.level >= known {
            return Ok(Upgraded {
                level: view.level,
                known,
                raised: false,
            });
        }
        let level = view.level + 1;
        if let Some(below) = below(&view, &self.handle.edge_nodes(), level) {
            let why = format!(
                "level {level} needs a newer version on: {below}. Upgrade and restart these \
                 nodes, one at a time. If a node is permanently gone, remove it with `fanfare \
                 cluster remove NODE --fewer-replicas`, and add a new one after the upgrade"
            );
            return Err(Refusal::new(Code::NotReady, why));
        }
        if level == ON_DISK
            && let Some(short) = short_of_space(&view, &self.heartbeats())
        {
            let why = format!(
                "level {level} writes the history to disk, and there is too little free space above \
                 `log.reserve` on: {short}. Free some space or enlarge the volume, then try again"
            );
            return Err(Refusal::new(Code::NotReady, why));
        }
        let raised = record(&self.handle, Command::SetLevel { level }).await;
        raised.map_err(|refusal| match view.tracks_leaving_replicas() {
            true => refusal,
            false => {
                let why = format!(
                    "{}: replicas are moving, or a shard has no leader. Wait with `fanfare cluster status \
                     --wait 5m`, then try again",
                    refusal.detail
                );
                Refusal::new(Code::NotReady, why)
            }
        })?;
        Ok(Upgraded {
            level,
            known,
            raised: true,
        })
    }
}

/// Describes the nodes that last reported less free space than history, or returns `None` if there
/// are none.
fn short_of_space(view: &View, heartbeats: &BTreeMap<NodeId, Heartbeat>) -> Option<String> {
    let short = view.member_nodes().filter_map(|node| {
        let heartbeat = heartbeats.get(&node.id)?;
        let history = ByteSize(heartbeat.replicas.iter().map(|row| row.bytes).sum());
        let free = ByteSize(heartbeat.free_bytes?);
        (free < history).then(|| format!("{} ({free} free, {history} of history)", node.name))
    });
    let short: Vec<String> = short.collect();
    (!short.is_empty()).then(|| short.join(", "))
}

/// Returns the names of the nodes that do not support `level`, or `None` if all do.
fn below(view: &View, edges: &[EdgeStatus], level: u32) -> Option<String> {
    let storage = view.member_nodes().map(|node| (&node.name, node.level));
    let running = edges.iter().filter(|edge| edge.alive);
    let names: Vec<String> = storage
        .chain(running.map(|edge| (&edge.node.name, edge.node.level)))
        .filter(|(_, known)| *known < level)
        .map(|(name, known)| format!("{name} (knows level {known})"))
        .collect();
    (!names.is_empty()).then(|| names.join(", "))
}
