//! Reports damaged history files, and gives up their messages if no replica has a sound copy.

use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_broker::ShardStatus;
use fanfare_core::code::Code;
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::receipt::Refusal;

use super::storage::StorageAdmin;
use crate::remarks::Remarks;

/// How long a repair waits for the heartbeats of other nodes. Its caller has asked the nodes
/// directly, and may know of damage or of a new replica that no heartbeat has reported yet.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Sets a remark for each damaged replica of this node. `others` are the replicas of other nodes that
/// report damage.
pub(crate) fn report_damage(
    remarks: &Remarks,
    held: &[ShardStatus],
    stopped: Vec<(ShardId, String)>,
    others: &BTreeSet<ReplicaId>,
) {
    let running = held.iter().filter_map(|row| {
        let is_sound = |id: &ReplicaId| *id != row.replica && !others.contains(id);
        let may_heal = row.group.voters.iter().any(is_sound);
        Some((row.shard, row.damage.clone()?, may_heal))
    });
    let stopped = stopped.into_iter().map(|(shard, why)| (shard, why, false));
    let all = running
        .chain(stopped)
        .map(|(shard, why, may_heal)| (shard.to_string(), remark(shard, &why, may_heal)));
    remarks.replace_all("damage in shard ", all.collect());
}

/// Names a repair only if nothing else can help, because it gives up data.
fn remark(shard: ShardId, damage: &str, may_heal: bool) -> String {
    let next = if may_heal {
        "This node is fetching a sound copy from another replica. If this remark stays, start the \
         nodes that are down, and see this node's log for the reason"
            .to_owned()
    } else {
        format!(
            "No replica is known to have a sound copy. If this remark stays, `fanfare cluster repair \
             {shard}` shows what is left, and what would become a `data_loss` gap"
        )
    };
    format!("shard {shard} is damaged: {damage}. {next}")
}

/// Returns true for a new replica that cannot copy anything. A voter that has just restarted also
/// reports no applied entry. `voters` is empty if they are unknown or changing. Without
/// `needs_files` the log is whole, and the replica is about to get the messages from it.
fn is_stuck_learner(
    replica: ReplicaId,
    applied: u64,
    voters: &[ReplicaId],
    needs_files: bool,
) -> bool {
    needs_files && applied == 0 && !voters.is_empty() && !voters.contains(&replica)
}

impl StorageAdmin {
    /// Turns the unreadable messages of a shard into a gap, unless a replica may still have them.
    pub(super) async fn accept_damage(&self, shard: ShardId) -> Result<u64, Refusal> {
        let deadline = self.clock.now() + REPORT_TIMEOUT;
        while let Err(refusal) = self.check_no_sound_copy(shard) {
            if refusal.code != Code::NotReady || self.clock.now() >= deadline {
                return Err(refusal);
            }
            self.clock.sleep(RECHECK_INTERVAL).await;
        }
        let accepted = self.broker.accept_damage(shard).await;
        accepted.map_err(|why| Refusal::new(Code::NotReady, why))
    }

    /// Refuses unless the last heartbeats show that every replica is damaged or cannot get a copy.
    fn check_no_sound_copy(&self, shard: ShardId) -> Result<(), Refusal> {
        let view = self.handle.view().borrow().clone();
        let Some(row) = view.shard(shard) else {
            let why = format!("there is no shard {shard}");
            return Err(Refusal::new(Code::InvalidArgument, why).field("shard"));
        };
        let (heartbeats, alive) = (self.heartbeats(), super::alive(&self.handle));
        let leaders = self.leaders(&view);
        let leader = leaders.get(shard.0 as usize);
        let voters = leader.and_then(|leader| leader.voters.as_deref());
        let voters = voters.unwrap_or_default();
        let is_purged = |own: &ShardStatus| own.shard == shard && own.group.purged > 0;
        let needs_files = row.repaired.is_some()
            || view.lineage.is_some()
            || self.broker.status().iter().any(is_purged);
        for replica in row.present().filter(|r| view.may_have_data(r.node)) {
            let reports = heartbeats.get(&replica.node).into_iter();
            let mut reports = reports.flat_map(|beat| &beat.replicas);
            let has_no_copy = reports.any(|report| {
                let is_stuck =
                    is_stuck_learner(report.replica, report.applied, voters, needs_files);
                report.replica == replica.id && (report.damaged || is_stuck)
            });
            if has_no_copy && alive.contains(&replica.node) {
                continue;
            }
            let name = view.nodes.get(&replica.node).map_or("", |node| &node.name);
            let why = format!(
                "{name} reports no damage in shard {shard}, so it may have a sound copy. Start it \
                 if it is down, and run `fanfare cluster scrub`, which heals what can be healed"
            );
            return Err(Refusal::new(Code::NotReady, why));
        }
        Ok(())
    }
}

#[test]
fn a_repair_is_suggested_only_if_no_replica_can_heal_the_damage() {
    let text = |may_heal| remark(ShardId(3), "7.rows is corrupt", may_heal);
    assert!(!text(true).contains("repair"));
    assert!(text(false).contains("`fanfare cluster repair 3`"));
}

#[test]
fn only_a_replica_that_is_known_not_to_vote_counts_as_stuck() {
    let (voter, learner) = (ReplicaId(1), ReplicaId(2));
    assert!(is_stuck_learner(learner, 0, &[voter], true));
    assert!(!is_stuck_learner(learner, 7, &[voter], true));
    assert!(!is_stuck_learner(voter, 0, &[voter], true));
    assert!(!is_stuck_learner(voter, 0, &[], true));
}

#[test]
fn a_new_replica_that_can_replay_the_whole_log_is_not_stuck() {
    assert!(!is_stuck_learner(ReplicaId(2), 0, &[ReplicaId(1)], false));
}
