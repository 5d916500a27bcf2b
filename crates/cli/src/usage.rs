//! `fanfare usage`: lists what tenants store, the largest first.

use std::cmp::Reverse;

use fanfare_client::{Admin, Resource, TenantPattern, UsageQuery, UsageRow};
use fanfare_server::admin_json;

use crate::args::Usage;
use crate::ask::count;
use crate::failure::Failure;
use crate::progress::Progress;
use crate::table::{bytes, or_dash};
use crate::{connection, output, quota};

pub fn run(args: &Usage) -> Result<(), Failure> {
    connection::run_admin(&args.common.connection, async |machine, admin| {
        let mut query = UsageQuery::new(args.pattern.clone());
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
        print(&rows, args)?;
        if is_partial {
            output::note(
                "warning: this is incomplete, because a shard did not respond or a tenant took more \
                 than 5 s. Check `fanfare cluster status`, or use a longer pattern",
            );
        }
        if args.pattern.as_str() == "*.>" && !args.common.json {
            suggest_declared(&admin).await;
        }
        Ok(())
    })
}

/// Names the commands for the tenants that are longer than the one segment of the default pattern.
async fn suggest_declared(admin: &Admin) {
    let quotas = admin.quotas().await.unwrap_or_default();
    let mut widest = Vec::<&TenantPattern>::new();
    // A wider pattern is listed before its exceptions.
    for pattern in quotas.iter().map(|quota| &quota.pattern) {
        let is_covered = widest
            .iter()
            .any(|wide| wide.topics().covers(pattern.topics()));
        if !is_covered && pattern.as_str().split('.').count() > 2 {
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
            "for the tenants that quotas declare, run {commands}"
        ));
    }
}

fn print(rows: &[UsageRow], args: &Usage) -> Result<(), Failure> {
    if args.common.json {
        return output::lines(rows.iter().map(admin_json::usage));
    }
    if rows.is_empty() {
        output::note(&format!("found no durable topic under {}", args.pattern));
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
