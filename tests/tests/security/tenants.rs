//! Tenants in tokens, and the revocation and erasure of a tenant.

use ::http::Method;
use anyhow::{Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http::HttpResponse;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;

use super::{allowed, ask, denied, invalid_field, operate, published, setup};
use crate::support::{
    TIMEOUT, contains, expect_status, hello, issued_at, now, open_stream, piped_with, post_batch,
    round_trip, signed,
};

const ACME: &str = r#"{"tenant":"t.acme"}"#;
const CHAT: &str = "/v1/poll?topic=t.acme.chat";

/// Gives each user the topics of the tenant in their token. Anyone may read `t.acme.faq`.
fn with_tenants(nodes: usize, edges: usize) -> Setup {
    let mut setup = Setup {
        edges,
        ..setup(nodes)
    };
    let (auth, own) = (&mut setup.auth, "t.{tenant}.>".to_owned());
    auth.tenant_claim = "/org/id".to_owned();
    auth.anonymous.subscribe.push("t.acme.faq".to_owned());
    auth.user.subscribe.push(own.clone());
    auth.user.publish.push(own.clone());
    auth.user.presence.push(own);
    setup
}

fn member(subject: &str, tenant: &str) -> String {
    let claims =
        json!({ "sub": subject, "iat": now(), "exp": now() + 3_600, "org": { "id": tenant } });
    signed(&json!({ "alg": "HS256" }), &claims)
}

/// Sends an administrator's request, such as `GET /v1/rules`, to the last node.
async fn administer(cluster: &Cluster, request: &str, body: &str) -> Result<Value> {
    let (method, path) = request.split_once(' ').expect("a method");
    let node = cluster.nodes().last().expect("a node");
    let response = ask(node, method.parse()?, path, cluster.operator(), body).await?;
    expect_status(&response, 200)?;
    response.json()
}

async fn declare_tenants(cluster: &Cluster) -> Result<()> {
    administer(cluster, "PUT /v1/quotas?pattern=t.*.%3E", "{}").await?;
    Ok(())
}

async fn topics(cluster: &Cluster, prefix: &str) -> Result<Vec<String>> {
    let page = administer(cluster, &format!("GET /v1/topics?prefix={prefix}"), "").await?;
    let rows = page["topics"].as_array().into_iter().flatten();
    let names = rows.filter_map(|row| row["topic"].as_str());
    Ok(names.map(str::to_owned).collect())
}

/// Joins a room, and stays connected for as long as the token is valid.
async fn join(cluster: &Cluster, token: &str, room: &str) -> Result<AbortOnDropHandle<()>> {
    let mut ws = hello(&cluster.node(0).edge, Some(token)).await?;
    let joined = round_trip(&mut ws, json!({ "type": "join", "id": 1, "topic": room })).await?;
    ensure!(joined["type"] == "joined", "{joined}");
    let stay = async move { while ws.frame().await.is_ok() {} };
    Ok(AbortOnDropHandle::new(tokio::spawn(stay)))
}

async fn is_open(ws: &mut Ws) -> Result<bool> {
    let response = round_trip(ws, json!({ "type": "ping", "id": 1 })).await?;
    Ok(response["type"] == "pong")
}

#[test]
fn revoking_a_tenant_ends_its_sessions_on_every_node_and_no_others() -> Result<()> {
    Cluster::run_with(with_tenants(1, 1), async |cluster| {
        let (anna, bob) = (member("anna", "acme"), member("bob", "beta"));
        let guest = issued_at("guest", now(), json!({ "subscribe": ["t.acme.chat"] }));
        let agent = issued_at("agent", now(), json!({ "subscribe": ["t.*.chat"] }));
        declare_tenants(cluster).await?;
        published(cluster, "t.acme.chat", Some(&anna)).await?;
        denied(cluster, CHAT, Some(&bob), "forbidden").await?;
        let (storage, edge) = (&cluster.node(0).edge, &cluster.node(1).edge);
        let ending = [
            hello(storage, Some(&anna)).await?,
            hello(edge, Some(&guest)).await?,
        ];
        let staying = [
            hello(edge, Some(&bob)).await?,
            hello(edge, Some(&agent)).await?,
        ];
        let sse = open_stream(
            edge,
            &format!("/v1/sse?topic=t.acme.chat&token={anna}"),
            &[],
        )
        .await?;

        let revoked = administer(cluster, "POST /v1/revoke", ACME).await?;
        ensure!(
            revoked["tenant"] == "t.acme" && revoked["revoked_ms"].is_u64(),
            "{revoked}"
        );
        for mut ws in ending {
            let last = within("the end of the session", TIMEOUT, ws.frame()).await??;
            ensure!(last["code"] == "unauthenticated", "{last}");
        }
        let streamed = within("the end of the stream", TIMEOUT, HttpResponse::read(sse)).await??;
        contains(&streamed.text(), &["subscribed", "`t.acme` were revoked"])?;
        denied(cluster, CHAT, Some(&anna), "unauthenticated").await?;
        until("a valid new token", TIMEOUT, || async {
            allowed(cluster, CHAT, Some(&member("anna", "acme"))).await
        })
        .await?;
        for mut ws in staying {
            ensure!(is_open(&mut ws).await?);
        }
        allowed(cluster, "/v1/poll?topic=t.acme.faq", Some(&bob)).await?;

        cluster.kill(0).await?;
        cluster.start_node(0).await?;
        denied(cluster, CHAT, Some(&anna), "unauthenticated").await?;
        let listed = administer(cluster, "GET /v1/revocations?tenant=t.acme", "").await?;
        let row = &listed["revocations"][0];
        ensure!(
            row["subject"] == "$tenant.t.acme" && row["tenant"] == "t.acme",
            "{listed}"
        );
        let path = "/v1/revocations?tenant=t.acme";
        let lifted = ask(
            cluster.node(0),
            Method::DELETE,
            path,
            cluster.operator(),
            "",
        )
        .await?;
        let lifted = lifted.json()?;
        ensure!(lifted["lifted"] == true, "{lifted}");
        allowed(cluster, CHAT, Some(&anna)).await.map(drop)
    })
}

#[test]
fn only_a_declared_tenant_is_revoked_or_erased() -> Result<()> {
    Cluster::run_with(with_tenants(1, 0), async |cluster| {
        let anna = member("anna", "acme");
        published(cluster, "t.acme.chat", Some(&anna)).await?;
        let refuses = async |tenant: &str| {
            let body = json!({ "tenant": tenant }).to_string();
            for path in ["/v1/revoke", "/v1/erase"] {
                let response = ask(
                    cluster.node(0),
                    Method::POST,
                    path,
                    cluster.operator(),
                    &body,
                );
                invalid_field(&response.await?, "tenant")?;
            }
            anyhow::Ok(())
        };
        refuses("t.acme").await?;
        declare_tenants(cluster).await?;
        for slip in ["t", "acme", "t.acme.chat", "t.acme.", "t.acme.>", "t.*", ""] {
            refuses(slip).await?;
        }
        allowed(cluster, CHAT, Some(&anna)).await?;
        ensure!(topics(cluster, "t.").await? == ["t.acme.chat"]);
        Ok(())
    })
}

#[test]
fn an_erasure_deletes_many_topics_and_ephemeral_streams_but_no_neighbour() -> Result<()> {
    Cluster::run_with(with_tenants(3, 1), async |cluster| {
        const TOPICS: usize = 2_500;
        declare_tenants(cluster).await?;
        let ephemeral = r#"{"class":"ephemeral"}"#;
        administer(cluster, "PUT /v1/rules?pattern=t.*.typing", ephemeral).await?;
        let line = |n| format!("{}\n", json!({ "topic": format!("t.acme.{n}"), "data": n }));
        for first in (0..TOPICS).step_by(500) {
            let lines: String = (first..first + 500).map(line).collect();
            let response = post_batch(&cluster.node(0).edge, cluster.operator(), &lines).await?;
            expect_status(&response, 200)?;
        }
        let neighbours = ["t.acme", "t.acme-b.x", "t.acme2.typing"];
        for topic in neighbours.into_iter().chain(["t.acme.typing"]) {
            published(cluster, topic, cluster.operator()).await?;
        }

        let erased = administer(cluster, "POST /v1/erase", ACME).await?;
        ensure!(
            erased == json!({ "tenant": "t.acme", "deleted": TOPICS, "done": true }),
            "{erased}"
        );
        ensure!(topics(cluster, "t.").await? == neighbours);
        let quotas = administer(cluster, "GET /v1/quotas", "").await?;
        ensure!(quotas["quotas"][0]["pattern"] == "t.*.>", "{quotas}");
        Ok(())
    })
}

#[test]
fn an_erasure_is_not_done_while_a_departure_would_store_a_name_again() -> Result<()> {
    Cluster::run_with(with_tenants(1, 0), async |cluster| {
        declare_tenants(cluster).await?;
        let hook = format!(
            "hook create rooms http://{}/ --presence t.>",
            cluster.ops(0)
        );
        operate(cluster, 0, &hook).await?;
        operate(cluster, 0, "hook pause rooms").await?;
        let (anna, ben) = (member("anna", "acme"), member("ben", "acme"));
        let _anna = join(cluster, &anna, "t.acme.room").await?;
        let _bob = join(cluster, &member("bob", "beta"), "t.beta.room").await?;
        let poll = "/v1/poll?topic=t.acme.room&join=t.acme.room&stay=35";
        allowed(cluster, poll, Some(&ben)).await?;
        let has_events = async |room: &str| {
            let path = format!("GET /v1/poll?topic=$events.{room}&from=earliest");
            let page = administer(cluster, &path, "").await?;
            anyhow::Ok(page["items"].to_string().contains("member"))
        };
        until("the events", TIMEOUT, || async {
            ensure!(has_events("t.acme.room").await? && has_events("t.beta.room").await?);
            Ok(())
        })
        .await?;

        for done in [false, true] {
            let erased = administer(cluster, "POST /v1/erase", ACME).await?;
            ensure!(erased["done"] == done && erased["deleted"] == 0, "{erased}");
        }
        let agent = issued_at("agent", now(), json!({ "presence": ["t.>"] }));
        let members = allowed(cluster, "/v1/members?topic=t.acme.room", Some(&agent)).await?;
        let members = members.json()?;
        ensure!(members["count"] == 0, "{members}");
        ensure!(!has_events("t.acme.room").await? && has_events("t.beta.room").await?);
        Ok(())
    })
}

/// Runs a command as the operator, and verifies its exit code and a part of its standard error.
async fn notes(cluster: &Cluster, line: &str, code: i32, part: &str) -> Result<()> {
    let args: Vec<&str> = line.split(' ').collect();
    let env = [("FANFARE_TOKEN", cluster.operator().unwrap_or_default())];
    let output = piped_with(cluster.node(0), &args, &env).await?;
    ensure!(output.code == Some(code), "{line}: {}", output.stderr);
    contains(&output.stderr, &[part])
}

#[test]
fn the_commands_revoke_lift_and_erase_a_tenant_and_keep_it_out_of_a_restore() -> Result<()> {
    Cluster::run_with(with_tenants(1, 0), async |cluster| {
        let anna = member("anna", "acme");
        declare_tenants(cluster).await?;
        published(cluster, "t.acme.chat", Some(&anna)).await?;
        published(cluster, "t.beta.chat", cluster.operator()).await?;
        let backup = tempfile::NamedTempFile::new()?;
        std::fs::write(&backup, operate(cluster, 0, "backup").await? + "\n")?;
        operate(cluster, 0, "token revoke --tenant t.acme").await?;
        denied(cluster, CHAT, Some(&anna), "unauthenticated").await?;
        let listed = operate(cluster, 0, "token revocation list").await?;
        contains(&listed, &["$tenant.t.acme"])?;
        operate(cluster, 0, "token revocation lift --tenant t.acme").await?;
        allowed(cluster, CHAT, Some(&anna)).await?;

        ensure!(
            operate(cluster, 0, "erase --tenant t.acme").await.is_err(),
            "it must ask"
        );
        notes(
            cluster,
            "erase --tenant t.acmee",
            2,
            "t.acmee has no topics",
        )
        .await?;
        let env = [("FANFARE_TOKEN", cluster.operator().unwrap_or_default())];
        let slip = ["erase", "--tenant", "acme", "--yes"];
        let refusal = piped_with(cluster.node(0), &slip, &env).await?.stderr;
        contains(&refusal, &["no quota declares"])?;
        ensure!(!refusal.contains("erasing"), "{refusal}");
        let printed = operate(cluster, 0, "erase --tenant t.acme --yes --no-scrub --json").await?;
        let erased: Value = printed.parse()?;
        ensure!(
            erased == json!({ "tenant": "t.acme", "deleted": 1, "done": true }),
            "{erased}"
        );
        denied(cluster, CHAT, Some(&anna), "unauthenticated").await?;

        let restore = format!("restore {} --except-tenant", backup.path().display());
        notes(cluster, &format!("{restore} acme"), 2, "whole prefix").await?;
        notes(
            cluster,
            "token revoke --tenant t.Acme",
            0,
            "t.Acme has no topics",
        )
        .await?;
        notes(
            cluster,
            &format!("{restore} t.acme"),
            0,
            "revoked tenants t.Acme.",
        )
        .await?;
        ensure!(topics(cluster, "t.").await? == ["t.beta.chat"]);
        // No line about the tokens of t.acme comes between these two, because they are revoked.
        let ending = "1 message of t.beta\nwarning: the old tokens of t.beta are not revoked";
        notes(cluster, &format!("{restore} t.acme,t.beta"), 0, ending).await
    })
}
