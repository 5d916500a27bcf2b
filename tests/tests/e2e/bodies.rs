//! Requests that are rejected before their body is read. A client that sends everything before it
//! reads must get the error and be able to reuse the connection. Proxies work this way, and mark a
//! node as down if it closes the connection.

use anyhow::{Context as _, Result};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::plain::Plain;

/// The size of a photo.
const LARGE: usize = 1_000_000;

#[test]
fn every_refusal_reaches_its_client_and_the_next_request_is_served() -> Result<()> {
    Cluster::run_real(1, async |cluster| {
        let photo = vec![b'x'; LARGE];
        let text = "Content-Type: text/plain\r\n";
        let foreign = "Origin: http://evil.example\r\n";
        let publish = "POST /v1/publish?topic=a";
        let edge = [
            (publish, text, 413),
            ("POST /v1/publish?topic=bad%20topic", text, 400),
            ("POST /v1/publish?topic=a&colour=red", text, 400),
            (publish, "Authorization: Bearer x\r\n", 401),
            (publish, "Content-Encoding: gzip\r\n", 415),
            (publish, foreign, 403),
            (publish, "Host: evil.example\r\n", 403),
            ("POST /v1/publish/batch", text, 400),
            ("POST /v1/publish/batch?colour=red", "", 400),
            ("POST /v1/nowhere", "", 404),
            ("POST /v1/sse?topic=a", "", 405),
            ("PUT /v1/publish?topic=a", "", 405),
            ("GET /v1/sse?topic=bad%20topic", "", 400),
            ("GET /v1/ws?topic=a", "", 400),
            ("GET /v1/poll?topic=bad%20topic", "", 400),
            ("POST /dev/nodes/9/nothing", "", 404),
            ("POST /dev/nodes/1/stop", foreign, 403),
        ];
        let ops = [
            ("POST /cluster/init?shards=0", "", 400),
            ("POST /cluster/init", foreign, 403),
            ("POST /readyz", "", 405),
            ("POST /nowhere", "", 404),
        ];
        let endpoints = [
            (
                &*cluster.node(0).edge,
                "POST /v1/publish?topic=good",
                &edge[..],
            ),
            (cluster.ops(0), "GET /healthz", &ops[..]),
        ];
        for (address, good, refused) in endpoints {
            let mut client = Plain::open(address).await?;
            for (what, headers, status) in refused {
                let response = client.request(what, headers, &photo).await;
                let response = response.with_context(|| format!("{what} {headers}"))?;
                assert_eq!(
                    response.status, *status,
                    "{what} {headers}: {}",
                    response.body
                );
                assert!(!response.closes(), "{what} {headers}: {}", response.head);
                let next = client.request(good, text, b"good").await;
                let next = next.with_context(|| format!("after {what} {headers}"))?;
                assert_eq!(next.status, 200, "after {what} {headers}: {}", next.body);
            }
        }
        Ok(())
    })
}
