//! Builds the member list from the messages of a `$members` topic (C28). It reports only
//! differences from the known list, so a full list after a gap or a change of leader causes no
//! false leaves and joins.

use std::collections::BTreeMap;

use fanfare_protocol::presence::ReceivedMembers;
use fanfare_types::presence::Counts;

use super::member::Member;

/// The members that joined, changed their data, or left. All lists are empty if only a count, a
/// flag or the sample has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    pub joined: Vec<Member>,
    pub updated: Vec<Member>,
    /// The members that left, with their last data.
    pub left: Vec<Member>,
    /// Whether members have appeared or disappeared that may not really have joined or left,
    /// because the list is or was a sample, or has been settling since the start. Redraw the whole
    /// list.
    pub anew: bool,
}

/// The known members of a topic.
#[derive(Debug, Default)]
pub(super) struct MemberList {
    pub(super) here: BTreeMap<String, Member>,
    /// The last known counts.
    pub(super) counts: Option<Counts>,
    pub(super) settling: bool,
    pub(super) partial: bool,
    /// `here` is based on a complete list, so every difference is a real join or leave.
    exact: bool,
}

impl MemberList {
    /// Applies a list or a change. Returns `None` if nothing has changed.
    pub(super) fn fold(&mut self, is_list: bool, received: ReceivedMembers) -> Option<Change> {
        let before = (self.counts, self.settling, self.partial);
        self.settling = received.list.counts.is_none();
        self.counts = received.list.counts.or(self.counts);
        // Messages during settling only add members, so a sample stays a sample.
        self.partial = received.list.partial || (self.settling && self.partial);
        let replaces = is_list && !self.settling;

        let named = [received.list.members, received.joined, received.updated];
        let named = named.into_iter().flatten().map(Member::of);
        let named: BTreeMap<_, _> = named.map(|one| (one.id.clone(), one)).collect();
        let mut change = Change::default();
        if replaces {
            let gone = self.here.extract_if(.., |id, _| !named.contains_key(id));
            change.left.extend(gone.map(|(_, member)| member));
        }
        let gone = received.left.iter().map(|id| self.here.remove(id.as_str()));
        change.left.extend(gone.flatten());
        for (id, member) in named {
            match self.here.insert(id, member.clone()) {
                None => change.joined.push(member),
                Some(known) if known != member => change.updated.push(member),
                Some(_) => {}
            }
        }

        // A member also drops out of a sample when another one takes its place.
        self.exact &= !self.partial;
        if !self.exact {
            change.anew = !change.joined.is_empty() || !change.left.is_empty();
            (change.joined, change.left) = (Vec::new(), Vec::new());
        }
        self.exact |= replaces && !self.partial;
        let is_news =
            change != Change::default() || before != (self.counts, self.settling, self.partial);
        is_news.then_some(change)
    }
}

#[cfg(test)]
mod tests;
