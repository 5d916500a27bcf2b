//! The credential state that the cluster stores: API keys and revoked subjects.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup, authorized};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http::{self, HttpResponse};
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};
use tonic::Status;

use super::{allowed, ask, closed, code, denied, get, invalid_field, operate};
use crate::support::{
    TIMEOUT, contains, cursor_of, ending, get_with, hello, issued_at, now, piped_with, send_as,
    token,
};

use ::http::Method;

/// Publishes through a node.
async fn publish(cluster: &Cluster, at: usize, topic: &str, key: &str) -> Result<HttpResponse> {
    let path = format!("/v1/publish?topic={topic}&timeout=30");
    ask(cluster.node(at), Method::POST, &path, Some(key), "hello").await
}

/// Waits until a node accepts a key, or no longer does.
async fn wait_until_key_accepted(
    cluster: &Cluster,
    at: usize,
    key: &str,
    wanted: bool,
) -> Result<()> {
    until("the key on every node", TIMEOUT, || async {
        let response = publish(cluster, at, "orders.new", key).await?;
        ensure!((response.status == 200) == wanted, "{}", response.text());
        Ok(())
    })
    .await
}

#[test]
fn s05_s06_an_api_key_is_valid_at_every_node_until_it_is_revoked() -> Result<()> {
    closed(3, async |cluster| {
        let first = operate(cluster, 0, "token key create billing --publish orders.>").await?;
        ensure!(first.starts_with("ffk_") && first.len() == 47, "{first}");
        let create = "token key create billing-2 --publish orders.> --json";
        let again: Value = operate(cluster, 1, create).await?.parse()?;
        let second = again["key"].as_str().context("no key")?;
        for at in 0..3 {
            wait_until_key_accepted(cluster, at, &first, true).await?;
            wait_until_key_accepted(cluster, at, second, true).await?;
        }
        let elsewhere = publish(cluster, 0, "chat.7", &first).await?;
        ensure!(code(&elsewhere)? == "forbidden");
        // A key is shown only when it is created.
        let listed = operate(cluster, 2, "token key list").await?;
        contains(&listed, &["billing-2", "publish orders.>"])?;
        ensure!(
            !listed.contains(&first[4..]) && !listed.contains(&second[4..]),
            "{listed}"
        );

        let create = "token key create short --publish orders.> --expires 1s";
        let short = operate(cluster, 0, create).await?;
        operate(cluster, 2, "token key revoke billing").await?;
        for at in 0..3 {
            wait_until_key_accepted(cluster, at, &first, false).await?;
            wait_until_key_accepted(cluster, at, &short, false).await?;
            wait_until_key_accepted(cluster, at, second, true).await?;
        }
        // The errors reveal nothing to a caller that guesses keys.
        let mut received = Vec::new();
        let wrong = format!("{}A", &first[..46]);
        for key in [&wrong, &first, &short] {
            let response = publish(cluster, 0, "orders.new", key).await?;
            ensure!(response.status == 401 && code(&response)? == "unauthenticated");
            let mut body = response.json()?;
            body["request_id"] = json!(null);
            received.push(body);
        }
        ensure!(
            received[0] == received[1] && received[1] == received[2],
            "{received:#?}"
        );
        Ok(())
    })
}

#[test]
fn s03_an_api_key_is_accepted_only_in_the_header() -> Result<()> {
    closed(1, async |cluster| {
        let key = operate(cluster, 0, "token key create reader --subscribe orders.>").await?;
        let edge = &cluster.node(0).edge;
        allowed(cluster, "/v1/poll?topic=orders.new", Some(&key)).await?;
        let by_url = format!("/v1/sse?topic=orders.new&token={key}");
        let cookie = format!("fanfare_token={key}");
        let cookie = [("cookie", cookie.as_str())];
        let by_cookie = get_with(edge, "/v1/poll?topic=orders.new", &cookie);
        for (field, response) in [
            ("token", get(cluster, &by_url, None).await?),
            ("Cookie", by_cookie.await?),
        ] {
            invalid_field(&response, field)?;
        }
        let mut ws = Ws::open(edge, "").await?;
        ws.send(&json!({ "type": "hello", "token": key })).await?;
        let end = ws.frame().await?;
        ensure!(
            end["type"] == "disconnect" && end["code"] == "invalid_argument",
            "{end}"
        );
        Ok(())
    })
}

/// An open cluster makes keys, too, so that backends have theirs before it is closed.
#[test]
fn an_open_node_without_a_key_for_tokens_takes_api_keys() -> Result<()> {
    Cluster::run_with(Setup::of(1), async |cluster| {
        let key = operate(cluster, 0, "token key create billing --publish orders.>").await?;
        wait_until_key_accepted(cluster, 0, &key, true).await?;
        let listed = operate(cluster, 0, "token key list").await?;
        contains(&listed, &["CREATED BY", "(no credential)"])?;
        // The key identifies the caller, who gets only the key's grants.
        let elsewhere = publish(cluster, 0, "chat.7", &key).await?;
        ensure!(code(&elsewhere)? == "forbidden");
        http::publish(&cluster.node(0).edge, "chat.7", "hello").await?;
        Ok(())
    })
}

#[test]
fn an_unusable_key_is_not_created() -> Result<()> {
    closed(1, async |cluster| {
        operate(cluster, 0, "token key create billing --admin").await?;
        for (args, why) in [
            (
                &["token", "key", "create", "billing", "--admin"][..],
                "there is already an API key with this name",
            ),
            (&["token", "key", "create", "idle"], "allows nothing"),
            (
                &["token", "key", "create", "two words", "--admin"],
                "a key's name must have",
            ),
            (
                &["token", "key", "revoke", "bilding"],
                "fanfare token key list",
            ),
            (&["token", "revoke", "$key.billing"], "begins with `$`"),
        ] {
            let env = [("FANFARE_TOKEN", cluster.operator().unwrap_or_default())];
            let output = piped_with(cluster.node(0), args, &env).await?;
            ensure!(output.code != Some(0), "{output}");
            contains(&output.stderr, &[why])?;
        }
        Ok(())
    })
}

#[test]
fn revoking_the_tokens_of_a_key_name_says_how_to_revoke_the_key() -> Result<()> {
    closed(1, async |cluster| {
        operate(cluster, 0, "token key create billing --admin").await?;
        let env = [("FANFARE_TOKEN", cluster.operator().unwrap_or_default())];
        for (subject, is_key) in [("billing", true), ("anna", false)] {
            let args = ["token", "revoke", subject];
            let output = piped_with(cluster.node(0), &args, &env).await?.done()?;
            let advice = format!("`fanfare token key revoke {subject}`");
            ensure!(output.stderr.contains(&advice) == is_key, "{output}");
        }
        Ok(())
    })
}

#[test]
fn a_key_in_place_of_a_name_is_refused_and_not_shown() -> Result<()> {
    closed(1, async |cluster| {
        let key = format!("ffk_{}", "a".repeat(43));
        let env = [("FANFARE_TOKEN", cluster.operator().unwrap_or_default())];
        for command in [&["token", "revoke"][..], &["token", "key", "revoke"]] {
            let args = [command, &[key.as_str()]].concat();
            let output = piped_with(cluster.node(0), &args, &env).await?;
            ensure!(output.stderr.contains("still valid"), "{output}");
            ensure!(!output.stderr.contains(&key), "{output}");
        }
        Ok(())
    })
}

async fn revoke(cluster: &Cluster, at: usize, subject: &str) -> Result<()> {
    let request = pb::RevokeSubjectRequest {
        subject: subject.to_owned(),
        ..pb::RevokeSubjectRequest::default()
    };
    let request = authorized(request, cluster.operator())?;
    cluster.admin(at).await?.revoke_subject(request).await?;
    Ok(())
}

/// Waits on a stream or poll and returns its final output.
async fn waits(cluster: &Cluster, at: usize, path: &str, credential: &str) -> Result<String> {
    let edge = &cluster.node(at).edge;
    let response = send_as(edge, Method::GET, path, Some(credential), &[], "").await?;
    Ok(response.text())
}

/// Verifies that `revoke` ends a credential's sessions on all nodes, with the reason.
async fn all_end(
    cluster: &Cluster,
    credential: &str,
    revoke: impl AsyncFnOnce() -> Result<()>,
) -> Result<()> {
    let mut watched = Vec::new();
    for at in 0..3 {
        let watch = authorized(pb::WatchViewRequest {}, Some(credential))?;
        let mut admin = cluster.admin(at).await?;
        watched.push(admin.watch_view(watch).await?.into_inner());
    }
    let hold = async |at: usize| {
        let sse = waits(cluster, at, "/v1/sse?topic=orders.quiet", credential);
        let tail = waits(cluster, at, "/v1/tail?topic=orders.quiet", credential);
        let poll = "/v1/poll?topic=orders.quiet&from=latest&wait=50";
        let poll = waits(cluster, at, poll, credential);
        let (sse, tail, poll) = tokio::try_join!(sse, tail, poll)?;
        for received in [&sse, &tail, &poll] {
            ensure!(received.contains("revoked"), "n{}: {received}", at + 1);
        }
        Ok(())
    };
    let held = async {
        // Each node has two streams and a waiting poll.
        for at in 0..3 {
            cluster.sessions(at, 3).await?;
        }
        revoke().await
    };
    tokio::try_join!(hold(0), hold(1), hold(2), held)?;
    for mut views in watched {
        let reported = async {
            loop {
                match views.message().await {
                    Ok(Some(_)) => {}
                    Ok(None) => return Status::ok("ended without a word"),
                    Err(status) => return status,
                }
            }
        };
        let status = within("the end of a view", TIMEOUT, reported).await?;
        ensure!(status.message().contains("revoked"), "{status}");
    }
    Ok(())
}

#[test]
fn s19_a_revocation_ends_only_the_revoked_among_shared_polls() -> Result<()> {
    closed(1, async |cluster| {
        let grants = json!({ "subscribe": ["orders.>"], "publish": ["orders.>"] });
        let [anna, ben, cem, dora] =
            ["anna", "ben", "cem", "dora"].map(|sub| issued_at(sub, now() - 5, grants.clone()));
        super::publish(cluster, "orders.new", Some(&cem)).await?;
        let cursor = cursor_of(&get(cluster, "/v1/poll?topic=orders.new", Some(&cem)).await?)?;
        let path = format!("/v1/poll?topic=orders.new&cursor={cursor}&wait=50");
        let behind = async |others: u64, token: &str| {
            cluster.sessions(0, others).await?;
            waits(cluster, 0, &path, token).await
        };
        let (reported, notification) = tokio::sync::oneshot::channel();
        let ben = async {
            let received = behind(1, &ben).await?;
            ensure!(received.contains("revoked"), "{received}");
            reported.send(()).ok();
            Ok(())
        };
        let operator = async {
            cluster.sessions(0, 4).await?;
            revoke(cluster, 0, "ben").await?;
            notification.await?;
            // The message arrives before the poll rechecks its token.
            revoke(cluster, 0, "dora").await?;
            until("the revocation", TIMEOUT, || async {
                let request = get(cluster, "/v1/poll?topic=orders.new", Some(&dora)).await?;
                ensure!(request.status == 401);
                Ok(())
            })
            .await?;
            super::publish(cluster, "orders.new", Some(&cem)).await
        };
        let all = async {
            tokio::try_join!(
                behind(0, &anna),
                ben,
                behind(2, &cem),
                behind(3, &dora),
                operator
            )
        };
        let (anna, (), cem, dora, _) = Box::pin(all).await?;
        ensure!(anna.contains("hello") && cem == anna, "{anna}\n{cem}");
        ensure!(dora.contains("revoked"), "{dora}");
        Ok(())
    })
}

#[test]
fn s19_sessions_of_a_revoked_credential_end_on_all_nodes() -> Result<()> {
    closed(3, async |cluster| {
        let grants = json!({ "subscribe": ["orders.>"], "admin": true });
        let anna = issued_at("anna", now() - 5, grants.clone());
        let revoke_anna = async || revoke(cluster, 1, "anna").await;
        Box::pin(all_end(cluster, &anna, revoke_anna)).await?;
        let create = "token key create reader --subscribe orders.> --admin";
        let key = operate(cluster, 0, create).await?;
        for at in 0..3 {
            until("the key on every node", TIMEOUT, || async {
                let request = authorized(pb::ListKeysRequest {}, Some(&key))?;
                cluster.admin(at).await?.list_keys(request).await?;
                Ok::<_, anyhow::Error>(())
            })
            .await?;
        }
        let revoke_key = async || {
            operate(cluster, 2, "token key revoke reader")
                .await
                .map(drop)
        };
        Box::pin(all_end(cluster, &key, revoke_key)).await?;

        // A node that was down learns of the revocation before it serves. Other subjects are
        // unaffected.
        let path = "/v1/poll?topic=orders.quiet";
        let carl = token("carl", json!({ "subscribe": ["orders.>"] }));
        allowed(cluster, path, Some(&carl)).await?;
        cluster.kill(0).await?;
        // The stopped node may have been the metadata leader.
        until("another leader", TIMEOUT, || revoke(cluster, 1, "carl")).await?;
        cluster.start_node(0).await?;
        for credential in [&carl, &anna, &key] {
            denied(cluster, path, Some(credential), "unauthenticated").await?;
        }
        let ben = token("ben", json!({ "subscribe": ["orders.>"] }));
        allowed(cluster, path, Some(&ben)).await?;
        // A new login gets a token that is issued in a later second.
        until("the next second", TIMEOUT, || async {
            let later = issued_at("anna", now(), grants.clone());
            allowed(cluster, path, Some(&later)).await.map(drop)
        })
        .await
    })
}

/// A WebSocket reports the reason both in a frame and in its close code.
#[test]
fn s19_a_socket_receives_the_reason_why_it_ends() -> Result<()> {
    closed(1, async |cluster| {
        let anna = token("anna", json!({ "subscribe": ["orders.>"] }));
        let mut ws = hello(&cluster.node(0).edge, Some(&anna)).await?;
        revoke(cluster, 0, "anna").await?;
        ending(&mut ws, "unauthenticated", 4500).await
    })
}
