//! Joining, following and querying members on each transport, and the errors for each.

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::grpc::pb::presence_client::PresenceClient;
use fanfare_tests::wire::grpc::pb::subscriber_client::SubscriberClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use http_body_util::BodyExt as _;
use serde_json::json;

use super::people::{Follower, MEMBERS, TOPIC, join, session, settled};
use crate::support::{contains, open_stream, post_text, round_trip};

fn grpc_join(data: &str) -> pb::SubscribeRequest {
    pb::SubscribeRequest {
        joins: vec![pb::Join {
            topic: TOPIC.to_owned(),
            member: "grpc".to_owned(),
            guest: false,
            data: data.to_owned(),
            ..pb::Join::default()
        }],
        ..pb::SubscribeRequest::default()
    }
}

#[test]
fn every_transport_joins_and_receives_the_same_list() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let edge = |at: usize| cluster.node(at).edge.as_str();
        let stream = async |at, path: String| open_stream(edge(at), &path, &[]).await;
        let channel = grpc::channel(&cluster.node(1).grpc).await?;
        let follower = Follower::start(&[edge(0).to_owned()]).await?;

        let _ws = join(edge(0), "ws").await?;
        let _sse = stream(1, format!("/v1/sse?join={TOPIC}&member=sse")).await?;
        let tail = format!("/v1/tail?topic=news&join=other&join={TOPIC}&member=tail");
        let _tail = stream(2, tail).await?;
        let guest = stream(2, format!("/v1/sse?join={TOPIC}&member=shy&guest=true")).await?;
        let _grpc = SubscriberClient::new(channel.clone())
            .subscribe(grpc_join("{ \"name\": \"G\" }"))
            .await?;
        let long = format!("/v1/poll?topic=news&join={TOPIC}&member=long&wait=1");
        let _waits = stream(0, long).await?;
        let html = format!("/v1/poll?topic=news&join={TOPIC}&member=html&format=html&follow=5");
        let polled = http::get(edge(1), &html).await?;
        ensure!(polled.header("cache-control") == "no-store");
        contains(&polled.text(), &["join=chat.7&amp;member=html"])?;
        let link = polled.next().context("no link")?;
        contains(&link, &["join=chat.7&member=html"])?;
        let head = format!("/v1/poll?join={TOPIC}&member=head");
        http::send(edge(1), Method::HEAD, &head, &[], "").await?;

        let seen = follower.until_count(7).await?;
        ensure!(
            seen.here
                .keys()
                .eq(["grpc", "html", "long", "sse", "tail", "ws"]),
            "{seen:?}"
        );
        ensure!(seen.here["grpc"] == json!({"name": "G"}));
        drop(guest);
        ensure!(follower.until_count(6).await?.updates == [json!({"count": 6, "guests": 0})]);

        // Every subscription starts with the list, regardless of `from`.
        for path in [
            "sse?from=latest",
            "sse?format=html",
            "tail?from=last:1",
            "poll?wait=5",
            "poll?from=first",
            "poll?format=html",
        ] {
            let mut body = stream(2, format!("/v1/{path}&topic={MEMBERS}"))
                .await?
                .into_body();
            let mut text = String::new();
            while !text.contains("$change") {
                let frame = body.frame().await.context("no change came")??;
                text.push_str(&String::from_utf8_lossy(
                    frame.data_ref().context("no data")?,
                ));
            }
            let list = text.find("\"$members\"").or(text.find("event: $members"));
            ensure!(
                list.is_some() && list < text.find("$change"),
                "{path}: {text}"
            );
        }
        let page = pb::PageRequest {
            topic: MEMBERS.to_owned(),
            ..pb::PageRequest::default()
        };
        let page = pb::history_client::HistoryClient::new(channel.clone())
            .page(page)
            .await?;
        ensure!(
            format!("{:?}", page.get_ref().items[0]).contains("event: \"$members\""),
            "{page:?}"
        );

        let friends = settled(edge(2), "&member=grpc&member=nobody").await?;
        let grpc = json!([{"id": "grpc", "data": {"name": "G"}}]);
        ensure!(
            friends
                == json!({"topic": TOPIC, "count": 6, "guests": 0, "members": grpc, "more": false}),
            "{friends}"
        );
        let path = format!("/v1/members?topic={TOPIC}&member=grpc&format=html&follow=5");
        let html = http::get(edge(0), &path).await?.text();
        ensure!(
            html.contains("every 5s")
                && html.ends_with("<li data-member=\"grpc\">G</li></ul></div>\n"),
            "{html}"
        );
        let request = pb::ListMembersRequest {
            topic: TOPIC.to_owned(),
            limit: Some(4),
            ..pb::ListMembersRequest::default()
        };
        let list = PresenceClient::new(channel)
            .list(request)
            .await?
            .into_inner();
        ensure!(
            (list.count, list.members.len(), list.more) == (Some(6), 4, true),
            "{list:?}"
        );
        Ok(())
    })
}

#[test]
fn a_websocket_changes_its_data_and_leaves_at_once() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let follower = Follower::start(std::slice::from_ref(edge)).await?;
        let mut anna = join(edge, "anna").await?;
        follower.until_count(1).await?;
        let again = |member| json!({"type": "join", "id": 2, "topic": TOPIC, "member": member, "data": {"away": true}});
        ensure!(round_trip(&mut anna, again("ben")).await?["code"] == "invalid_argument");
        ensure!(round_trip(&mut anna, again("anna")).await?["type"] == "joined");
        let updated =
            json!({"count": 1, "guests": 0, "updated": [{"id": "anna", "data": {"away": true}}]});
        ensure!(follower.until_count(1).await?.updates == [updated]);

        let leave = json!({"type": "leave", "id": 3, "topic": TOPIC});
        ensure!(
            round_trip(&mut anna, leave.clone()).await?
                == json!({"type": "left", "id": 3, "topic": TOPIC})
        );
        ensure!(follower.until_count(0).await?.gone() == ["anna"]);
        ensure!(round_trip(&mut anna, leave).await?["code"] == "invalid_argument");
        Ok(())
    })
}

#[test]
fn a_reconnect_or_a_repeated_poll_keeps_the_data_that_another_device_has_set() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let edge = |at: usize| cluster.node(at).edge.as_str();
        let follower = Follower::start(&[edge(0).to_owned()]).await?;
        let poll = format!("/v1/poll?join={TOPIC}&member=anna&data=1&data_age_ms=60000");
        let next = http::get(edge(0), &poll).await?.next().context("no link")?;
        follower.until_count(1).await?;
        let frame = |data, age_ms| json!({"type": "join", "id": 2, "topic": TOPIC, "member": "anna", "data": data, "data_age_ms": age_ms});
        let mut phone = session(edge(1)).await?;
        ensure!(round_trip(&mut phone, frame(2, 0)).await?["type"] == "joined");

        // A node reports its members in order, so Anna's joins there are known once a later member is.
        let mut sockets = Vec::new();
        for at in 0..3 {
            ensure!(http::get(edge(at), &next).await?.status == 200);
            let mut laptop = session(edge(at)).await?;
            ensure!(round_trip(&mut laptop, frame(1, 60_000)).await?["type"] == "joined");
            sockets.extend([laptop, join(edge(at), &format!("later{at}")).await?]);
        }
        let seen = follower.until_count(4).await?;
        ensure!(seen.here["anna"] == 2, "{seen:?}");
        Ok(())
    })
}

#[test]
fn a_delayed_join_does_not_undo_a_later_update_on_any_transport() -> Result<()> {
    const HEADER: &str = "fanfare-data-set";
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let follower = Follower::start(std::slice::from_ref(edge)).await?;
        let frame = |data: u8| json!({"type": "join", "id": 2, "topic": TOPIC, "member": "grpc", "data": data});

        // Each repetition lacks an age, as if it had been sent at once and had then been delayed.
        let mut paths = Vec::new();
        for route in ["sse", "tail", "poll"] {
            let path = format!("/v1/{route}?join={TOPIC}&member=grpc&data=1");
            let response = open_stream(edge, &path, &[]).await?;
            let time = response.headers().get(HEADER).context(route)?.to_str()?;
            paths.push(format!("{path}&_data_set={time}"));
        }
        let mut client = SubscriberClient::new(grpc::channel(&cluster.node(0).grpc).await?);
        let mut call = grpc_join("1");
        let response = client.subscribe(call.clone()).await?;
        let time = response.metadata().get(HEADER).context("grpc")?;
        call.joins[0].data_set_ms = Some(time.to_str()?.parse()?);
        let (mut phone, mut laptop) = (session(edge).await?, session(edge).await?);
        let mut rejoin = frame(1);
        rejoin["data_set_ms"] = round_trip(&mut phone, frame(1)).await?["data_set_ms"].clone();

        ensure!(round_trip(&mut phone, frame(2)).await?["type"] == "joined");
        for path in paths {
            ensure!(open_stream(edge, &path, &[]).await?.status() == 200);
        }
        let _call = client.subscribe(call).await?;
        ensure!(round_trip(&mut laptop, rejoin).await?["type"] == "joined");

        let _later = join(edge, "later").await?;
        let seen = follower.until_count(2).await?;
        ensure!(seen.here["grpc"] == 2, "{seen:?}");
        Ok(())
    })
}

#[test]
fn each_limit_has_its_refusal() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let long = "x".repeat(247);
        for (path, code) in [
            (format!("poll?join={TOPIC}"), "invalid_argument"),
            (
                format!("tail?join={TOPIC}&join={TOPIC}"),
                "invalid_argument",
            ),
            (format!("tail?join={MEMBERS}"), "invalid_topic"),
            (format!("tail?join={long}"), "invalid_topic"),
            (format!("tail?topic=$members.{MEMBERS}"), "invalid_topic"),
            (format!("members?topic={MEMBERS}"), "invalid_topic"),
        ] {
            let response = http::get(&node.edge, &format!("/v1/{path}"))
                .await?
                .json()?;
            ensure!(response["code"] == code, "{path}: {response}");
        }
        for query in [
            format!("topic={MEMBERS}"),
            format!("topic={TOPIC}&event=$change"),
        ] {
            let response = post_text(&node.edge, &query, "x").await?;
            ensure!(response.status == 400, "{query}");
        }
        let refused = SubscriberClient::new(grpc::channel(&node.grpc).await?)
            .subscribe(grpc_join("Anna"))
            .await;
        ensure!(refused.is_err_and(|status| status.code() == tonic::Code::InvalidArgument));

        let mut ws = session(&node.edge).await?;
        let mut codes = Vec::new();
        for n in 0..300 {
            let join = json!({"type": "join", "id": 1, "topic": format!("t{n}")});
            let response = round_trip(&mut ws, join).await?;
            codes.push(response["code"].as_str().unwrap_or_default().to_owned());
        }
        ensure!(
            codes[..100].iter().all(String::is_empty) && codes.contains(&"rate_limited".to_owned()),
            "{codes:?}"
        );
        let mut pace = tokio::time::interval(std::time::Duration::from_millis(100));
        loop {
            pace.tick().await;
            let join = json!({"type": "join", "id": 1, "topic": "one.more"});
            let response = round_trip(&mut ws, join).await?;
            if response["code"] != "rate_limited" {
                ensure!(response["code"] == "limit_exceeded", "{response}");
                return Ok(());
            }
        }
    })
}
