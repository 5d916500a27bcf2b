//! Runs of the Rust client, and their readers.

use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_client::{EndReason, Error, Item, Since, Transport};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::grpc::pb;

use super::{client_over, next, with_rule};
use crate::support::TIMEOUT;

const END_AFTER: Duration = Duration::from_secs(6);

async fn let_runs_end(cluster: &Cluster) -> Result<()> {
    let rules = pb::Rules {
        end_after: Some(END_AFTER.try_into()?),
        ..Default::default()
    };
    with_rule(cluster, "run.>", rules).await.map(drop)
}

fn code<T>(result: Result<T, Error>) -> Option<String> {
    result.err().map(|error| error.code().to_owned())
}

#[test]
fn a_run_is_written_and_read_to_its_end_on_every_transport() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let_runs_end(cluster).await?;
        for name in ["ws", "sse", "longpoll", "poll", "tail", "grpc"] {
            let client = client_over(cluster, 0, name.parse()?)?;
            let topic = format!("run.{name}");
            let mut live = client.subscribe(&topic).await?;
            let mut run = client.open(&topic).author("anna").await?;
            run.write("hello").await?;
            assert_eq!(run.end("bye").await?, EndReason::Done, "{name}");

            assert_eq!(next(&mut live).await?, ("hello".to_owned(), 2), "{name}");
            let Some(Item::Message(last)) = live.try_next().await? else {
                anyhow::bail!("no last message over {name}")
            };
            assert_eq!(
                (last.end(), last.by()),
                (Some(EndReason::Done), Some("anna"))
            );
            let mut late = client.subscribe(&topic).await?;
            for reader in [&mut live, &mut late] {
                assert_eq!(within(name, TIMEOUT, reader.try_next()).await??, None);
                assert_eq!(reader.end(), Some(EndReason::Done), "{name}");
            }

            let refused = client.publish(&topic, "more").await.err();
            assert_eq!(refused.context(name)?.end(), Some(EndReason::Done));
            assert_eq!(client.stop(&topic).await?, EndReason::Done, "{name}");
            client.close().await?;
        }
        Ok(())
    })
}

#[test]
fn a_silent_run_lasts_until_it_is_stopped_and_a_dropped_one_is_abandoned() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let_runs_end(cluster).await?;
        let writer = client_over(cluster, 0, Transport::Ws)?;
        let other = client_over(cluster, 1, Transport::Ws)?;
        let mut silent = writer.open("run.silent").await?;
        assert_eq!(
            code(other.open("run.silent").await).as_deref(),
            Some("expectation_failed")
        );
        assert_eq!(
            code(other.open("chat").await).as_deref(),
            Some("unsupported")
        );

        // This run is younger, so the silent one has outlasted the rule when it is abandoned.
        drop(writer.open("run.dropped").await?);
        let mut reader = other.subscribe("run.dropped").since(Since::FIRST).await?;
        assert_eq!(next(&mut reader).await?, (String::new(), 2));
        assert_eq!(reader.try_next().await?, None);
        assert_eq!(reader.end(), Some(EndReason::Abandoned));
        let page = other.page("run.dropped").await?;
        assert_eq!(
            (page.items.len(), page.end),
            (1, Some(EndReason::Abandoned))
        );

        assert_eq!(other.stop("run.silent").await?, EndReason::Stopped);
        within("the signal", TIMEOUT, silent.signal().cancelled()).await?;
        assert_eq!(
            code(silent.write("word").await).as_deref(),
            Some("topic_ended")
        );
        assert_eq!(silent.end("").await?, EndReason::Stopped);

        assert_eq!(other.stop("run.early").await?, EndReason::Stopped);
        assert_eq!(
            code(writer.open("run.early").await).as_deref(),
            Some("topic_ended")
        );
        Ok(writer.close().await?)
    })
}
