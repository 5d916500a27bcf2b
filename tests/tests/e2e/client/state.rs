//! The Rust client's store of a topic's values, and trimming.

use anyhow::{Context as _, Result, bail};
use fanfare_client::{Item, Position, Reason, Since, StateRequest, StateStore, Transport, Values};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::{self, within};
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::machine;
use futures_util::future::try_join_all;

use super::{client_over, with_rule};
use crate::support::TIMEOUT;

const WRITERS: u64 = 4;
const UPDATES: u64 = 15;

fn shared_state() -> pb::Rules {
    pb::Rules {
        state: pb::StateRule::Shared.into(),
        ..Default::default()
    }
}

fn names(values: &Values) -> Vec<&str> {
    values.keys().map(|name| name.as_str()).collect()
}

/// Waits until the values of a store meet a condition.
async fn until(store: &mut StateStore, holds: impl Fn(&Values) -> bool) -> Result<()> {
    while !holds(&store.values()) {
        within("a change", TIMEOUT, store.next()).await??;
    }
    Ok(())
}

fn votes(values: &Values) -> Option<u64> {
    values.get("votes")?.json().ok()
}

#[test]
fn a_store_has_the_values_of_a_trimmed_topic_and_follows_every_kind_of_change() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let admin = with_rule(cluster, "board.*", shared_state()).await?;
        for transport in [Transport::Ws, Transport::LongPoll, Transport::Grpc] {
            let client = client_over(cluster, 0, transport)?;
            let topic = format!("board.{transport}");
            let mut early = client.state(&topic).await?;
            let mut positions = Vec::new();
            for name in ["c", "a", "b"] {
                positions.push(
                    early
                        .set(name, name)
                        .await?
                        .position
                        .context("a position")?,
                );
            }
            assert_eq!(names(&early.values()), ["a", "b", "c"], "{transport}");

            client.trim(&topic, positions[1]).await?;
            admin.trim(&topic.parse()?, positions[2]).await?;
            // A node may serve trimmed messages from its memory for a moment (C36).
            let gap = wait::until("the gap of both trims", TIMEOUT, || async {
                let mut reader = client.subscribe(&topic).since(Since::FIRST).await?;
                match reader.next().await? {
                    Item::Gap(gap) if gap.to == positions[2] => anyhow::Ok(gap),
                    item => bail!("{item}"),
                }
            });
            assert_eq!(gap.await?.reason, Reason::Trimmed(None), "{transport}");
            let late = client.state(&topic).await?;
            assert_eq!(names(&late.values()), ["a", "b", "c"], "{transport}");

            let conflict = late
                .set("a", "new")
                .expect_value(Position::NONE)
                .await
                .err();
            assert_eq!(conflict.context("a conflict")?.value(), Some(positions[1]));
            late.unset("a").await?;
            client.delete_message(&topic, positions[0]).await?;
            until(&mut early, |values| names(values) == ["b"]).await?;
            let request = StateRequest::new(topic.parse()?);
            let state = client.read_state(&request).await?;
            assert_eq!((state.values.len(), state.head.offset.0), (1, 5));
            assert_eq!(admin.state(&request).await?, state);

            client.delete_topic(&topic).await?;
            until(&mut early, Values::is_empty).await?;
            client.close().await?;
        }
        Ok(())
    })
}

async fn count(store: &StateStore) -> Result<()> {
    for _ in 0..UPDATES {
        store
            .update("votes", |old: Option<u64>| old.unwrap_or(0) + 1)
            .await?;
    }
    Ok(())
}

#[test]
fn updates_of_several_clients_count_exactly_once_across_a_failover() -> Result<()> {
    Cluster::run(3, async |cluster| {
        with_rule(cluster, "board.*", shared_state()).await?;
        let leader = cluster.leader_of("board.7").await?;
        let mut edges: Vec<_> = cluster.nodes().iter().map(|node| &node.edge).collect();
        let mut stores = Vec::new();
        // Some clients lose their own node, and the others only its leader.
        for _ in 0..WRITERS {
            stores.push(machine::client(&edges)?.state("board.7").await?);
            edges.rotate_left(1);
        }
        let mut watcher = stores[0].clone();
        watcher.update("votes", |_: Option<u64>| 0).await?;
        for store in &mut stores {
            until(store, |values| votes(values).is_some()).await?;
        }

        let failover = async {
            until(&mut watcher, |values| votes(values) >= Some(UPDATES)).await?;
            cluster.kill(leader).await
        };
        let (counted, killed) = tokio::join!(try_join_all(stores.iter().map(count)), failover);
        killed?;
        counted?;
        let state = machine::client(&edges)?.state("board.7").await?;
        assert_eq!(votes(&state.values()), Some(WRITERS * UPDATES));
        Ok(())
    })
}
