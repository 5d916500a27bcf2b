//! `fanfare cluster resume`: ends the hold of a restored cluster. The hold is described here for
//! `fanfare cluster status` too.

mod outbound;

use std::time::Duration;

use fanfare_client::{Admin, Code, HoldOverview, Machine};
use fanfare_core::view::Refusal;
use serde_json::json;

use crate::args::Resume;
use crate::failure::Failure;
use crate::table::time;
use crate::{ask, connection, output};
use outbound::Outbound;

/// How long missing shards are awaited. Those that have just found a leader need a moment.
const MISSING_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of missing shards that are named. The rest are only counted.
const MAX_NAMED_SHARDS: usize = 16;

const CHECKLIST: &str = "\
Before you resume it:
1. Stop the old cluster, as far as you can reach it.
2. Repeat later erasures, deletions, revocations and logouts from the audit log:
   `fanfare audit replay FILE...`. Without that log, replace the signing secret
   and the API keys, and unless the push devices are listed as silent, run
   `fanfare push remove --before now`. Prune snapshots and delete copies within
   your erasure deadlines.
3. Expect hooks to repeat what they delivered later, in the new epoch.
4. Outbox rows that were published later are gone: insert them again.";
const TAKES_OUTBOX: &str = "\
It takes the outbox tables from a cluster of the same name, or from any if they
record no owner. If it is only a copy, first give it another `outbox.url`.";

pub fn run(args: &Resume) -> Result<(), Failure> {
    connection::run_admin(&args.common.connection, async |machine, admin| {
        let Some(hold) = complete_hold(&machine, &admin).await? else {
            let json = json!({ "resumed": false, "unresponsive": [] });
            return output::result(args.common.json, json, "the cluster is not held");
        };
        let outbound = Outbound::survey(&admin).await;
        output::note(&format!(
            "The cluster is {}.\n{}{CHECKLIST}",
            origin(&hold),
            outbound.text
        ));
        if let Some(original) = &hold.copy_of {
            output::note(&copy_warning(original));
        } else if outbound.may_have_outbox {
            output::note(TAKES_OUTBOX);
        }
        if !args.yes {
            let act =
                "this lets clients in, and starts hooks, push, the outbox and the disk budget";
            ask::require_confirmation(act).await?;
        }
        let unresponsive = admin.resume().await?;
        if !unresponsive.is_empty() {
            output::note(&format!(
                "these nodes did not confirm it, and resume once they reach the others: {}",
                unresponsive.join(", ")
            ));
        }
        let outbox = outbound.claim_outbox(&admin, hold.copy_of.is_some()).await;
        let repository = crate::snapshot::claim_after_resume(&machine, &admin).await;
        let json = json!({
            "resumed": true,
            "unresponsive": unresponsive,
            "copy_of": hold.copy_of,
            "outbox": outbox,
            "repository": repository,
        });
        output::result(args.common.json, json, "the cluster has resumed")
    })
}

fn copy_warning(original: &str) -> String {
    format!(
        "warning: this is a copy of the cluster `{original}` under another name. It does not take \
         over that cluster's outbox tables or repository, but it has the same hooks and devices. \
         Unless it replaces `{original}`, first run `fanfare hook delete` and `fanfare push remove`"
    )
}

/// Returns the cluster's hold once no shard is missing, or `None` if the cluster is not held.
async fn complete_hold(machine: &Machine, admin: &Admin) -> Result<Option<HoldOverview>, Failure> {
    let end = machine.clock.now() + MISSING_TIMEOUT;
    loop {
        let hold = admin.survey().await?.hold;
        if hold.as_ref().is_some_and(|hold| hold.is_scratch) {
            return Err(Failure::Refused {
                code: Code::InvalidArgument.as_str().to_owned(),
                detail: Refusal::Scratch.to_string(),
            });
        }
        let Some(shards) = hold.as_ref().and_then(missing) else {
            return Ok(hold);
        };
        if machine.clock.now() >= end {
            return Err(Failure::Refused {
                code: Code::NotReady.as_str().to_owned(),
                detail: format!(
                    "{shards}, so the cluster stays held. A shard must be loaded and have a \
                     leader: finish the restore, and check `fanfare cluster status`"
                ),
            });
        }
        machine.clock.sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the lines about a hold in the cluster's status.
pub(super) fn hold_text(hold: &HoldOverview) -> String {
    if hold.is_scratch {
        return format!("the cluster is {}: {}\n", origin(hold), Refusal::Scratch);
    }
    let mut text = format!(
        "the cluster is {}: it serves only administrators, and calls no hook, push service or \
         outbox, until `fanfare cluster resume`\n",
        origin(hold)
    );
    text.extend(missing(hold).map(|shards| shards + "\n"));
    text
}

fn origin(hold: &HoldOverview) -> String {
    match hold.snapshot_ms {
        Some(ms) => format!("held after a restore of the snapshot of {}", time(ms)),
        None => "held after a start from cold copies".to_owned(),
    }
}

/// Describes the shards that are not restored, if there are any.
fn missing(hold: &HoldOverview) -> Option<String> {
    let shards = &hold.missing_shards;
    let named = shards.iter().take(MAX_NAMED_SHARDS);
    let named = Vec::from_iter(named.map(|shard| shard.0.to_string())).join(", ");
    let which = match shards.len() {
        0 => return None,
        1 => format!("shard {named} is"),
        2..=MAX_NAMED_SHARDS => format!("shards {named} are"),
        all => format!("shards {named} and {} more are", all - MAX_NAMED_SHARDS),
    };
    Some(format!("{which} not restored yet"))
}

#[cfg(test)]
mod tests {
    use fanfare_core::id::ShardId;

    use super::*;

    #[test]
    fn a_hold_is_shown_with_its_origin_and_its_missing_shards() {
        let mut hold = HoldOverview::default();
        let text = hold_text(&hold);
        assert!(text.contains("held after a start from cold"), "{text}");
        assert_eq!(text.lines().count(), 1);
        hold.snapshot_ms = Some(1_794_625_200_123);
        for (count, end) in [
            (1, "\nshard 0 is not restored yet\n"),
            (2, "\nshards 0, 1 are not restored yet\n"),
            (20, "14, 15 and 4 more are not restored yet\n"),
        ] {
            hold.missing_shards = (0..count).map(ShardId).collect();
            let text = hold_text(&hold);
            assert!(text.contains("snapshot of 2026-11-14T03:00:00Z"), "{text}");
            assert!(text.ends_with(end), "{text}");
        }
    }
}
