//! `fanfare usage`: lists what tenants store, the largest first.

use std::cmp::Reverse;

use fanfare_client::{Quota, Resource, TenantPattern, UsageQuery, UsageRow};
use fanfare_server::admin_json;

use crate::args::Usage;
use crate::ask::count;
use crate::failure::{Failure, or_usage_error};
use crate::missing::MissingShards;
use crate::progress::Progress;
use crate::table::{bytes, or_dash};
use crate::{connection, output, quota};

pub fn run(args: &Usage) -> Result<(), Failure> {
    connection::run_admin(&args.common.connection, async |machine, admin| {
        // The rows that a program gets must not change when somebody sets a quota.
        let follows_quotas = args.pattern.is_none() && !args.common.json;
        let quotas = if follows_quotas {
            admin.quotas().await?
        } else {
            Vec::new()
        };
        let pattern = args
            .pattern
            .clone()
            .map_or_else(|| default_pattern(&quotas), Ok)?;
        let mut query = UsageQuery::new(pattern.clone());
        query.limit = UsageQuery::MAX_LIMIT;
        let mut progress = Progress::start(&machine.clock);
        let (mut rows, mut is_partial) = (Vec::<UsageRow>::new(), false);
        loop {
            let page = admin.usage(&query).await?;
            query.after = page.usage.last().map(|row| row.tenant.clone());
            is_partial |= page.partial;
            rows.extend(page.usage);
            if !page.more {
                break;
            }
            progress.update(|| format!("measured {}", count(rows.len() as u64, "tenant")));
        }
        rows.sort_by_key(|row| Reverse(row.bytes));
        let mut missing = MissingShards::default();
        if is_partial {
            missing = MissingShards::leaderless(&admin).await;
        }
        print(&rows, &pattern, &missing, args.common.json)?;
        missing.require_none("the figures are too low, and tenants may be missing")?;
        if is_partial {
            output::note(
                "warning: this is incomplete, because a shard did not respond or a tenant took more \
                 than 5 s. Check `fanfare cluster status`, or use a longer pattern",
            );
        }
        if !quotas.is_empty() {
            output::note(&format!(
                "this is the output of `fanfare usage '{pattern}'`"
            ));
            suggest_others(&quotas, &pattern);
        }
        Ok(())
    })
}

/// Returns the first quota's pattern that declares many tenants, or else that of a single tenant and
/// its neighbours.
fn default_pattern(quotas: &[Quota]) -> Result<TenantPattern, Failure> {
    let mut patterns = quotas.iter().map(|quota| &quota.pattern);
    if let Some(wide) = patterns.clone().find(|one| one.as_str().contains('*')) {
        return Ok(wide.clone());
    }
    let parent = patterns
        .next()
        .and_then(|one| one.as_str().rsplitn(3, '.').nth(2));
    let text = parent.map_or_else(|| "*.>".to_owned(), |parent| format!("{parent}.*.>"));
    or_usage_error("PATTERN", text.parse::<TenantPattern>())
}

/// Names the commands for the declared tenants that were not shown.
fn suggest_others(quotas: &[Quota], shown: &TenantPattern) {
    let mut widest = Vec::<&TenantPattern>::new();
    // A wider pattern is listed before its exceptions.
    for pattern in quotas.iter().map(|quota| &quota.pattern) {
        let is_covered = widest
            .iter()
            .any(|wide| wide.topics().covers(pattern.topics()));
        if !is_covered && !shown.topics().covers(pattern.topics()) {
            widest.push(pattern);
        }
    }
    let commands = Vec::from_iter(
        widest
            .iter()
            .map(|wide| format!("`fanfare usage '{wide}'`")),
    );
    if !commands.is_empty() {
        let commands = quota::first_few(&commands);
        output::note(&format!(
            "for the other tenants that quotas declare, run {commands}"
        ));
    }
}

fn print(
    rows: &[UsageRow],
    pattern: &TenantPattern,
    missing: &MissingShards,
    json: bool,
) -> Result<(), Failure> {
    if json {
        return output::lines(rows.iter().map(|row| missing.mark(admin_json::usage(row))));
    }
    if rows.is_empty() {
        output::note(&format!("found no durable topic under {pattern}"));
        return Ok(());
    }
    let rows = Vec::from_iter(rows.iter().map(cells));
    output::table("TENANT|>BYTES|>TOPICS|QUOTA", &rows)
}

fn cells(row: &UsageRow) -> [String; 4] {
    let at_least = if row.partial { "at least " } else { "" };
    let has_reached = |resource: Resource, used: u64| {
        let max = row.quota.and_then(|limits| limits.max(resource));
        max.is_some_and(|max| used >= max)
    };
    let mut limits = or_dash(row.quota.as_ref().map(ToString::to_string));
    if has_reached(Resource::Bytes, row.bytes) || has_reached(Resource::Topics, row.topics) {
        limits.push_str(" (full)");
    }
    [
        row.tenant.to_string(),
        format!("{at_least}{}", bytes(row.bytes)),
        format!("{at_least}{}", row.topics),
        limits,
    ]
}
