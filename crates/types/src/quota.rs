//! Quotas, which declare tenants and give each of them limits.
//!
//! A *tenant* is a prefix of topic names, such as `t.acme` for the pattern `t.*.>`. The topics
//! `t.acme` and `t.acme2.x` are outside it.

mod name;
mod table;

use std::fmt;
use std::str::FromStr;

use crate::name::{BadTopicName, TopicPattern};
use crate::rule::size;

pub use name::{BadTenantName, TenantName};
pub use table::{BadQuota, QuotaTable, Tenant};

/// A pattern of one or more literals or `*`, and then `>`. Each prefix that it matches is a tenant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TenantPattern(TopicPattern);

impl TenantPattern {
    /// Returns the original text.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns the pattern that matches the topics of all its tenants.
    pub fn topics(&self) -> &TopicPattern {
        &self.0
    }

    /// Returns the tenant of the topics whose names begin with `name`, if the pattern matches them.
    pub fn tenant_of<'a>(&self, name: &'a str) -> Option<&'a str> {
        let mut rest = Some(name).filter(|name| !name.starts_with('$'))?;
        for wanted in self.segments() {
            let (segment, tail) = rest.split_once('.')?;
            if wanted != "*" && wanted != segment {
                return None;
            }
            rest = tail;
        }
        name.strip_suffix(rest)?.strip_suffix('.')
    }

    /// Iterates over the segments before `>`.
    fn segments(&self) -> impl Iterator<Item = &str> {
        let all = self.as_str().split('.');
        all.take_while(|segment| *segment != ">")
    }
}

impl FromStr for TenantPattern {
    type Err = BadTenantPattern;

    fn from_str(raw: &str) -> Result<Self, BadTenantPattern> {
        let pattern = raw.parse().map_err(BadTenantPattern::Syntax)?;
        if !raw.ends_with(".>") {
            return Err(BadTenantPattern::Form);
        }
        if raw.starts_with('$') {
            return Err(BadTenantPattern::System);
        }
        Ok(Self(pattern))
    }
}

impl fmt::Display for TenantPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An error from parsing a [`TenantPattern`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadTenantPattern {
    #[error(transparent)]
    Syntax(BadTopicName),
    #[error("a pattern of tenants has one or more names or `*`, and then `>`, as in `t.*.>`")]
    Form,
    #[error("topics that begin with `$` belong to no tenant")]
    System,
}

/// What a quota can limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Resource {
    Bytes,
    Topics,
    Rate,
}

impl Resource {
    /// All resources, in the order in which they are shown.
    pub const ALL: &[Self] = &[Self::Bytes, Self::Topics, Self::Rate];

    /// Returns the name in flags, rules files and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bytes => "bytes",
            Self::Topics => "topics",
            Self::Rate => "rate",
        }
    }

    /// Returns the resource with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|one| one.name() == name)
    }

    /// Formats a limit of this resource, with its unit if it is a size.
    pub fn show(self, limit: QuotaLimit) -> String {
        match limit {
            QuotaLimit::Off => "off".to_owned(),
            QuotaLimit::Max(bytes) if self == Self::Bytes => size(bytes),
            QuotaLimit::Max(count) => count.to_string(),
        }
    }

    fn lowest_limit(self) -> u64 {
        match self {
            Self::Bytes => 64 << 10,
            Self::Topics | Self::Rate => 1,
        }
    }
}

/// The limit of one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaLimit {
    /// There is no limit, whatever less specific patterns say.
    Off,
    Max(u64),
}

/// The highest limit. JavaScript represents all numbers up to it exactly.
const HIGHEST_LIMIT: u64 = (1 << 53) - 1;

/// The limits of each tenant of a pattern. Those that are `None` come from less specific patterns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuotaLimits {
    /// The retained bytes of its durable topics.
    pub bytes: Option<QuotaLimit>,
    /// The number of its durable topics.
    pub topics: Option<QuotaLimit>,
    /// Its messages per second through each node.
    pub rate: Option<QuotaLimit>,
}

impl QuotaLimits {
    /// Returns what is set for a resource.
    pub fn get(&self, resource: Resource) -> Option<QuotaLimit> {
        match resource {
            Resource::Bytes => self.bytes,
            Resource::Topics => self.topics,
            Resource::Rate => self.rate,
        }
    }

    /// Sets or unsets a limit, without checking its range.
    pub fn set(&mut self, resource: Resource, limit: Option<QuotaLimit>) {
        match resource {
            Resource::Bytes => self.bytes = limit,
            Resource::Topics => self.topics = limit,
            Resource::Rate => self.rate = limit,
        }
    }

    /// Returns the maximum of a resource, or `None` if its limit is unset or off.
    pub fn max(&self, resource: Resource) -> Option<u64> {
        match self.get(resource)? {
            QuotaLimit::Off => None,
            QuotaLimit::Max(max) => Some(max),
        }
    }

    /// Iterates over the limits that are set.
    pub fn iter(&self) -> impl Iterator<Item = (Resource, QuotaLimit)> {
        let all = Resource::ALL.iter().copied();
        all.filter_map(move |resource| Some((resource, self.get(resource)?)))
    }

    /// Returns these limits with the unset ones taken from `below`.
    #[must_use]
    pub fn with(&self, below: &Self) -> Self {
        Self {
            bytes: self.bytes.or(below.bytes),
            topics: self.topics.or(below.topics),
            rate: self.rate.or(below.rate),
        }
    }

    /// Checks that every limit is in range.
    pub fn check(&self) -> Result<(), BadLimit> {
        for &resource in Resource::ALL {
            let range = resource.lowest_limit()..=HIGHEST_LIMIT;
            if let Some(value) = self.max(resource).filter(|max| !range.contains(max)) {
                return Err(BadLimit { resource, value });
            }
        }
        Ok(())
    }

    fn without_off(mut self) -> Self {
        for &resource in Resource::ALL {
            self.set(resource, self.max(resource).map(QuotaLimit::Max));
        }
        self
    }
}

impl fmt::Display for QuotaLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        for (resource, limit) in self.iter() {
            // The name already says the unit of a plain number of bytes.
            let shown = resource.show(limit);
            parts.push(format!(
                "{} {}",
                resource.name(),
                shown.trim_end_matches(" bytes")
            ));
        }
        if parts.is_empty() {
            return f.write_str("no limits");
        }
        f.write_str(&parts.join(", "))
    }
}

/// A limit that is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadLimit {
    pub resource: Resource,
    pub value: u64,
}

impl fmt::Display for BadLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource, value } = *self;
        let (side, bound) = if value > HIGHEST_LIMIT {
            ("most", HIGHEST_LIMIT)
        } else {
            ("least", resource.lowest_limit())
        };
        let (name, bound) = (resource.name(), resource.show(QuotaLimit::Max(bound)));
        write!(
            f,
            "`{name}` must be at {side} {bound}, or `off` for no limit"
        )
    }
}

impl std::error::Error for BadLimit {}

/// A pattern and its limits. Without limits, it only declares tenants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quota {
    pub pattern: TenantPattern,
    pub limits: QuotaLimits,
}

#[cfg(test)]
mod tests;
