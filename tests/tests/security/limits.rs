//! Per-client limits: excess requests are rejected with the name of the limit, and other clients
//! are still served. The limits here are lower than any realistic setting.

use anyhow::{Context as _, Result, ensure};
use fanfare_server::config::{Edge, PerIp, PerSubject};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http::{self, HttpResponse};
use fanfare_tests::wire::ws::{self, Ws, WsEvent};
use hyper::body::Incoming;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Mutex;

use super::{allowed, closed, code, get, publish, published, setup};
use crate::support::{
    TIMEOUT, expect_status, get_with, hello, metric, open_stream, round_trip, send_as, token,
};
use ::http::Method;

/// More requests than any of these limits lets through in the time they take.
const MANY: u64 = 20_000;

/// Configures one node behind a loopback proxy, with these limits and anonymous reads of
/// `public.…`.
fn behind_a_proxy(edge: Edge) -> Setup {
    Setup {
        edge: Edge {
            trusted_proxies: vec!["127.0.0.0/8".to_owned()],
            ..edge
        },
        ..setup(1)
    }
}

/// Opens a stream for this client address, as a proxy would. Returns the stream or the error.
async fn stream(
    cluster: &Cluster,
    address: &str,
    token: Option<&str>,
) -> Result<std::result::Result<::http::Response<Incoming>, String>> {
    let bearer = token.map(|token| format!("Bearer {token}"));
    let mut headers = vec![("x-forwarded-for", address)];
    headers.extend(bearer.as_deref().map(|bearer| ("authorization", bearer)));
    let (edge, path) = (&cluster.node(0).edge, "/v1/tail?topic=public.news");
    let response = open_stream(edge, path, &headers).await?;
    if response.status().is_success() {
        return Ok(Ok(response));
    }
    let refusal = HttpResponse::read(response).await?;
    Ok(Err(code(&refusal)?))
}

async fn operator_is_served(cluster: &Cluster) -> Result<()> {
    until("a response to the operator", TIMEOUT, || async {
        expect_status(&http::get(cluster.ops(0), "/readyz").await?, 200)
    })
    .await
}

/// Allows one request per second from each address.
fn one_request_a_second() -> Edge {
    let per_ip = PerIp {
        requests: 1,
        ..PerIp::default()
    };
    Edge {
        per_ip,
        ..Edge::default()
    }
}

#[test]
fn s46_sessions_are_limited_and_a_freed_slot_is_reused() -> Result<()> {
    let setup = behind_a_proxy(Edge {
        max_sessions: 5,
        per_ip: PerIp {
            sessions: 2,
            ..PerIp::default()
        },
        per_subject: PerSubject {
            sessions: 1,
            ..PerSubject::default()
        },
        ..Edge::default()
    });
    Cluster::run_with(setup, async |cluster| {
        let open = async |address: &str, token: Option<&str>| -> Result<_> {
            until("a stream", TIMEOUT, || async {
                let opened = stream(cluster, address, token).await?;
                opened.map_err(anyhow::Error::msg)
            })
            .await
        };
        let first = open("192.0.2.1", None).await?;
        let _second = open("192.0.2.1", None).await?;
        let refused = stream(cluster, "192.0.2.1", None).await?.err();
        ensure!(refused.as_deref() == Some("rate_limited"), "{refused:?}");
        drop(first);
        let _first = open("192.0.2.1", None).await?;

        let anna = token("anna", Value::Null);
        let hers = open("192.0.2.2", Some(&anna)).await?;
        let refused = stream(cluster, "192.0.2.3", Some(&anna)).await?.err();
        ensure!(refused.as_deref() == Some("rate_limited"), "{refused:?}");
        drop(hers);
        let _hers = open("192.0.2.3", Some(&anna)).await?;

        let _fourth = open("192.0.2.4", None).await?;
        let _fifth = open("192.0.2.5", None).await?;
        let refused = stream(cluster, "192.0.2.6", None).await?.err();
        ensure!(refused.as_deref() == Some("overloaded"), "{refused:?}");
        operator_is_served(cluster).await?;
        for (code, least) in [("rate_limited", 2.0), ("overloaded", 1.0)] {
            let name = format!("fanfare_refusals_total{{code=\"{code}\"}}");
            ensure!(metric(cluster.ops(0), &name).await? >= least, "{code}");
        }
        Ok(())
    })
}

#[test]
fn s46_new_sessions_wait_for_the_rate_of_the_node_but_long_polls_do_not() -> Result<()> {
    let setup = behind_a_proxy(Edge {
        session_rate: 1,
        ..Edge::default()
    });
    Cluster::run_with(setup, async |cluster| {
        let edge = &cluster.node(0).edge;
        let anna = token("anna", Value::Null);
        published(cluster, "user.anna.out", Some(&anna)).await?;

        let _first = until("a WebSocket", TIMEOUT, || hello(edge, None)).await?;
        let refused = stream(cluster, "192.0.2.1", None).await?.err();
        ensure!(refused.as_deref() == Some("overloaded"), "{refused:?}");
        ensure!(hello(edge, None).await.is_err());
        for _ in 0..3 {
            let path = "/v1/poll?topic=user.anna.out&from=earliest&wait=10";
            let response = send_as(edge, Method::GET, path, Some(&anna), &[], "").await?;
            expect_status(&response, 200)?;
        }
        let _second = until("another WebSocket", TIMEOUT, || hello(edge, None)).await?;
        Ok(())
    })
}

#[test]
fn s46_the_subject_limit_applies_to_hello_and_refresh() -> Result<()> {
    let mut setup = setup(1);
    setup.edge.per_subject.sessions = 1;
    Cluster::run_with(setup, async |cluster| {
        let edge = &cluster.node(0).edge;
        let anna = token("anna", Value::Null);
        let first = hello(edge, Some(&anna)).await?;
        let mut second = Ws::open(edge, "").await?;
        let again = json!({ "type": "hello", "token": anna });
        ensure!(round_trip(&mut second, again).await?["code"] == "rate_limited");
        let mut third = hello(edge, None).await?;
        let refresh = json!({ "type": "refresh", "id": 1, "token": anna });
        third.send(&refresh).await?;
        ensure!(third.frame().await?["code"] == "rate_limited");
        first.close().await?;
        until("her session slot", TIMEOUT, || async {
            hello(edge, Some(&anna)).await?.close().await
        })
        .await?;
        // The session continued anonymously, and may now authenticate as her.
        let third = Mutex::new(third);
        until("her session slot again", TIMEOUT, || async {
            let mut third = third.lock().await;
            third.send(&refresh).await?;
            let response = third.frame().await?;
            ensure!(response["type"] == "refreshed", "{response}");
            Ok(())
        })
        .await
    })
}

/// Sends requests from these addresses until one gets `rate_limited`. Returns how many were served.
async fn until_refused(cluster: &Cluster, address: impl Fn(u64) -> String) -> Result<u64> {
    for attempt in 0..MANY {
        let address = address(attempt);
        let headers = [("x-forwarded-for", &*address)];
        let edge = &cluster.node(0).edge;
        let path = "/v1/errors/internal";
        let response = get_with(edge, path, &headers).await?;
        if response.status == 429 {
            ensure!(code(&response)? == "rate_limited");
            return Ok(attempt);
        }
        expect_status(&response, 200)?;
    }
    anyhow::bail!("none of {MANY} requests was rate limited")
}

#[test]
fn s47_an_address_is_the_one_that_a_trusted_proxy_has_seen() -> Result<()> {
    Cluster::run_with(behind_a_proxy(one_request_a_second()), async |cluster| {
        // Entries to the left of the last one are supplied by the client.
        until_refused(cluster, |n| format!("198.51.100.{}, 192.0.2.1", n % 250)).await?;
        // An IPv6 network counts as one client.
        until_refused(cluster, |n| format!("2001:db8::{:x}", n + 1)).await?;
        let other = [("x-forwarded-for", "192.0.2.2")];
        let edge = &cluster.node(0).edge;
        let response = get_with(edge, "/v1/errors/internal", &other).await?;
        ensure!(response.status == 200, "others are served");
        Ok(())
    })?;
    let mut stranger = setup(1);
    stranger.edge = one_request_a_second();
    stranger.edge.trusted_proxies = vec!["10.0.0.0/8".to_owned()];
    Cluster::run_with(stranger, async |cluster| {
        until_refused(cluster, |n| format!("198.51.100.{}", n % 250)).await?;
        Ok(())
    })
}

#[test]
fn s46_connections_per_address_are_limited() -> Result<()> {
    let mut setup = setup(1);
    setup.edge.trusted_proxies = vec!["10.0.0.0/8".to_owned()];
    setup.edge.per_ip.connections = 3;
    // These clients never send `hello`.
    setup.edge.hello_timeout = 10 * TIMEOUT;
    Cluster::run_with(setup, async |cluster| {
        let edge = &cluster.node(0).edge;
        let open = || Ws::open(edge, "");
        let mut held = Vec::new();
        for _ in 0..3 {
            held.push(until("a connection", TIMEOUT, open).await?);
        }
        ensure!(open().await.is_err(), "one above the limit");
        operator_is_served(cluster).await?;
        let closed = metric(cluster.ops(0), "fanfare_connections_closed_total").await?;
        ensure!(closed >= 1.0, "{closed}");
        held.pop().context("a connection")?.close().await?;
        until("room for another", TIMEOUT, open).await?;
        Ok(())
    })
}

#[test]
fn s49_what_a_subject_publishes_too_fast_is_refused_and_never_delivered() -> Result<()> {
    let mut setup = setup(1);
    // Even at the lowest rate, each subject has a small burst allowance.
    setup.edge.per_subject.publish_bytes = 1;
    Cluster::run_with(setup, async |cluster| {
        let (anna, bert) = (token("anna", Value::Null), token("bert", Value::Null));
        let mut acked = 0;
        let refused = loop {
            let response = publish(cluster, "user.anna.out", Some(&anna)).await?;
            match response.status.as_u16() {
                200 => acked += 1,
                _ => break response,
            }
            ensure!(acked < MANY, "none was rate limited");
        };
        ensure!(code(&refused)? == "rate_limited", "{}", refused.text());
        ensure!(refused.json()?["outcome"] == "not_placed");
        published(cluster, "user.bert.out", Some(&bert)).await?;
        let path = "/v1/poll?topic=user.anna.out&from=earliest&limit=1000";
        let found = get(cluster, path, Some(&anna)).await?.json()?;
        let items = found["items"].as_array().context("items")?.len();
        ensure!(
            u64::try_from(items)? == acked.min(1_000),
            "{items} of {acked}"
        );
        Ok(())
    })
}

#[test]
fn s08_frames_before_welcome_have_a_small_limit() -> Result<()> {
    closed(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let large = "x".repeat(33 << 10);
        let mut ws = Ws::open(edge, "").await?;
        let hello = json!({ "type": "hello", "id": 1, "client": large });
        ws.send(&hello).await?;
        loop {
            match ws.next_event().await? {
                WsEvent::Frame(response) => {
                    ensure!(response["code"] == "payload_too_large", "{response}")
                }
                WsEvent::Closed { code, .. } => {
                    ensure!(code == 1009, "{code}");
                    break;
                }
                WsEvent::Ping => {}
                WsEvent::Cut => anyhow::bail!("cut"),
            }
        }
        // A client that has sent its token need not wait for the response.
        let mut ws = Ws::open(edge, "").await?;
        let anna = token("anna", Value::Null);
        ws.send(&json!({ "type": "hello", "token": anna })).await?;
        let draft = json!({ "type": "publish", "id": 2, "topic": "user.anna.out", "data": large });
        ws.send(&draft).await?;
        ensure!(ws.frame().await?["type"] == "welcome");
        let response = ws.frame().await?;
        ensure!(response["type"] == "ack", "{response}");
        Ok(())
    })
}

#[test]
fn a_forbidden_topic_in_the_url_prevents_the_welcome() -> Result<()> {
    closed(1, async |cluster| {
        let query = "topic=public.news&topic=orders.new";
        let mut ws = Ws::open(&cluster.node(0).edge, query).await?;
        let response = ws.frame().await?;
        ensure!(
            response["type"] == "disconnect" && response["code"] == "unauthenticated",
            "{response}"
        );
        Ok(())
    })
}

#[test]
fn s39_a_flood_of_empty_frames_ends_the_session() -> Result<()> {
    closed(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        // Pings, then fragments of a message that never completes, all with a zero mask.
        let ping = [0x89, 0x80, 0, 0, 0, 0].repeat(100_000);
        let begins = [0x01, 0x80, 0, 0, 0, 0];
        let parts = [&begins[..], &[0x00, 0x80, 0, 0, 0, 0].repeat(100_000)].concat();
        for flood in [ping, parts] {
            let (stream, _) = ws::raw(edge, "topic=public.news").await?;
            let (mut read, mut write) = tokio::io::split(stream);
            let sent = async {
                // It may be closed before all is sent.
                write.write_all(&flood).await.ok();
                std::future::pending::<()>().await;
            };
            let received = async {
                let mut all = Vec::new();
                // A reset after the last frame also counts as a close.
                read.read_to_end(&mut all).await.ok();
                all
            };
            let received = async {
                tokio::select! { received = received => received, () = sent => Vec::new() }
            };
            let received = within("the end of the session", TIMEOUT, received).await?;
            let received = String::from_utf8_lossy(&received).into_owned();
            let last = received.contains("\"disconnect\"") && received.contains("rate_limited");
            ensure!(last, "{} bytes", received.len());
        }
        allowed(cluster, "/v1/poll?topic=public.news", None).await?;
        Ok(())
    })
}

#[test]
fn publishes_after_a_login_count_towards_the_subject() -> Result<()> {
    // The node is open, so that the client can publish before it sends a token.
    let mut setup = setup(1);
    setup.closed = false;
    Cluster::run_with(setup, async |cluster| {
        let node = cluster.node(0);
        let mut ws = hello(&node.edge, None).await?;
        let draft =
            |id: u64| json!({ "type": "publish", "id": id, "topic": "user.anna.out", "data": 1 });
        ws.send(&draft(1)).await?;
        ensure!(ws.frame().await?["type"] == "ack");
        let anna = token("anna", Value::Null);
        ws.send(&json!({ "type": "refresh", "id": 2, "token": anna }))
            .await?;
        ensure!(ws.frame().await?["type"] == "refreshed");
        for id in 3..6 {
            ws.send(&draft(id)).await?;
            ensure!(ws.frame().await?["type"] == "ack");
        }
        let mut admin = cluster.admin(0).await?;
        let attempt = admin
            .list_clients(pb::ListClientsRequest::default())
            .await?;
        let clients = attempt.into_inner().clients;
        let published = |subject: &str| {
            let rows = clients.iter().filter(|row| row.subject == subject);
            let paces = rows.filter_map(|row| row.published.as_ref());
            paces.map(|pace| pace.messages).sum::<u64>()
        };
        let (hers, strangers) = (published("anna"), published(""));
        ensure!(hers > strangers && strangers > 0, "{clients:?}");
        Ok(())
    })
}

#[test]
fn s07_token_guessing_is_rate_limited_and_others_are_served() -> Result<()> {
    let setup = behind_a_proxy(one_request_a_second());
    Cluster::run_with(setup, async |cluster| {
        let edge = &cluster.node(0).edge;
        let ask = async |address: &str, shown: &str| {
            let headers = [("x-forwarded-for", address)];
            let path = "/v1/poll?topic=public.news";
            send_as(edge, Method::GET, path, Some(shown), &headers, "").await
        };
        for tried in 0..MANY {
            let response = ask("192.0.2.1", &format!("a.b.{tried}")).await?;
            if response.status == 429 {
                let good = token("anna", Value::Null);
                let response = ask("192.0.2.2", &good).await?;
                expect_status(&response, 200)?;
                return Ok(());
            }
            expect_status(&response, 401)?;
        }
        anyhow::bail!("none of {MANY} tokens was rate limited")
    })
}
