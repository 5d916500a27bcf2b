//! Tests replica moves under random plans, elections, crashes and lost messages. The group's
//! membership is modelled as a value, and the leader's steps come from the production code.

use std::collections::BTreeSet;

use fanfare_consensus::Status;
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_core::testing::running_cluster;
use fanfare_core::view::{Command, Outcome, Placement, ShardRow, View};
use fanfare_host::{Rng as _, SeededRng};

use super::{MembershipChange, left, next_step};

type Ids = BTreeSet<ReplicaId>;

const NODES: u64 = 5;
const FAR: u64 = 1_000_000;

/// The membership in one log entry: the voters, the next voters during a joint change, and the
/// learners.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Members {
    voters: Ids,
    next: Option<Ids>,
    learners: Ids,
}

impl Members {
    fn all(&self) -> Ids {
        let next = self.next.iter().flatten();
        self.voters
            .iter()
            .chain(next)
            .chain(&self.learners)
            .copied()
            .collect()
    }

    fn voting(&self) -> Ids {
        self.voters
            .iter()
            .chain(self.next.iter().flatten())
            .copied()
            .collect()
    }

    /// Returns whether `up` contains a majority of each voter set.
    fn quorum(&self, up: &Ids) -> bool {
        let majority = |voters: &Ids| voters.intersection(up).count() > voters.len() / 2;
        majority(&self.voters) && self.next.as_ref().is_none_or(majority)
    }
}

struct World {
    view: View,
    rng: SeededRng,
    members: Members,
    /// The committed membership, while a later one is uncommitted.
    committed: Option<Members>,
    leader: ReplicaId,
    /// Replicas that have all entries. A learner starts with none.
    full: Ids,
    /// Replicas whose files were deleted.
    deleted: Ids,
    moves: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let view = running_cluster(NODES, 1);
        let voters: Ids = view.shards[0].replicas.iter().map(|r| r.id).collect();
        Self {
            view,
            rng: SeededRng::new(seed),
            leader: *voters.first().unwrap(),
            full: voters.clone(),
            members: Members {
                voters,
                next: None,
                learners: Ids::new(),
            },
            committed: None,
            deleted: Ids::new(),
            moves: 0,
        }
    }

    fn row(&self) -> &ShardRow {
        &self.view.shards[0]
    }

    fn draw(&self, below: u64) -> u64 {
        self.rng.next_u64() % below
    }

    fn status(&self) -> Status {
        let others = self
            .members
            .all()
            .into_iter()
            .filter(|id| *id != self.leader);
        let lag = |id: ReplicaId| (id, if self.full.contains(&id) { 0 } else { FAR });
        Status {
            voters: self.members.voting().into_iter().collect(),
            joint: self.members.next.is_some(),
            learners: self.members.learners.iter().copied().collect(),
            behind: others.map(lag).collect(),
            members_committed: self.committed.is_none(),
            ..Status::default()
        }
    }

    /// Places the shard on three random nodes. A rejected placement changes nothing.
    fn place(&mut self) {
        let mut nodes: BTreeSet<NodeId> = BTreeSet::new();
        while nodes.len() < 3 {
            nodes.insert(NodeId(1 + self.draw(NODES)));
        }
        let row = Placement {
            shard: ShardId(0),
            preferred: nodes.first().copied(),
            nodes: nodes.into_iter().collect(),
        };
        let place = Command::Place {
            base: self.view.version,
            rows: vec![row],
        };
        self.moves += usize::from(matches!(self.view.apply(&place), Outcome::Done { .. }));
    }

    /// Appends a new membership, and tries to commit it immediately if `commits` is set.
    fn change(&mut self, members: Members, commits: bool) {
        let before = std::mem::replace(&mut self.members, members);
        if commits {
            self.commit();
        } else {
            self.committed.get_or_insert(before);
        }
    }

    /// Commits the appended membership if enough replicas have caught up.
    fn commit(&mut self) {
        if self.members.quorum(&self.full) {
            self.committed = None;
        }
    }

    /// Takes the leader's next step. With `dies`, the leader crashes partway.
    fn step(&mut self, dies: bool) -> bool {
        if self.committed.is_some() {
            // Another change is in progress.
            self.commit();
            return true;
        }
        let Some(step) = next_step(self.row(), &self.status(), self.leader) else {
            return false;
        };
        let mut next = self.members.clone();
        match step {
            MembershipChange::Learn(id) => {
                // A replica that is added again has missed entries in the meantime.
                self.full.remove(&id);
                next.learners.insert(id);
                self.change(next, !dies);
            }
            MembershipChange::Vote(voters) => {
                let lagging_voter = voters.iter().find(|id| !self.full.contains(*id));
                assert_eq!(
                    lagging_voter, None,
                    "a replica that lacks entries is a voter"
                );
                next.learners.retain(|id| !voters.contains(id));
                if next.next.is_none() && next.voters != voters {
                    next.next = Some(voters.clone());
                    self.change(next.clone(), !dies);
                    if dies || self.committed.is_some() {
                        return true;
                    }
                }
                next.next = None;
                next.voters = voters;
                self.change(next, !dies);
            }
            MembershipChange::Leave(gone) => {
                next.learners.retain(|id| !gone.contains(id));
                self.change(next, !dies);
            }
            MembershipChange::HandOver(successor) => {
                assert!(
                    self.full.contains(&successor),
                    "the successor lacks entries"
                );
                self.leader = successor;
            }
        }
        true
    }

    /// Replaces the leader. The new one may or may not have the uncommitted membership.
    fn elect(&mut self) {
        if let Some(before) = self.committed.take()
            && self.draw(2) == 0
        {
            self.members = before;
        }
        let able = self.members.voting();
        let able: Vec<ReplicaId> = able.intersection(&self.full).copied().collect();
        let drawn = usize::try_from(self.draw(1_000)).unwrap() % able.len();
        self.leader = able[drawn];
    }

    /// Reports the removed replicas to the metadata group.
    fn report_removed(&mut self) {
        let replicas = left(self.row().leaving.iter(), &self.status());
        let shard = ShardId(0);
        self.view.apply(&Command::Left { shard, replicas });
    }

    /// Deletes the replicas that the view allows to be deleted.
    fn delete(&mut self) {
        let given = (1..self.view.next_replica).map(ReplicaId);
        let shard_ids = given.filter(|id| id.0 > NODES);
        let gone: Vec<_> = shard_ids
            .filter(|id| self.view.has_left(ShardId(0), *id))
            .collect();
        for id in gone {
            self.full.remove(&id);
            self.deleted.insert(id);
        }
    }

    fn check(&self) {
        let committed = self.committed.iter();
        for members in committed.chain([&self.members]) {
            let all = members.all();
            let dead: Vec<_> = all.intersection(&self.deleted).collect();
            assert!(dead.is_empty(), "{dead:?} are deleted and in {members:?}");
            assert!(members.quorum(&self.full), "{members:?} of {:?}", self.full);
            for id in &all {
                assert!(self.view.node_of(*id).is_some(), "{id} cannot be reached");
            }
        }
    }

    fn catch_up(&mut self) {
        self.full.extend(self.members.learners.iter().copied());
    }

    fn act(&mut self) {
        match self.draw(8) {
            0 => self.place(),
            1 => self.elect(),
            2 => self.report_removed(),
            3 => self.delete(),
            4 => self.catch_up(),
            5 => {
                self.step(true);
            }
            _ => {
                self.step(false);
            }
        }
        self.check();
    }

    /// Runs without faults until nothing is left to do.
    fn settle(&mut self) {
        for _ in 0..50 {
            self.catch_up();
            let stepped = self.step(false);
            self.report_removed();
            self.delete();
            self.check();
            if !stepped {
                return;
            }
        }
        panic!(
            "the move never ends: {:?} for {:?}",
            self.members,
            self.row()
        );
    }
}

#[test]
fn moves_reach_the_planned_membership_despite_crashes() {
    let mut moves = 0;
    for seed in 0..400 {
        let mut world = World::new(seed);
        for _ in 0..150 {
            world.act();
        }
        world.settle();
        let planned: Ids = world.row().replicas.iter().map(|r| r.id).collect();
        assert_eq!(world.members.voters, planned, "seed {seed}");
        assert_eq!(world.members.next, None, "seed {seed}");
        assert!(world.members.learners.is_empty(), "seed {seed}");
        assert!(world.row().leaving.is_empty(), "seed {seed}");
        assert!(!world.deleted.is_empty(), "seed {seed}");
        moves += world.moves;
    }
    assert!(moves > 2_000, "{moves} moves");
}
