//! The tree of names, in which declared tenants are children of the root.
//!
//! A *branch* of the tree is a topic, or a prefix with its final dot. So the topic `t.acme` is beside
//! the prefix `t.acme.`, and not under it. The root is the empty prefix.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::name::TopicPattern;
use crate::quota::QuotaTable;

#[cfg(test)]
mod tests;

/// The prefixes of the system topics that belong to a presence room. They are ignored in the tree
/// of names, so `$events.t.a` counts towards the same branches as `t.a`.
const DERIVED: [&str; 2] = ["$events.", "$members."];

/// The declared tenants, of which there are none by default. With the tenants `t.*.>`, the prefix
/// `t.a.` competes directly with `news`, and not as a part of `t.`. Clones are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tenants {
    patterns: Arc<Segments>,
    is_flat: bool,
}

/// A trie of the patterns that declare tenants. Each key is one segment, including its final dot.
#[derive(Debug, Default, PartialEq, Eq)]
struct Segments {
    next: BTreeMap<String, Self>,
    ends_pattern: bool,
}

impl Segments {
    /// Returns the length of the prefix of `name` that a pattern matches.
    fn matched_len(&self, name: &str) -> Option<usize> {
        if self.ends_pattern {
            return Some(0);
        }
        let (segment, rest) = name.split_at(name.find('.')? + 1);
        let mut candidates = [segment, "*."].into_iter();
        let len = candidates.find_map(|key| self.next.get(key)?.matched_len(rest))?;
        Some(segment.len() + len)
    }
}

impl Tenants {
    /// Declares every prefix that a pattern such as `t.*.>` matches. Patterns that do not end in `.>`
    /// declare nothing.
    pub fn new<'a>(patterns: impl IntoIterator<Item = &'a TopicPattern>) -> Self {
        let mut root = Segments::default();
        for pattern in patterns {
            let prefix = pattern.as_str().strip_suffix('>').unwrap_or_default();
            let mut node = &mut root;
            for segment in prefix.split_inclusive('.') {
                node = node.next.entry(segment.to_owned()).or_default();
            }
            node.ends_pattern |= !prefix.is_empty();
        }
        Self {
            patterns: Arc::new(root),
            is_flat: false,
        }
    }

    /// Returns the tenants that these quotas declare.
    pub fn of(quotas: &QuotaTable) -> Self {
        let rows = quotas.rows();
        Self::new(rows.iter().map(|row| row.pattern.topics()))
    }

    /// Returns a flat tree of names, in which every topic is a child of the root. A shard uses this
    /// tree below the feature level `FAIR_POOLS`, which adds trims by prefix.
    pub fn each_topic() -> Self {
        Self {
            is_flat: true,
            ..Self::default()
        }
    }

    /// Returns the branches towards which a topic, a prefix or a pattern counts, from the child of
    /// the root down to the name itself.
    pub fn path<'a>(&self, name: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
        let name = payer(name);
        let first_len = if self.is_flat {
            name.len()
        } else {
            self.patterns.matched_len(name).unwrap_or(0)
        };
        let ends = name.split_inclusive('.').scan(0, |end, segment| {
            *end += segment.len();
            Some(*end)
        });
        ends.filter(move |end| *end >= first_len)
            .map(move |end| &name[..end])
    }

    /// Returns the prefix of the declared tenant that a topic or a pattern belongs to.
    pub fn tenant_of<'a>(&self, topic: &'a str) -> Option<&'a str> {
        self.patterns.matched_len(topic).map(|len| &topic[..len])
    }

    /// Returns true if a cut of `prefix` applies to the topic. A cut of `t.` spares a declared
    /// tenant `t.a.`, because that tenant is a child of the root.
    pub fn is_under(&self, topic: &str, prefix: &str) -> bool {
        topic.starts_with(prefix) && self.path(topic).any(|branch| branch == payer(prefix))
    }
}

fn payer(name: &str) -> &str {
    let room = DERIVED.iter().find_map(|prefix| name.strip_prefix(prefix));
    room.unwrap_or(name)
}

/// Returns a branch as users write it, without a final dot.
pub(super) fn label(branch: &str) -> String {
    branch.trim_end_matches('.').to_owned()
}
