//! `fanfare cluster confirm-budget`: puts a node's lower history budget into effect, although that
//! trims stored messages.

use serde_json::json;

use super::nodes::find;
use crate::args::ConfirmBudget;
use crate::failure::Failure;
use crate::node::storage_nodes;
use crate::table::bytes;
use crate::{ask, connection, output};

pub fn run(args: &ConfirmBudget) -> Result<(), Failure> {
    connection::run_admin(&args.common.connection, async |_, admin| {
        let survey = admin.survey().await?;
        let id = find(&survey.overview, &args.node)?;
        let node = storage_nodes(&survey.overview).find(|node| node.id == id);
        let Some((node, storage)) = node.zip(survey.storage.get(&id)) else {
            return Err(Failure::Unsuccessful(format!(
                "{} does not report its history: it must be a running storage node",
                args.node
            )));
        };
        let (name, budget) = (&node.name, storage.unconfirmed_budget_bytes);
        if budget == 0 {
            let json = json!({ "node": name, "confirmed": false });
            let text = format!("{name} has no budget that waits for confirmation");
            return output::result(args.common.json, json, text);
        }
        if !args.yes {
            let loss = &storage.unconfirmed_budget_loss;
            ask::require_confirmation(&format!("{name}: {loss}")).await?;
        }
        admin.confirm_budget(node, budget).await?;
        let json = json!({ "node": name, "confirmed": true, "bytes": budget });
        let text = format!(
            "{name} now has a budget of {}: its shards trim what exceeds their shares",
            bytes(budget)
        );
        output::result(args.common.json, json, text)
    })
}
