//! Browser attacks: cross-origin pages can do nothing, and user content cannot inject HTML
//! elements.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http::{self, encode};
use fanfare_tests::wire::plain::Plain;
use serde_json::json;

use ::http::Method;

use super::alone::alone;
use super::{closed, code, get};
use crate::support::{get_with, open_stream, token};

/// A handshake as a browser sends it.
const UPGRADE: [(&str, &str); 4] = [
    ("connection", "upgrade"),
    ("upgrade", "websocket"),
    ("sec-websocket-version", "13"),
    ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
];

#[test]
fn s70_a_foreign_origin_cannot_open_a_session() -> Result<()> {
    alone(async |node| {
        let edge = &node.node.edge;
        let port = edge.rsplit(':').next().context("a port")?;
        let own = format!("http://{edge}");
        let foreign = [
            "https://evil.example".to_owned(),
            "null".to_owned(),
            String::new(),
            format!("http://127.0.0.1.evil.example:{port}"),
            format!("http://evil127.0.0.1:{port}"),
            "http://127.0.0.1:1".to_owned(),
            "http://127.0.0.1".to_owned(),
            "https://127.0.0.1".to_owned(),
            format!("http://{edge}@evil.example"),
            format!("http://{edge}.evil.example"),
        ];
        for route in [
            "/v1/ws?topic=news",
            "/v1/sse?topic=news",
            "/v1/tail?topic=news",
        ] {
            for origin in &foreign {
                let mut headers = vec![("origin", origin.as_str())];
                headers.extend(UPGRADE.iter().filter(|_| route.starts_with("/v1/ws")));
                for more in [None, Some(("cookie", "fanfare_token=x"))] {
                    headers.extend(more);
                    let response = get_with(edge, route, &headers).await?;
                    ensure!(
                        response.status == 403 && code(&response)? == "origin_not_allowed",
                        "{route} {origin}: {} {}",
                        response.status,
                        response.text()
                    );
                }
            }
        }
        let mut headers = vec![("origin", own.as_str())];
        headers.extend(UPGRADE);
        let response = open_stream(edge, "/v1/ws?topic=news", &headers).await?;
        ensure!(response.status() == 101, "{}", response.status());
        Ok(())
    })
}

#[test]
fn s75_dns_rebinding_is_refused() -> Result<()> {
    alone(async |node| {
        let edge = &node.node.edge;
        let ask = async |host: &str, path: &str| {
            let response = Plain::open(edge).await?.request(path, host, b"").await?;
            Ok::<_, anyhow::Error>((response.status, response.body))
        };
        let poll = "GET /v1/poll?topic=news";
        for host in [
            "evil.example",
            "127.0.0.1.evil.example",
            "localhost.evil.example:80",
        ] {
            let host = format!("Host: {host}\r\n");
            for path in [
                poll,
                "GET /v1/sse?topic=news",
                "POST /v1/publish?topic=news",
            ] {
                let (status, body) = ask(&host, path).await?;
                ensure!(
                    status == 403 && body.contains("origin_not_allowed"),
                    "{host}{path}: {status} {body}"
                );
            }
            // Load balancers may use any host name for health checks.
            ensure!(ask(&host, "GET /").await?.0 == 200);
        }
        for host in ["127.0.0.1", "[::1]:8080", "10.0.0.7", "localhost"] {
            let (status, body) = ask(&format!("Host: {host}\r\n"), poll).await?;
            ensure!(status == 200, "{host}: {status} {body}");
        }
        Ok(())
    })
}

#[test]
fn s71_a_cookie_publishes_nothing_and_reads_for_no_other_site() -> Result<()> {
    closed(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let own = format!("http://{edge}");
        let rights = json!({ "publish": ["news"], "subscribe": ["news"] });
        for name in ["fanfare_token", "__Host-fanfare_token"] {
            let cookie = format!("{name}={}", token("anna", rights.clone()));
            let cookie = ("cookie", &*cookie);
            let form = ("content-type", "application/x-www-form-urlencoded");
            let posts = [
                (vec![cookie, form], 401),
                (vec![cookie, form, ("origin", &*own)], 401),
                (
                    vec![
                        cookie,
                        form,
                        ("origin", &*own),
                        ("sec-fetch-site", "same-origin"),
                    ],
                    401,
                ),
                (vec![cookie, form, ("origin", "https://evil.example")], 403),
                (vec![cookie, form, ("origin", "null")], 403),
            ];
            for (headers, status) in posts {
                for path in ["/v1/publish?topic=news", "/v1/publish/batch"] {
                    let response = http::send(edge, Method::POST, path, &headers, "data=x").await?;
                    ensure!(
                        response.status == status,
                        "{path} {headers:?}: {}",
                        response.text()
                    );
                }
            }
            let gets = [
                (vec![cookie], 200),
                (vec![cookie, ("origin", &*own)], 200),
                (vec![cookie, ("sec-fetch-site", "same-origin")], 200),
                (vec![cookie, ("sec-fetch-site", "cross-site")], 401),
                (vec![cookie, ("origin", "https://evil.example")], 401),
                (vec![cookie, ("origin", "null")], 401),
            ];
            for (headers, status) in gets {
                let path = "/v1/poll?topic=news";
                let response = get_with(edge, path, &headers).await?;
                ensure!(
                    response.status == status,
                    "{headers:?}: {}",
                    response.text()
                );
            }
        }
        let reader = token("anna", rights);
        let path = "/v1/poll?topic=news&from=earliest";
        let response = get(cluster, path, Some(&reader)).await?;
        ensure!(
            response.json()?["items"] == json!([]),
            "{}",
            response.text()
        );
        Ok(())
    })
}

#[test]
fn s72_a_preflight_admits_only_allowed_origins() -> Result<()> {
    alone(async |node| {
        let edge = &node.node.edge;
        let own = format!("http://{edge}");
        for route in ["publish", "publish/batch", "poll", "sse", "nowhere"] {
            for (origin, allowed) in [
                (&*own, true),
                ("https://evil.example", false),
                ("null", false),
            ] {
                let asks = [
                    ("origin", origin),
                    ("access-control-request-method", "POST"),
                    ("access-control-request-headers", "traceparent, x-app"),
                ];
                let path = format!("/v1/{route}");
                let response = http::send(edge, Method::OPTIONS, &path, &asks, "").await?;
                let found = response.header("access-control-allow-origin");
                ensure!(
                    found == if allowed { origin } else { "" },
                    "{route} {origin}: {found}"
                );
                let headers = response.header("access-control-allow-headers");
                ensure!(
                    headers.contains("x-app") == allowed
                        && headers.contains("traceparent") == allowed
                );
                let vary = response
                    .headers
                    .get_all("vary")
                    .iter()
                    .any(|vary| vary == "Origin");
                ensure!(vary, "{route} {origin}: {:?}", response.headers);
            }
        }
        Ok(())
    })
}

/// The elements of a fragment, in order.
fn elements(html: &str) -> Vec<&str> {
    let begins = html.split('<').skip(1);
    begins
        .map(|rest| rest.split([' ', '>', '\n']).next().unwrap_or_default())
        .collect()
}

#[test]
fn s73_user_content_cannot_inject_an_element() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let read = async |topic: &str, format: &str| {
            let path = format!("/v1/poll?topic={}&from=earliest&{format}", encode(topic));
            Ok::<_, anyhow::Error>(http::get(edge, &path).await?.text())
        };
        let write = async |topic: &str, kind: &str, text: &str, more: &str| {
            let path = format!("/v1/publish?topic={}{more}&timeout=30", encode(topic));
            let response = http::post(edge, &path, kind, text.to_owned()).await?;
            ensure!(
                response.status == 200,
                "{topic} {more}: {}",
                response.text()
            );
            Ok(())
        };
        let evil = [
            "<script>alert(1)</script>",
            "\"><img src=x onerror=alert(1)>",
            "'><svg/onload=alert(1)>",
            "</template></article><b>",
            "<!--",
            "]]><x>",
        ];
        for (number, kind) in [
            "text/plain",
            "text/html",
            "application/json",
            "image/svg+xml",
        ]
        .into_iter()
        .enumerate()
        {
            let (harmless, topic) = (format!("harmless.{number}"), format!("evil.{number}"));
            for text in evil {
                let json = kind == "application/json";
                let quoted = |text: &str| {
                    if json {
                        json!(text).to_string()
                    } else {
                        text.to_owned()
                    }
                };
                write(&harmless, kind, &quoted("x"), "").await?;
                write(&topic, kind, &quoted(text), "").await?;
            }
            for format in ["format=html", "format=html&follow=5"] {
                let (harmless, found) =
                    (read(&harmless, format).await?, read(&topic, format).await?);
                ensure!(elements(&harmless) == elements(&found), "{kind}: {found}");
            }
        }
        // These names are valid, and appear in attributes.
        for (at, name) in ["a\"onclick=alert(1)", "a'b", "<img", "a&lt;b"]
            .into_iter()
            .enumerate()
        {
            let topic = format!("names.{at}.{name}");
            write(&topic, "text/plain", "x", "").await?;
            let found = read(&topic, "format=html&follow=5").await?;
            write(&format!("names.{at}"), "text/plain", "x", "").await?;
            let harmless = read(&format!("names.{at}"), "format=html&follow=5").await?;
            ensure!(elements(&harmless) == elements(&found), "{found}");
            ensure!(
                !found.contains("\"onclick") && !found.contains("<img"),
                "{found}"
            );
        }
        // Content is left unescaped only where an operator has configured that.
        let verbatim = pb::Rules {
            html: pb::Html::Verbatim.into(),
            ..pb::Rules::default()
        };
        cluster.put_rule("trusted", verbatim).await?;
        write("trusted", "text/html", "<b>bold</b>", "").await?;
        ensure!(
            read("trusted", "format=html")
                .await?
                .contains("<b>bold</b>")
        );
        Ok(())
    })
}

#[test]
fn s74_every_response_has_the_security_headers() -> Result<()> {
    Cluster::run_real(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let evil = "Host: evil.example\r\n";
        let mut client = Plain::open(edge).await?;
        for (what, headers) in [
            ("GET /", ""),
            ("OPTIONS /", ""),
            ("GET /dev/page/main.js", ""),
            ("GET /dev/page/nothing.js", ""),
            ("GET /v1/ready", ""),
            ("GET /v1/errors/forbidden", ""),
            ("GET /v1/poll?topic=news", ""),
            ("GET /v1/poll?topic=news&format=html", ""),
            ("GET /v1/poll", ""),
            ("GET /v1/poll?topic=news", evil),
            ("GET /v1/nowhere", ""),
            ("DELETE /v1/poll", ""),
            ("OPTIONS /v1/sse", ""),
            ("POST /v1/publish?topic=news", ""),
            ("POST /v1/publish/batch", ""),
            ("POST /dev/nodes/9/kill", evil),
        ] {
            let response = client.request(what, headers, b"").await?;
            let head = response.head.to_lowercase();
            for wanted in [
                "x-content-type-options: nosniff",
                "referrer-policy: no-referrer",
                "fanfare-request-id: ",
            ] {
                ensure!(
                    head.contains(wanted),
                    "{what} {headers} lacks {wanted}: {head}"
                );
            }
            let varies = |line: &str| line.starts_with("vary: ") && line.contains("origin");
            ensure!(head.lines().any(varies), "{what} {headers}: {head}");
            if head.contains("text/html") && !what.ends_with("GET /") {
                ensure!(head.contains("content-security-policy: "), "{what}: {head}");
            }
        }
        // The `dev` page works offline.
        let page = client.request("GET /", "", b"").await?;
        ensure!(
            page.head
                .to_lowercase()
                .contains("content-security-policy: default-src 'none'"),
            "{}",
            page.head
        );
        let fetched = page
            .body
            .split("<link")
            .skip(1)
            .flat_map(|link| link.split("href=\"").nth(1));
        let fetched: Vec<&str> = page.body.split("src=\"").skip(1).chain(fetched).collect();
        ensure!(!fetched.is_empty());
        for address in fetched {
            ensure!(
                address.starts_with("/dev/page/"),
                "{:?}",
                address.split('"').next()
            );
        }
        Ok(())
    })
}
