//! Trimming a topic on request, over HTTP and gRPC.

use ::http::Method;
use anyhow::{Result, ensure};
use fanfare_client::Position;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::TRANSPORTS;
use serde_json::{Value, json};

use crate::support::{ephemeral, next_gap, read_numbers, send_as, subscribe};

async fn trim(cluster: &Cluster, query: &str) -> Result<Value> {
    let (edge, path) = (&cluster.node(0).edge, format!("/v1/messages?topic={query}"));
    let response = send_as(edge, Method::DELETE, &path, None, &[], "").await?;
    response.json()
}

#[test]
fn a_reader_from_before_a_trim_gets_a_gap_that_names_no_limit() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "doc", 1..=5).await?;
        let first = cluster.position("doc", 1).await?;
        let epoch = first.parse::<Position>()?.epoch.0;
        let request = pb::TrimRequest {
            topic: "doc".to_owned(),
            through: Some(pb::Position { epoch, offset: 3 }),
        };
        cluster.topic_admin(0).await?.trim(request).await?;
        // A trim that has already happened succeeds, and brings nothing back.
        let repeated = trim(cluster, &format!("doc&through={first}")).await?;
        assert_eq!(
            repeated,
            json!({ "topic": "doc", "through": first, "deleted": true })
        );
        for transport in TRANSPORTS {
            let mut session = subscribe(transport, cluster.node(0), "doc", &first).await?;
            let gap = next_gap(&mut session).await?;
            let found = (&*gap.reason, gap.by.as_deref(), gap.missed);
            assert_eq!(found, ("trimmed", None, Some(2)), "{transport:?}");
            read_numbers(&mut session, 4..=5).await?;
        }
        Ok(())
    })
}

#[test]
fn a_trim_that_names_no_position_of_the_topic_drops_nothing() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.put_rule("live", ephemeral()).await?;
        let live = http::publish(&cluster.node(0).edge, "live", "x").await?;
        cluster.publish(0, "doc", 1..=2).await?;
        let head = cluster.position("doc", 2).await?;
        let epoch = head.parse::<Position>()?.epoch.0;
        for (query, code) in [
            (format!("doc&through={epoch}-0"), None),
            (format!("doc&through={epoch}-3"), Some("expectation_failed")),
            (
                format!("doc&through={}-1", epoch + 1),
                Some("expectation_failed"),
            ),
            (
                format!("doc&through={head}&position={head}"),
                Some("invalid_argument"),
            ),
            (format!("live&through={live}"), Some("invalid_argument")),
            (format!("none&through={head}"), Some("topic_not_found")),
            (
                format!("$members.doc&through={head}"),
                Some("invalid_topic"),
            ),
        ] {
            let body = trim(cluster, &query).await?;
            ensure!(body["code"].as_str() == code, "{query}: {body}");
        }
        let mut session = subscribe(TRANSPORTS[0], cluster.node(0), "doc", "earliest").await?;
        read_numbers(&mut session, 1..=2).await.map(drop)
    })
}
