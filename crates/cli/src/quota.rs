//! `fanfare quota`: sets, lists and deletes quotas.

use fanfare_client::{Admin, AdminError, Quota, QuotaChange, QuotaLimits, Resource};
use fanfare_server::admin_json;
use serde_json::json;

use crate::args::QuotaCommand;
use crate::connection::run_admin;
use crate::failure::Failure;
use crate::output;
use crate::table::or_dash;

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
                output::result(common.json, admin_json::quota(&quota), text)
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
