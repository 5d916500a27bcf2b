//! `fanfare audit replay`: repeats the withdrawals of the audit log that a restore has undone.
//!
//! `logs` reads the events, `plan` chooses among them, and `replay` repeats each. Every step first looks
//! for what is older than its event, so the command can be repeated, and a dry run takes the same path.

mod line;
mod logs;
mod older;
mod plan;
mod replay;
mod report;
#[cfg(test)]
mod tests;

use crate::args::AuditCommand;
use crate::failure::Failure;
use crate::missing::MissingShards;
use crate::{connection, output, scan};
use logs::Logs;
use plan::{Plan, Target};
use report::Report;

pub fn run(AuditCommand::Replay(args): &AuditCommand) -> Result<(), Failure> {
    connection::run_admin(&args.common.connection, async |machine, admin| {
        let logs = Logs::read(&args.files).await?;
        // This request is not retried, so that a wrong address is reported at once.
        let ancestry = admin.ancestry().await?;
        let client = &scan::client(machine, admin);
        let push = client.call(async |admin| admin.push_status().await).await?;
        let overview = client.call(async |admin| admin.overview().await).await?;
        let target = Target {
            ancestry,
            shards: overview.shards.len() as u32,
            missing: MissingShards::from_iter(push.missing_shards),
            copied_ms: push.copied_ms,
            now_ms: client.clock.wall_ms(),
            relatives: args.cluster.clone(),
            assumes_own: args.assume_this_cluster,
        };
        let plan = Plan::new(&logs, &target);
        let mut report = Report::new(args.dry_run, args.common.json);
        Box::pin(replay::run(client, &target, &plan, &mut report)).await?;
        let obstacle = report.obstacle_to_release(&plan);
        if push.silent > 0 && obstacle.is_none() && !args.dry_run {
            client
                .call(async |admin| admin.release_devices().await)
                .await?;
        }
        if push.devices > 0
            && push.silent == 0
            && target.ancestry.is_held
            && let Some(why) = &plan.doubt
        {
            output::note(&format!(
                "warning: the push devices are not silent, and {why}. `fanfare push remove --before now` \
                 keeps users who have logged out from being notified"
            ));
        }
        report.finish(&plan, push.silent)
    })
}
