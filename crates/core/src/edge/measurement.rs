//! Measures a page of tenants: decides which rows each shard reads next, and sums the results.
//!
//! Tenants are sorted as text, but shards have them in the order of their topics. The two differ
//! only where a name continues with a character below `.`: `t.a` is before `t.a-b`, but `t.a.x` is
//! after `t.a-b.x`. So beyond the last tenant of a page, only its own prefixes remain to be read.

use std::collections::BTreeMap;

use crate::id::ShardId;
use crate::name::TopicName;
use crate::quota::TenantPattern;
use crate::usage::{Usage, UsageRequest, UsageStep};

/// What a shard is asked for beyond twice its even share, since small shares vary more.
const SPARE_TENANTS: u32 = 8;

/// What to measure. For one tenant, use a pattern without `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    pub pattern: TenantPattern,
    /// The last tenant of the previous page.
    pub after: Option<TopicName>,
    /// The maximum number of tenants, which must be at least 1.
    pub limit: u32,
    /// Otherwise the bytes are an upper bound, for which no message is read.
    pub exact: bool,
}

/// The result of a measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Measured {
    /// The tenants that have topics, sorted by name.
    pub tenants: Vec<MeasuredTenant>,
    /// Whether tenants may follow the last one. A page with this is never empty.
    pub more: bool,
    /// Whether tenants or parts of them may be missing.
    pub partial: bool,
}

/// The usage of one tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeasuredTenant {
    pub name: TopicName,
    pub usage: Usage,
    /// Whether some shard has not reported all its topics.
    pub partial: bool,
}

/// A measurement in progress. Each shard has one request at a time, independently of the others.
#[derive(Debug)]
pub struct Measurement {
    scope: Scope,
    shards: BTreeMap<ShardId, Progress>,
    /// The first tenants that are known so far. The last one only ever moves towards the first.
    tenants: BTreeMap<TopicName, Usage>,
    /// Whether a tenant has been seen for which the page has no room.
    has_more: bool,
    has_response: bool,
}

#[derive(Debug)]
struct Progress {
    /// The text after which the shard has not been read, or `None` at its end.
    cursor: Option<String>,
    /// Whether it has responded and not failed since, so that it only needs more time.
    is_responding: bool,
}

impl Measurement {
    pub fn new(scope: Scope, shards: &[ShardId]) -> Self {
        let start = || Progress {
            cursor: Some(scope.after.as_ref().map_or("", TopicName::as_str).into()),
            is_responding: false,
        };
        Self {
            shards: shards.iter().map(|shard| (*shard, start())).collect(),
            scope,
            tenants: BTreeMap::new(),
            has_more: false,
            has_response: false,
        }
    }

    /// Returns what to ask a shard next, or `None` once it has nothing more for this page.
    pub fn next_request(&self, shard: ShardId) -> Option<UsageRequest> {
        let cursor = self.shards.get(&shard)?.cursor.as_deref()?;
        let after = match self.tenants.keys().next_back().filter(|_| self.has_more) {
            Some(last) => self.next_start(cursor, last.as_str())?,
            None => cursor.to_owned(),
        };
        let shards = u32::try_from(self.shards.len()).unwrap_or(u32::MAX);
        let even = self.scope.limit / shards;
        Some(UsageRequest {
            pattern: self.scope.pattern.clone(),
            after,
            max_tenants: even.saturating_mul(2).saturating_add(SPARE_TENANTS),
            exact: self.scope.exact,
        })
    }

    /// Takes a shard's response to its last request.
    pub fn on_step(&mut self, shard: ShardId, step: UsageStep) {
        for (tenant, usage) in step.tenants {
            if !self.is_on_earlier_page(tenant.as_str()) {
                *self.tenants.entry(tenant).or_default() += usage;
            }
        }
        while self.tenants.len() > self.scope.limit as usize {
            self.tenants.pop_last();
            self.has_more = true;
        }
        let progress = Progress {
            cursor: step.next.map(|next| self.skip_earlier_tenant(next)),
            is_responding: true,
        };
        self.shards.insert(shard, progress);
        self.has_response = true;
    }

    /// Gives up on a shard.
    pub fn on_failure(&mut self, shard: ShardId) {
        if let Some(progress) = self.shards.get_mut(&shard) {
            progress.is_responding = false;
        }
    }

    /// Returns the page, or `None` if no shard has responded.
    ///
    /// If time has run out, the page ends before the first tenant that only needs more of it. That
    /// tenant is partial only if it had all the time, which lets the next page get past it.
    pub fn finish(&self) -> Option<Measured> {
        let (mut tenants, mut more) = (Vec::new(), self.has_more);
        for (name, usage) in &self.tenants {
            let lacks = |shard: &&Progress| {
                let cursor = shard.cursor.as_deref();
                cursor.is_some_and(|cursor| self.next_start(cursor, name.as_str()).is_some())
            };
            let lacking = Vec::from_iter(self.shards.values().filter(lacks));
            if !tenants.is_empty() && lacking.iter().any(|shard| shard.is_responding) {
                more = true;
                break;
            }
            tenants.push(MeasuredTenant {
                name: name.clone(),
                usage: *usage,
                partial: !lacking.is_empty(),
            });
        }
        let unfinished = || self.shards.values().filter(|shard| shard.cursor.is_some());
        more |= !tenants.is_empty() && unfinished().any(|shard| shard.is_responding);
        let lacks_end = !more && unfinished().next().is_some();
        self.has_response.then(|| Measured {
            partial: lacks_end || tenants.iter().any(|tenant| tenant.partial),
            tenants,
            more,
        })
    }

    fn is_on_earlier_page(&self, tenant: &str) -> bool {
        let after = self.scope.after.as_ref();
        after.is_some_and(|after| tenant <= after.as_str())
    }

    /// Moves a cursor to the end of its tenant, if an earlier page had that.
    fn skip_earlier_tenant(&self, cursor: String) -> String {
        let tenant = self.scope.pattern.tenant_of(&cursor);
        let earlier = tenant.filter(|tenant| self.is_on_earlier_page(tenant));
        // `/` is the character after `.`.
        let end = earlier.map(|tenant| format!("{tenant}/"));
        end.unwrap_or(cursor)
    }

    /// Returns the first place from `cursor` on after which a tenant up to `last` can have topics.
    fn next_start(&self, cursor: &str, last: &str) -> Option<String> {
        if cursor < last {
            return Some(cursor.to_owned());
        }
        let segment = last.rfind('.').map_or(0, |dot| dot + 1);
        let ends = (segment + 1..=last.len()).rev();
        let sorts_later = |end: &usize| last.as_bytes().get(*end).is_none_or(|next| *next < b'.');
        for end in ends.filter(sorts_later) {
            let start = format!("{}.", &last[..end]);
            let tenant = self.scope.pattern.tenant_of(&start);
            if tenant.is_none_or(|tenant| self.is_on_earlier_page(tenant)) {
                continue;
            }
            if cursor.starts_with(&start) {
                return Some(cursor.to_owned());
            }
            if cursor < start.as_str() {
                return Some(start);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
