//! The HTTP behaviour of polls: bodies, `next`, ETags, HEAD and caching (protocol section 6).

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::http::{get, send};
use fanfare_tests::wire::plain::{Plain, Reply};

use ::http::Method;

use crate::support::{contains, get_with, metric};

#[test]
fn a_poll_follows_its_next_link_to_the_end() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "news", 1..=25).await?;
        let edge = &cluster.node(0).edge;
        let mut url = "/v1/poll?topic=news&from=earliest&limit=10".to_owned();
        let mut pages = Vec::new();
        loop {
            let response = get(edge, &url).await?;
            let body = response.json()?;
            let items = body["items"].as_array().context("no items")?;
            pages.push(items.len());
            url = response.next().context("no next")?;
            assert!(url.contains("limit=10") && url.contains("cursor="), "{url}");
            if body["more"] == false {
                break;
            }
        }
        assert_eq!(pages, [10, 10, 5]);
        let nothing = get(edge, &url).await?.json()?;
        assert_eq!(nothing["items"], serde_json::json!([]));
        Ok(())
    })
}

#[test]
fn an_empty_poll_with_its_own_etag_is_not_modified() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "news", 1..=2).await?;
        let edge = &cluster.node(0).edge;
        let first = get(edge, "/v1/poll?topic=news").await?;
        assert_eq!(first.header("cache-control"), "private, no-cache");
        let (tag, next) = (
            first.header("etag").to_owned(),
            first.next().context("no next")?,
        );
        assert!(tag.starts_with("W/\""), "{tag}");
        for url in [next.as_str(), "/v1/poll?topic=news"] {
            let headers = [("if-none-match", tag.as_str())];
            let again = get_with(edge, url, &headers).await?;
            assert_eq!(again.status, 304, "{url}");
            assert!(again.body.is_empty());
        }
        cluster.publish(0, "news", 3..=3).await?;
        let headers = [("if-none-match", tag.as_str())];
        let news = get_with(edge, &next, &headers).await?;
        assert_eq!(news.status, 200);
        assert_eq!(news.json()?["items"][0]["data"], "3");
        Ok(())
    })
}

/// Sends a poll over an open connection. `tag` is the ETag of the response that the client has.
async fn poll(client: &mut Plain, url: &str, tag: Option<&str>) -> Result<Reply> {
    let tag = tag.map_or(String::new(), |tag| format!("If-None-Match: {tag}\r\n"));
    // Browsers send no `Content-Length` with a GET, but `Plain::request` would.
    let request = format!("GET {url} HTTP/1.1\r\nHost: localhost\r\n{tag}\r\n");
    client.send(request.as_bytes()).await?;
    client.next_response().await
}

fn header(reply: &Reply, name: &str) -> Result<String> {
    let mut headers = reply.head.lines().filter_map(|line| line.split_once(": "));
    let (_, value) = headers
        .find(|(key, _)| *key == name)
        .with_context(|| format!("no {name}"))?;
    Ok(value.to_owned())
}

#[test]
fn long_polls_reuse_their_connection_with_and_without_etags() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "news", 1..=1).await?;
        let edge = &cluster.node(0).edge;
        for (first, tagged) in [(2, false), (12, true)] {
            // Fetch the head first, so that no message can arrive before the first long poll.
            let head = get(edge, "/v1/poll?topic=news&from=latest&limit=3").await?;
            let mut url = head.next().context("no next")? + "&wait=20";
            let mut client = Plain::open(edge).await?;
            let (mut tag, mut ids) = (None, BTreeSet::new());
            for offset in first..first + 10 {
                let reply = if offset % 3 == 0 {
                    cluster.publish(0, "news", offset..=offset).await?;
                    poll(&mut client, &url, tag.as_deref()).await?
                } else {
                    let published = async {
                        cluster.sessions(0, 1).await?;
                        cluster.publish(0, "news", offset..=offset).await
                    };
                    let request = poll(&mut client, &url, tag.as_deref());
                    tokio::try_join!(request, published)?.0
                };
                ensure!(reply.status == 200, "{}", reply.status);
                let body: serde_json::Value = serde_json::from_str(&reply.body)?;
                let items = body["items"].as_array().context("no items")?;
                ensure!(items.len() == 1, "{body}");
                let data = offset.to_string();
                ensure!(items[0]["data"] == data.as_str(), "{body}");
                ensure!(
                    ids.insert(header(&reply, "fanfare-request-id")?),
                    "an id twice"
                );
                let link = header(&reply, "link")?;
                url = link.split(['<', '>']).nth(1).context("no next")?.to_owned();
                tag = header(&reply, "etag").ok().filter(|_| tagged);
            }
            let short = url.replace("wait=20", "wait=1");
            for _ in 0..3 {
                let reply = poll(&mut client, &short, tag.as_deref()).await?;
                let same = match tagged {
                    true => reply.status == 304 && reply.body.is_empty(),
                    false => reply.body.contains("\"items\":[]"),
                };
                ensure!(same, "{} {}", reply.status, reply.body);
            }
        }
        Ok(())
    })
}

/// Polling clients keep their connection and repeat the same request until there is a message.
#[test]
fn a_poll_repeated_on_its_connection_sees_new_messages_at_once() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "news", 1..=2).await?;
        let edge = &cluster.node(0).edge;
        let first = get(edge, "/v1/poll?topic=news").await?;
        let next = first.next().context("no next")?;
        let resumes = || metric(cluster.ops(0), "fanfare_resumes_total");
        let before = resumes().await?;
        let mut client = Plain::open(edge).await?;
        let mut ids = BTreeSet::new();
        for _ in 0..5 {
            let reply = poll(&mut client, &next, None).await?;
            contains(&reply.body, &["\"items\":[]"])?;
            ensure!(
                ids.insert(header(&reply, "fanfare-request-id")?),
                "an id twice"
            );
        }
        ensure!(resumes().await? - before == 5.0, "not all were counted");
        for offset in 3..8 {
            cluster.publish(0, "news", offset..=offset).await?;
            let body = poll(&mut client, &next, None).await?.body;
            ensure!(body.contains(&format!("\"data\":\"{offset}\"")), "{body}");
        }
        Ok(())
    })
}

#[test]
fn a_repeated_poll_sees_an_acked_message_on_every_node() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "news", 1..=1).await?;
        for (node, offset) in (0..3).zip(2..) {
            let edge = &cluster.node(node).edge;
            let head = get(edge, "/v1/poll?topic=news&from=latest").await?;
            let next = head.next().context("no next")?;
            let mut client = Plain::open(edge).await?;
            for _ in 0..3 {
                let reply = poll(&mut client, &next, None).await?;
                contains(&reply.body, &["\"items\":[]"])?;
            }
            let other = (node + 1) % 3;
            cluster.publish(other, "news", offset..=offset).await?;
            let body = poll(&mut client, &next, None).await?.body;
            ensure!(body.contains(&format!("\"data\":\"{offset}\"")), "{body}");
        }
        Ok(())
    })
}

#[test]
fn head_gives_the_headers_of_the_short_poll() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "news", 1..=2).await?;
        let edge = &cluster.node(0).edge;
        let path = "/v1/poll?topic=news&wait=20";
        let head = send(edge, Method::HEAD, path, &[], Bytes::new()).await?;
        assert_eq!(head.status, 200);
        assert!(head.body.is_empty());
        assert!(!head.header("etag").is_empty());
        Ok(())
    })
}

#[test]
fn min_position_is_reached_or_reported_as_not_ready() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "news", 1..=3).await?;
        let at = cluster.position("news", 3).await?;
        for node in 0..3 {
            let path = format!("/v1/poll?topic=news&min_position={at}");
            let response = get(&cluster.node(node).edge, &path).await?;
            assert_eq!(response.status, 200, "{}", response.text());
            assert_eq!(response.json()?["topics"]["news"]["head"], at.as_str());
            assert_eq!(response.header("cache-control"), "no-store");
        }
        let beyond = cluster.position("news", 9).await?;
        let path = format!("/v1/poll?topic=news&min_position={beyond}");
        let response = get(&cluster.node(1).edge, &path).await?;
        assert_eq!(response.status, 503);
        let body = response.json()?;
        assert_eq!(
            (&body["code"], &body["advice"]),
            (&"not_ready".into(), &"reroute".into())
        );
        Ok(())
    })
}

#[test]
fn a_long_poll_without_messages_returns_empty_with_the_same_cursor() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "news", 1..=1).await?;
        let edge = &cluster.node(0).edge;
        let first = get(edge, "/v1/poll?topic=news").await?.json()?;
        let cursor = first["cursor"].as_str().context("no cursor")?;
        let path = format!("/v1/poll?topic=news&cursor={cursor}&wait=1");
        let second = get(edge, &path).await?.json()?;
        assert_eq!(
            (&second["items"], &second["cursor"]),
            (&serde_json::json!([]), &cursor.into())
        );
        Ok(())
    })
}
