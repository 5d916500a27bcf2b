//! Who may delete messages, and trim and delete topics.

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, authorized};
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http;
use serde_json::{Value, json};
use tonic::Code;

use super::{ask, closed, code, denied, operate, publish, setup};
use crate::support::{contains, expect_status, now, send_as, signed, token};

/// Publishes a message, and returns the paths that delete it, trim its topic, and delete that.
async fn paths(cluster: &Cluster, topic: &str) -> Result<[String; 3]> {
    let receipt = publish(cluster, topic, cluster.operator()).await?.json()?;
    let position = receipt["position"].as_str().context("no position")?;
    Ok([
        format!("/v1/messages?topic={topic}&position={position}"),
        format!("/v1/messages?topic={topic}&through={position}"),
        format!("/v1/topics?topic={topic}"),
    ])
}

/// Sends a DELETE, and returns `deleted` or the code of the error.
async fn outcome(cluster: &Cluster, path: &str, token: Option<&str>) -> Result<String> {
    let response = ask(cluster.node(0), Method::DELETE, path, token, "").await?;
    match response.status.is_success() {
        true => Ok("deleted".to_owned()),
        false => code(&response),
    }
}

#[test]
fn deleting_needs_the_delete_grant_for_the_topic_or_admin() -> Result<()> {
    closed(1, async |cluster| {
        let member = token("anna", json!({ "subscribe": [">"], "publish": [">"] }));
        let elsewhere = token("ben", json!({ "delete": ["news"] }));
        // A claim of that name outside `fanfare` belongs to the application.
        let claims = json!({ "sub": "cem", "exp": now() + 3_600, "delete": [">"] });
        let unrelated = signed(&json!({ "alg": "HS256" }), &claims);
        for path in paths(cluster, "chat.7").await? {
            assert_eq!(outcome(cluster, &path, None).await?, "unauthenticated");
            for token in [&member, &elsewhere, &unrelated] {
                assert_eq!(outcome(cluster, &path, Some(token)).await?, "forbidden");
            }
        }
        // The response does not reveal which topics exist.
        let unknown = outcome(cluster, "/v1/topics?topic=chat.8", Some(&member)).await?;
        assert_eq!(unknown, "forbidden");

        let moderator = token("dora", json!({ "delete": ["chat.*"] }));
        let admin = token("root", json!({ "admin": true }));
        let key = operate(cluster, 0, "token key create moderation --delete chat.*").await?;
        let listed = operate(cluster, 0, "token key list").await?;
        contains(&listed, &["delete chat.*"])?;
        for token in [&moderator, &admin, &key] {
            for path in paths(cluster, "chat.7").await? {
                assert_eq!(outcome(cluster, &path, Some(token)).await?, "deleted");
            }
        }
        let poll = "/v1/poll?topic=chat.7";
        denied(cluster, poll, Some(&moderator), "forbidden").await
    })
}

#[test]
fn the_delete_grant_allows_no_other_admin_call() -> Result<()> {
    closed(1, async |cluster| {
        paths(cluster, "chat.7").await?;
        let moderator = token("dora", json!({ "delete": ["chat.*"] }));
        let mut admin = cluster.topic_admin(0).await?;
        let name = "chat.7".to_owned();
        let get = authorized(pb::GetTopicRequest { name }, Some(&moderator))?;
        let status = admin.get(get).await.unwrap_err();
        assert_eq!(status.code(), Code::PermissionDenied);
        for (name, expected) in [
            ("news", Some(Code::PermissionDenied)),
            ("chat..7", Some(Code::InvalidArgument)),
            ("chat.7", None),
        ] {
            let (name, epoch) = (name.to_owned(), None);
            let request = authorized(pb::DeleteTopicRequest { name, epoch }, Some(&moderator))?;
            let status = admin.delete(request).await.err();
            assert_eq!(status.map(|status| status.code()), expected);
        }
        Ok(())
    })
}

#[test]
fn users_of_an_identity_provider_can_be_allowed_to_delete_in_their_own_topics() -> Result<()> {
    let mut setup = setup(1);
    setup.auth.user.delete = vec!["user.{sub}.>".to_owned()];
    Cluster::run_with(setup, async |cluster| {
        let [anna, ben] = ["anna", "ben"].map(|name| token(name, Value::Null));
        for path in paths(cluster, "user.anna.inbox").await? {
            assert_eq!(outcome(cluster, &path, Some(&ben)).await?, "forbidden");
            assert_eq!(outcome(cluster, &path, Some(&anna)).await?, "deleted");
        }
        Ok(())
    })
}

#[test]
fn a_cookie_does_not_authorize_a_deletion() -> Result<()> {
    closed(1, async |cluster| {
        let admin = token("root", json!({ "admin": true }));
        let cookie = format!("fanfare_token={admin}");
        let (edge, headers) = (&cluster.node(0).edge, [("cookie", cookie.as_str())]);
        for path in paths(cluster, "chat.7").await? {
            let response = send_as(edge, Method::DELETE, &path, None, &headers, "").await?;
            expect_status(&response, 401)?;
        }
        Ok(())
    })
}

#[test]
fn only_an_allowed_page_deletes_on_an_open_node() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        for path in paths(cluster, "chat.7").await? {
            for (origin, methods, status) in [
                ("https://other.example", "", 403),
                ("http://localhost:3000", "DELETE", 200),
            ] {
                let headers = [
                    ("origin", origin),
                    ("access-control-request-method", "DELETE"),
                ];
                let preflight = http::send(edge, Method::OPTIONS, &path, &headers, "").await?;
                let allowed = preflight.header("access-control-allow-methods");
                ensure!(allowed.trim_start_matches("PUT, ") == methods);
                let response = http::send(edge, Method::DELETE, &path, &headers[..1], "").await?;
                expect_status(&response, status)?;
            }
        }
        Ok(())
    })
}
