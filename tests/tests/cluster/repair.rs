//! Two of three disks are destroyed. The cluster is unavailable until an operator accepts the loss.
//! The remaining replica then starts over, readers get a gap, and new nodes restore replication.

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, Partition, Setup};
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http::{self, HttpResponse};
use fanfare_tests::wire::session::{Begin, Session, TRANSPORTS, Transport};

use crate::support::{
    TIMEOUT, cursor_of, ephemeral, expect_status, gaps_and_texts, next_gap, post_text,
    publish_keyed, read_numbers, send_as, subscribe, wait_for_ack,
};

const SHARDS: u32 = 4;
const DURABLE: &str = "orders";
/// A separate topic for probes, because a message published without a quorum may survive in the
/// remaining log and appear later.
const PROBE: &str = "probe";
const EPHEMERAL: &str = "cursors.a";

async fn repair_dry_run(cluster: &Cluster, shard: u32) -> Result<pb::RepairResponse> {
    let request = pb::RepairShardRequest {
        shard,
        ..Default::default()
    };
    let response = cluster.admin(0).await?.repair_shard(request).await?;
    Ok(response.into_inner())
}

fn lost() -> Vec<String> {
    vec!["n2".to_owned(), "n3".to_owned()]
}

/// Accepts the loss of n2 and n3 for the metadata, then for every shard.
async fn repair_all(cluster: &Cluster) -> Result<()> {
    let request = pb::RepairMetadataRequest {
        accept_data_loss: true,
        lost: lost(),
    };
    let response = cluster.admin(0).await?.repair_metadata(request).await?;
    let response = response.into_inner();
    ensure!(response.done, "{response:?}");
    for shard in 0..SHARDS {
        until("a repair to be accepted", TIMEOUT, || async {
            let request = pb::RepairShardRequest {
                shard,
                accept_data_loss: true,
                lost: Vec::new(),
            };
            let response = cluster.admin(0).await?.repair_shard(request).await?;
            let response = response.into_inner();
            ensure!(response.done, "{response:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// The cursor of a reader that has read `count` messages.
async fn read(cluster: &Cluster, topic: &str, count: u64) -> Result<String> {
    let mut session = subscribe(Transport::Sse, cluster.node(0), topic, "earliest").await?;
    read_numbers(&mut session, 1..=count).await
}

async fn published(cluster: &Cluster, topic: &str, text: &str) -> Result<()> {
    wait_for_ack(&cluster.node(0).edge, topic, text, text).await
}

/// Waits until the first node has `count` messages. The others can acknowledge them without it.
async fn survivor_has(cluster: &Cluster, count: usize) -> Result<()> {
    let shard = cluster.shard_of(DURABLE).await?;
    until("the survivor to have all messages", TIMEOUT, || async {
        let dump = grpc::dump_shard(&cluster.node(0).grpc, shard).await?;
        let topic = dump.first();
        ensure!(
            topic.is_some_and(|topic| topic.rows.len() == count),
            "it lags"
        );
        Ok(())
    })
    .await
}

async fn destroy_the_others(cluster: &Cluster) -> Result<()> {
    for at in [1, 2] {
        cluster.kill(at).await?;
        std::fs::remove_dir_all(cluster.data(at))?;
    }
    // Without a quorum the former leaders step down, so an operator sees no leader.
    until("no shard to have a leader", TIMEOUT, || async {
        let view = cluster.view().await?;
        let led = view.shards.iter().filter(|shard| shard.leader.is_some());
        let led = led.count();
        ensure!(led == 0, "{led} shards have a leader");
        Ok(())
    })
    .await
}

/// Polls all topics, as soon as every shard has a leader.
async fn poll_pattern(edge: &str, query: &str) -> Result<HttpResponse> {
    let path = format!("/v1/poll?pattern=*{query}");
    until("a poll of the pattern", TIMEOUT, || async {
        let response = http::get(edge, &path).await?;
        expect_status(&response, 200)?;
        anyhow::Ok(response)
    })
    .await
}

/// Returns the reasons of the gaps and the texts of the messages in a response.
fn items_of(response: &HttpResponse) -> Result<Vec<String>> {
    let body = response.json()?;
    let mut all = Vec::new();
    for item in body["items"].as_array().context("no items")? {
        let text = item["reason"].as_str().or(item["data"].as_str());
        all.push(text.with_context(|| item.to_string())?.to_owned());
    }
    Ok(all)
}

/// R2: the copy ends at offset 3, and readers are at offset 5.
#[test]
fn a_reader_that_is_ahead_of_the_copy_gets_every_message_since_the_repair() -> Result<()> {
    let network = Partition::default();
    let setup = Setup {
        shards: SHARDS,
        partition: Some(network.clone()),
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let (survivor, other) = (cluster.node(0), cluster.node(1));
        for text in ["1", "2", "3"] {
            published(cluster, DURABLE, text).await?;
        }
        survivor_has(cluster, 3).await?;
        let second = cluster.position(DURABLE, 2).await?;
        let fifth = cluster.position(DURABLE, 5).await?;
        network.isolate(0);
        for text in ["4", "5"] {
            wait_for_ack(&other.edge, DURABLE, text, text).await?;
        }
        let mut cursor = cursor_of(&poll_pattern(&other.edge, "").await?)?;
        destroy_the_others(cluster).await?;
        repair_all(cluster).await?;

        // The retry of a message that has survived is a duplicate.
        for text in ["3", "a", "b", "c", "d"] {
            published(cluster, DURABLE, text).await?;
        }
        let retry = publish_keyed(&survivor.edge, DURABLE, "3", "3").await?;
        let position = cluster.position(DURABLE, 3).await?;
        ensure!(retry.json()?["position"] == position, "{}", retry.text());

        let expected = ["data_loss", "a", "b", "c", "d"];
        for transport in TRANSPORTS {
            let mut session = subscribe(transport, survivor, DURABLE, &fifth).await?;
            let items = gaps_and_texts(&mut session, "d").await?;
            ensure!(items == expected, "{transport:?}: {items:?}");
        }
        let mut items = Vec::new();
        while items.len() < expected.len() {
            let response = poll_pattern(&survivor.edge, &format!("&cursor={cursor}")).await?;
            let page = items_of(&response)?;
            ensure!(!page.is_empty(), "nothing follows {items:?}");
            items.extend(page);
            cursor = cursor_of(&response)?;
        }
        assert_eq!(items, expected);

        // An old position still names its message, unless that was lost.
        let history = |before: &str| format!("/v1/history?topic={DURABLE}&before={before}");
        let page = http::get(&survivor.edge, &history(&second)).await?;
        assert_eq!(items_of(&page)?, ["1"]);
        expect_status(&http::get(&survivor.edge, &history(&fifth)).await?, 412)?;
        for (position, status) in [(&fifth, 412), (&second, 200)] {
            let path = format!("/v1/messages?topic={DURABLE}&position={position}");
            let response = send_as(&survivor.edge, Method::DELETE, &path, None, &[], "").await?;
            expect_status(&response, status)?;
        }
        let mut session = subscribe(Transport::Sse, survivor, DURABLE, "earliest").await?;
        let items = gaps_and_texts(&mut session, "d").await?;
        assert_eq!(items, ["1", "deleted", "3", "a", "b", "c", "d"]);
        Ok(())
    })
}

#[test]
fn losing_two_disks_of_three_stops_service_until_an_operator_accepts_the_loss() -> Result<()> {
    let setup = Setup {
        spare: 2,
        shards: SHARDS,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        cluster.publish(0, DURABLE, 1..=5).await?;
        cluster.put_rule("cursors.*", ephemeral()).await?;
        cluster.publish(0, EPHEMERAL, 1..=2).await?;
        let durable = cluster.position(DURABLE, 3).await?;
        let cursor = read(cluster, EPHEMERAL, 2).await?;
        // Retry, because a shard has no leader during a leader change.
        until("a shard that serves", TIMEOUT, || async {
            let working = repair_dry_run(cluster, 0).await?;
            let serves = working.verdict() == pb::RepairVerdict::Serves;
            ensure!(serves && !working.done, "{working:?}");
            Ok(())
        })
        .await?;
        survivor_has(cluster, 5).await?;

        destroy_the_others(cluster).await?;
        // Publishes get a definite rejection, and nothing is repaired automatically.
        until("a definite refusal", TIMEOUT, || async {
            let query = format!("topic={PROBE}");
            let problem = post_text(&cluster.node(0).edge, &query, "lost")
                .await?
                .json()?;
            ensure!(problem["code"] == "no_quorum", "{problem}");
            ensure!(problem["outcome"] == "not_placed", "{problem}");
            Ok(())
        })
        .await?;
        let shard = cluster.shard_of(DURABLE).await?;
        let closed = repair_dry_run(cluster, shard).await?;
        ensure!(
            closed.verdict() == pb::RepairVerdict::MayComeBack,
            "{closed:?}"
        );
        ensure!((closed.voters, closed.copies.len()) == (3, 1), "{closed:?}");
        ensure!(closed.silent.len() == 2, "{closed:?}");
        // A shard cannot be repaired before the metadata, and nothing is repaired without consent.
        let early = pb::RepairShardRequest {
            shard,
            accept_data_loss: true,
            lost: lost(),
        };
        let refused = cluster.admin(0).await?.repair_shard(early).await;
        ensure!(refused.is_err(), "{refused:?}");

        repair_all(cluster).await?;

        // The remaining replica serves alone. An earlier reader gets a gap, then the surviving
        // messages.
        let mut session = subscribe(Transport::Sse, cluster.node(0), DURABLE, &durable).await?;
        assert_eq!(
            gaps_and_texts(&mut session, "5").await?,
            ["data_loss", "4", "5"]
        );
        published(cluster, DURABLE, "6").await?;
        read_numbers(&mut session, 6..=6).await?;
        published(cluster, EPHEMERAL, "3").await?;
        let begin = Begin::Cursor(cursor);
        let mut session =
            Session::open(Transport::Sse, cluster.node(0), &[EPHEMERAL], &begin).await?;
        assert_eq!(next_gap(&mut session).await?.reason, "data_loss");
        read(cluster, DURABLE, 6).await?;

        // New nodes restore the replication of every shard.
        cluster.start_node(3).await?;
        cluster.start_node(4).await?;
        until("three replicas of each shard", TIMEOUT, || async {
            let view = cluster.view().await?;
            for (id, shard) in view.shards.iter().enumerate() {
                let near = shard.replicas.iter().filter(|r| r.behind.is_some()).count();
                ensure!(shard.replicas.len() == 3, "shard {id}: {shard:?}");
                ensure!(near == 3 && shard.leader.is_some(), "shard {id}: {shard:?}");
                // A learner reports its lag too, but does not help to survive the kill below.
                let all_vote = shard.replicas.iter().all(|r| r.votes == Some(true));
                ensure!(all_vote, "shard {id}: {shard:?}");
            }
            Ok(())
        })
        .await?;
        published(cluster, DURABLE, "7").await?;
        cluster.kill(3).await?;
        published(cluster, DURABLE, "8").await?;
        read(cluster, DURABLE, 8).await?;
        Ok(())
    })
}
