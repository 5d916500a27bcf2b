//! Checks which routes and gRPC methods require a credential, including any that are added later.

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf as _, BufMut as _, Bytes};
use fanfare_server::keys::DEV_SECRET;
use fanfare_tests::cluster::authorized;
use fanfare_tests::wire::grpc::{self, METHODS, pb};
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::Ws;
use prost::Message;
use serde_json::json;
use tokio_stream::StreamExt as _;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Code, Status};

use ::http::Method;

use super::{closed, code, denied, get};
use crate::support::{
    command, contains, ending, hello, now, post_batch, post_text, round_trip, run_to_end, signed,
    token,
};

/// A codec that passes messages through as raw bytes.
#[derive(Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

/// Builds a request that is valid apart from its credential.
fn request(path: &str) -> Vec<u8> {
    let method = path.rsplit('/').next().unwrap_or_default();
    let topic = || "orders.new".to_owned();
    let draft = || {
        Some(pb::Draft {
            topic: topic(),
            payload: "x".into(),
            ..pb::Draft::default()
        })
    };
    let node = || "n1".to_owned();
    match method {
        "Publish" => pb::PublishRequest { draft: draft() }.encode_to_vec(),
        "PublishStream" => pb::PublishStreamRequest {
            id: 1,
            draft: draft(),
            timeout_ms: 0,
            in_order: false,
        }
        .encode_to_vec(),
        "Subscribe" => pb::SubscribeRequest {
            topics: vec![pb::Start {
                topic: topic(),
                ..pb::Start::default()
            }],
            ..pb::SubscribeRequest::default()
        }
        .encode_to_vec(),
        "Page" => pb::PageRequest {
            topic: topic(),
            ..pb::PageRequest::default()
        }
        .encode_to_vec(),
        "State" => pb::StateRequest {
            topic: topic(),
            ..pb::StateRequest::default()
        }
        .encode_to_vec(),
        "List" if path.contains("Presence") => pb::ListMembersRequest {
            topic: topic(),
            ..pb::ListMembersRequest::default()
        }
        .encode_to_vec(),
        "Create" => pb::CreateTopicRequest {
            name: topic(),
            ..pb::CreateTopicRequest::default()
        }
        .encode_to_vec(),
        "Get" => pb::GetTopicRequest { name: topic() }.encode_to_vec(),
        "Delete" => pb::DeleteTopicRequest {
            name: topic(),
            ..pb::DeleteTopicRequest::default()
        }
        .encode_to_vec(),
        "DeleteMessage" => pb::DeleteMessageRequest {
            topic: topic(),
            ..pb::DeleteMessageRequest::default()
        }
        .encode_to_vec(),
        "Trim" => pb::TrimRequest {
            topic: topic(),
            through: Some(pb::Position::default()),
        }
        .encode_to_vec(),
        "SetRules" => pb::SetRulesRequest {
            name: topic(),
            rules: Some(pb::Rules::default()),
            ..pb::SetRulesRequest::default()
        }
        .encode_to_vec(),
        "PutRule" => pb::PutRuleRequest {
            pattern: topic(),
            rules: Some(pb::Rules::default()),
            ..Default::default()
        }
        .encode_to_vec(),
        "DeleteRule" => pb::DeleteRuleRequest {
            pattern: topic(),
            ..Default::default()
        }
        .encode_to_vec(),
        "DrainNode" => pb::DrainNodeRequest { node: node() }.encode_to_vec(),
        "RemoveNode" => pb::RemoveNodeRequest {
            node: node(),
            ..pb::RemoveNodeRequest::default()
        }
        .encode_to_vec(),
        "ReplaceNode" => pb::ReplaceNodeRequest {
            old: node(),
            new: "n2".to_owned(),
        }
        .encode_to_vec(),
        "ChangeRule" => pb::ChangeRuleRequest {
            change: Some(pb::change_rule_request::Change::Delete(
                pb::DeleteRuleRequest {
                    pattern: topic(),
                    ..Default::default()
                },
            )),
        }
        .encode_to_vec(),
        "WeighRules" => pb::WeighRulesRequest {
            change: Some(pb::weigh_rules_request::Change::Delete(
                pb::DeleteRuleRequest {
                    pattern: topic(),
                    ..Default::default()
                },
            )),
        }
        .encode_to_vec(),
        "Disconnect" => pb::DisconnectRequest {
            whom: Some(pb::disconnect_request::Whom::Session("1-1".to_owned())),
        }
        .encode_to_vec(),
        _ => Vec::new(),
    }
}

/// Calls a method and returns its error, if any.
async fn call(address: &str, path: &str, token: Option<&str>) -> Result<Option<Status>> {
    let method = path.rsplit('/').next().unwrap_or_default();
    let mut client = tonic::client::Grpc::new(grpc::channel(address).await?);
    client.ready().await?;
    let call = authorized(tokio_stream::iter([request(path)]), token)?;
    let response = match client.streaming(call, path.parse()?, Raw).await {
        Ok(response) => response,
        Err(status) => return Ok(Some(status)),
    };
    match response.into_inner().message().await {
        Err(status) => Ok(Some(status)),
        // Each draft of a stream has its own response.
        Ok(Some(first)) if method == "PublishStream" => {
            use pb::publish_stream_response::Result::{Error, Receipt};
            match pb::PublishStreamResponse::decode(first)?.result {
                Some(Error(why)) => Ok(Some(Status::new(Code::from(why.code), why.message))),
                Some(Receipt(_)) | None => Ok(None),
            }
        }
        Ok(_) => Ok(None),
    }
}

#[test]
fn s01_every_endpoint_requires_a_credential() -> Result<()> {
    closed(1, async |cluster| {
        let node = cluster.node(0);
        let topic = "topic=orders.new";
        for route in ["poll", "sse", "tail", "state"] {
            let response = get(cluster, &format!("/v1/{route}?{topic}"), None).await?;
            ensure!(response.status == 401 && response.header("www-authenticate") == "Bearer");
            ensure!(code(&response)? == "unauthenticated", "{route}");
        }
        let response = post_text(&node.edge, topic, "x").await?;
        ensure!(code(&response)? == "unauthenticated");
        let line = r#"{"topic":"orders.new","data":1}"#;
        let response = post_batch(&node.edge, None, line).await?;
        ensure!(response.status == 401 && code(&response)? == "unauthenticated");
        // An anonymous client may connect in order to read `public.…`, and do nothing else.
        let mut ws = hello(&node.edge, None).await?;
        let subscribe = json!({ "type": "subscribe", "id": 1, "topic": "orders.new" });
        let refused = round_trip(&mut ws, subscribe).await?;
        ensure!(refused["code"] == "unauthenticated", "{refused}");
        let mut ws = Ws::open(&node.edge, topic).await?;
        ending(&mut ws, "unauthenticated", 4500).await?;
        for path in METHODS {
            let status = call(&node.grpc, path, None).await?;
            let status = status.with_context(|| format!("{path} asks nobody"))?;
            ensure!(status.code() == Code::Unauthenticated, "{path}: {status}");
        }
        // Routes that are the same for everybody need no credential.
        for path in ["/", "/v1/ready", "/v1/errors/forbidden"] {
            let response = get(cluster, path, None).await?;
            ensure!(response.status.is_success(), "{path}: {}", response.status);
        }
        let asks = [
            ("origin", "http://localhost"),
            ("access-control-request-method", "POST"),
        ];
        let preflight = http::send(&node.edge, Method::OPTIONS, "/v1/publish", &asks, "").await?;
        ensure!(preflight.status.is_success());
        Ok(())
    })
}

#[test]
fn s29_admin_calls_require_the_admin_grant() -> Result<()> {
    closed(1, async |cluster| {
        let all = json!({ "subscribe": [">"], "publish": [">"], "history": [">"] });
        let user = token("anna", all);
        let address = &cluster.node(0).grpc;
        let admin = |path: &&&str| path.contains("Admin/");
        ensure!(METHODS.iter().filter(admin).count() > 20);
        for path in METHODS.iter().filter(admin) {
            let status = call(address, path, Some(&user)).await?;
            let code = status.as_ref().map(Status::code);
            ensure!(code == Some(Code::PermissionDenied), "{path}: {status:?}");
        }
        let admin = token("root", json!({ "admin": true }));
        let seen = call(address, "/fanfare.v1.ClusterAdmin/GetView", Some(&admin)).await?;
        ensure!(seen.is_none(), "{seen:?}");
        // The admin grant gives no access to topics.
        let poll = "/v1/poll?topic=orders.new";
        denied(cluster, poll, Some(&admin), "forbidden").await
    })
}

/// The equivalent of `s17` in tokens.rs, for streaming calls.
#[test]
fn s17_a_call_ends_with_its_token() -> Result<()> {
    closed(1, async |cluster| {
        let grants = json!({ "subscribe": [">"], "publish": [">"], "admin": true });
        // Wait for the shard with a long-lived token, because a new shard does not serve at once.
        let long = token("anna", grants.clone());
        get(cluster, "/v1/poll?topic=orders.new", Some(&long)).await?;
        let claims = json!({ "sub": "anna", "exp": now() + 15, "fanfare": grants });
        let short = signed(&json!({ "alg": "HS256" }), &claims);
        let ends = async |path: &str| {
            let method = path.rsplit('/').next().unwrap_or_default();
            let channel = grpc::channel(&cluster.node(0).grpc).await?;
            let mut client = tonic::client::Grpc::new(channel);
            client.ready().await?;
            // A publisher keeps its request stream open.
            let later = tokio_stream::pending().take(usize::from(method == "PublishStream"));
            let messages = tokio_stream::iter([request(path)]).chain(later);
            let call = authorized(messages, Some(&short))?;
            let mut responses = client
                .streaming(call, path.parse()?, Raw)
                .await?
                .into_inner();
            loop {
                match responses.message().await {
                    Ok(Some(_)) => {}
                    Ok(None) => anyhow::bail!("{path} ends without a reason"),
                    Err(status) => return Ok::<_, anyhow::Error>((path.to_owned(), status)),
                }
            }
        };
        let (stream, session, view) = tokio::try_join!(
            ends("/fanfare.v1.Publisher/PublishStream"),
            ends("/fanfare.v1.Subscriber/Subscribe"),
            ends("/fanfare.v1.ClusterAdmin/WatchView"),
        )?;
        for (path, status) in [stream, session, view] {
            let expired = status.message().contains("expired");
            ensure!(
                status.code() == Code::Unauthenticated && expired,
                "{path}: {status}"
            );
        }
        Ok(())
    })
}

#[tokio::test]
async fn s02_a_node_that_no_client_could_use_does_not_start() -> Result<()> {
    let (good, short) = ("s".repeat(32), "s".repeat(31));
    for (flag, secret, parts) in [
        (None, None, &["`insecure_open`", "auth.secret"][..]),
        (
            Some("--peer=0.0.0.0:0"),
            Some(&*good),
            &["`peer.cleartext`"],
        ),
        (Some("--ops=0.0.0.0:0"), Some(&*good), &["`ops.token`"]),
        (None, Some(&*short), &["`auth.secret`"]),
        (None, Some(DEV_SECRET), &["fanfare dev", "everybody knows"]),
    ] {
        let mut serve = command(&["serve", "--single-node", "--cluster=x", "--name=n1"])?;
        serve.arg("--data=/nowhere").args(flag);
        serve.env_remove("FANFARE_AUTH__SECRET");
        serve.envs(secret.map(|secret| ("FANFARE_AUTH__SECRET", secret)));
        let output = run_to_end(&mut serve).await?.exits(2)?;
        contains(&output.stderr, parts)?;
        ensure!(!output.stderr.contains("sss"), "{output}");
    }
    Ok(())
}

#[tokio::test]
async fn an_unrelated_variable_that_is_not_utf8_is_ignored() -> Result<()> {
    use std::os::unix::ffi::OsStrExt as _;
    let foreign = std::ffi::OsStr::from_bytes(b"caf\xe9");
    let issue = async |name: &str| {
        run_to_end(command(&["token", "issue", "anna"])?.env(name, foreign)).await
    };
    issue("LEGACY").await?.done()?;
    let output = issue("FANFARE_AUTH__SECRET").await?.exits(2)?;
    contains(&output.stderr, &["FANFARE_AUTH__SECRET is not UTF-8"])
}
