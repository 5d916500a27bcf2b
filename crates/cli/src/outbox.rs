//! `fanfare outbox`: prints the schema of the tables and the status of the relay, and changes the owner.

use fanfare_client::{OutboxState, OutboxStatus};
use fanfare_server::{OUTBOX_OWNER_SCHEMA, OUTBOX_SCHEMA};
use serde_json::json;

use crate::args::OutboxCommand;
use crate::failure::Failure;
use crate::{ask, connection, output};

pub const TAKEN_OVER: &str = "this cluster owns the outbox tables, and any other is refused there";
const UNOWNED: &str = "the tables record no owner, so a second cluster could take some of the rows. If \
                       they are from an older release, run `fanfare outbox schema --owner | psql`";

pub fn run(command: &OutboxCommand) -> Result<(), Failure> {
    match command {
        OutboxCommand::Schema { json, owner } => {
            let sql = match owner {
                true => OUTBOX_OWNER_SCHEMA.trim_end(),
                false => OUTBOX_SCHEMA.trim_end(),
            };
            output::result(*json, json!({ "sql": sql }), sql)
        }
        OutboxCommand::Status(args) => connection::run_admin(&args.connection, async |_, admin| {
            let status = admin.outbox_status().await?;
            // Older releases report neither the database nor the owner.
            let is_unowned = status.database.is_some() && status.owner.is_none();
            if is_unowned && status.state == OutboxState::Ok && !args.json {
                output::note(UNOWNED);
            }
            let json = json!({
                "state": state(&status),
                "node": status.node,
                "waiting": status.waiting,
                "failed": status.failed,
                "last_error": status.last_error,
            });
            output::result(args.json, json, text(&status))
        }),
        OutboxCommand::TakeOver { yes, common } => {
            connection::run_admin(&common.connection, async |_, admin| {
                if !yes {
                    let tables = tables(&admin.outbox_status().await?);
                    let act = format!("this keeps every other cluster from {tables}");
                    ask::require_confirmation(&act).await?;
                }
                admin.claim_outbox(true).await?;
                output::result(common.json, json!({ "taken_over": true }), TAKEN_OVER)
            })
        }
    }
}

/// Names the tables and their owner, as far as they are known.
pub fn tables(status: &OutboxStatus) -> String {
    let mut text = "the outbox tables".to_owned();
    text.extend(status.database.iter().map(|at| format!(" at {at}")));
    text.extend(
        status
            .owner
            .iter()
            .map(|name| format!(", which `{name}` owns")),
    );
    text
}

fn state(status: &OutboxStatus) -> &'static str {
    match status.state {
        OutboxState::Off => "off",
        OutboxState::Ok => "ok",
        OutboxState::Failing => "failing",
    }
}

fn text(status: &OutboxStatus) -> String {
    let Some(node) = &status.node else {
        return "off: no storage node has `outbox.url`".to_owned();
    };
    let (state, waiting, failed) = (state(status), status.waiting, status.failed);
    let mut text = format!("{state} on {node}: {waiting} waiting, {failed} failed");
    if let Some(error) = &status.last_error {
        text += &format!("\nlast error: {error}");
    }
    if failed > 0 {
        text += "\nto list the failed rows: SELECT key, topic, error FROM fanfare_outbox WHERE error IS NOT NULL;";
    }
    text
}
