//! Presence permissions: who may join, under which identity, and who may see the members.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use super::{TIMEOUT, closed, code, get, setup, token};

async fn round_trip(ws: &mut Ws, frame: Value) -> Result<Value> {
    ws.send(&frame).await?;
    ws.frame().await
}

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
                ensure!(
                    code(&get(cluster, &path, Some(token)).await?)? == "forbidden",
                    "{path}"
                );
            }
            ensure!(
                code(&get(cluster, &path, None).await?)? == "unauthenticated",
                "{path}"
            );
        }
        ensure!(
            get(cluster, "/v1/poll?topic=$members.chat.7", Some(&visitor))
                .await?
                .status
                == 200
        );
        // A request that is refused joins nothing.
        let both = get(cluster, "/v1/poll?topic=chat.7&join=chat.7", Some(&visitor)).await?;
        ensure!(code(&both)? == "forbidden");
        get(
            cluster,
            "/v1/poll?join=chat.7",
            Some(&token("ben", json!({"presence": [">"]}))),
        )
        .await?;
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
            ensure!(code(&get(cluster, as_anna, who.as_deref()).await?)? == "invalid_argument");
        }
        let mut anonymous_socket = Ws::open(&cluster.node(0).edge, "").await?;
        round_trip(&mut anonymous_socket, json!({"type": "hello"})).await?;
        let joined = round_trip(
            &mut anonymous_socket,
            json!({"type": "join", "id": 1, "topic": "chat.7", "member": "anna"}),
        )
        .await?;
        ensure!(
            joined == json!({"type": "joined", "id": 1, "topic": "chat.7"}),
            "{joined}"
        );
        until_members(cluster, 1, json!([])).await?;

        let mut request = tonic::Request::new(pb::CreateKeyRequest {
            name: "backend".to_owned(),
            presence: vec!["chat.*".to_owned()],
            ..pb::CreateKeyRequest::default()
        });
        let operator = format!("Bearer {}", cluster.operator().unwrap());
        request
            .metadata_mut()
            .insert("authorization", operator.parse()?);
        let mut admin = ClusterAdminClient::new(grpc::channel(&cluster.node(0).grpc).await?);
        let key = admin.create_key(request).await?.into_inner().key;
        let both = format!("{as_anna}&join=chat.8");
        ensure!(get(cluster, &both, Some(&key)).await?.status == 200);
        until_members(cluster, 2, json!([{"id": "anna"}])).await
    })
}

#[test]
fn a_token_sets_the_member_data_and_a_new_one_changes_it_or_ends_the_membership() -> Result<()> {
    let mut setup = setup(1);
    setup.auth.user.presence = vec!["chat.*".to_owned()];
    Cluster::run_with(setup, async |cluster| {
        let named = |name: &str| token("anna", json!({"member_data": {"name": name}}));
        let mut ws = Ws::open(&cluster.node(0).edge, "").await?;
        round_trip(&mut ws, json!({"type": "hello", "token": named("Anna")})).await?;
        let lie = json!({"type": "join", "id": 1, "topic": "chat.7", "data": {"name": "The boss"}});
        ensure!(round_trip(&mut ws, lie).await?["code"] == "invalid_argument");
        ensure!(
            round_trip(&mut ws, json!({"type": "join", "id": 2, "topic": "chat.7"})).await?["member"]
                == "anna"
        );
        until_members(
            cluster,
            1,
            json!([{"id": "anna", "data": {"name": "Anna"}}]),
        )
        .await?;

        round_trip(
            &mut ws,
            json!({"type": "refresh", "id": 3, "token": named("Anna K.")}),
        )
        .await?;
        until_members(
            cluster,
            1,
            json!([{"id": "anna", "data": {"name": "Anna K."}}]),
        )
        .await?;

        let less = token("anna", json!({"subscribe": ["chat.7"]}));
        let left = round_trip(&mut ws, json!({"type": "refresh", "id": 4, "token": less})).await?;
        ensure!(
            left["type"] == "left" && left["code"] == "forbidden" && left["id"].is_null(),
            "{left}"
        );
        until_members(cluster, 0, json!([])).await
    })
}
