//! Formats members as text and JSON. Member IDs and data are untrusted, so control characters are
//! escaped.

use fanfare_client::{Change, Member, MemberPage, Members};
use fanfare_core::name::TopicName;
use fanfare_core::presence::Counts;
use serde_json::json;

use crate::ask::count;
use crate::table::{escape_for_terminal, sanitize};

/// Maximum characters of member data in a table. `--json` prints all of it.
const MAX_DATA_CHARS: usize = 100;

/// The member counts and flags of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heading {
    /// `None` while the list is settling.
    counts: Option<Counts>,
    pub partial: bool,
}

impl Heading {
    fn new(count: Option<u64>, guests: Option<u64>, settling: bool, partial: bool) -> Self {
        let counts = count.zip(guests).filter(|_| !settling);
        let counts = counts.map(|(count, guests)| Counts { count, guests });
        Self { counts, partial }
    }

    pub fn from_page(page: &MemberPage) -> Self {
        Self::new(page.count, page.guests, page.settling, page.partial)
    }

    pub fn from_members(members: &Members) -> Self {
        let (settling, partial) = (members.is_settling(), members.is_partial());
        Self::new(members.count(), members.guests(), settling, partial)
    }

    pub fn text(self) -> String {
        match self.counts {
            None => {
                "settling after a change of leader, for at most 15 s: members may be missing".into()
            }
            Some(Counts { count: 0, .. }) => "nobody is here".into(),
            Some(Counts {
                count: all,
                guests: 0,
            }) => count(all, "member"),
            Some(Counts { count: all, guests }) => {
                let members = count(all.saturating_sub(guests), "member");
                format!("{members} and {}", count(guests, "guest"))
            }
        }
    }

    /// Returns the start of a JSON object, without the closing brace.
    fn json(self, topic: &TopicName) -> String {
        let counts = match self.counts {
            Some(Counts { count, guests }) => format!("\"count\":{count},\"guests\":{guests}"),
            None => "\"settling\":true".to_owned(),
        };
        let partial = if self.partial {
            ",\"partial\":true"
        } else {
            ""
        };
        format!("{{\"topic\":{},{counts}{partial}", json!(topic.as_str()))
    }
}

pub fn cells(member: &Member) -> [String; 2] {
    let data = member.data.as_deref().unwrap_or("-");
    [
        escape_for_terminal(&member.id),
        sanitize(data, MAX_DATA_CHARS),
    ]
}

/// Formats one line per member, prefixed with `word`.
pub fn lines<'a>(word: &str, members: impl IntoIterator<Item = &'a Member>) -> Vec<String> {
    let line = |Member { id, data, .. }: &Member| match data {
        Some(data) => escape_for_terminal(&format!("{word:<7} {id} {data}")),
        None => escape_for_terminal(&format!("{word:<7} {id}")),
    };
    members.into_iter().map(line).collect()
}

pub fn change_lines(change: &Change) -> Vec<String> {
    let all = [
        lines("joined", &change.joined),
        lines("updated", &change.updated),
        lines("left", &change.left),
    ];
    all.concat()
}

/// Formats a member list like the response of `GET /v1/members`.
pub fn list_json<'a>(
    topic: &TopicName,
    heading: Heading,
    members: impl IntoIterator<Item = &'a Member>,
    more: bool,
) -> String {
    let (begin, members) = (heading.json(topic), array(members));
    escape_for_terminal(&format!("{begin},\"members\":{members},\"more\":{more}}}"))
}

/// Formats a change like the data of a `$change` event, with the topic added.
pub fn change_json(topic: &TopicName, heading: Heading, change: &Change) -> String {
    let mut out = heading.json(topic);
    for (name, members) in [("joined", &change.joined), ("updated", &change.updated)] {
        if !members.is_empty() {
            out.push_str(&format!(",\"{name}\":{}", array(members)));
        }
    }
    if !change.left.is_empty() {
        let ids: Vec<_> = change.left.iter().map(|member| &member.id).collect();
        out.push_str(&format!(",\"left\":{}", json!(ids)));
    }
    escape_for_terminal(&(out + "}"))
}

/// Formats members as a JSON array. Their data is copied verbatim, because parsing it could lose
/// the precision of numbers.
fn array<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    let object = |Member { id, data, .. }: &Member| match data {
        Some(data) => format!("{{\"id\":{},\"data\":{data}}}", json!(id)),
        None => format!("{{\"id\":{}}}", json!(id)),
    };
    let objects: Vec<_> = members.into_iter().map(object).collect();
    format!("[{}]", objects.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_shown_unless_the_list_is_settling() {
        let of = |count, guests, settling| Heading::new(Some(count), Some(guests), settling, true);
        assert_eq!(of(0, 0, false).text(), "nobody is here");
        assert_eq!(of(1, 0, false).text(), "1 member");
        assert_eq!(of(3, 1, false).text(), "2 members and 1 guest");
        assert!(of(3, 1, true).text().starts_with("settling"));
        assert_eq!(
            list_json(&"chat".parse().unwrap(), of(3, 1, true), [], true),
            r#"{"topic":"chat","settling":true,"partial":true,"members":[],"more":true}"#
        );
    }
}
