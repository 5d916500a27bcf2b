//! Wildcard subscriptions on every transport: resuming, gaps, permissions and limits.

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::{Node, TRANSPORTS, Transport};
use fanfare_tests::wire::sse::{Parser, Part};
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use super::trace::with_tokens;
use crate::support::{
    TIMEOUT, contains, cursor_of, ending, ephemeral, expect_status, hello, open_stream, piped,
    post_batch, round_trip, send_as, token,
};

const POLL: &str = "/v1/poll?pattern=orders.%3E";

/// Connects at `cursor`, and disconnects after one item. Returns its data, or the reason and the
/// topic or pattern of a gap, and moves the cursor past it.
async fn next_item(transport: Transport, node: &Node, cursor: &mut String) -> Result<String> {
    let (item, next) = within("an item", TIMEOUT, read_one(transport, node, cursor)).await??;
    next.as_str().context("no cursor")?.clone_into(cursor);
    let text = |name| item[name].as_str().unwrap_or_default();
    Ok(match text("reason") {
        "" => text("data").to_owned(),
        reason => format!("{reason} {}{}", text("topic"), text("pattern")),
    })
}

async fn read_one(transport: Transport, node: &Node, cursor: &str) -> Result<(Value, Value)> {
    let (edge, query) = (
        &node.edge,
        format!("pattern=orders.%3E&pattern_cursor={cursor}"),
    );
    let mut frame = match transport {
        Transport::Ws => {
            let mut ws = hello(edge, None).await?;
            let request =
                json!({"type": "subscribe", "id": 1, "pattern": "orders.>", "cursor": cursor});
            ensure!(ws.request(&request, "subscribed").await?["answer"] == "recovered");
            ws.frame().await?
        }
        Transport::Poll => http::get(edge, &format!("/v1/poll?{query}&limit=1"))
            .await?
            .json()?,
        Transport::LongPoll => http::get(edge, &format!("{POLL}&cursor={cursor}&limit=1&wait=50"))
            .await?
            .json()?,
        Transport::Sse => {
            let headers = [("last-event-id", cursor)];
            let mut body = open_stream(edge, "/v1/sse?pattern=orders.%3E", &headers)
                .await?
                .into_body();
            let mut parser = Parser::default();
            loop {
                for part in parser.push(&http::chunk(&mut body).await.context("the end")?)? {
                    if let Part::Event(event) = part
                        && event.name != "$subscribed"
                    {
                        return Ok((event.data.parse()?, event.id.into()));
                    }
                }
            }
        }
        Transport::Tail => {
            let mut body = open_stream(edge, &format!("/v1/tail?{query}"), &[])
                .await?
                .into_body();
            let mut text = String::new();
            while text.matches('\n').count() < 2 {
                text += str::from_utf8(&http::chunk(&mut body).await.context("the end")?)?;
            }
            let item: Value = text.lines().nth(1).context("no item")?.parse()?;
            return Ok((item.clone(), item["cursor"].clone()));
        }
        Transport::Grpc => return read_one_over_grpc(node, cursor).await,
    };
    ensure!(
        frame["items"].as_array().map(Vec::len) == Some(1),
        "{frame}"
    );
    Ok((frame["items"][0].take(), frame["cursor"].take()))
}

async fn read_one_over_grpc(node: &Node, cursor: &str) -> Result<(Value, Value)> {
    let mut client = pb::subscriber_client::SubscriberClient::new(grpc::channel(&node.grpc).await?);
    let request = pb::SubscribeRequest {
        patterns: vec!["orders.>".into()],
        pattern_cursors: vec![cursor.into()],
        ..Default::default()
    };
    let mut stream = client.subscribe(request).await?.into_inner();
    loop {
        let event = stream.message().await?.context("the end")?.event;
        let Some(pb::subscribe_response::Event::Items(mut items)) = event else {
            continue;
        };
        let item = match items.items.remove(0).item.context("no item")? {
            pb::item::Item::Message(message) => json!({"data": str::from_utf8(&message.payload)?}),
            pb::item::Item::Gap(gap) => {
                let reason = gap.reason().as_str_name().replace("GAP_REASON_", "");
                json!({"reason": reason.to_lowercase(), "topic": gap.topic, "pattern": gap.pattern})
            }
        };
        return Ok((item, items.cursor.into()));
    }
}

async fn publish_all(edge: &str, messages: impl Iterator<Item = (String, String)>) -> Result<()> {
    let lines: String = messages
        .map(|(topic, data)| format!("{}\n", json!({"topic": topic, "data": data})))
        .collect();
    expect_status(&post_batch(edge, None, &lines).await?, 200)
}

#[test]
fn a_cursor_resumes_after_any_message_on_any_node_and_transport() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let edge = &cluster.node(0).edge;
        http::publish(edge, "orders.0", "too early").await?;
        let mut cursor = cursor_of(&http::get(edge, POLL).await?)?;
        http::publish(edge, "orders", "no match").await?;
        let messages = (0..18).map(|n| (format!("orders.{}", n / 6), format!("{}:{n}", n / 6)));
        publish_all(edge, messages.clone()).await?;

        let mut received = Vec::new();
        for transport in TRANSPORTS {
            for node in cluster.nodes() {
                received.push(next_item(transport, node, &mut cursor).await?);
            }
        }
        // The sort is stable, so it keeps the order within each topic.
        received.sort_by_key(|data| data.chars().next());
        ensure!(
            messages.map(|(_, data)| data).eq(received.clone()),
            "{received:?}"
        );
        let rest = http::get(edge, &format!("{POLL}&cursor={cursor}")).await?;
        contains(&rest.text(), &[r#""items":[],"more":false"#])
    })
}

#[test]
fn trimmed_messages_are_a_gap_of_their_topic_or_of_the_whole_pattern() -> Result<()> {
    Cluster::run(2, async |cluster| {
        // The second node has no tail, which would still have the trimmed messages.
        let (edge, other) = (&cluster.node(0).edge, cluster.node(1));
        cluster
            .put_rule(
                "orders.>",
                pb::Rules {
                    retain_count: Some(1),
                    ..Default::default()
                },
            )
            .await?;
        let start = cursor_of(&http::get(edge, POLL).await?)?;
        cluster.publish(0, "orders.first", 1..=3).await?;
        for transport in TRANSPORTS {
            let cursor = &mut start.clone();
            for expected in ["trimmed orders.first", "3"] {
                let item = next_item(transport, other, cursor).await?;
                ensure!(item == expected, "{transport:?}: {item}");
            }
        }

        let start = cursor_of(&http::get(edge, POLL).await?)?;
        publish_all(
            edge,
            (0..800).map(|n| (format!("orders.{}", n / 2), "<b>".into())),
        )
        .await?;
        let html = http::get(edge, &format!("{POLL}&cursor={start}&format=html")).await?;
        contains(
            &html.text(),
            &[r#"data-pattern="orders.&gt;" data-reason="trimmed""#],
        )?;
        cluster.kill(1).await?;
        cluster.start_node(1).await?;
        cluster.settle().await?;
        for transport in TRANSPORTS {
            let item = next_item(transport, other, &mut start.clone()).await?;
            ensure!(item == "trimmed orders.>", "{transport:?}: {item}");
        }
        Ok(())
    })
}

#[test]
fn a_session_with_a_topic_and_a_pattern_has_one_cursor_for_both() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        cluster.put_rule("orders.*.typing", ephemeral()).await?;
        let mut ws = Ws::open(edge, "topic=news&pattern=orders.%3E").await?;
        let opening = json!([ws.frame().await?, ws.frame().await?, ws.frame().await?]);
        contains(
            &opening.to_string(),
            &["patterns", r#""leaves_out":["orders.*.typing"]"#],
        )?;
        http::publish(edge, "news", "seen").await?;
        let cursor = ws.frame().await?["cursor"]
            .as_str()
            .context("no cursor")?
            .to_owned();
        http::publish(edge, "orders.7.typing", "left out").await?;
        http::publish(edge, "orders.7", "<b>").await?;
        ensure!(ws.frame().await?["items"][0]["data"] == "<b>");
        http::publish(edge, "news", "missed").await?;

        let path = format!("{POLL}&topic=news&cursor={cursor}&format=html&follow=5");
        let html = http::get(edge, &path).await?.text();
        ensure!(html.matches("<article").count() == 2, "{html}");
        contains(&html, &["&lt;b&gt;", "missed", "pattern=orders.%3E"])
    })
}

#[test]
fn a_pattern_that_cannot_be_served_is_refused_with_the_reason() -> Result<()> {
    Cluster::run(1, async |cluster| {
        for (query, code, hint) in [
            ("pattern=a.%3E.b", "invalid_topic", "last segment"),
            ("pattern=$members.*", "invalid_topic", "begin with `$`"),
            ("topic=a.*", "invalid_topic", "use `pattern`"),
            ("pattern=a.*&topic=a.b", "invalid_argument", "overlaps"),
            ("pattern=a.*&pattern=*.b", "invalid_argument", "overlaps"),
            ("pattern=a.*&from=last:5", "invalid_argument", "`latest`"),
            (
                "pattern=a.*&pattern_cursor=x",
                "bad_cursor",
                "pattern_cursor",
            ),
            (
                "pattern=a&pattern=b&pattern=c&pattern=d&pattern=e",
                "limit_exceeded",
                "at most 4",
            ),
        ] {
            for route in ["poll", "sse"] {
                let response =
                    http::get(&cluster.node(0).edge, &format!("/v1/{route}?{query}")).await?;
                contains(&response.text(), &[code, hint])?;
            }
        }
        Ok(())
    })
}

#[test]
fn one_grant_must_cover_a_pattern_for_as_long_as_it_is_subscribed() -> Result<()> {
    with_tokens(async |cluster| {
        let (edge, admin) = (&cluster.node(0).edge, cluster.operator());
        let narrow = token("user", json!({"subscribe": ["orders.*"]}));
        let polling = token("user", json!({"history": ["orders.>"]}));
        for (route, token, status) in [
            ("poll", &narrow, 403),
            ("tail", &polling, 403),
            ("poll", &polling, 200),
        ] {
            let path = format!("/v1/{route}?pattern=orders.%3E");
            expect_status(
                &send_as(edge, Method::GET, &path, Some(token), &[], "").await?,
                status,
            )?;
        }

        let mut ws = hello(edge, Some(&token("user", json!({"subscribe": [">"]})))).await?;
        let command = |kind, pattern| json!({"type": kind, "id": 1, "pattern": pattern});
        for (kind, response) in [
            ("subscribe", "subscribed"),
            ("unsubscribe", "unsubscribed"),
            ("subscribe", "subscribed"),
        ] {
            ws.request(&command(kind, "orders.>"), response).await?;
        }
        ws.request(
            &json!({"type": "subscribe", "id": 2, "topic": "orders.7"}),
            "error",
        )
        .await?;
        let ended = round_trip(
            &mut ws,
            json!({"type": "refresh", "id": 2, "token": narrow}),
        )
        .await?;
        contains(
            &ended.to_string(),
            &["unsubscribed", "orders.>", "forbidden"],
        )?;
        ensure!(ws.frame().await?["type"] == "refreshed");
        ensure!(
            round_trip(&mut ws, command("subscribe", "orders.>")).await?["code"] == "forbidden"
        );
        ws.request(&command("subscribe", "orders.*"), "subscribed")
            .await?;
        for topic in ["orders.7.private", "orders.7"] {
            post_batch(edge, admin, &json!({"topic": topic, "data": 1}).to_string()).await?;
        }
        ensure!(ws.frame().await?["items"][0]["topic"] == "orders.7");

        let listed = send_as(
            edge,
            Method::GET,
            "/v1/sessions?topic=orders.9",
            admin,
            &[],
            "",
        )
        .await?;
        contains(&listed.text(), &["orders.*"])?;
        send_as(
            edge,
            Method::POST,
            "/v1/revoke",
            admin,
            &[],
            r#"{"subject":"user"}"#,
        )
        .await?;
        ending(&mut ws, "unauthenticated", 4500).await
    })
}

/// Returns the cursors with which a poll, a WebSocket and gRPC begin a replay from `earliest`.
async fn replay_cursors(node: &Node) -> Result<Vec<String>> {
    let poll = http::get(
        &node.edge,
        &format!("{POLL}&topic=news&pattern_from=earliest"),
    )
    .await?
    .json()?;
    let request = json!({"type": "subscribe", "id": 1, "pattern": "orders.>", "from": "earliest"});
    let frame = hello(&node.edge, None)
        .await?
        .request(&request, "subscribed")
        .await?;
    let request = pb::SubscribeRequest {
        patterns: vec!["orders.>".into()],
        pattern_starts: vec![pb::PatternStart {
            at: Some(pb::pattern_start::At::Earliest(true)),
        }],
        ..Default::default()
    };
    let mut client = pb::subscriber_client::SubscriberClient::new(grpc::channel(&node.grpc).await?);
    let response = client
        .subscribe(request)
        .await?
        .into_inner()
        .message()
        .await?;
    let Some(pb::subscribe_response::Event::Subscribed(subscribed)) =
        response.context("the end")?.event
    else {
        anyhow::bail!("the first event is not `subscribed`");
    };
    let cursors = json!([
        poll["patterns"]["orders.>"]["cursor"],
        frame["cursor"],
        subscribed.cursor
    ]);
    Ok(serde_json::from_value(cursors)?)
}

#[test]
fn a_replay_resumes_on_any_node_and_transport_without_a_gap_for_what_was_trimmed_before()
-> Result<()> {
    Cluster::run(3, async |cluster| {
        let rules = pb::Rules {
            retain_count: Some(6),
            ..Default::default()
        };
        cluster.put_rule("orders.>", rules).await?;
        let messages = (0..27).map(|n| (format!("orders.{}", n % 3), format!("{}:{n}", n % 3)));
        publish_all(&cluster.node(0).edge, messages.clone()).await?;
        let mut retained = Vec::from_iter(messages.skip(9).map(|(_, data)| data));
        retained.sort_by_key(|data| data.chars().next());
        for mut cursor in replay_cursors(cluster.node(0)).await? {
            let mut received = Vec::new();
            for transport in TRANSPORTS {
                for node in cluster.nodes() {
                    received.push(next_item(transport, node, &mut cursor).await?);
                }
            }
            received.sort_by_key(|data| data.chars().next());
            assert_eq!(received, retained);
        }
        for (from, lines) in [
            ("earliest", 18),
            ("time:2020-01-01T00:00:00Z", 21),
            ("time:2999-01-01T00:00:00Z", 0),
        ] {
            let sub = ["sub", "orders.>", "--from", from, "--until-head", "--json"];
            let printed = piped(cluster.node(1), &sub).await?;
            ensure!(printed.stdout.lines().count() == lines, "{printed}");
        }
        Ok(())
    })
}
