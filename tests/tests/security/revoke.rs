//! Revoking a subject's tokens over HTTP and with the command, and the end of sessions whose key is withdrawn.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use super::keys::done;
use super::{SECRET, TIMEOUT, ask, closed, code, get, now, signed, token};

use ::http::Method;

const INBOX: &str = "/v1/poll?topic=user.anna.inbox";

fn issued_now() -> String {
    let claims = json!({ "sub": "anna", "iat": now(), "exp": now() + 3_600 });
    signed(&json!({ "alg": "HS256" }), &claims)
}

async fn session(edge: &str, token: &str) -> Result<Ws> {
    let mut ws = Ws::open(edge, "").await?;
    ws.send(&json!({ "type": "hello", "token": token })).await?;
    let welcome = ws.frame().await?;
    ensure!(welcome["type"] == "welcome", "{welcome}");
    Ok(ws)
}

async fn ends_unauthenticated(mut ws: Ws, why: &str) -> Result<()> {
    let last: Value = within("the end of the session", TIMEOUT, ws.frame()).await??;
    let is_told = last["code"] == "unauthenticated" && last.to_string().contains(why);
    ensure!(last["type"] == "disconnect" && is_told, "{last}");
    Ok(())
}

#[test]
fn only_an_administrator_revokes_a_subject_over_http() -> Result<()> {
    closed(1, async |cluster| {
        let (anna, admin) = (issued_now(), token("me", json!({ "admin": true })));
        let edge = &cluster.node(0).edge;
        let ws = session(edge, &anna).await?;
        let body = r#"{"subject":"anna","topics":["chat.7"]}"#;
        let post = async |token, body| ask(cluster, Method::POST, "/v1/revoke", token, body).await;
        for (token, body, expected) in [
            (None, body, "unauthenticated"),
            (Some(&*anna), body, "forbidden"),
            (Some(&*admin), r#"{"subject":"$key.x"}"#, "invalid_argument"),
            (
                Some(&*admin),
                r#"{"subject":"anna","topics":["a..b"]}"#,
                "invalid_argument",
            ),
            (Some(&*admin), &" ".repeat(65_537), "payload_too_large"),
        ] {
            let response = post(token, body).await?;
            ensure!(code(&response)? == expected, "{}", response.text());
        }
        let bearer = format!("Bearer {admin}");
        let headers = [
            ("authorization", &*bearer),
            ("origin", "https://other.example"),
        ];
        let foreign = http::send(edge, Method::POST, "/v1/revoke", &headers, body).await?;
        ensure!(code(&foreign)? == "origin_not_allowed");
        ensure!(get(cluster, "/v1/revoke", Some(&admin)).await?.status == 405);
        ensure!(get(cluster, INBOX, Some(&anna)).await?.status == 200);

        let revoked = ask(cluster, Method::POST, "/v1/revoke", Some(&admin), body)
            .await?
            .json()?;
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
            done(
                cluster,
                0,
                &["token", "revoke", "anna", "--topic", "chat.7"],
            )
            .await?;
            ensure!(get(cluster, INBOX, Some(&issued_now())).await?.status == 200);
            ensure!(get(cluster, INBOX, Some(&before)).await?.status == 401);
        }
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
    let nodes = Processes::single_with(dir.path(), &env).await?;
    let node = &nodes.nodes[0];
    let key = jsonwebtoken::EncodingKey::from_secret(kept.as_bytes())?;
    let claims = json!({ "sub": "me", "exp": now() + 3_600, "fanfare": { "admin": true } });
    let admin = jsonwebtoken::encode(&jsonwebtoken::Header::default(), &claims, &key)?;
    let withdrawn = session(&node.node.edge, &issued_now()).await?;
    let mut other = session(&node.node.edge, &admin).await?;

    fs::write(&file, &kept)?;
    node.signal("HUP")?;
    ends_unauthenticated(withdrawn, "withdrawn").await?;
    other.send(&json!({ "type": "ping", "id": 1 })).await?;
    ensure!(other.frame().await?["type"] == "pong");
    Ok(())
}

#[tokio::test]
async fn the_audit_line_of_a_revocation_escapes_what_a_terminal_would_obey() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let nodes = Processes::single_with(dir.path(), &[("FANFARE_AUTH__SECRET", SECRET)]).await?;
    let node = &nodes.nodes[0];
    let bearer = format!("Bearer {}", token("me", json!({ "admin": true })));
    let body = r#"{"subject":"an\u202ena","topics":["chat.7"]}"#;
    until("the audit line", TIMEOUT, || async {
        let headers = [("authorization", &*bearer)];
        http::send(&node.node.edge, Method::POST, "/v1/revoke", &headers, body).await?;
        let log = fs::read_to_string(node.log())?;
        let line = log.lines().find(|line| line.contains("tokens revoked"));
        let line = line.context("no line")?;
        let parts = [r"u202ena", "topics: chat.7", "127.0.0.1", "\"me\""];
        ensure!(parts.iter().all(|part| line.contains(part)), "{line}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_json_log_escapes_what_a_terminal_would_obey_in_a_client_name() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let nodes = Processes::single_with(dir.path(), &[("FANFARE_LOGS__FORMAT", "json")]).await?;
    let node = &nodes.nodes[0];
    until("the end of a session", TIMEOUT, || async {
        let mut ws = Ws::open(&node.node.edge, "").await?;
        let hello = json!({ "type": "hello", "client": "shop\u{9b}2J\u{202e}" });
        ws.send(&hello).await?;
        ws.frame().await?;
        let log = fs::read_to_string(node.log())?;
        let line = log.lines().find(|line| line.contains("shop"));
        let line = line.context("no line")?;
        ensure!(line.is_ascii() && line.contains("u202e"), "{line}");
        Ok(())
    })
    .await
}
