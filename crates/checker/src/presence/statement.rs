//! A compact form of what leaders reported about one topic. Strings are interned, and each message
//! is stored once, however many followers received it.

use std::collections::BTreeMap;

use super::spans::Span;
use crate::roll::{Named, Roll};

/// An interned member ID or data value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name(pub(super) u32);

/// The interned strings of a topic, numbered from 0.
#[derive(Debug, Default)]
pub(super) struct Names(BTreeMap<String, Name>);

impl Names {
    pub(super) fn name(&mut self, text: &str) -> Name {
        if let Some(name) = self.0.get(text) {
            return *name;
        }
        let name = Name(u32::try_from(self.0.len()).unwrap_or(u32::MAX));
        self.0.insert(text.to_owned(), name);
        name
    }

    /// Returns the string for `name`. This is a linear search, meant only for reports.
    pub(super) fn text(&self, name: Name) -> &str {
        let found = self.0.iter().find(|(_, known)| **known == name);
        found.map_or("", |(text, _)| text)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

/// A member's ID and data.
pub(super) type Entry = (Name, Option<Name>);

/// A [`Roll`] with interned strings.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Statement {
    pub(super) count: Option<u64>,
    pub(super) guests: u64,
    pub(super) partial: bool,
    pub(super) members: Box<[Entry]>,
    pub(super) joined: Box<[Entry]>,
    pub(super) updated: Box<[Entry]>,
    pub(super) left: Box<[Name]>,
}

impl Statement {
    pub(super) fn of(roll: &Roll, ids: &mut Names, data: &mut Names) -> Self {
        let mut entries = |all: &[Named]| {
            let entry =
                |one: &Named| (ids.name(&one.id), one.data.as_ref().map(|it| data.name(it)));
            all.iter().map(entry).collect()
        };
        Self {
            count: roll.count,
            guests: roll.guests,
            partial: roll.partial,
            members: entries(&roll.members),
            joined: entries(&roll.joined),
            updated: entries(&roll.updated),
            left: roll.left.iter().map(|id| ids.name(id)).collect(),
        }
    }

    pub(super) fn is_settling(&self) -> bool {
        self.count.is_none()
    }

    /// Returns all members that it reports as present.
    pub(super) fn named(&self) -> impl Iterator<Item = Entry> {
        let all = self.members.iter().chain(&self.joined).chain(&self.updated);
        all.copied()
    }
}

/// A list or a change.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) is_list: bool,
    pub(super) statement: Statement,
    /// When it was written, assuming that the leader's wall clock was correct.
    pub(super) stamped: u64,
    /// When any follower first received it.
    pub(super) received: u64,
    /// When it was first received by a follower that had subscribed before it was written.
    pub(super) received_live: Option<u64>,
}

/// The response to a member query.
#[derive(Debug)]
pub(super) struct QueryResponse {
    pub(super) during: Span,
    pub(super) whole: bool,
    pub(super) statement: Statement,
}
