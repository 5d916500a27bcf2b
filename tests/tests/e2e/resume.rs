//! A cursor from any transport resumes on any other transport and node, with exactly the missed
//! messages or a gap that gives their range and the reason.

use anyhow::{Context as _, Result};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::session::{Begin, Session, TRANSPORTS, Transport};

use crate::support::{
    gaps_and_texts, immediate_transports, next_attached, next_gap, read_numbers, subscribe,
};

#[test]
fn a_cursor_from_any_transport_resumes_on_any_other_at_another_node() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let mut at = 0;
        for first in TRANSPORTS {
            let topic = format!("resume.{first}");
            cluster.publish(0, &topic, 1..=5).await?;
            let mut session = subscribe(first, cluster.node(at % 3), &topic, "earliest").await?;
            let cursor = read_numbers(&mut session, 1..=5).await?;
            drop(session);
            cluster.publish(1, &topic, 6..=9).await?;
            for second in TRANSPORTS {
                at += 1;
                let begin = Begin::Cursor(cursor.clone());
                let mut session =
                    Session::open(second, cluster.node(at % 3), &[topic.as_str()], &begin).await?;
                let attached = next_attached(&mut session).await?;
                assert_eq!(attached.answer, "recovered", "{first} to {second}");
                assert_eq!(attached.from.map(|p| p.offset.0), Some(5));
                read_numbers(&mut session, 6..=9)
                    .await
                    .with_context(|| format!("{first} to {second}"))?;
            }
        }
        Ok(())
    })
}

#[test]
fn a_resume_below_the_start_gets_a_gap_on_each_transport() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let rules = pb::Rules {
            retain_count: Some(10),
            ..pb::Rules::default()
        };
        cluster.put_rule("short.>", rules).await?;
        for transport in TRANSPORTS {
            let topic = format!("short.{transport}");
            cluster.publish(0, &topic, 1..=30).await?;
            let from = cluster.position(&topic, 5).await?;
            let mut session = subscribe(transport, cluster.node(0), &topic, &from).await?;
            let gap = next_gap(&mut session).await.context(transport)?;
            assert_eq!(
                (gap.reason.as_str(), gap.by.as_deref()),
                ("trimmed", Some("count"))
            );
            assert_eq!(
                (gap.from.offset.0, gap.to.offset.0, gap.missed),
                (5, 20, Some(15))
            );
            read_numbers(&mut session, 21..=30).await?;
        }
        Ok(())
    })
}

#[test]
fn a_position_ahead_of_the_head_is_reported_and_reset() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "news", 1..=3).await?;
        for transport in TRANSPORTS {
            let from = cluster.position("news", 9).await?;
            let mut session = subscribe(transport, cluster.node(1), "news", &from).await?;
            let gap = next_gap(&mut session).await.context(transport)?;
            assert_eq!(gap.reason, "position_ahead");
            assert_eq!((gap.from.offset.0, gap.to.offset.0), (9, 3));
        }
        Ok(())
    })
}

#[test]
fn a_topic_created_again_is_a_new_epoch_and_its_readers_are_notified() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "news", 1..=3).await?;
        let old = cluster.position("news", 3).await?;
        let mut open = subscribe(Transport::Ws, cluster.node(2), "news", &old).await?;
        next_attached(&mut open).await?;

        cluster.delete_topic("news").await?;
        cluster.publish(0, "news", 1..=2).await?;
        let resumed = subscribe(Transport::Sse, cluster.node(1), "news", &old).await?;
        for mut session in [resumed, open] {
            let mut seen = gaps_and_texts(&mut session, "2").await?;
            seen.dedup_by(|a, b| a == b && a == "epoch_changed");
            assert_eq!(seen, ["epoch_changed", "1", "2"]);
        }
        Ok(())
    })
}

#[test]
fn a_reader_of_an_absent_topic_gets_its_first_message_and_writes_nothing() -> Result<()> {
    Cluster::run(3, async |cluster| {
        // A long poll responds only with its first message, so it has a separate test.
        let transports = immediate_transports();
        // There is no earliest message either.
        let begins = ["latest", "earliest", "last:3"].into_iter().cycle();
        for (transport, from) in transports.zip(begins) {
            let topic = format!("absent.{transport}");
            let mut session = subscribe(transport, cluster.node(2), &topic, from).await?;
            let attached = next_attached(&mut session).await.context(transport)?;
            assert_eq!(
                (attached.answer.as_str(), attached.head.offset.0),
                ("latest", 0)
            );
            assert!(
                !cluster.topic_exists(&topic).await?,
                "{transport} created a topic"
            );
            cluster.publish(1, &topic, 1..=3).await?;
            read_numbers(&mut session, 1..=3)
                .await
                .with_context(|| format!("{transport}"))?;
        }
        Ok(())
    })
}

#[test]
fn earliest_and_last_n_start_at_the_right_message() -> Result<()> {
    Cluster::run(1, async |cluster| {
        cluster.publish(0, "news", 1..=10).await?;
        for transport in TRANSPORTS {
            for (from, first) in [("earliest", 1), ("last:3", 8), ("last:1000", 1)] {
                let mut session = subscribe(transport, cluster.node(0), "news", from).await?;
                read_numbers(&mut session, first..=10)
                    .await
                    .with_context(|| format!("{transport} from {from}"))?;
            }
        }
        Ok(())
    })
}
