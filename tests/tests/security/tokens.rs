//! Token validation: signatures, headers and claims.

use std::fmt::Display;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fanfare_server::config::Auth;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wire::http;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use super::{allowed, closed, code, denied, get, publish, published, setup};
use crate::support::{
    ending, expect_status, get_with, hello, metric, now, signed, token, wait_for_metric,
};

const READ: &str = "/v1/poll?topic=user.anna.inbox";

fn head() -> Value {
    json!({ "alg": "HS256", "typ": "JWT" })
}

fn claims() -> Value {
    json!({ "sub": "anna", "exp": now() + 600 })
}

/// Returns the default claims with one of them replaced.
fn with(name: &str, value: Value) -> Value {
    let mut claims = claims();
    claims[name] = value;
    claims
}

/// Verifies that each of these named tokens is rejected as invalid.
async fn all_invalid(
    cluster: &Cluster,
    tokens: impl IntoIterator<Item = (impl Display, String)>,
) -> Result<()> {
    for (what, token) in tokens {
        let response = get(cluster, READ, Some(&token)).await?;
        expect_status(&response, 401).with_context(|| what.to_string())?;
        ensure!(code(&response)? == "unauthenticated", "{what}");
    }
    Ok(())
}

#[test]
fn s03_only_one_credential_is_accepted_per_request() -> Result<()> {
    closed(1, async |cluster| {
        let token = token("anna", Value::Null);
        for route in ["poll", "tail"] {
            let path = format!("/v1/{route}?topic=user.anna.inbox&token={token}");
            let response = get(cluster, &path, None).await?;
            ensure!(response.status == 400 && response.json()?["field"] == "token");
        }
        let path = format!("/v1/sse?topic=user.anna.inbox&token={token}");
        denied(cluster, &path, Some(&token), "invalid_argument").await?;
        let path = format!("/v1/publish?topic=user.anna.inbox&token={token}");
        let response = http::post(&cluster.node(0).edge, &path, "text/plain", "x").await?;
        ensure!(response.status == 400);
        Ok(())
    })
}

#[test]
fn s04_a_bad_token_is_refused_where_none_is_needed() -> Result<()> {
    closed(1, async |cluster| {
        let path = "/v1/poll?topic=public.news";
        allowed(cluster, path, None).await?;
        denied(cluster, path, Some("a.b.c"), "unauthenticated").await?;
        // Basic credentials are meant for a proxy that requires a password.
        let basic = [("authorization", "Basic YW5uYTpzZWNyZXQ=")];
        let edge = &cluster.node(0).edge;
        let response = get_with(edge, path, &basic).await?;
        ensure!(response.status == 200);
        Ok(())
    })
}

#[test]
fn s08_a_socket_without_hello_ends() -> Result<()> {
    let mut setup = setup(1);
    setup.edge.hello_timeout = Duration::from_secs(1);
    Cluster::run_with(setup, async |cluster| {
        let mut ws = Ws::open(&cluster.node(0).edge, "").await?;
        ending(&mut ws, "hello_timeout", 4002).await
    })
}

#[test]
fn s09_no_byte_of_a_token_can_be_changed() -> Result<()> {
    closed(1, async |cluster| {
        let good = signed(&head(), &claims());
        allowed(cluster, READ, Some(&good)).await?;
        let mut tokens = Vec::new();
        for none in ["none", "None", "nOnE", ""] {
            let head = URL_SAFE_NO_PAD.encode(json!({ "alg": none }).to_string());
            let claims = URL_SAFE_NO_PAD.encode(claims().to_string());
            tokens.push((format!("alg {none}"), format!("{head}.{claims}.")));
        }
        let bare = good.rsplit_once('.').unwrap().0;
        tokens.push(("no signature".to_owned(), format!("{bare}.")));
        tokens.push(("two parts".to_owned(), bare.to_owned()));
        for at in 0..good.len() {
            let mut bytes = good.clone().into_bytes();
            bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
            // The last character of 32 bytes in base64 has two unused bits.
            if at + 1 < good.len() {
                tokens.push((format!("byte {at}"), String::from_utf8(bytes)?));
            }
        }
        all_invalid(cluster, tokens).await
    })
}

#[test]
fn s10_s11_s12_a_token_header_cannot_choose_the_key_or_algorithm() -> Result<()> {
    closed(1, async |cluster| {
        let long = "k".repeat(16 << 10);
        let heads = [
            ("RS256", json!({ "alg": "RS256" })),
            ("HS512", json!({ "alg": "HS512" })),
            ("crit", json!({ "alg": "HS256", "crit": ["exp"] })),
            ("zip", json!({ "alg": "HS256", "zip": "DEF" })),
            ("enc", json!({ "alg": "HS256", "enc": "A128GCM" })),
            ("a long kid", json!({ "alg": "HS256", "kid": long })),
        ];
        let tokens = heads.map(|(what, head)| (what, signed(&head, &claims())));
        all_invalid(cluster, tokens).await?;
        // The key id is ignored for a secret, and no path or URL in a header is ever opened.
        for head in [
            json!({ "alg": "HS256", "kid": "../../dev/null" }),
            json!({ "alg": "HS256", "jku": "http://127.0.0.1:9/", "x5u": "http://127.0.0.1:9/" }),
        ] {
            let token = signed(&head, &claims());
            allowed(cluster, READ, Some(&token)).await.context(head)?;
        }
        Ok(())
    })
}

#[test]
fn s13_s14_times_and_subjects_are_validated() -> Result<()> {
    closed(1, async |cluster| {
        let none = |name: &str| {
            let mut claims = claims();
            claims.as_object_mut().unwrap().remove(name);
            claims
        };
        let far = now() + 40 * 86_400;
        let cases = [
            ("no exp", none("exp")),
            ("exp as text", with("exp", json!("never"))),
            ("exp below 0", with("exp", json!(-1))),
            ("exp too far", with("exp", json!(far))),
            ("exp beyond numbers", with("exp", json!(1e300))),
            ("nbf ahead", with("nbf", json!(now() + 60))),
            ("iat ahead", with("iat", json!(now() + 60))),
            ("iat as text", with("iat", json!("today"))),
            ("no sub", none("sub")),
            ("an empty sub", with("sub", json!(""))),
            ("sub of programs", with("sub", json!("$a"))),
            ("a long sub", with("sub", json!("a".repeat(129)))),
            ("sub with a line end", with("sub", json!("a\nb"))),
        ];
        let tokens = cases.map(|(what, claims)| (what, signed(&head(), &claims)));
        all_invalid(cluster, tokens).await?;

        let past = signed(&head(), &with("exp", json!(now() - 5)));
        denied(cluster, READ, Some(&past), "token_expired").await?;
        let forged = past.replace("eyJhbGci", "eyJhbGcj");
        denied(cluster, READ, Some(&forged), "unauthenticated").await?;
        // An issuer's clock may be a little ahead.
        let within = signed(&head(), &with("iat", json!(now() + 3)));
        allowed(cluster, READ, Some(&within)).await?;
        Ok(())
    })
}

#[test]
fn s14_an_issuer_and_an_audience_that_are_named_must_be_right() -> Result<()> {
    let mut setup = setup(1);
    setup.auth.issuer.0 = vec!["https://login.example".to_owned()];
    setup.auth.audience.0 = vec!["push".to_owned()];
    Cluster::run_with(setup, async |cluster| {
        let cases = [
            ("iss", with("iss", json!("https://evil.example"))),
            ("aud", with("aud", json!("shop"))),
            ("auds", with("aud", json!(["shop", "mail"]))),
        ];
        let tokens = cases.map(|(what, claims)| (what, signed(&head(), &claims)));
        all_invalid(cluster, tokens).await?;
        // Tokens signed with the secret need not have these claims.
        for claims in [claims(), with("aud", json!(["shop", "push"]))] {
            let token = signed(&head(), &claims);
            allowed(cluster, READ, Some(&token)).await?;
        }
        Ok(())
    })
}

#[test]
fn s15_a_claim_that_is_not_understood_is_refused() -> Result<()> {
    closed(1, async |cluster| {
        let many: Vec<_> = (0..101).map(|n| format!("user.anna.{n}")).collect();
        let cases = [
            (
                "a member",
                json!({ "subscribe": ["user.>"], "only_on": "monday" }),
            ),
            ("too many", json!({ "subscribe": many })),
            ("a bad pattern", json!({ "subscribe": ["user..inbox"] })),
            ("no list", json!({ "subscribe": "user.>" })),
            ("no texts", json!({ "subscribe": [7] })),
            ("admin as text", json!({ "admin": "true" })),
            ("no object", json!(["user.>"])),
        ];
        let tokens = cases.map(|(what, grants)| (what, token("anna", grants)));
        all_invalid(cluster, tokens).await
    })
}

#[test]
fn s16_a_node_with_weak_keys_does_not_start() -> Result<()> {
    let small = include_str!("rsa-1024.pem");
    let dir = tempfile::tempdir()?;
    let (secret, key) = (dir.path().join("secret"), dir.path().join("issuer.pem"));
    std::fs::write(&secret, "x".repeat(31))?;
    std::fs::write(&key, small)?;
    let why = |auth: Auth| {
        let disk = fanfare_host::RealDisk;
        let read = fanfare_server::keys::read(&auth, &disk);
        read.map(drop).unwrap_err().to_string()
    };
    let short = why(Auth {
        secret_file: secret,
        ..Auth::default()
    });
    ensure!(short.contains("at least 32 bytes"), "{short}");
    let weak = why(Auth {
        public_key_file: key,
        ..Auth::default()
    });
    ensure!(weak.contains("at least 2048 bits"), "{weak}");
    Ok(())
}

#[test]
fn s17_a_session_ends_when_its_token_expires() -> Result<()> {
    closed(1, async |cluster| {
        let short = signed(&head(), &with("exp", json!(now() + 20)));
        let edge = &cluster.node(0).edge;
        let mut ws = Ws::open(edge, "").await?;
        ws.send(&json!({ "type": "hello", "token": short })).await?;
        let welcome = ws.frame().await?;
        ensure!(
            welcome["expires_in_ms"]
                .as_u64()
                .is_some_and(|ms| ms <= 20_000),
            "{welcome}"
        );
        let sse = format!("/v1/sse?topic=user.anna.inbox&token={short}");
        let tail = "/v1/tail?topic=user.anna.inbox";
        let poll = "/v1/poll?topic=user.anna.inbox&from=latest&wait=40";
        // Each response ends by itself, and its last event gives the reason.
        let (sse, tail, poll) = tokio::try_join!(
            get(cluster, &sse, None),
            get(cluster, tail, Some(&short)),
            get(cluster, poll, Some(&short)),
        )?;
        ensure!(sse.text().contains("token_expired"), "{}", sse.text());
        ensure!(tail.text().contains("token_expired"), "{}", tail.text());
        ensure!(code(&poll)? == "token_expired");
        ending(&mut ws, "token_expired", 4501).await
    })
}

#[test]
fn s18_a_session_continues_with_a_new_token_of_the_same_subject() -> Result<()> {
    closed(1, async |cluster| {
        let both =
            json!({ "subscribe": ["user.anna.>", "chat.>"], "publish": ["user.anna.>", "chat.>"] });
        let wide = token("anna", both);
        let mut ws = hello(&cluster.node(0).edge, Some(&wide)).await?;
        for (id, topic) in [(1, "user.anna.inbox"), (2, "chat.7")] {
            ws.send(&json!({ "type": "subscribe", "id": id, "topic": topic }))
                .await?;
            ensure!(ws.frame().await?["type"] == "subscribed");
        }
        // An invalid token leaves the session unchanged.
        ws.send(&json!({ "type": "refresh", "id": 3, "token": "a.b.c" }))
            .await?;
        let bad = ws.frame().await?;
        ensure!(
            bad["type"] == "error" && bad["code"] == "unauthenticated",
            "{bad}"
        );
        let narrow = token("anna", json!({ "subscribe": ["user.anna.>"] }));
        ws.send(&json!({ "type": "refresh", "id": 4, "token": narrow }))
            .await?;
        let left = ws.frame().await?;
        ensure!(
            left["type"] == "unsubscribed" && left["topic"] == "chat.7",
            "{left}"
        );
        ensure!(left["code"] == "forbidden", "{left}");
        ensure!(ws.frame().await?["type"] == "refreshed");
        for topic in ["chat.7", "user.anna.inbox"] {
            published(cluster, topic, Some(&wide)).await?;
        }
        let items = ws.frame().await?;
        ensure!(items["items"][0]["topic"] == "user.anna.inbox", "{items}");
        // A token for another subject ends the session.
        let eve = token("eve", json!({ "subscribe": ["user.>"] }));
        ws.send(&json!({ "type": "refresh", "id": 5, "token": eve }))
            .await?;
        let end = ws.frame().await?;
        ensure!(
            end["type"] == "disconnect" && end["code"] == "unauthenticated",
            "{end}"
        );
        Ok(())
    })
}

#[test]
fn s82_a_token_of_any_issuer_opens_its_own_topics_alone() -> Result<()> {
    closed(1, async |cluster| {
        let reads = async |subject: &str, topic: &str| {
            let token = token(subject, Value::Null);
            let path = format!("/v1/poll?topic={}", topic.replace('%', "%25"));
            Ok::<_, anyhow::Error>(get(cluster, &path, Some(&token)).await?.status == 200)
        };
        ensure!(reads("anna", "user.anna.inbox").await?);
        for (subject, topic) in [
            ("anna", "user.ben.inbox"),
            ("a", "user.a.b.inbox.x.y"),
            ("a.b", "user.a.b.inbox"),
            ("*", "user.anna.inbox"),
            (">", "user.anna.inbox"),
            ("%2E", "user.%2E.inbox"),
        ] {
            let own = subject == "a";
            ensure!(reads(subject, topic).await? == own, "{subject} and {topic}");
        }
        ensure!(reads("a.b", "user.a%2Eb.inbox").await?);
        Ok(())
    })
}

/// An open node verifies the tokens presented to it, and counts the requests that closing it would
/// reject.
#[test]
fn s79_an_open_node_with_a_key_counts_anonymous_clients() -> Result<()> {
    let open = Setup {
        closed: false,
        ..setup(1)
    };
    Cluster::run_with(open, async |cluster| {
        let ops = cluster.ops(0);
        let open_requests = || metric(ops, "fanfare_open_requests_total");
        ensure!(open_requests().await? == 0.0);
        published(cluster, "chat.7", None).await?;
        ensure!(open_requests().await? == 1.0);
        // Requests that would still be allowed, and those with a token, are not counted.
        allowed(cluster, "/v1/poll?topic=public.news", None).await?;
        let anna = token("anna", Value::Null);
        published(cluster, "user.anna.inbox", Some(&anna)).await?;
        ensure!(publish(cluster, "chat.7", Some(&anna)).await?.status == 403);
        ensure!(publish(cluster, "chat.7", Some("a.b.c")).await?.status == 401);
        ensure!(open_requests().await? == 1.0);
        let ws = Ws::open(&cluster.node(0).edge, "topic=chat.7").await?;
        wait_for_metric(ops, "fanfare_open_sessions", 1.0).await?;
        ws.close().await?;
        wait_for_metric(ops, "fanfare_open_sessions", 0.0).await
    })
}
