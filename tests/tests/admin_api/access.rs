//! Every operation of the OpenAPI document: who may call it, and which parameters it has.

use std::collections::BTreeSet;

use ::http::Method;
use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use super::{call, call_as};
use crate::support::{
    expect_status, get_with, piped_with, requiring_tokens, send_as, token, with_secret,
};

/// Returns each operation with its request line.
fn operations(document: &Value) -> impl Iterator<Item = (String, &Value)> {
    let paths = document["paths"].as_object().into_iter().flatten();
    paths.flat_map(|(path, methods)| {
        let methods = methods.as_object().into_iter().flatten();
        methods.map(move |(method, operation)| {
            (format!("{} {path}", method.to_uppercase()), operation)
        })
    })
}

#[test]
fn every_admin_route_refuses_callers_without_admin() -> Result<()> {
    Cluster::run_with(requiring_tokens(1), async |cluster| {
        let node = cluster.node(0);
        let document = call(node, "GET /v1/openapi.json", "").await?;
        let grants = json!({ "subscribe": [">"], "publish": [">"], "delete": ["chat.>"] });
        let (moderator, scoped) = (
            token("anna", grants),
            token("ben", json!({ "admin": ["chat.>"] })),
        );
        let routes = operations(&document).filter(|(_, operation)| operation["tags"][0] == "admin");
        let routes: Vec<String> = routes.map(|(request, _)| request).collect();
        ensure!(routes.len() == 19, "{routes:?}");
        for route in routes {
            let request = match &*route {
                "DELETE /v1/messages" => format!("{route}?topic=news&position=1-1"),
                "DELETE /v1/topics" => format!("{route}?topic=news"),
                "GET /v1/topics" => format!("{route}?prefix=chat."),
                "GET /v1/trace" => format!("{route}?subject=anna"),
                _ => route,
            };
            for (token, code) in [
                (None, "unauthenticated"),
                (Some(&*scoped), "unauthenticated"),
                (Some(&*moderator), "forbidden"),
            ] {
                let response = call_as(node, token, &request, "").await?;
                ensure!(response["code"] == code, "{request}: {response}");
            }
        }
        for args in [&["trace", "anna"][..], &["topic", "policy", "explicit"]] {
            piped_with(node, args, &[("FANFARE_TOKEN", &moderator)])
                .await?
                .exits(4)?;
        }

        let admin = token("me", json!({ "admin": true, "subscribe": [">"] }));
        let cookie = format!("fanfare_token={admin}");
        let page = [("cookie", &*cookie), ("origin", "http://localhost:3000")];
        expect_status(&get_with(&node.edge, "/v1/poll?topic=a", &page).await?, 200)?;
        expect_status(&get_with(&node.edge, "/v1/rules", &page).await?, 401)?;
        let (path, foreign) = ("/v1/rules?pattern=a", [("origin", "https://other.example")]);
        expect_status(
            &send_as(&node.edge, Method::PUT, path, Some(&admin), &foreign, "{}").await?,
            403,
        )?;
        let rules = call_as(node, Some(&admin), "GET /v1/rules", "").await?;
        ensure!(rules["rules"] == json!([]), "{rules}");
        Ok(())
    })
}

#[test]
fn an_open_node_grants_admin_only_to_callers_without_a_token_over_http_and_grpc() -> Result<()> {
    Cluster::run_with(with_secret(1), async |cluster| {
        let (node, command) = (cluster.node(0), ["topic", "rules"]);
        ensure!(call(node, "GET /v1/rules", "").await?["rules"] == json!([]));
        piped_with(node, &command, &[]).await?.done()?;

        let user = token("anna", json!({ "subscribe": [">"] }));
        ensure!(call_as(node, Some(&user), "GET /v1/rules", "").await?["code"] == "forbidden");
        piped_with(node, &command, &[("FANFARE_TOKEN", &user)])
            .await?
            .exits(4)?;
        Ok(())
    })
}

#[test]
fn the_document_lists_the_parameters_that_each_route_supports() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let document = call(node, "GET /v1/openapi.json", "").await?;
        for (request, operation) in operations(&document).filter(|row| row.1["tags"][0] != "node") {
            let error = match &*request {
                "GET /v1/ws" => Ws::open(&node.edge, "unknown=x").await?.frame().await?,
                _ => call(node, &format!("{request}?unknown=x"), "").await?,
            };
            ensure!(error["code"] == "invalid_argument", "{request}: {error}");
            let detail = error["detail"].as_str().unwrap_or_default();
            let list = detail.split_once("supports").unwrap_or_default().1;
            let supported: BTreeSet<&str> = list.split('`').skip(1).step_by(2).collect();
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let described: BTreeSet<&str> = parameters
                .filter_map(|row| {
                    row["$ref"]
                        .as_str()
                        .map_or(Some(row), |to| document.pointer(&to[1..]))
                })
                .filter(|row| row["in"] == "query")
                .filter_map(|row| row["name"].as_str())
                // Errors do not list the parameters that nodes may ignore.
                .filter(|name| !name.starts_with('_'))
                .collect();
            ensure!(
                described == supported,
                "{request}: {described:?}, but {detail}"
            );
        }
        Ok(())
    })
}
