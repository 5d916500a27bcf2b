//! Unused topics are forgotten without any reader on any transport missing a message.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Begin, Session, Transport};
use pb::topic_admin_client::TopicAdminClient;

const TIMEOUT: Duration = Duration::from_secs(60);

async fn answer(session: &mut Session) -> Result<(String, Option<u64>)> {
    let told = within("the answer", TIMEOUT, session.next()).await??;
    let Some(Seen::Attached(answer)) = told else {
        anyhow::bail!("{told:?}");
    };
    Ok((answer.answer, answer.from.map(|from| from.offset.0)))
}

/// Returns the text and offset of the next message. Only an attach response may precede it.
async fn next(session: &mut Session) -> Result<(String, u64)> {
    loop {
        match within("the next message", TIMEOUT, session.next()).await?? {
            Some(Seen::Message(message)) => {
                return Ok((message.text(), message.position.offset.0));
            }
            Some(Seen::Attached(_) | Seen::Heartbeat) => {}
            other => anyhow::bail!("{other:?}"),
        }
    }
}

#[test]
fn a_reader_of_a_forgotten_topic_gets_a_correct_result_and_later_messages() -> Result<()> {
    Cluster::run(3, async |cluster| {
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
        for transport in Transport::ALL {
            cluster
                .publish(0, &format!("user.{transport}"), 1..=3)
                .await?;
        }
        let head = Begin::From("latest".to_owned());
        let mut stays = Session::open(Transport::Ws, cluster.node(1), &["user.ws"], &head).await?;
        answer(&mut stays).await?;
        until("the topics are forgotten", TIMEOUT, || async {
            let mut admin = TopicAdminClient::new(grpc::channel(&cluster.node(0).grpc).await?);
            let all = admin.list(pb::ListTopicsRequest::default()).await?;
            let all = all.into_inner().topics;
            ensure!(all.is_empty(), "{} are there", all.len());
            Ok(())
        })
        .await?;
        for transport in Transport::ALL {
            let topic = format!("user.{transport}");
            let of = || format!("{transport}");
            let behind = Begin::From(cluster.position(&topic, 1).await?);
            let mut behind =
                Session::open(transport, cluster.node(1), &[topic.as_str()], &behind).await?;
            let told = answer(&mut behind).await.with_context(of)?;
            ensure!(told.0 == "gap", "{transport}: {told:?}");
            let Some(Seen::Gap(gap)) = within("the gap", TIMEOUT, behind.next()).await?? else {
                anyhow::bail!("{transport}: no gap");
            };
            let told = (gap.reason.as_str(), gap.to.offset.0, gap.missed);
            ensure!(told == ("trimmed", 3, Some(2)), "{transport}: {told:?}");

            let all = Begin::From(cluster.position(&topic, 3).await?);
            let mut all =
                Session::open(transport, cluster.node(2), &[topic.as_str()], &all).await?;
            if transport != Transport::LongPoll {
                let told = answer(&mut all).await.with_context(of)?;
                ensure!(told == ("recovered".to_owned(), Some(3)), "{told:?}");
            }
            cluster.publish(0, &topic, 4..=4).await?;
            let next = next(&mut all).await.with_context(of)?;
            ensure!(next == ("4".to_owned(), 4), "{transport}: {next:?}");
        }
        let next = next(&mut stays)
            .await
            .context("the subscriber that stayed")?;
        ensure!(next == ("4".to_owned(), 4), "{next:?}");
        Ok(())
    })
}
