//! Models what Raft guarantees for one shard: one committed log, leaders with increasing terms, and
//! replicas that apply at their own pace and restart from their snapshot.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use fanfare_core::id::{NodeId, ShardId, Term};
use fanfare_core::link::Redirect;
use fanfare_core::name::TopicName;
use fanfare_core::shard::{At, Block, Command, Effects, Entry, Outcome, Restore, Shard};

use crate::budget::{BudgetRound, ProposedTrim};
use crate::files::{Damage, Tables};
use crate::leadership::Leadership;
use crate::ledger::Ledger;
use crate::sabotage::Sabotage;
use crate::storage::{Checkpoint, Unwritten};
use crate::world::World;

/// A log entry. One without a command is Raft's own.
#[derive(Clone, Debug)]
pub(crate) struct Logged {
    pub(crate) term: Term,
    pub(crate) entry: Option<Entry>,
}

impl Logged {
    fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.entry.iter().flat_map(|entry| entry.command.topics())
    }
}

#[derive(Default)]
pub(crate) struct Group {
    pub(crate) voters: Vec<NodeId>,
    /// The committed entries.
    pub(crate) log: Vec<Logged>,
    /// The entries proposed by the current leader. A prefix of them may still be committed.
    pub(crate) pending: VecDeque<Logged>,
    pub(crate) term: Term,
    pub(crate) leader: Option<NodeId>,
    leaders: BTreeMap<Term, NodeId>,
    pub(crate) replicas: BTreeMap<NodeId, Replica>,
    /// The shard's hash chain after each entry, from the first replica that applied it.
    chains: Vec<u128>,
    pub(crate) ledger: Ledger,
    /// The proposals of the disk budget, by their index.
    pub(crate) trims: BTreeMap<u64, ProposedTrim>,
}

#[derive(Default)]
pub(crate) struct Replica {
    pub(crate) rows: Shard,
    pub(crate) applied: usize,
    /// A leader that is unaware of being deposed does not know the entries from here on.
    horizon: usize,
    pub(crate) disk: Option<Checkpoint>,
    pub(crate) unwritten: Option<Unwritten>,
    /// The tables that reads use. Merges since the last checkpoint are lost in a crash.
    pub(crate) tables: Tables,
    pub(crate) damage: Option<Damage>,
    pub(crate) budget: BudgetRound,
    /// The term in which it was elected, and the index of Raft's first entry in that term.
    elected: Option<(Term, usize)>,
    /// When another leader was elected, if this one does not know yet.
    cut_off: Option<Duration>,
    pub(crate) lead: Option<Box<Leadership>>,
    pub(crate) follows: Redirect,
}

impl Replica {
    fn new(shards: u32) -> Self {
        Self {
            rows: Shard::new(shards),
            horizon: usize::MAX,
            ..Self::default()
        }
    }

    /// Returns the term in which it believes that it leads.
    pub(crate) fn leads(&self) -> Option<Term> {
        self.elected.map(|(term, _)| term)
    }
}

impl Group {
    pub(crate) fn new(voters: Vec<NodeId>, shards: u32) -> Self {
        let replicas = voters.iter().map(|node| (*node, Replica::new(shards)));
        Self {
            replicas: replicas.collect(),
            voters,
            ..Self::default()
        }
    }
}

/// How long a leader continues without contact with a majority.
const LEASE: Duration = Duration::from_secs(1);

impl World {
    pub(crate) fn majority_up(&self, shard: ShardId) -> bool {
        let group = &self.groups[&shard];
        let up = group
            .voters
            .iter()
            .filter(|node| self.is_up(**node))
            .count();
        up > group.voters.len() / 2
    }

    /// Returns true if this replica leads and a majority would confirm it.
    pub(crate) fn truly_leads(&self, shard: ShardId, node: NodeId) -> bool {
        self.groups[&shard].leader == Some(node) && self.is_up(node) && self.majority_up(shard)
    }

    /// Returns true if the replica believes that it had contact with a majority within its lease.
    pub(crate) fn has_lease(&self, shard: ShardId, node: NodeId) -> bool {
        let Some(replica) = self.groups[&shard].replicas.get(&node) else {
            return false;
        };
        match replica.cut_off {
            Some(then) => self.now.saturating_sub(then) < LEASE,
            None => self.majority_up(shard),
        }
    }

    /// Commits the oldest pending entries.
    pub(crate) fn commit(&mut self, shard: ShardId, count: usize) {
        if !self.majority_up(shard) {
            return;
        }
        let group = self.group(shard);
        let count = count.min(group.pending.len());
        group.log.extend(group.pending.drain(..count));
    }

    /// Proposes an entry. Returns its index if it can be committed, or `None` if it never will be.
    pub(crate) fn propose(
        &mut self,
        shard: ShardId,
        node: NodeId,
        running_ms: u64,
        command: Command,
    ) -> Option<usize> {
        let group = self.group(shard);
        if group.leader != Some(node) {
            return None;
        }
        let term = group.term;
        let entry = Some(Entry {
            running_ms,
            command,
        });
        group.pending.push_back(Logged { term, entry });
        Some(group.log.len() + group.pending.len())
    }

    /// Elects a new leader. The first `keep` pending entries are committed, and the rest are lost.
    pub(crate) fn elect(&mut self, shard: ShardId, node: NodeId, keep: usize, notifies_old: bool) {
        if !self.is_up(node) || !self.majority_up(shard) {
            return;
        }
        let now = self.now;
        let old = self.groups[&shard].leader;
        let group = self.group(shard);
        for (of, replica) in &mut group.replicas {
            if Some(*of) == old {
                replica.horizon = group.log.len();
                replica.cut_off = Some(now);
            }
        }
        let keep = keep.min(group.pending.len());
        let dropped = group.pending.len() - keep;
        group.log.extend(group.pending.drain(..keep));
        group.pending.clear();
        group.term = Term(group.term.0 + 1);
        group.leader = Some(node);
        group.leaders.insert(group.term, node);
        let blank = Logged {
            term: group.term,
            entry: None,
        };
        group.pending.push_back(blank);
        let (term, place) = (group.term, group.log.len() + 1);
        self.trace(|| format!("{node} is elected in term {term}, {keep} pending entries stay"));
        if keep > 0 {
            self.oracle.reach("election: pending entries stay");
        }
        if dropped > 0 {
            self.oracle.reach("election: pending entries go");
        }
        if let Some(old) = old.filter(|old| notifies_old || *old == node) {
            self.notice(shard, old);
        }
        self.notice(shard, node);
        if let Some(replica) = self.group(shard).replicas.get_mut(&node) {
            replica.elected = Some((term, place));
            replica.follows = Redirect {
                leader: Some(node),
                term,
            };
        }
    }

    /// Lets a replica learn who leads. If it was the leader itself, it steps down.
    pub(crate) fn notice(&mut self, shard: ShardId, node: NodeId) {
        let group = self.group(shard);
        let follows = Redirect {
            leader: group.leader,
            term: group.term,
        };
        let leads = group.leader == Some(node);
        let Some(replica) = group.replicas.get_mut(&node) else {
            return;
        };
        let own = replica.leads() == Some(follows.term);
        if leads && own {
            return;
        }
        replica.elected = None;
        replica.horizon = usize::MAX;
        replica.cut_off = None;
        replica.follows = follows;
        if let Some(lead) = replica.lead.take() {
            replica.budget = BudgetRound::default();
            self.oracle.reach("reign: ended");
            self.trace(|| format!("{node} leads {shard} no more"));
            self.step_down(shard, node, *lead);
        }
    }

    /// Applies the next committed entry on one replica, if there is one.
    pub(crate) fn apply(&mut self, shard: ShardId, node: NodeId) {
        if !self.may_apply(shard, node) {
            return;
        }
        let own_clock = self.sabotage == Some(Sabotage::OwnClock);
        let group = &self.groups[&shard];
        let mut logged = group.log[group.replicas[&node].applied].clone();
        for name in logged.topics() {
            self.load(shard, node, name);
        }
        let group = self.group(shard);
        let replica = group.replicas.get_mut(&node).expect("a voter");
        let place = replica.applied + 1;
        let at = At {
            term: logged.term,
            index: place as u64,
        };
        let mut remnants = Ordering::Equal;
        let (outcome, effects) = match &mut logged.entry {
            None => {
                replica.rows.pass(at);
                (Outcome::Done, Effects::default())
            }
            Some(entry) => {
                entry.running_ms += if own_clock { node.0 * 2_000 } else { 0 };
                let before = replica.rows.remnant_count();
                let done = replica.rows.apply(at, entry);
                remnants = replica.rows.remnant_count().cmp(&before);
                done
            }
        };
        replica.applied = place;
        if replica.elected.is_none()
            && let Some(leader) = group.leaders.get(&logged.term)
            && replica.follows.term < logged.term
        {
            replica.follows = Redirect {
                leader: Some(*leader),
                term: logged.term,
            };
        }
        let chain = replica.rows.chain();
        let first = group.chains.len() < place;
        if first {
            group.chains.push(chain);
        }
        let known = group.chains[place - 1];
        let begins = replica.elected.filter(|(_, blank)| *blank == place);
        self.oracle.inside(known == chain, "REPLICA_DIVERGED", || {
            format!("{shard}: {node} has another chain after entry {place}")
        });
        match remnants {
            Ordering::Greater => self.oracle.reach("a topic is forgotten"),
            Ordering::Less => self.oracle.reach("a forgotten topic is used again"),
            Ordering::Equal => {}
        }
        if let Some(entry) = logged.entry.as_ref().filter(|_| first) {
            self.record_entry((shard, node), &entry.command, (&outcome, &effects));
        }
        self.applied(shard, node, &outcome, &effects, first);
        if let Some((term, _)) = begins.filter(|(term, _)| *term == logged.term) {
            self.begin_leadership(shard, node, term);
        }
        self.on_applied(shard, node, place, logged.term, outcome, &effects);
        self.evict(shard, node, self.storage.rows);
    }

    /// Returns true if a replica has an entry to apply, and can read the rows that it names.
    pub(crate) fn may_apply(&self, shard: ShardId, node: NodeId) -> bool {
        let group = &self.groups[&shard];
        let replica = &group.replicas[&node];
        replica.applied < group.log.len().min(replica.horizon)
            && (replica.damage.is_none()
                || (group.log[replica.applied].topics()).all(|name| replica.can_load(name)))
    }

    /// Installs the state of one replica on a lagging one.
    pub(crate) fn install(&mut self, shard: ShardId, from: NodeId, to: NodeId) {
        let group = &self.groups[&shard];
        let (source, target) = (&group.replicas[&from], &group.replicas[&to]);
        if target.applied < source.applied && target.elected.is_none() && source.damage.is_none() {
            self.send_checkpoint(shard, from, to);
        }
    }

    /// Restarts a replica from a new checkpoint of another.
    pub(crate) fn send_checkpoint(&mut self, shard: ShardId, from: NodeId, to: NodeId) {
        self.snapshot(shard, from);
        let sent = self.replica_mut(shard, from).disk.clone();
        let mut sent = sent.expect("a checkpoint was just written");
        self.trace(|| format!("{to} installs a snapshot of {from} up to {}", sent.applied));
        if sent.tables.through.is_some() {
            let target = self.replica_mut(shard, to);
            sent.tables = target.tables.receive(&sent.tables);
            target.damage.take_if(|it| matches!(it, Damage::Row(_)));
            self.oracle.reach("snapshot: installed with files");
        } else {
            self.oracle.reach("snapshot: installed");
        }
        self.restore(shard, to, Some(sent));
    }

    pub(crate) fn restart_replica(&mut self, shard: ShardId, node: NodeId) {
        let disk = self.groups[&shard].replicas[&node].disk.clone();
        self.oracle.reach(match &disk {
            Some(disk) if disk.tables.through.is_some() => "crash: with files",
            Some(_) => "crash: with a snapshot",
            None => "crash: without one",
        });
        self.restore(shard, node, disk);
    }

    fn restore(&mut self, shard: ShardId, node: NodeId, disk: Option<Checkpoint>) {
        let keyless = self.sabotage == Some(Sabotage::SnapshotWithoutKeys);
        let mut restored = Replica::new(self.shards);
        if let Some(Checkpoint {
            applied,
            blocks,
            tables,
        }) = &disk
        {
            restored.rows = match keyless {
                true => without_keys(self.shards, blocks),
                false => Shard::restore(self.shards, blocks.iter().cloned())
                    .expect("a snapshot is read as it was written"),
            };
            let again: Vec<Block> = restored.rows.freeze().collect();
            self.oracle
                .inside(again == *blocks, "REPLICA_DIVERGED", || {
                    format!("{shard}: {node} is not what its snapshot says")
                });
            (restored.applied, restored.tables) = (*applied, tables.clone());
        }
        let replica = self.replica_mut(shard, node);
        *replica = Replica {
            disk,
            damage: replica.damage.take(),
            follows: replica.follows,
            ..restored
        };
        self.inspect(shard, node);
    }
}

/// B5: restores without the keys. Only the checksum would reveal that, and it is not checked.
fn without_keys(shards: u32, blocks: &[Block]) -> Shard {
    let mut restore = Restore::new(Shard::new(shards));
    for block in blocks {
        let keys = matches!(block, Block::Keys { .. });
        if !keys && let Err(error) = restore.take(block) {
            assert!(matches!(block, Block::End(_)), "{error}");
        }
    }
    restore
        .finish()
        .expect("everything is restored except the keys")
}
