//! The Rust client against real nodes, one of which dies.

mod ends;
mod state;

use anyhow::{Result, bail};
use fanfare_client::{
    Admin, Client, Endpoints, Item, Position, Since, Subscription, Transport, distance,
};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::machine;
use serde_json::json;

use crate::support::TIMEOUT;

/// Returns a client of the node at this index that uses only one transport, also for publishing.
fn client_over(cluster: &Cluster, at: usize, transport: Transport) -> Result<Client> {
    let node = cluster.node(at);
    let endpoints = if transport == Transport::Grpc {
        Endpoints::read(&[], &[format!("http://{}", node.grpc)])?
    } else {
        Endpoints::read(&[format!("http://{}", node.edge)], &[])?
    };
    Ok(Client::with(machine::current(), endpoints).transports([transport]))
}

/// Sets the rules of a pattern, and returns an admin client once all shards use them.
async fn with_rule(cluster: &Cluster, pattern: &str, rules: pb::Rules) -> Result<Admin> {
    cluster.put_rule(pattern, rules).await?;
    let endpoints = Endpoints::read(&[], &[format!("http://{}", cluster.node(0).grpc)])?;
    let admin = Admin::new(machine::current(), &endpoints);
    admin.await_rules().await?;
    Ok(admin)
}

/// The next message as text, and its offset.
async fn next(subscription: &mut Subscription) -> Result<(String, u64)> {
    match within("a message", TIMEOUT, subscription.next()).await?? {
        Item::Message(message) => Ok((message.text()?.to_owned(), message.position.offset.0)),
        gap @ Item::Gap(_) => bail!("{gap}"),
    }
}

#[test]
fn a_client_that_subscribes_and_publishes_misses_nothing_when_its_node_dies() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let edges: Vec<_> = cluster.nodes().iter().map(|node| &node.edge).collect();
        let client = machine::client(&edges)?;
        // The subscription must receive a message that is published concurrently with it.
        let subscribing = client.subscribe("news").into_future();
        let publishing = client.publish("news", "m1").into_future();
        let (news, acked) = tokio::join!(subscribing, publishing);
        let (mut news, first) = (news?, acked?.position);
        assert_eq!(next(&mut news).await?, ("m1".to_owned(), 1));
        assert_eq!(first, Some(news.position()));

        // Both use the first address.
        cluster.kill(0).await?;
        for n in 2..=50 {
            client.publish("news", format!("m{n}")).submit().await?;
        }
        within("the acks", TIMEOUT, client.flush()).await??;
        for n in 2..=50 {
            assert_eq!(next(&mut news).await?, (format!("m{n}"), n));
        }

        let head = news.head();
        let seen = Position {
            offset: fanfare_client::Offset(47),
            ..head
        };
        assert_eq!(distance(seen, head), Some(3));
        let page = client
            .page("news")
            .last(2)
            .before(seen)
            .at_least(head)
            .await?;
        let shown: Vec<String> = page.items.iter().map(ToString::to_string).collect();
        let epoch = head.epoch.0;
        assert_eq!(
            shown,
            [
                format!("{epoch}-45 news m45"),
                format!("{epoch}-46 news m46")
            ]
        );
        assert!(page.more && page.head == head);

        let mut late = client.subscribe("news").since(Since::After(seen)).await?;
        assert_eq!(next(&mut late).await?, ("m48".to_owned(), 48));
        let refused = client.publish("news", json!({"n": 51})).expect(seen).await;
        assert_eq!(
            refused.err().map(|error| error.code().to_owned()),
            Some("expectation_failed".to_owned())
        );
        client.close().await?;
        assert_eq!(
            late.next().await.err().map(|error| error.code().to_owned()),
            Some("closed".to_owned())
        );
        Ok(())
    })
}
