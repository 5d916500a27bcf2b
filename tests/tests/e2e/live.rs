//! Each transport gets what is published, live, in order, from any node.

use anyhow::{Context as _, Result};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::grpc::pb::publisher_client::PublisherClient;
use fanfare_tests::wire::grpc::pb::subscriber_client::SubscriberClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::{Begin, Session, Transport};

use crate::support::{
    TIMEOUT, cursor_of, immediate_transports, next_attached, next_message, subscribe,
};

async fn delivers_live(cluster: &Cluster, at: usize, transport: Transport) -> Result<()> {
    let topic = format!("live.{transport}.{at}");
    cluster.publish(0, &topic, 1..=1).await?;
    let mut session = subscribe(transport, cluster.node(at), &topic, "latest").await?;
    assert_eq!(next_attached(&mut session).await?.answer, "latest");
    cluster.publish(0, &topic, 2..=12).await?;
    for n in 2..=12 {
        let message = next_message(&mut session).await?;
        assert_eq!(message.text(), n.to_string(), "{transport} at node {at}");
        assert_eq!(message.position.offset.0, n);
    }
    Ok(())
}

#[test]
fn every_transport_delivers_live_on_every_node_of_three() -> Result<()> {
    Cluster::run(3, async |cluster| {
        for at in 0..3 {
            for transport in immediate_transports() {
                delivers_live(cluster, at, transport).await?;
            }
        }
        Ok(())
    })
}

/// Asks for the head, and waits from its cursor on, so that no message can come in between.
async fn a_long_poll_receives(cluster: &Cluster, topic: &str, next: u64) -> Result<()> {
    let edge = &cluster.node(1).edge;
    let head = http::get(edge, &format!("/v1/poll?topic={topic}&from=latest")).await?;
    let cursor = cursor_of(&head)?;
    let path = format!("/v1/poll?topic={topic}&cursor={cursor}&wait=20");
    let publishing = async {
        cluster.sessions(1, 1).await?;
        cluster.publish(2, topic, next..=next).await
    };
    let waiting = within("the poll", TIMEOUT, http::get(edge, &path));
    let (response, published) = tokio::join!(waiting, publishing);
    published?;
    let body = response??.json()?;
    assert_eq!(body["items"][0]["data"], next.to_string());
    assert_eq!(body["items"].as_array().map(Vec::len), Some(1));
    Ok(())
}

#[test]
fn a_long_poll_waits_for_the_first_message_even_of_an_absent_topic() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "news", 1..=1).await?;
        a_long_poll_receives(cluster, "news", 2).await?;
        // A poll of an absent topic writes nothing.
        http::get(&cluster.node(1).edge, "/v1/poll?topic=absent&from=latest").await?;
        assert!(!cluster.topic_exists("absent").await?);
        a_long_poll_receives(cluster, "absent", 1).await
    })
}

#[test]
fn several_topics_come_over_one_connection() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let topics = ["a", "b", "c"];
        let only = [
            Transport::Ws,
            Transport::Sse,
            Transport::Tail,
            Transport::Grpc,
        ];
        for transport in only {
            let begin = Begin::From("latest".to_owned());
            let mut session = Session::open(transport, cluster.node(1), &topics, &begin).await?;
            for _ in topics {
                next_attached(&mut session).await.context(transport)?;
            }
            for topic in topics {
                let text = format!("{transport} to {topic}");
                http::publish(&cluster.node(0).edge, topic, &text).await?;
            }
            let mut got = Vec::new();
            for _ in topics {
                let message = next_message(&mut session).await?;
                assert_eq!(message.text(), format!("{transport} to {}", message.topic));
                got.push(message.topic);
            }
            got.sort();
            assert_eq!(got, topics);
        }
        Ok(())
    })
}

#[test]
fn one_grpc_channel_carries_a_session_its_user_and_their_publishes() -> Result<()> {
    /// More than most servers allow on one connection, where one more call would silently wait.
    const USERS: usize = 300;
    Cluster::run(1, async |cluster| {
        let channel = grpc::channel(&cluster.node(0).grpc).await?;
        let start = pb::Start {
            topic: "news".to_owned(),
            at: Some(pb::start::At::Latest(true)),
            min_position: None,
            ..pb::Start::default()
        };
        let mut subscriber = SubscriberClient::new(channel.clone());
        let mut users = Vec::new();
        for user in 1..=USERS {
            let request = pb::SubscribeRequest {
                topics: vec![start.clone()],
                ..pb::SubscribeRequest::default()
            };
            let what = format!("a session for user {user}");
            let stream = within(&what, TIMEOUT, subscriber.subscribe(request)).await??;
            let mut stream = stream.into_inner();
            within(&what, TIMEOUT, stream.message()).await??;
            users.push(stream);
        }
        let draft = pb::Draft {
            topic: "news".to_owned(),
            payload: "hello".into(),
            ..pb::Draft::default()
        };
        let draft = pb::PublishRequest { draft: Some(draft) };
        let mut publisher = PublisherClient::new(channel);
        within("a receipt", TIMEOUT, publisher.publish(draft)).await??;
        for stream in &mut users {
            let response = within("the message", TIMEOUT, stream.message()).await??;
            let event = response.and_then(|response| response.event);
            let is_it = matches!(event, Some(pb::subscribe_response::Event::Items(_)));
            assert!(is_it, "{event:?}");
        }
        Ok(())
    })
}
