//! What is deleted is in no file of any node after a scrub (C37).

use anyhow::{Result, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wire::http;

use super::inboxes::{Inboxes, items, mark, summary, topic};
use super::{files, scrub, setup};
use crate::support::succeeds;

const UNFLUSHED: &str = "<a message that is only in the log>";

#[test]
fn after_a_scrub_no_file_of_any_node_has_a_deleted_message_or_topic() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let (mut inboxes, node) = (Inboxes::default(), cluster.node(0));
        let is_filed = |at| files::holding(&cluster.data(at), &mark(3, 2)).is_ok();
        (inboxes.publish_until(node, || Ok((0..3).all(is_filed)))).await?;
        inboxes.publish(node, 2).await?;
        let unflushed = http::publish(&node.edge, "news", UNFLUSHED).await?;
        let position = cluster.position(&topic(3), 2).await?;
        succeeds(node, &["message", "delete", &topic(3), &position]).await?;
        succeeds(node, &["message", "delete", "news", &unflushed]).await?;
        cluster.delete_topic(&topic(5)).await?;
        scrub(cluster).await?;

        for at in 0..3 {
            let search = |text: &str| files::search(files::all(&cluster.data(at))?, text);
            for deleted in [
                &mark(3, 2),
                UNFLUSHED,
                &mark(5, 1),
                &mark(5, inboxes.count(5)),
            ] {
                let found = search(deleted)?;
                ensure!(found.is_empty(), "{deleted} is in {found:?}");
            }
            ensure!(!search(&mark(3, 1))?.is_empty(), "the search finds nothing");
        }
        cluster.act_on_all(Act::Kill).await?;
        cluster.act_on_all(Act::Start).await?;
        for node in cluster.nodes() {
            let left = summary(&items(node, &topic(3), "first").await?);
            assert_eq!(left[..3], [mark(3, 1), "deleted".to_owned(), mark(3, 3)]);
            assert_eq!(summary(&items(node, "news", "first").await?), ["deleted"]);
            assert_eq!(summary(&items(node, &topic(5), "first").await?), [""; 0]);
            inboxes.verify_one(node, 4).await?;
        }
        Ok(())
    })
}

#[test]
fn a_scrub_erases_the_entries_of_quiet_shards_from_an_old_segment() -> Result<()> {
    let setup = Setup {
        shards: 8,
        history_budget: None,
        ..setup(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let node = cluster.node(0);
        let quiet: Vec<_> = (0..32).map(|number| format!("quiet.{number}")).collect();
        for name in &quiet {
            http::publish(&node.edge, name, UNFLUSHED).await?;
        }
        // Once this topic's shard is purged, so little of the first segment is live that the log
        // copies it to the newest one.
        for _ in 0..40 {
            http::publish(&node.edge, "news", &"x".repeat(60_000)).await?;
        }
        for name in &quiet {
            cluster.delete_topic(name).await?;
        }
        scrub(cluster).await?;
        let found = files::search(files::all(&cluster.data(0))?, UNFLUSHED)?;
        ensure!(found.is_empty(), "deleted messages are in {found:?}");
        Ok(())
    })
}
