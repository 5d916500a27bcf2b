//! The quotas of a cluster, as a tree of their patterns' segments.
//!
//! Every publish looks up its tenant. That allocates nothing, and visits only the patterns that
//! match the start of the topic's name.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{BadLimit, Quota, QuotaLimits, TenantPattern};
use crate::name::TopicName;

/// The quotas of a cluster. Patterns that overlap have the same length, so a topic has at most one
/// tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuotaTable {
    root: Node,
    len: usize,
}

/// The patterns that begin with the same segments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Node {
    /// The quota whose pattern ends here. Such a node has no children.
    quota: Option<Quota>,
    /// Copies of the table share the nodes that a change does not touch.
    children: BTreeMap<Arc<str>, Arc<Self>>,
}

/// A tenant that a quota declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenant<'a> {
    /// The prefix of its topics, without the final dot.
    pub name: &'a str,
    /// The limits in force. None of them is `off`.
    pub limits: QuotaLimits,
}

/// Why a table does not take a quota.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadQuota {
    #[error(transparent)]
    Limit(BadLimit),
    #[error(
        "tenants cannot nest, but this pattern overlaps `{0}`, which has another length: give both \
         the same number of segments, or delete that quota first"
    )]
    Nested(TenantPattern),
    #[error("a cluster has at most {} quotas", QuotaTable::MAX_ROWS)]
    Full,
}

impl QuotaTable {
    /// Maximum number of quotas in a cluster.
    pub const MAX_ROWS: usize = 10_000;

    /// Returns the tenant of a topic, if a quota declares one.
    pub fn tenant_of<'a>(&self, topic: &'a TopicName) -> Option<Tenant<'a>> {
        self.find(topic.as_str())
    }

    /// Returns the limits in force, if a quota declares exactly this prefix as a tenant.
    pub fn limits_of(&self, tenant: &TopicName) -> Option<QuotaLimits> {
        let prefix = format!("{tenant}.");
        let found = self.find(&prefix)?;
        (found.name == tenant.as_str()).then_some(found.limits)
    }

    fn find<'a>(&self, name: &'a str) -> Option<Tenant<'a>> {
        if self.len == 0 || name.starts_with('$') {
            return None;
        }
        let mut limits = QuotaLimits::default();
        let rest = self.root.collect_limits(name, &mut limits)?;
        Some(Tenant {
            name: name.strip_suffix(rest)?.strip_suffix('.')?,
            limits: limits.without_off(),
        })
    }

    /// Returns the limits that are set for exactly this pattern.
    pub fn get(&self, pattern: &TenantPattern) -> Option<QuotaLimits> {
        let mut node = &self.root;
        for segment in pattern.segments() {
            node = node.children.get(segment)?;
        }
        node.quota.as_ref().map(|quota| quota.limits)
    }

    /// Returns all quotas. Of two that overlap, the less specific one comes first.
    pub fn rows(&self) -> Vec<Quota> {
        let mut rows = Vec::with_capacity(self.len);
        self.root.collect_rows(&mut rows);
        rows
    }

    /// Adds a quota, or replaces the one with its pattern. An error leaves the table unchanged.
    pub fn put(&mut self, quota: Quota) -> Result<(), BadQuota> {
        quota.limits.check().map_err(BadQuota::Limit)?;
        let segments = Vec::from_iter(quota.pattern.segments());
        if let Some(other) = self.root.find_nested(&segments) {
            return Err(BadQuota::Nested(other.pattern.clone()));
        }
        if self.len >= Self::MAX_ROWS && self.get(&quota.pattern).is_none() {
            return Err(BadQuota::Full);
        }
        self.insert(quota);
        Ok(())
    }

    fn insert(&mut self, quota: Quota) {
        let mut node = &mut self.root;
        for segment in quota.pattern.segments() {
            node = Arc::make_mut(node.children.entry(segment.into()).or_default());
        }
        self.len += usize::from(node.quota.replace(quota).is_none());
    }

    /// Removes the quota of a pattern. Returns false if it had none.
    pub fn remove(&mut self, pattern: &TenantPattern) -> bool {
        let exists = self.get(pattern).is_some();
        if exists {
            self.root.remove(&Vec::from_iter(pattern.segments()));
            self.len -= 1;
        }
        exists
    }
}

/// Rebuilds a table from its [`rows`](QuotaTable::rows), which are not checked again.
impl FromIterator<Quota> for QuotaTable {
    fn from_iter<I: IntoIterator<Item = Quota>>(rows: I) -> Self {
        let mut table = Self::default();
        rows.into_iter().for_each(|quota| table.insert(quota));
        table
    }
}

impl Node {
    /// Iterates over the children that match a literal segment, the more specific one first.
    fn matching<'a>(&'a self, segment: &'a str) -> impl Iterator<Item = &'a Arc<Self>> {
        let keys = [segment, "*"].into_iter();
        keys.filter_map(move |key| self.children.get(key))
    }

    /// Fills the unset limits from the quotas that match `name`, the most specific first. Returns
    /// the part of the name after the tenant, if any matches.
    fn collect_limits<'a>(&self, name: &'a str, limits: &mut QuotaLimits) -> Option<&'a str> {
        if let Some(quota) = &self.quota {
            *limits = limits.with(&quota.limits);
            return Some(name);
        }
        let (segment, rest) = name.split_once('.')?;
        let mut found = None;
        for child in self.matching(segment) {
            found = child.collect_limits(rest, limits).or(found);
        }
        found
    }

    fn collect_rows(&self, rows: &mut Vec<Quota>) {
        rows.extend(self.quota.clone());
        if let Some(wildcard) = self.children.get("*") {
            wildcard.collect_rows(rows);
        }
        for (segment, child) in &self.children {
            if &**segment != "*" {
                child.collect_rows(rows);
            }
        }
    }

    /// Returns a quota whose pattern overlaps these segments, and has more or fewer of them.
    fn find_nested<'a>(&'a self, segments: &[&'a str]) -> Option<&'a Quota> {
        let Some((first, rest)) = segments.split_first() else {
            return self.children.values().find_map(|child| child.any_quota());
        };
        if self.quota.is_some() {
            return self.quota.as_ref();
        }
        if *first == "*" {
            let mut children = self.children.values();
            return children.find_map(|child| child.find_nested(rest));
        }
        let mut children = self.matching(first);
        children.find_map(|child| child.find_nested(rest))
    }

    fn any_quota(&self) -> Option<&Quota> {
        let below = || self.children.values().find_map(|child| child.any_quota());
        self.quota.as_ref().or_else(below)
    }

    /// Removes a quota with the nodes that only it needs, so that equal rows make equal trees.
    fn remove(&mut self, segments: &[&str]) {
        let Some((first, rest)) = segments.split_first() else {
            self.quota = None;
            return;
        };
        if let Some(child) = self.children.get_mut(*first).map(Arc::make_mut) {
            child.remove(rest);
            if child.quota.is_none() && child.children.is_empty() {
                self.children.remove(*first);
            }
        }
    }
}

#[cfg(test)]
mod tests;
