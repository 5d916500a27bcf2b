//! Unused topics are forgotten without any reader on any transport missing a message.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::session::{Session, TRANSPORTS, Transport};

use crate::support::{TIMEOUT, next_attached, next_gap, next_message, subscribe};

/// Returns the text and offset of the next message.
async fn next(session: &mut Session) -> Result<(String, u64)> {
    let message = next_message(session).await?;
    Ok((message.text(), message.position.offset.0))
}

#[test]
fn a_reader_of_a_forgotten_topic_gets_a_correct_result_and_later_messages() -> Result<()> {
    Cluster::run(3, async |cluster| {
        // A stall can exceed the short ages, so they apply only until the topics are forgotten.
        for transport in TRANSPORTS {
            cluster
                .publish(0, &format!("user.{transport}"), 1..=3)
                .await?;
        }
        let second = Some(prost_types::Duration {
            seconds: 1,
            nanos: 0,
        });
        let rules = pb::Rules {
            retain_age: second,
            dedup_age: second,
            forget_after: second,
            ..pb::Rules::default()
        };
        cluster.put_rule("user.>", rules).await?;
        let mut stays = subscribe(Transport::Ws, cluster.node(1), "user.ws", "latest").await?;
        next_attached(&mut stays).await?;
        until("the topics are forgotten", TIMEOUT, || async {
            let mut admin = cluster.topic_admin(0).await?;
            let all = admin.list(pb::ListTopicsRequest::default()).await?;
            let all = all.into_inner().topics;
            ensure!(all.is_empty(), "{} are there", all.len());
            Ok(())
        })
        .await?;
        let rules = pb::Rules {
            retain_age: Some(prost_types::Duration {
                seconds: 3_600,
                nanos: 0,
            }),
            ..pb::Rules::default()
        };
        cluster.put_rule("user.>", rules).await?;
        for transport in TRANSPORTS {
            let topic = format!("user.{transport}");
            let from = cluster.position(&topic, 1).await?;
            let mut behind = subscribe(transport, cluster.node(1), &topic, &from).await?;
            let gap = next_gap(&mut behind).await.context(transport)?;
            let found = (gap.reason.as_str(), gap.to.offset.0, gap.missed);
            ensure!(found == ("trimmed", 3, Some(2)), "{transport}: {found:?}");

            let from = cluster.position(&topic, 3).await?;
            let mut all = subscribe(transport, cluster.node(2), &topic, &from).await?;
            if transport != Transport::LongPoll {
                let attached = next_attached(&mut all).await.context(transport)?;
                assert_eq!(attached.answer, "recovered", "{transport}");
                assert_eq!(attached.from.map(|from| from.offset.0), Some(3));
            }
            cluster.publish(0, &topic, 4..=4).await?;
            let next = next(&mut all).await.context(transport)?;
            ensure!(next == ("4".to_owned(), 4), "{transport}: {next:?}");
        }
        let next = next(&mut stays)
            .await
            .context("the subscriber that stayed")?;
        ensure!(next == ("4".to_owned(), 4), "{next:?}");
        Ok(())
    })
}
