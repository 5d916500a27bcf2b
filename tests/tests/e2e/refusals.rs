//! Bad input is refused with its code and the field as it was sent; nothing is clamped.

use anyhow::{Context as _, Result};
use bytes::Bytes;
use fanfare_tests::cluster::{Cluster, authorized};
use fanfare_tests::wire::grpc::pb::publisher_client::PublisherClient;
use fanfare_tests::wire::grpc::pb::subscriber_client::SubscriberClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use tonic_types::StatusExt as _;

use ::http::Method;

use crate::support::{expect_status, get_with};

#[test]
fn every_reader_refuses_bad_queries_by_name() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let cases = [
            ("", "topic", "invalid_argument"),
            ("topic=bad%20topic", "topic", "invalid_topic"),
            ("topic=a&topic=a", "topic", "invalid_argument"),
            ("topic=a&from=yesterday", "from", "invalid_argument"),
            ("topic=a&from=last:0", "from", "invalid_argument"),
            ("topic=a&cursor=AQHOpqnA", "cursor", "bad_cursor"),
            ("topic=a&colour=red", "colour", "invalid_argument"),
            ("topic=a&min_position=7", "min_position", "invalid_argument"),
        ];
        for route in ["poll", "sse", "tail"] {
            for (query, field, code) in cases {
                let response = http::get(edge, &format!("/v1/{route}?{query}")).await?;
                assert_eq!(response.status, 400, "{route}?{query}: {}", response.text());
                assert_eq!(response.header("content-type"), "application/problem+json");
                let body = response.json()?;
                assert_eq!(
                    (&body["code"], &body["field"]),
                    (&code.into(), &field.into()),
                    "{body}"
                );
                assert_eq!(body["advice"], "give_up");
                assert!(!response.header("fanfare-request-id").is_empty());
            }
        }
        let own = [
            ("poll", "limit=0", "limit"),
            ("poll", "wait=51", "wait"),
            ("sse", "heartbeat=4", "heartbeat"),
        ];
        for (route, query, field) in own {
            let response = http::get(edge, &format!("/v1/{route}?topic=a&{query}")).await?;
            assert_eq!(
                (response.status.as_u16(), &response.json()?["field"]),
                (400, &field.into())
            );
        }
        Ok(())
    })
}

#[test]
fn publishing_refuses_what_it_cannot_place() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let (text, large) = ("text/plain", "x".repeat(65_537));
        let cases = [
            ("topic=bad%20topic", text, "x", 400, "invalid_topic"),
            ("topic=$sys.a", text, "x", 400, "invalid_topic"),
            ("topic=a", "application/json", "{", 400, "invalid_payload"),
            ("topic=a", text, &large, 413, "payload_too_large"),
            ("topic=a&event=open", text, "x", 400, "invalid_argument"),
            ("topic=a&tag=novalue", text, "x", 400, "invalid_argument"),
        ];
        for (query, kind, body, status, code) in cases {
            let path = format!("/v1/publish?{query}");
            let response = http::post(edge, &path, kind, body.to_owned()).await?;
            expect_status(&response, status).context(query)?;
            let body = response.json()?;
            assert_eq!(
                (&body["code"], &body["outcome"]),
                (&code.into(), &"not_placed".into())
            );
        }
        assert!(
            !cluster.topic_exists("a").await?,
            "a refused publish creates no topic"
        );
        let missing = http::get(edge, "/v1/nowhere").await?;
        assert_eq!(
            (missing.status.as_u16(), &missing.json()?["code"]),
            (404, &"no_route".into())
        );
        let method = http::send(edge, Method::DELETE, "/v1/poll", &[], Bytes::new()).await?;
        assert_eq!(method.json()?["code"], "method_not_allowed");
        let errors = http::get(edge, "/v1/errors/bad_cursor").await?;
        assert_eq!(errors.status, 200);
        assert!(errors.header("content-type").starts_with("text/plain"));
        Ok(())
    })
}

#[test]
fn an_unlisted_origin_cannot_read_responses() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let ask = async |origin: &str, host: &str| {
            let headers = [("origin", origin), ("host", host)];
            get_with(edge, "/v1/poll?topic=a", &headers).await
        };
        let own = ask("http://localhost:3000", edge).await?;
        assert_eq!(
            own.header("access-control-allow-origin"),
            "http://localhost:3000"
        );
        let strange = ask("https://evil.example", edge).await?;
        assert_eq!(strange.header("access-control-allow-origin"), "");
        Ok(())
    })
}

#[test]
fn grpc_names_the_field_and_the_outcome() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let channel = grpc::channel(&cluster.node(0).grpc).await?;
        let draft = pb::Draft {
            topic: "bad topic".to_owned(),
            ..pb::Draft::default()
        };
        let request = pb::PublishRequest { draft: Some(draft) };
        let status = PublisherClient::new(channel.clone())
            .publish(request)
            .await
            .unwrap_err();
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        let info = status.get_details_error_info().expect("ErrorInfo");
        assert_eq!(
            (info.reason.as_str(), info.domain.as_str()),
            ("INVALID_TOPIC", "fanfare")
        );
        assert_eq!(info.metadata["outcome"], "not_placed");
        assert_eq!(info.metadata["advice"], "give_up");
        assert!(info.metadata["field"].contains("topic"));

        let request = pb::SubscribeRequest {
            cursor: "AQHOpqnA".to_owned(),
            ..Default::default()
        };
        let status = SubscriberClient::new(channel)
            .subscribe(request)
            .await
            .unwrap_err();
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        Ok(())
    })
}

#[test]
fn a_credential_that_cannot_be_checked_opens_no_admin_service() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let mut admin = cluster.admin(0).await?;
        let view = authorized(pb::GetViewRequest {}, Some("forged"))?;
        let refused = admin.get_view(view).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::Unauthenticated);
        let dump = authorized(pb::DumpShardRequest { shard: 0 }, Some("forged"))?;
        let refused = admin.dump_shard(dump).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::Unauthenticated);
        assert!(admin.get_view(pb::GetViewRequest {}).await.is_ok());
        Ok(())
    })
}
