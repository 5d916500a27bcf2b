//! What the gRPC and peer ports refuse before they look at a call: web pages, and callers without a credential.

use ::http::{Method, StatusCode};
use anyhow::{Context as _, Result, ensure};
use fanfare_server::config::Allowed;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::grpc::METHODS;
use fanfare_tests::wire::http;
use fanfare_tests::wire::machine;
use tonic::Code;

use super::alone::alone;
use super::setup;
use crate::support::post_http2;

const GRPC: (&str, &str) = ("content-type", "application/grpc");
const TEXT: (&str, &str) = ("content-type", "text/plain");
const PAGE: (&str, &str) = ("origin", "https://other.example");
const DELETE: &str = "/fanfare.v1.TopicAdmin/Delete";
/// A gRPC message whose first field is `news`.
const NEWS: &[u8] = b"\0\0\0\0\x06\n\x04news";
const EMPTY: &[u8] = b"\0\0\0\0\0";

/// Sends a POST over HTTP/2, and returns its HTTP status and its gRPC status.
async fn post(
    address: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &'static [u8],
) -> Result<(StatusCode, Code)> {
    let stream = machine::connect(address).await?;
    let (status, code) = post_http2(stream, path, headers, body.to_vec()).await?;
    Ok((status, code.context("no gRPC status")?))
}

#[test]
fn a_web_page_cannot_call_an_open_node() -> Result<()> {
    alone(async |process| {
        let node = &process.node;
        http::publish(&node.edge, "news", "kept").await?;
        let peer_call = "/fanfare.peer.v1.Members/Identify";
        for (address, path) in [(&node.grpc, DELETE), (&process.peer, peer_call)] {
            for (headers, over_http1, over_http2) in [
                (&[PAGE, TEXT][..], 403, 403),
                (&[PAGE, GRPC], 403, 403),
                (&[TEXT], 505, 415),
                (&[("content-type", "application/grpc-web")], 505, 415),
                (&[], 505, 415),
            ] {
                let response = http::send(address, Method::POST, path, headers, NEWS).await?;
                ensure!(response.status == over_http1, "{headers:?}: {response:?}");
                let (status, _) = post(address, path, headers, NEWS).await?;
                ensure!(status == over_http2, "{headers:?}: {status}");
            }
            let response = http::send(address, Method::POST, path, &[GRPC], NEWS).await?;
            ensure!(response.status == 505, "{response:?}");
        }
        let response = http::send(&node.grpc, Method::GET, DELETE, &[GRPC], NEWS).await?;
        ensure!(response.status == 200 && response.body.is_empty());
        let news = || http::get(&node.edge, "/v1/poll?topic=news");
        ensure!(news().await?.text().contains("kept"), "it was deleted");

        let proto = ("content-type", "application/grpc+proto");
        ensure!(post(&node.grpc, DELETE, &[proto], NEWS).await?.1 == Code::Ok);
        ensure!(!news().await?.text().contains("kept"));
        Ok(())
    })
}

#[test]
fn a_missing_credential_is_reported_before_a_wrong_argument() -> Result<()> {
    let mut setup = setup(1);
    setup.auth.anonymous = Allowed::default();
    Cluster::run_with(setup, async |cluster| {
        let address = &cluster.node(0).grpc;
        for path in METHODS {
            for headers in [&[GRPC][..], &[GRPC, ("authorization", "Bearer wrong")]] {
                let (_, code) = post(address, path, headers, EMPTY).await?;
                ensure!(code == Code::Unauthenticated, "{path}: {code:?}");
            }
        }
        let bearer = format!("Bearer {}", cluster.operator().context("a token")?);
        let (_, code) = post(address, DELETE, &[GRPC, ("authorization", &bearer)], EMPTY).await?;
        ensure!(code == Code::InvalidArgument, "{code:?}");
        Ok(())
    })
}
