//! Revoking a subject's tokens over HTTP and with the command, and the end of sessions whose key is withdrawn.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::Process;
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use super::{allowed, ask, closed, code, get, operate};
use crate::support::{SECRET, TIMEOUT, contains, hello, issued_at, now, send_as, token, with_node};

use ::http::Method;

const REVOKE: &str = "/v1/revoke";
const INBOX: &str = "/v1/poll?topic=user.anna.inbox";

fn issued_now() -> String {
    issued_at("anna", now(), Value::Null)
}

async fn ends_unauthenticated(mut ws: Ws, why: &str) -> Result<()> {
    let last: Value = within("the end of the session", TIMEOUT, ws.frame()).await??;
    let is_reported = last["code"] == "unauthenticated" && last.to_string().contains(why);
    ensure!(last["type"] == "disconnect" && is_reported, "{last}");
    Ok(())
}

#[test]
fn only_an_administrator_revokes_a_subject_over_http() -> Result<()> {
    closed(1, async |cluster| {
        let (anna, admin) = (issued_now(), token("me", json!({ "admin": true })));
        let edge = &cluster.node(0).edge;
        let ws = hello(edge, Some(&anna)).await?;
        let body = r#"{"subject":"anna","topics":["chat.7"]}"#;
        let large = " ".repeat(65_537);
        let post =
            async |token, body| ask(cluster.node(0), Method::POST, REVOKE, token, body).await;
        for (token, body, expected) in [
            (None, body, "unauthenticated"),
            (Some(&*anna), body, "forbidden"),
            (Some(&*admin), r#"{"subject":"$key.x"}"#, "invalid_argument"),
            (
                Some(&*admin),
                r#"{"subject":"anna","topics":["a..b"]}"#,
                "invalid_argument",
            ),
            (Some(&*admin), &large, "payload_too_large"),
        ] {
            let response = post(token, body).await?;
            ensure!(code(&response)? == expected, "{}", response.text());
        }
        let headers = [("origin", "https://other.example")];
        let foreign = send_as(edge, Method::POST, REVOKE, Some(&admin), &headers, body).await?;
        ensure!(code(&foreign)? == "origin_not_allowed");
        ensure!(get(cluster, REVOKE, Some(&admin)).await?.status == 405);
        allowed(cluster, INBOX, Some(&anna)).await?;

        let revoked = post(Some(&admin), body).await?.json()?;
        ensure!(
            revoked["subject"] == "anna" && revoked["revoked_ms"].is_u64(),
            "{revoked}"
        );
        ensure!(get(cluster, INBOX, Some(&anna)).await?.status == 401);
        ends_unauthenticated(ws, "revoked").await
    })
}

#[test]
fn a_token_that_is_issued_after_the_revoke_command_is_valid() -> Result<()> {
    closed(1, async |cluster| {
        for _ in 0..2 {
            let before = issued_now();
            operate(cluster, 0, "token revoke anna --topic chat.7").await?;
            allowed(cluster, INBOX, Some(&issued_now())).await?;
            ensure!(get(cluster, INBOX, Some(&before)).await?.status == 401);
        }
        Ok(())
    })
}

#[test]
fn a_revocation_is_listed_and_lifted_over_http_and_with_the_commands() -> Result<()> {
    closed(1, async |cluster| {
        let (anna, admin) = (issued_now(), token("me", json!({ "admin": true })));
        let call = async |method, query: &str, token: &str| {
            let path = format!("/v1/revocations{query}");
            ask(cluster.node(0), method, &path, Some(token), "").await
        };
        for method in [Method::GET, Method::DELETE] {
            ensure!(code(&call(method, "?subject=anna", &anna).await?)? == "forbidden");
        }
        ensure!(code(&call(Method::DELETE, "", &admin).await?)? == "invalid_argument");
        operate(cluster, 0, "token revoke anna").await?;
        let body = r#"{"subject":"ben","duration":"1h"}"#;
        let ben = ask(cluster.node(0), Method::POST, REVOKE, Some(&admin), body).await?;
        let mut ben = ben.json()?;
        ben["limited"] = true.into();
        let first = call(Method::GET, "?limit=1", &admin).await?.json()?;
        ensure!(first["revocations"][0]["subject"] == "anna" && first["more"] == true);
        let rest = call(Method::GET, "?after=anna", &admin).await?.json()?;
        ensure!(
            rest == json!({ "revocations": [ben], "more": false }),
            "{rest}"
        );
        let listed = operate(cluster, 0, "token revocation list").await?;
        contains(&listed, &["anna", "ben", "refused until"])?;

        ensure!(get(cluster, INBOX, Some(&anna)).await?.status == 401);
        contains(
            &operate(cluster, 0, "token revocation lift anna").await?,
            &["lifted"],
        )?;
        allowed(cluster, INBOX, Some(&anna)).await?;
        for lifted in [true, false] {
            let response = call(Method::DELETE, "?subject=ben", &admin).await?.json()?;
            ensure!(response == json!({ "subject": "ben", "lifted": lifted }));
        }
        ensure!(
            operate(cluster, 0, "token revocation list --json")
                .await?
                .is_empty()
        );
        Ok(())
    })
}

#[test]
fn a_token_without_an_issue_time_is_accepted_after_a_limited_revocation() -> Result<()> {
    closed(1, async |cluster| {
        let key = jsonwebtoken::EncodingKey::from_secret(SECRET.as_bytes())?;
        let claims = json!({ "sub": "anna", "exp": now() + 3_600 });
        let untimed = jsonwebtoken::encode(&jsonwebtoken::Header::default(), &claims, &key)?;
        let dated = issued_now();
        operate(cluster, 0, "token revoke anna --for 1h").await?;
        ensure!(get(cluster, INBOX, Some(&untimed)).await?.status == 401);
        operate(cluster, 0, "token revocation lift anna").await?;
        operate(cluster, 0, "token revoke anna --for 10s").await?;
        until("the end of the revocation", TIMEOUT, || {
            allowed(cluster, INBOX, Some(&untimed))
        })
        .await?;
        ensure!(get(cluster, INBOX, Some(&dated)).await?.status == 401);
        Ok(())
    })
}

#[tokio::test]
async fn the_sessions_of_a_withdrawn_secret_end_at_a_reload_and_the_others_continue() -> Result<()>
{
    let dir = tempfile::tempdir()?;
    let (file, kept) = (dir.path().join("secrets"), "k".repeat(32));
    fs::write(&file, format!("{kept}\n{SECRET}\n"))?;
    let env = [(
        "FANFARE_AUTH__SECRET_FILE",
        file.to_str().context("a path")?,
    )];
    let node = &Process::single(dir.path(), &env).await?;
    let key = jsonwebtoken::EncodingKey::from_secret(kept.as_bytes())?;
    let claims = json!({ "sub": "me", "exp": now() + 3_600, "fanfare": { "admin": true } });
    let admin = jsonwebtoken::encode(&jsonwebtoken::Header::default(), &claims, &key)?;
    let withdrawn = hello(&node.node.edge, Some(&issued_now())).await?;
    let mut other = hello(&node.node.edge, Some(&admin)).await?;

    fs::write(&file, &kept)?;
    node.signal("HUP")?;
    ends_unauthenticated(withdrawn, "withdrawn").await?;
    other.send(&json!({ "type": "ping", "id": 1 })).await?;
    ensure!(other.frame().await?["type"] == "pong");
    Ok(())
}

#[test]
fn the_audit_line_of_a_revocation_escapes_what_a_terminal_would_obey() -> Result<()> {
    with_node(&[("FANFARE_AUTH__SECRET", SECRET)], async |node| {
        let bearer = format!("Bearer {}", token("me", json!({ "admin": true })));
        let body = r#"{"subject":"an\u202ena","topics":["chat.7"]}"#;
        until("the audit line", TIMEOUT, || async {
            let headers = [("authorization", &*bearer)];
            http::send(&node.node.edge, Method::POST, REVOKE, &headers, body).await?;
            let log = node.logged();
            let line = log.lines().find(|line| line.contains("tokens revoked"));
            let line = line.context("no line")?;
            let parts = [r"u202ena", "topics: chat.7", "127.0.0.1", "\"me\""];
            ensure!(parts.iter().all(|part| line.contains(part)), "{line}");
            Ok(())
        })
        .await
    })
}

#[test]
fn a_json_log_escapes_what_a_terminal_would_obey_in_a_client_name() -> Result<()> {
    with_node(&[("FANFARE_LOGS__FORMAT", "json")], async |node| {
        until("the end of a session", TIMEOUT, || async {
            let mut ws = Ws::open(&node.node.edge, "").await?;
            let hello = json!({ "type": "hello", "client": "shop\u{9b}2J\u{202e}" });
            ws.send(&hello).await?;
            ws.frame().await?;
            let log = node.logged();
            let line = log.lines().find(|line| line.contains("shop"));
            let line = line.context("no line")?;
            ensure!(line.is_ascii() && line.contains("u202e"), "{line}");
            Ok(())
        })
        .await
    })
}
