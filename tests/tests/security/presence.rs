//! Presence permissions: who may join, under which identity, and who may see the members.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use serde_json::{Value, json};

use super::{allowed, closed, denied, get, operate, setup};
use crate::support::{TIMEOUT, hello, round_trip, token};

/// Waits until an authorized viewer sees these members in `chat.7`.
async fn until_members(cluster: &Cluster, count: u64, members: Value) -> Result<()> {
    let viewer = token("viewer", json!({"presence": ["chat.7"]}));
    until("the members", TIMEOUT, || async {
        let list = get(cluster, "/v1/members?topic=chat.7", Some(&viewer))
            .await?
            .json()?;
        ensure!(
            list["count"] == count && list["members"] == members,
            "{list}"
        );
        Ok(())
    })
    .await
}

#[test]
fn only_the_grant_presence_shows_members_and_it_shows_nothing_else() -> Result<()> {
    closed(1, async |cluster| {
        let reader = token(
            "anna",
            json!({"subscribe": [">", "$members.>"], "history": ["$members.>"], "admin": true}),
        );
        let elsewhere = token("anna", json!({"presence": ["chat.8"]}));
        let visitor = token("anna", json!({"presence": ["chat.*"]}));
        for path in [
            "members?topic=chat.7",
            "poll?topic=$members.chat.7",
            "tail?topic=$members.chat.7",
            "poll?join=chat.7",
            "sse?join=chat.7",
        ] {
            let path = format!("/v1/{path}");
            for token in [&reader, &elsewhere] {
                denied(cluster, &path, Some(token), "forbidden").await?;
            }
            denied(cluster, &path, None, "unauthenticated").await?;
        }
        allowed(cluster, "/v1/poll?topic=$members.chat.7", Some(&visitor)).await?;
        // A request that is refused joins nothing.
        let both = "/v1/poll?topic=chat.7&join=chat.7";
        denied(cluster, both, Some(&visitor), "forbidden").await?;
        let ben = token("ben", json!({"presence": [">"]}));
        allowed(cluster, "/v1/poll?join=chat.7", Some(&ben)).await?;
        until_members(cluster, 1, json!([{"id": "ben"}])).await
    })
}

#[test]
fn a_member_id_comes_only_from_the_subject_or_a_backend() -> Result<()> {
    let mut setup = setup(1);
    setup.auth.anonymous.presence = vec!["chat.7".to_owned()];
    Cluster::run_with(setup, async |cluster| {
        let as_anna = "/v1/poll?join=chat.7&member=anna";
        for who in [Some(token("mallory", json!({}))), None] {
            denied(cluster, as_anna, who.as_deref(), "invalid_argument").await?;
        }
        let mut anonymous = hello(&cluster.node(0).edge, None).await?;
        let join = json!({"type": "join", "id": 1, "topic": "chat.7", "member": "anna"});
        let joined = round_trip(&mut anonymous, join).await?;
        ensure!(
            joined == json!({"type": "joined", "id": 1, "topic": "chat.7"}),
            "{joined}"
        );
        until_members(cluster, 1, json!([])).await?;

        let key = operate(cluster, 0, "token key create backend --presence=chat.*").await?;
        let both = format!("{as_anna}&join=chat.8");
        allowed(cluster, &both, Some(&key)).await?;
        until_members(cluster, 2, json!([{"id": "anna"}])).await
    })
}

#[test]
fn a_token_sets_the_member_data_and_a_new_one_changes_it_or_ends_the_membership() -> Result<()> {
    let mut setup = setup(1);
    setup.auth.user.presence = vec!["chat.*".to_owned()];
    Cluster::run_with(setup, async |cluster| {
        let listed = |name: &str| json!([{"id": "anna", "data": {"name": name}}]);
        let named = |name: &str| token("anna", json!({"member_data": {"name": name}}));
        let mut ws = hello(&cluster.node(0).edge, Some(&named("Anna"))).await?;
        let lie = json!({"type": "join", "id": 1, "topic": "chat.7", "data": {"name": "The boss"}});
        ensure!(round_trip(&mut ws, lie).await?["code"] == "invalid_argument");
        ensure!(
            round_trip(&mut ws, json!({"type": "join", "id": 2, "topic": "chat.7"})).await?["member"]
                == "anna"
        );
        until_members(cluster, 1, listed("Anna")).await?;

        let refresh = json!({"type": "refresh", "id": 3, "token": named("Anna K.")});
        round_trip(&mut ws, refresh).await?;
        until_members(cluster, 1, listed("Anna K.")).await?;

        let less = token("anna", json!({"subscribe": ["chat.7"]}));
        let left = round_trip(&mut ws, json!({"type": "refresh", "id": 4, "token": less})).await?;
        ensure!(
            left["type"] == "left" && left["code"] == "forbidden" && left["id"].is_null(),
            "{left}"
        );
        until_members(cluster, 0, json!([])).await
    })
}
