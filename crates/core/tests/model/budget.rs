//! Keeps a shard's files within its share of the disk. `core::budget::disk` decides how, and the
//! ledger judges each decision: nothing is trimmed or refused that fits (C16).

use std::collections::VecDeque;
use std::time::Duration;

use fanfare_core::budget::disk::{Action, Contents, File, Kept, Plan, Tally};
use fanfare_core::fair::Tenants;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::level::SHRINKS_BY_OFFSET;
use fanfare_core::position::{Epoch, Offset};
use fanfare_core::shard::Command;

use crate::files::{Damage, RECORD_BYTES, ROW_BYTES, Reader, stored_bytes};
use crate::group::Replica;
use crate::ledger::Need;
use crate::world::World;

/// The pause after a count that has led to no trim.
const PAUSE: Duration = Duration::from_secs(2);

/// A replica's progress in freeing space.
#[derive(Default)]
pub(crate) struct BudgetRound {
    pub(crate) is_full: bool,
    /// What the files may take according to the last count.
    capacity: u64,
    /// The trims that the leader has yet to propose, and the index of its last proposal.
    trims: VecDeque<(Command, ProposedTrim)>,
    proposed: usize,
    paused_until: Duration,
}

/// What a leader knew when it decided to trim.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProposedTrim {
    /// The entry and the feature level of the checkpoint that it counted.
    pub(crate) since: u64,
    level: u32,
    share: u64,
}

/// Counts what a checkpoint retains and can be read. The last file of the plan stands for all rows.
fn count(Reader { tables, damage }: Reader<'_>, share: u64) -> (Plan, Contents) {
    let mut tally = Tally::new(share, tables.header.level, &Tenants::default());
    let file = |length| File { length, live: 0 };
    let mut files: Vec<File> = tables.messages.iter().map(|it| file(it.length)).collect();
    let mut rows = file(tables.row_bytes());
    for (name, row) in tables.rows_after(None) {
        rows.live += ROW_BYTES;
        let head = row.head.offset;
        let extent = tables.header.extent_of(&name, row);
        tally.begin_topic(&name, head, &extent, ROW_BYTES);
        let key = |stream: Epoch, offset| (name.clone(), stream, offset);
        for (table, file) in tables.messages.iter().zip(&mut files) {
            let keys = key(extent.stream, Offset(0))..=key(extent.stream, head);
            for (key, record) in table.records.range(keys) {
                let (offset, stamp) = (record.offset, record.stamp);
                if !extent.retains(offset, &stamp) || damage.and_then(Damage::key) == Some(key) {
                    continue;
                }
                let is_deleted = extent.is_deleted(offset);
                let bytes = if is_deleted {
                    RECORD_BYTES
                } else {
                    stored_bytes(record)
                };
                file.live += bytes;
                tally.add(Kept {
                    offset,
                    stamp,
                    bytes,
                    is_deleted,
                });
            }
        }
    }
    files.push(rows);
    tally.decide(&files)
}

/// Returns the command that carries out a trim of a checkpoint.
fn command_for(Reader { tables, .. }: Reader<'_>, action: &Action) -> Command {
    let (prefix, entry) = match action {
        Action::Propose(command) => return command.clone(),
        Action::CutPrefix { prefix, entry } => (prefix, *entry),
    };
    let mut topics = Vec::new();
    for (name, row) in tables.rows_after(None) {
        let head = row.head.offset;
        let extent = tables.header.extent_of(&name, row);
        let is_under = Tenants::default().is_under(name.as_str(), prefix);
        if is_under && extent.may_lose_below(head, entry) {
            topics.push(name);
        }
    }
    Command::Cut { topics, entry }
}

impl World {
    /// Returns true if a replica has work to do for the disk budget.
    pub(crate) fn budget_due(&self, replica: &Replica) -> bool {
        let round = &replica.budget;
        if replica.tables.through.is_none() || round.proposed > replica.applied {
            return false;
        }
        if !round.trims.is_empty() {
            true
        } else if replica.tables.bytes() > self.storage.share {
            self.now >= round.paused_until && !replica.has_damaged_rows()
        } else {
            round.is_full
        }
    }

    /// Proposes the next trim, or else counts the files and begins what the plan says.
    pub(crate) fn enforce_budget(&mut self, shard: ShardId, node: NodeId) {
        let replica = &self.groups[&shard].replicas[&node];
        if !self.budget_due(replica) {
            return;
        }
        let leads = (replica.lead.as_ref()).is_some_and(|lead| self.may_propose(shard, node, lead));
        let (share, now) = (self.storage.share, self.now);
        if let Some((command, trim)) = self.replica_mut(shard, node).budget.trims.pop_front() {
            if leads {
                return self.propose_trim(shard, node, command, trim);
            }
            return self.replica_mut(shard, node).budget.trims.clear();
        }
        self.snapshot(shard, node);
        // A node first rewrites what its samples suggest. They may miss any dead message.
        if self.rng.one_in(2) {
            self.merge(shard, node);
        }
        let replica = self.replica_mut(shard, node);
        replica.budget.is_full = false;
        if replica.tables.bytes() <= share {
            return;
        }
        let ((plan, contents), since) = (count(replica.reader(), share), replica.applied as u64);
        replica.budget.capacity = contents.capacity;
        replica.budget.paused_until = now + PAUSE;
        match &plan {
            Plan::Rewrite(files) => {
                let mut files = files.clone();
                files.sort_unstable();
                let rows = replica.tables.messages.len();
                for &file in files.iter().rev() {
                    if file == rows {
                        replica.tables.merge_rows();
                    } else if !replica.tables.messages[file].has(replica.damage.as_ref()) {
                        replica.tables.merge_messages(file..file + 1);
                    }
                }
                self.oracle.reach("budget: files are rewritten");
            }
            Plan::Trim(trims) if leads => {
                let level = replica.tables.header.level;
                let decided = ProposedTrim {
                    since,
                    level,
                    share,
                };
                let command = |action: &Action| command_for(replica.reader(), action);
                let commands = trims.iter().map(|trim| (command(&trim.action), decided));
                let commands = commands.collect();
                replica.budget.trims = commands;
            }
            Plan::Full if leads => replica.budget.is_full = true,
            Plan::Trim(_) | Plan::Full => return,
        }
        if leads && contents.protected > share {
            self.oracle.reach("budget: full");
        }
        self.trace(|| format!("{node} counts {shard} up to {since}: {plan:?}"));
        self.check_plan(shard, &plan, since);
    }

    fn propose_trim(&mut self, shard: ShardId, node: NodeId, command: Command, trim: ProposedTrim) {
        if matches!(command, Command::Floor(_)) {
            self.oracle.reach("budget: floor");
        } else {
            self.oracle.reach("budget: shrink");
        }
        let running_ms = self.with_leadership(shard, node, |world, lead| {
            world.running_ms(lead, shard, node)
        });
        let index = self.propose(shard, node, running_ms.unwrap_or(0), command);
        let index = index.expect("a true leader can propose");
        self.group(shard).trims.insert(index as u64, trim);
        let round = &mut self.replica_mut(shard, node).budget;
        (round.proposed, round.paused_until) = (index, Duration::ZERO);
    }

    /// Returns what the rows of a shard need at most.
    fn row_bytes(&self, shard: ShardId) -> u64 {
        self.groups[&shard].ledger.names().count() as u64 * ROW_BYTES
    }

    /// Checks that a leader trims or refuses only if its share is used up.
    fn check_plan(&mut self, shard: ShardId, plan: &Plan, since: u64) {
        let need = self.groups[&shard].ledger.need(since);
        let (verdict, bytes) = match plan {
            Plan::Rewrite(_) => return,
            Plan::Trim(_) => ("TRIMMED_EARLY", need.bytes),
            Plan::Full => ("FALSE_FULL", need.protected),
        };
        let (bytes, share) = (bytes + self.row_bytes(shard), self.storage.share);
        self.oracle.inside(bytes > share, verdict, || {
            format!("{shard}: {bytes} bytes fit into a share of {share}, and the plan is {plan:?}")
        });
    }

    /// Checks that an applied trim has left seven eighths of the share, less one entry at most.
    /// Only the older command that names a size may take more.
    pub(crate) fn check_trim(
        &mut self,
        shard: ShardId,
        command: &Command,
        trim: ProposedTrim,
        before: Need,
    ) {
        let ledger = &self.groups[&shard].ledger;
        let after = ledger.need(trim.since).bytes;
        let mut rounding = before.largest_entry;
        if trim.level < SHRINKS_BY_OFFSET {
            rounding += ledger.shrink_rounding(trim.since);
        }
        let (left, share) = (after + self.row_bytes(shard), trim.share);
        let is_enough = left + rounding >= share - share / 8;
        self.oracle.inside(is_enough || after == before.bytes, "TRIMMED_TOO_MUCH", || {
            format!("{shard}: {command:?} leaves {left} bytes of a share of {share}, after {before:?}")
        });
    }

    /// Checks that the files of all replicas get within their capacity, unless publishes are refused.
    /// All faults must have stopped.
    pub(crate) fn check_shares(&mut self) {
        // Followers can free space only after their leader has trimmed.
        for _ in 0..2 {
            for (shard, node) in self.replicas() {
                self.snapshot(shard, node);
                self.replica_mut(shard, node).budget.paused_until = Duration::ZERO;
            }
            self.settle();
        }
        for (shard, group) in &self.groups {
            let is_full = group.replicas.values().any(|it| it.budget.is_full);
            let capacities = group.replicas.values().map(|it| it.budget.capacity);
            let share = capacities.fold(self.storage.share, u64::max);
            for (node, replica) in group.replicas.iter().filter(|_| !is_full) {
                let bytes = replica.tables.bytes();
                self.oracle.inside(bytes <= share, "OVER_BUDGET", || {
                    format!("{shard}: {node} keeps {bytes} bytes in a share of {share}")
                });
            }
        }
    }
}
