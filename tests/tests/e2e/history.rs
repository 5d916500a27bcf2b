//! Reading backwards, starting at a time, and reading a topic that has deleted messages.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ::http::Method;
use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::{Client, History, Item};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::machine;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Session, TRANSPORTS, Transport};

use crate::support::{
    TIMEOUT, ephemeral, expect_status, next_attached, next_message, send_as, subscribe, succeeds,
};

fn client(cluster: &Cluster, at: usize) -> Result<Client> {
    machine::client(&[&cluster.node(at).edge])
}

fn offsets(page: &History) -> Vec<u64> {
    let messages = page.messages.iter();
    messages.map(|message| message.position.offset.0).collect()
}

/// Waits until the clock has passed the topic's last message, and returns the time in between.
async fn time_after_head(client: &Client, topic: &str) -> Result<SystemTime> {
    let newest = client.history(topic).limit(1).await?;
    let newest = newest.messages.first().context("no message")?;
    let time = UNIX_EPOCH + Duration::from_millis(newest.time_ms + 1);
    until("the clock has advanced", TIMEOUT, || async {
        // A topic of its own shows the clock that dates messages.
        client.publish("clock", "tick").await?;
        let tick = client.history("clock").limit(1).await?;
        ensure!(tick.messages.iter().any(|it| it.time_ms > newest.time_ms));
        Ok(())
    })
    .await?;
    Ok(time)
}

#[test]
fn durable_and_ephemeral_topics_are_read_backwards_and_from_a_time() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.put_rule("live", ephemeral()).await?;
        for topic in ["chat", "live"] {
            cluster.publish(0, topic, 1..=4).await?;
            let time = time_after_head(&client(cluster, 0)?, topic).await?;
            cluster.publish(0, topic, 5..=7).await?;

            for at in 0..3 {
                let client = client(cluster, at)?;
                let newest = client.history(topic).limit(4).await?;
                assert_eq!((offsets(&newest), newest.more), (vec![7, 6, 5, 4], true));
                let oldest = client.history(topic).before(newest.before).await?;
                assert_eq!((offsets(&oldest), oldest.more), (vec![3, 2, 1], false));
                let older = client.history(topic).before_time(time).await?;
                assert_eq!(offsets(&older), [4, 3, 2, 1]);
                let mut newer = client.subscribe(topic).since_time(time).await?;
                let first = within("a message", TIMEOUT, newer.next()).await??;
                assert_eq!(first.position().offset.0, 5);
            }

            let timestamp = prost_types::Timestamp::from(time);
            for transport in TRANSPORTS {
                let from = format!("time:{timestamp}");
                let mut session = subscribe(transport, cluster.node(1), topic, &from).await?;
                assert_eq!(next_attached(&mut session).await?.answer, "recovered");
                assert_eq!(next_message(&mut session).await?.text(), "5", "{transport}");
            }

            let channel = grpc::channel(&cluster.node(2).grpc).await?;
            let request = pb::PageRequest {
                topic: topic.to_owned(),
                limit: 2,
                backward: Some(pb::page_request::Backward::BeforeTime(timestamp)),
                ..pb::PageRequest::default()
            };
            let mut history = pb::history_client::HistoryClient::new(channel);
            let page = history.page(request).await?.into_inner();
            assert_eq!((page.items.len(), page.more), (2, true));
            assert_eq!(grpc::position(page.next)?.offset.0, 3);
            assert_eq!(grpc::position(page.start)?.offset.0, 1);
        }
        Ok(())
    })
}

/// Returns the payloads of the next messages, and the reasons of gaps, up to an offset.
async fn items_up_to(session: &mut Session, last: u64) -> Result<Vec<String>> {
    let mut items = Vec::new();
    loop {
        let (item, at) = match within("an item", TIMEOUT, session.next()).await?? {
            Some(Seen::Message(message)) => (message.text(), message.position),
            Some(Seen::Gap(gap)) if gap.missed == Some(1) => (gap.reason, gap.to),
            other => bail!("expected a message or its gap, got {other:?}"),
        };
        items.push(item);
        if at.offset.0 >= last {
            return Ok(items);
        }
    }
}

#[test]
fn no_node_and_no_transport_returns_a_deleted_message() -> Result<()> {
    Cluster::run(3, async |cluster| {
        // These sessions make each node keep the messages in its relay.
        let mut followers = Vec::new();
        for node in cluster.nodes() {
            let mut session = subscribe(Transport::Ws, node, "chat", "latest").await?;
            next_attached(&mut session).await?;
            followers.push(session);
        }
        cluster.publish(0, "chat", 1..=6).await?;
        for session in &mut followers {
            items_up_to(session, 6).await?;
        }
        // The replicas now read from files.
        succeeds(cluster.node(0), &["cluster", "scrub"]).await?;
        for offset in [1, 3, 4, 6] {
            let position = cluster.position("chat", offset).await?;
            let path = format!("/v1/messages?topic=chat&position={position}");
            let edge = &cluster.node(0).edge;
            expect_status(
                &send_as(edge, Method::DELETE, &path, None, &[], "").await?,
                200,
            )?;
        }

        let start = cluster.position("chat", 0).await?;
        for (at, node) in cluster.nodes().iter().enumerate() {
            for transport in TRANSPORTS {
                until("the gaps", TIMEOUT, || async {
                    let mut session = subscribe(transport, node, "chat", &start).await?;
                    ensure!(next_attached(&mut session).await?.answer == "recovered");
                    let items = items_up_to(&mut session, 6).await?.join(" ");
                    ensure!(items == "deleted 2 deleted deleted 5 deleted", "{items}");
                    Ok(())
                })
                .await?;
            }
            let client = client(cluster, at)?;
            let history = client.history("chat").limit(2).await?;
            assert_eq!((offsets(&history), history.more), (vec![5, 2], false));
            let page = client.page("chat").last(3).await?;
            let is_deleted =
                |item: &Item| matches!(item, Item::Gap(gap) if gap.reason.is_deleted());
            let deleted = Vec::from_iter(page.items.iter().map(is_deleted));
            assert_eq!((deleted, page.more), (vec![true, false, true], true));
        }

        // Those who have the messages get no gaps for them.
        cluster.publish(1, "chat", 7..=7).await?;
        for session in &mut followers {
            assert_eq!(items_up_to(session, 7).await?, ["7"]);
        }
        Ok(())
    })
}

/// Reads the topic of the next test in every way. Its messages 3 and 6 are deleted, and
/// `time` is between the fourth and the fifth.
async fn verify_reads(cluster: &Cluster, time: SystemTime) -> Result<()> {
    let (node, start) = (cluster.node(0), cluster.position("chat", 0).await?);
    let since = format!("time:{}", prost_types::Timestamp::from(time));
    for transport in TRANSPORTS {
        for (from, expected) in [
            (&start, "1 2 deleted 4 5 deleted 7"),
            (&since, "5 deleted 7"),
        ] {
            let mut session = subscribe(transport, node, "chat", from).await?;
            assert_eq!(next_attached(&mut session).await?.answer, "recovered");
            let items = items_up_to(&mut session, 7).await?;
            assert_eq!(items.join(" "), expected, "{transport} from {from}");
        }
    }
    let client = client(cluster, 0)?;
    let newest = client.history("chat").limit(3).await?;
    assert_eq!((offsets(&newest), newest.more), (vec![7, 5, 4], true));
    let oldest = client.history("chat").before(newest.before).await?;
    assert_eq!((offsets(&oldest), oldest.more), (vec![2, 1], false));
    let older = client.history("chat").before_time(time).await?;
    assert_eq!(offsets(&older), [4, 2, 1]);
    Ok(())
}

#[test]
fn reads_are_the_same_from_files_before_and_after_messages_are_erased() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let scrub = async || succeeds(cluster.node(0), &["cluster", "scrub"]).await;
        cluster.publish(0, "chat", 1..=4).await?;
        let time = time_after_head(&client(cluster, 0)?, "chat").await?;
        scrub().await?;
        cluster.publish(0, "chat", 5..=6).await?;
        scrub().await?;
        cluster.publish(0, "chat", 7..=7).await?;
        for offset in [3, 6] {
            let position = cluster.position("chat", offset).await?.parse()?;
            client(cluster, 0)?.delete_message("chat", position).await?;
        }
        verify_reads(cluster, time).await?;

        scrub().await?;
        cluster.kill(0).await?;
        cluster.start_node(0).await?;
        verify_reads(cluster, time).await
    })
}
