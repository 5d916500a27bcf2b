//! `fanfare quota`: sets, lists and deletes quotas.

use fanfare_client::{
    Admin, AdminError, Quota, QuotaChange, QuotaLimits, Resource, UsageQuery, UsageRow,
};
use fanfare_core::quota::QuotaTable;
use fanfare_server::admin_json;
use serde_json::json;

use crate::args::QuotaCommand;
use crate::connection::run_admin;
use crate::failure::Failure;
use crate::output;
use crate::table::or_dash;

/// How many tenants or patterns a note names.
const MAX_NAMED: usize = 3;

pub fn run(command: QuotaCommand) -> Result<(), Failure> {
    match command {
        QuotaCommand::Set {
            pattern,
            bytes,
            topics,
            rate,
            replace,
            common,
        } => {
            let mut limits = QuotaLimits::default();
            (limits.bytes, limits.topics, limits.rate) = (bytes, topics, rate);
            let mut change = QuotaChange::new(pattern, limits);
            change.merge = !replace;
            run_admin(&common.connection, async |_, admin| {
                let quota = admin.put_quota(&change).await?;
                let text = format!("{}: {}", quota.pattern, quota.limits);
                output::result(common.json, admin_json::quota(&quota), text)?;
                if quota.pattern.as_str().contains(['{', '}']) {
                    output::note(&format!(
                        "warning: braces in a quota are taken literally. For every tenant, write `*`, \
                         as in 't.*.>', and run `fanfare quota delete '{}'`",
                        quota.pattern
                    ));
                }
                warn_of_excess(&admin, &quota, &limits).await;
                Ok(())
            })
        }
        QuotaCommand::List { common } => run_admin(&common.connection, async |_, admin| {
            print_list(&admin.quotas().await?, common.json)
        }),
        QuotaCommand::Delete { pattern, common } => {
            run_admin(&common.connection, async |_, admin| {
                let deleted = admin.delete_quota(&pattern).await?;
                let text = if deleted {
                    format!("deleted the quota of {pattern}")
                } else {
                    format!("{pattern} has no quota")
                };
                let json = json!({ "pattern": pattern.as_str(), "deleted": deleted });
                output::result(common.json, json, text)
            })
        }
    }
}

/// Names the tenants that already exceed one of the limits that have just been `set` in a quota. It
/// measures only the first page of them.
async fn warn_of_excess(admin: &Admin, quota: &Quota, set: &QuotaLimits) {
    if set.max(Resource::Bytes).is_none() && set.max(Resource::Topics).is_none() {
        return;
    }
    let mut query = UsageQuery::new(quota.pattern.clone());
    query.limit = UsageQuery::MAX_LIMIT;
    let (Ok(page), Ok(quotas)) = (admin.usage(&query).await, admin.quotas().await) else {
        return;
    };
    // The node that responds may not have seen the change yet.
    let table = QuotaTable::from_iter(quotas.into_iter().chain([quota.clone()]));
    let is_over = |row: &&UsageRow| {
        let in_force = table.limits_of(&row.tenant).unwrap_or_default();
        let exceeds = |resource: Resource, used: u64| {
            let max = set.max(resource);
            max == in_force.max(resource) && max.is_some_and(|max| used > max)
        };
        exceeds(Resource::Bytes, row.bytes) || exceeds(Resource::Topics, row.topics)
    };
    let over = Vec::from_iter(page.usage.iter().filter(is_over).map(|row| &row.tenant));
    if !over.is_empty() {
        output::note(&format!(
            "warning: already over this quota: {}. Nothing is dropped, but what would add to the \
             excess is refused. `fanfare usage '{}'` marks all full tenants",
            first_few(&over),
            quota.pattern
        ));
    }
}

/// Joins the first few names, and says if there are more.
pub fn first_few(names: &[impl ToString]) -> String {
    let shown = Vec::from_iter(names.iter().take(MAX_NAMED).map(ToString::to_string));
    let rest = if names.len() > MAX_NAMED {
        " and others"
    } else {
        ""
    };
    format!("{}{rest}", shown.join(", "))
}

/// Returns the cluster's quotas. A release that lacks the call has none.
pub async fn current(admin: &Admin) -> Result<Vec<Quota>, AdminError> {
    match admin.quotas().await {
        Err(AdminError::Refused(why)) if why.problem.code.as_str() == "unsupported" => {
            Ok(Vec::new())
        }
        result => result,
    }
}

fn print_list(quotas: &[Quota], is_json: bool) -> Result<(), Failure> {
    if is_json {
        return output::lines(quotas.iter().map(admin_json::quota));
    }
    if quotas.is_empty() {
        output::note("there are no quotas: `fanfare quota set` adds one");
        return Ok(());
    }
    let cells = |quota: &Quota| {
        let show = |resource: Resource| {
            or_dash(quota.limits.get(resource).map(|limit| resource.show(limit)))
        };
        let [bytes, topics, rate] = [Resource::Bytes, Resource::Topics, Resource::Rate].map(show);
        [quota.pattern.to_string(), bytes, topics, rate]
    };
    let rows = Vec::from_iter(quotas.iter().map(cells));
    output::table("PATTERN|>BYTES|>TOPICS|>RATE", &rows)
}
