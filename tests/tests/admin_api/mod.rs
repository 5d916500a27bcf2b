//! Administration over HTTP, rules files and traces.

mod access;
mod all_nodes;
mod enforcement;
mod quotas;
mod rule_changes;
mod rules;
mod usage;

use anyhow::{Context as _, Result};
use fanfare_tests::wire::session::Node;
use serde_json::Value;

use crate::support::send_as;

/// Sends a request such as `GET /v1/rules`, and returns its JSON.
async fn call_as(node: &Node, token: Option<&str>, request: &str, body: &str) -> Result<Value> {
    let (method, path) = request.split_once(' ').context("no method")?;
    let response = send_as(&node.edge, method.parse()?, path, token, &[], body).await?;
    response.json()
}

async fn call(node: &Node, request: &str, body: &str) -> Result<Value> {
    call_as(node, None, request, body).await
}

/// Returns one member of each row of a list.
fn column<'a>(rows: &'a Value, name: &str) -> Vec<&'a str> {
    let rows = rows.as_array().expect("a list").iter();
    rows.map(|row| row[name].as_str().unwrap_or("-")).collect()
}
