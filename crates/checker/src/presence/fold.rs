//! Rebuilds a follower's member list, and checks that each message is consistent with it (C28).
//! These checks do not depend on time.

use std::collections::BTreeMap;

use super::statement::{Message, Name, Names, Statement};
use crate::verdict::Verdict;

/// A member list with all later changes applied.
#[derive(Debug)]
pub(super) struct Fold {
    pub(super) members: BTreeMap<Name, Option<Name>>,
    pub(super) count: Option<u64>,
    pub(super) guests: u64,
    pub(super) partial: bool,
}

/// An inconsistency in a message, and the member that it concerns.
pub(super) struct Mismatch {
    pub(super) verdict: Verdict,
    what: &'static str,
    who: Option<Name>,
}

impl Mismatch {
    fn new(verdict: Verdict, what: &'static str, who: Option<Name>) -> Option<Self> {
        Some(Self { verdict, what, who })
    }

    pub(super) fn proof(&self, ids: &Names) -> String {
        match self.who {
            Some(who) => format!("{} {}", self.what, ids.text(who)),
            None => self.what.to_owned(),
        }
    }
}

impl Fold {
    pub(super) fn of(list: &Statement) -> Self {
        Self {
            members: list.members.iter().copied().collect(),
            count: list.count,
            guests: list.guests,
            partial: list.partial,
        }
    }

    pub(super) fn take(&mut self, message: &Message) {
        let statement = &message.statement;
        if message.is_list && !statement.is_settling() {
            self.members.clear();
        }
        self.members.extend(statement.named());
        for id in &statement.left {
            self.members.remove(id);
        }
        (self.count, self.guests, self.partial) =
            (statement.count, statement.guests, statement.partial);
    }

    /// Checks the next message of the same epoch against this state.
    pub(super) fn mismatch(&self, next: &Message) -> Option<Mismatch> {
        let statement = &next.statement;
        match (self.count.is_none(), statement.is_settling(), next.is_list) {
            (false, true, _) => Mismatch::new(Verdict::Unsettled, "is settling again", None),
            (true, false, false) => {
                Mismatch::new(Verdict::Unsettled, "has a count before a whole list", None)
            }
            (true, false, true) => None,
            (.., true) if self.partial != statement.partial => None,
            (.., true) => self.check_list(statement),
            (.., false) => self.check_change(statement),
        }
    }

    fn check_list(&self, list: &Statement) -> Option<Mismatch> {
        let wrong = |what, who| Mismatch::new(Verdict::InconsistentList, what, who);
        for (id, data) in &list.members {
            match self.members.get(id) {
                None => return wrong("has what no change has added:", Some(*id)),
                Some(known) if known != data => {
                    return wrong("has data that no change has given", Some(*id));
                }
                Some(_) => {}
            }
        }
        // A list that is settling does not remove the members that it omits.
        if !list.is_settling() && list.members.len() != self.members.len() {
            let listed = Self::of(list).members;
            return match self.members.keys().find(|id| !listed.contains_key(id)) {
                Some(id) => wrong("lacks what no change has removed:", Some(*id)),
                None => wrong("names a member twice", None),
            };
        }
        match (list.count, list.guests) == (self.count, self.guests) {
            true => None,
            false => wrong("has other counts than the message before it", None),
        }
    }

    fn check_change(&self, change: &Statement) -> Option<Mismatch> {
        let wrong = |what, who| Mismatch::new(Verdict::InconsistentList, what, who);
        let is_known = |id: &Name| self.members.contains_key(id);
        if change.partial != self.partial {
            return wrong("begins or ends `partial` without a list", None);
        }
        if change.is_settling() {
            return None;
        }
        if let Some(id) = change.joined.iter().map(|(id, _)| *id).find(is_known) {
            return wrong("adds a member that is already present:", Some(id));
        }
        let updated = change.updated.iter().map(|(id, _)| id);
        let unknown = updated.chain(&change.left).find(|id| !is_known(id))?;
        wrong("changes a member that is not present:", Some(*unknown))
    }
}
