//! Reports damaged history files, and gives up their messages if no replica has a sound copy.

use std::collections::BTreeSet;

use fanfare_broker::ShardStatus;
use fanfare_core::code::Code;
use fanfare_core::id::ShardId;
use fanfare_core::receipt::Refusal;

use super::storage::StorageAdmin;
use crate::remarks::Remarks;

/// Sets a remark for each damaged replica, and clears those of the shards in `before` that are
/// sound again. Returns the damaged shards.
pub(crate) fn report_damage(
    remarks: &Remarks,
    held: &[ShardStatus],
    stopped: Vec<(ShardId, String)>,
    before: &BTreeSet<ShardId>,
) -> BTreeSet<ShardId> {
    let subject = |shard: ShardId| format!("damage in shard {shard}");
    let mut damaged = BTreeSet::new();
    let running = held
        .iter()
        .filter_map(|row| Some((row.shard, row.damage.clone()?)));
    for (shard, damage) in running.chain(stopped) {
        let remark = format!(
            "shard {shard} is damaged: {damage}. Other replicas heal it; if none has a sound copy, \
             `fanfare cluster repair {shard}` turns it into a `data_loss` gap"
        );
        remarks.set(&subject(shard), Some(remark));
        damaged.insert(shard);
    }
    for shard in before.difference(&damaged) {
        remarks.set(&subject(*shard), None);
    }
    damaged
}

impl StorageAdmin {
    /// Turns the unreadable messages of a shard into a gap, unless a replica may still have them.
    pub(super) async fn accept_damage(&self, shard: ShardId) -> Result<u64, Refusal> {
        let view = self.handle.view().borrow().clone();
        let Some(row) = view.shard(shard) else {
            let why = format!("there is no shard {shard}");
            return Err(Refusal::new(Code::InvalidArgument, why).field("shard"));
        };
        let (heartbeats, alive) = (self.heartbeats(), super::alive(&self.handle));
        for replica in row.present().filter(|r| view.may_have_data(r.node)) {
            let reports = heartbeats.get(&replica.node).into_iter();
            let mut reports = reports.flat_map(|beat| &beat.replicas);
            let is_damaged = reports.any(|report| report.replica == replica.id && report.damaged);
            if is_damaged && alive.contains(&replica.node) {
                continue;
            }
            let name = view.nodes.get(&replica.node).map_or("", |node| &node.name);
            let why = format!(
                "{name} reports no damage in shard {shard}, so it may have a sound copy. Start it \
                 if it is down, and run `fanfare cluster scrub`, which heals what can be healed"
            );
            return Err(Refusal::new(Code::NotReady, why));
        }
        let accepted = self.broker.accept_damage(shard).await;
        accepted.map_err(|why| Refusal::new(Code::NotReady, why))
    }
}
