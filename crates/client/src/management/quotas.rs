//! Quotas and usage.

use std::fmt::Display;

use fanfare_types::quota::{QuotaLimit, QuotaLimits, Resource};
use http::Method;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::{Management, Paged, Request};

impl Management {
    /// Lists all quotas.
    pub fn quotas(&self) -> Request<QuotaList> {
        self.request(Method::GET, "quotas")
    }

    /// Replaces the quota of a pattern such as `t.*.>`, of which each matching prefix is a tenant.
    pub fn set_quota(&self, pattern: impl Display, limits: &QuotaLimits) -> Request<QuotaRow> {
        let members = limits.iter().map(|(resource, limit)| match limit {
            QuotaLimit::Off => (resource.name(), Value::from("off")),
            QuotaLimit::Max(max) => (resource.name(), Value::from(max)),
        });
        self.request(Method::PUT, "quotas")
            .with("pattern", pattern)
            .body(&members.collect::<Value>())
    }

    /// Removes the quota of a pattern. It is not an error if it has none.
    pub fn delete_quota(&self, pattern: impl Display) -> Request<QuotaDeleted> {
        self.request(Method::DELETE, "quotas")
            .with("pattern", pattern)
    }

    /// Measures a page of the tenants of a pattern, whether or not they have quotas.
    pub fn usage(&self, pattern: impl Display) -> Request<Usage> {
        self.request(Method::GET, "usage").with("pattern", pattern)
    }
}

impl Paged for Usage {}

/// Reads the limits among the members of an object.
fn read_limits<'de, D: Deserializer<'de>>(object: D) -> Result<QuotaLimits, D::Error> {
    let mut limits = QuotaLimits::default();
    for (name, value) in Map::<String, Value>::deserialize(object)? {
        let Some(resource) = Resource::named(&name) else {
            continue;
        };
        let off = (value == "off").then_some(QuotaLimit::Off);
        let limit = value.as_u64().map(QuotaLimit::Max).or(off);
        let invalid = || D::Error::custom(format!("`{name}` is neither a number nor \"off\""));
        limits.set(resource, Some(limit.ok_or_else(invalid)?));
    }
    Ok(limits)
}

fn read_in_force<'de, D: Deserializer<'de>>(object: D) -> Result<Option<QuotaLimits>, D::Error> {
    read_limits(object).map(Some)
}

/// A pattern and its limits.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct QuotaRow {
    pub pattern: String,
    #[serde(flatten, deserialize_with = "read_limits")]
    pub limits: QuotaLimits,
}

/// All quotas of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct QuotaList {
    /// Of two that overlap, the less specific one comes first.
    pub quotas: Vec<QuotaRow>,
}

/// The confirmation that a pattern has no quota any more.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct QuotaDeleted {
    pub pattern: String,
    /// False if it had none.
    pub deleted: bool,
}

/// A page of the tenants that have topics, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    pub usage: Vec<TenantUsage>,
    pub more: bool,
    /// Whether a row is partial, or tenants may be missing.
    #[serde(default)]
    pub partial: bool,
}

/// The sums over a tenant's durable topics.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct TenantUsage {
    pub tenant: String,
    /// The retained bytes.
    pub bytes: u64,
    pub topics: u64,
    /// The messages that these topics have received, retained or not.
    pub published: u64,
    /// The limits in force, if a quota declares the tenant.
    #[serde(default, deserialize_with = "read_in_force")]
    pub quota: Option<QuotaLimits>,
    /// Whether the sums lack a shard, or took more than 5 s.
    #[serde(default)]
    pub partial: bool,
}
