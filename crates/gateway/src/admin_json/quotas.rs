//! Quotas and usage as named values, such as `bytes` and `"1GiB"`.

use fanfare_core::quota::{Quota, QuotaLimit, QuotaLimits, Resource};
use fanfare_rpc::quotas::UsageRow;
use serde_json::{Value, json};

use super::rules::size;

/// Describes the limits that are set. [`set_limit`] accepts each member.
pub fn limits(limits: &QuotaLimits) -> Value {
    let members = limits.iter().map(|(resource, limit)| {
        let json = match limit {
            QuotaLimit::Off => Value::from("off"),
            QuotaLimit::Max(max) => Value::from(max),
        };
        (resource.name(), json)
    });
    members.collect()
}

/// Describes a pattern with its limits.
pub fn quota(quota: &Quota) -> Value {
    let mut json = limits(&quota.limits);
    json["pattern"] = quota.pattern.as_str().into();
    json
}

/// Describes what a tenant uses.
pub fn usage(row: &UsageRow) -> Value {
    let mut json = json!({
        "tenant": row.tenant.as_str(),
        "bytes": row.bytes,
        "topics": row.topics,
        "published": row.published,
    });
    if let Some(in_force) = &row.quota {
        json["quota"] = limits(in_force);
    }
    if row.partial {
        json["partial"] = true.into();
    }
    json
}

/// Sets one limit, unless the value is `null`. Its range is not checked.
pub fn set_limit(limits: &mut QuotaLimits, name: &str, value: &Value) -> Result<(), String> {
    let Some(resource) = Resource::named(name) else {
        let name: String = name.chars().take(64).collect();
        let known = Vec::from_iter(Resource::ALL.iter().map(|one| one.name())).join(", ");
        return Err(format!("`{name}` is not a limit: the limits are {known}"));
    };
    if !value.is_null() {
        let limit = read(resource, value).map_err(|why| format!("`{name}`: {why}"))?;
        limits.set(resource, Some(limit));
    }
    Ok(())
}

fn read(resource: Resource, value: &Value) -> Result<QuotaLimit, &'static str> {
    let is_off = |text: &str| text.trim().eq_ignore_ascii_case("off");
    if value.as_str().is_some_and(is_off) {
        return Ok(QuotaLimit::Off);
    }
    let max = if resource == Resource::Bytes {
        size(value).ok_or(r#"expected a number of bytes, a size such as "1GiB", or "off""#)
    } else {
        let why = r#"expected a whole number without quotes, a sign or a point, or "off""#;
        value.as_u64().ok_or(why)
    };
    max.map(QuotaLimit::Max)
}
