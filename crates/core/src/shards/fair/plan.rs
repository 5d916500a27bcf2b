//! The order in which a pool is trimmed (I1).
//!
//! To free something under a branch, take from whichever of its large children holds the most, in the
//! same way. Once no large child has anything left to give, take the branch's oldest.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::ages::AgeSpan;
use super::heavy::Heavy;
use super::tenants::Tenants;
use crate::name::TopicName;

#[cfg(test)]
mod tests;

/// What a cut takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach<M> {
    /// The pieces of one topic, up to and including the one with this mark.
    Topic { topic: TopicName, through: M },
    /// The pieces with a lower age, of the topics that [are under](Tenants::is_under) the prefix.
    Prefix { prefix: String, below: u64 },
    /// All pieces with a lower age.
    All { below: u64 },
}

/// One part of a trim, and the messages that it takes after the earlier parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut<M> {
    pub reach: Reach<M>,
    pub messages: u64,
}

/// The oldest pieces that are left of a branch.
#[derive(Clone, Copy, Debug)]
pub(super) struct TrimStep<M> {
    pub(super) run: AgeSpan,
    /// The mark of its last piece, if the branch is a topic.
    pub(super) mark: Option<M>,
}

impl<M> TrimStep<M> {
    /// Returns true if a later plan could take a part of it.
    fn is_divisible(&self) -> bool {
        match self.mark {
            Some(_) => self.run.pieces > 1,
            None => self.run.first < self.run.last,
        }
    }
}

#[derive(Debug)]
pub(super) enum Owner {
    Topic(TopicName),
    Prefix(String),
}

/// A large branch or the root, with what it holds apart from the large branches below it.
#[derive(Debug)]
pub(super) struct Branch<M> {
    pub(super) owner: Owner,
    /// The number of all topics under it.
    pub(super) topics: u64,
    pub(super) protected: u64,
    pub(super) steps: Vec<TrimStep<M>>,
}

impl<M> Branch<M> {
    fn name(&self) -> &str {
        match &self.owner {
            Owner::Topic(topic) => topic.as_str(),
            Owner::Prefix(prefix) => prefix,
        }
    }

    fn bytes(&self) -> u64 {
        self.protected + self.steps.iter().map(|step| step.run.bytes).sum::<u64>()
    }
}

/// A step with the index of its branch.
type Turn<'a, M> = (usize, &'a TrimStep<M>);

/// What a pool holds, as a [`Planner`](super::Planner) has counted it.
#[derive(Debug)]
pub struct Plan<M> {
    /// Each follows those below it.
    pub(super) branches: Vec<Branch<M>>,
    pub(super) topics: u64,
    pub(super) share: u64,
    pub(super) tenants: Tenants,
}

impl<M: Copy> Plan<M> {
    /// Returns the cuts that free between `least` and `most` bytes, in the order in which to make them.
    ///
    /// They free more only if the last step cannot be divided, or is the only one. If they free less,
    /// the next plan frees more.
    pub fn cuts(&self, least: u64, most: u64) -> Vec<Cut<M>> {
        let mut taken: BTreeMap<usize, TrimStep<M>> = BTreeMap::new();
        let mut freed = 0;
        for (at, step) in self.order((0..self.branches.len()).collect(), 0) {
            // The first step would be the same in the next plan.
            let may_exceed = freed < least && (freed == 0 || !step.is_divisible());
            if freed + step.run.bytes > most && !may_exceed {
                break;
            }
            freed += step.run.bytes;
            let extend = |all: &mut TrimStep<M>| {
                all.run.join(step.run);
                all.mark = step.mark;
            };
            taken.entry(at).and_modify(extend).or_insert(*step);
        }
        let cuts = taken.into_iter();
        cuts.filter_map(|(at, step)| self.cut(&self.branches[at], &step))
            .collect()
    }

    /// Returns the longest prefix that fills the pool, if one holds over a quarter of the share.
    pub fn heaviest(&self) -> Option<String> {
        let holders = self.branches.iter().map(|one| (one.name(), one.bytes()));
        Heavy::find(holders, self.share, &self.tenants).heaviest()
    }

    /// Returns who holds the protected bytes. Those of small branches are named by a prefix.
    pub fn protected(&self) -> impl Iterator<Item = (&str, u64)> {
        let all = self.branches.iter().map(|one| (one.name(), one.protected));
        all.filter(|(_, bytes)| *bytes > 0)
    }

    /// Orders the steps of these branches, whose paths agree in their first `depth` parts.
    fn order(&self, members: Vec<usize>, depth: usize) -> Vec<Turn<'_, M>> {
        let mut children: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        let mut own = Vec::new();
        for at in members {
            let branch = &self.branches[at];
            match self.tenants.path(branch.name()).nth(depth) {
                Some(child) => children.entry(child).or_default().push(at),
                None => own.extend(branch.steps.iter().map(|step| (at, step))),
            }
        }
        let mut by_size = Vec::new();
        for members in children.into_values() {
            let mut size: u64 = members.iter().map(|at| self.branches[*at].bytes()).sum();
            for (at, step) in self.order(members, depth + 1) {
                by_size.push((size, (at, step)));
                size -= step.run.bytes;
            }
        }
        by_size.sort_by_key(|(size, _)| Reverse(*size));
        // A prefix and the presence events of its rooms are two branches with one path.
        own.sort_by_key(|(_, step)| step.run.first);
        let of_children = by_size.into_iter().map(|(_, turn)| turn);
        of_children.chain(own).collect()
    }

    fn cut(&self, branch: &Branch<M>, step: &TrimStep<M>) -> Option<Cut<M>> {
        let below = step.run.last + 1;
        let reach = match &branch.owner {
            Owner::Topic(topic) => Reach::Topic {
                topic: topic.clone(),
                through: step.mark?,
            },
            Owner::Prefix(_) if branch.topics == self.topics => Reach::All { below },
            Owner::Prefix(prefix) => Reach::Prefix {
                prefix: prefix.clone(),
                below,
            },
        };
        let messages = step.run.messages;
        Some(Cut { reach, messages })
    }
}
