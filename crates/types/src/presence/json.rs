//! Encodes member lists, changes and query responses as JSON.
//!
//! All parts were validated on input, so no JSON library is needed: IDs have no control characters,
//! and data is already JSON.

use super::{Counts, MemberData, MemberId, MemberList};
use crate::name::TopicName;

/// A borrowed member ID and its data.
pub type Named<'a> = (&'a MemberId, Option<&'a MemberData>);

/// The difference between two member lists.
#[derive(Debug, Default)]
pub struct Change<'a> {
    pub joined: Vec<Named<'a>>,
    pub updated: Vec<Named<'a>>,
    pub left: Vec<&'a MemberId>,
}

impl Change<'_> {
    pub fn is_empty(&self) -> bool {
        self.joined.is_empty() && self.updated.is_empty() && self.left.is_empty()
    }

    /// Returns the payload of a `$change` message.
    pub fn json(&self, counts: Option<Counts>, partial: bool) -> String {
        let mut out = format!("{{{}", heading(counts, partial));
        for (name, members) in [("joined", &self.joined), ("updated", &self.updated)] {
            if !members.is_empty() {
                put_list(&mut out, name, members.iter().copied(), put_member);
            }
        }
        if !self.left.is_empty() {
            let ids = self.left.iter().map(|id| id.as_str());
            put_list(&mut out, "left", ids, put_string);
        }
        out + "}"
    }
}

/// Returns the payload of a `$members` message.
pub fn list<'a>(
    counts: Option<Counts>,
    partial: bool,
    members: impl Iterator<Item = Named<'a>>,
) -> String {
    let mut out = format!("{{{}", heading(counts, partial));
    put_list(&mut out, "members", members, put_member);
    out + "}"
}

/// Returns the payload of a presence event. Each replica computes it, so it must never change.
pub fn event_json(room: &TopicName, member: Option<Named<'_>>) -> String {
    let mut out = "{\"topic\":".to_owned();
    put_string(&mut out, room.as_str());
    if let Some((id, data)) = member {
        out.push_str(",\"member\":");
        put_string(&mut out, id.as_str());
        if let Some(data) = data {
            out.extend([",\"data\":", data.as_str()]);
        }
    }
    out + "}"
}

impl MemberList {
    /// Returns the response body of `GET /v1/members`.
    pub fn json(&self, topic: &TopicName) -> String {
        let mut out = "{\"topic\":".to_owned();
        put_string(&mut out, topic.as_str());
        out.push(',');
        out.push_str(&heading(self.counts, self.partial));
        let members = self.members.iter().map(|one| (&one.id, one.data.as_ref()));
        put_list(&mut out, "members", members, put_member);
        format!("{out},\"more\":{}}}", self.more)
    }
}

fn heading(counts: Option<Counts>, partial: bool) -> String {
    let partial = if partial { ",\"partial\":true" } else { "" };
    match counts {
        Some(Counts { count, guests }) => format!("\"count\":{count},\"guests\":{guests}{partial}"),
        None => format!("\"settling\":true{partial}"),
    }
}

fn put_list<T>(
    out: &mut String,
    name: &str,
    rows: impl Iterator<Item = T>,
    put: impl Fn(&mut String, T),
) {
    out.extend([",\"", name, "\":["]);
    for (at, row) in rows.enumerate() {
        if at > 0 {
            out.push(',');
        }
        put(out, row);
    }
    out.push(']');
}

fn put_member(out: &mut String, (id, data): Named<'_>) {
    out.push_str("{\"id\":");
    put_string(out, id.as_str());
    if let Some(data) = data {
        out.extend([",\"data\":", data.as_str()]);
    }
    out.push('}');
}

fn put_string(out: &mut String, text: &str) {
    out.push('"');
    for letter in text.chars() {
        if matches!(letter, '"' | '\\') {
            out.push('\\');
        }
        out.push(letter);
    }
    out.push('"');
}
