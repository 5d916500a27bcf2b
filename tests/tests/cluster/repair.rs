//! Two of three disks are destroyed. The cluster is unavailable until an operator accepts the loss.
//! The remaining replica then starts over, readers get a gap, and new nodes restore replication.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use fanfare_tests::wire::grpc::pb::topic_admin_client::TopicAdminClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Begin, Session, Transport};
use tonic::transport::Channel;

const TIMEOUT: Duration = Duration::from_secs(120);
const SHARDS: u32 = 4;
const DURABLE: &str = "orders";
/// A separate topic for probes, because a message published without a quorum may survive in the
/// remaining log and appear later.
const PROBE: &str = "probe";
const EPHEMERAL: &str = "cursors.a";

async fn admin(cluster: &Cluster) -> Result<ClusterAdminClient<Channel>> {
    let channel = grpc::channel(&cluster.node(0).grpc).await?;
    Ok(ClusterAdminClient::new(channel))
}

async fn repair_dry_run(cluster: &Cluster, shard: u32) -> Result<pb::RepairResponse> {
    let asked = pb::RepairShardRequest {
        shard,
        ..Default::default()
    };
    Ok(admin(cluster)
        .await?
        .repair_shard(asked)
        .await?
        .into_inner())
}

fn lost() -> Vec<String> {
    vec!["n2".to_owned(), "n3".to_owned()]
}

/// Accepts the loss of n2 and n3 for the metadata, then for every shard.
async fn repair_all(cluster: &Cluster) -> Result<()> {
    let asked = pb::RepairMetadataRequest {
        accept_data_loss: true,
        lost: lost(),
    };
    let response = admin(cluster).await?.repair_metadata(asked).await?;
    let response = response.into_inner();
    ensure!(response.done, "{response:?}");
    for shard in 0..SHARDS {
        until(
            "the metadata leader to accept a repair",
            TIMEOUT,
            || async {
                let asked = pb::RepairShardRequest {
                    shard,
                    accept_data_loss: true,
                    lost: Vec::new(),
                };
                let response = admin(cluster).await?.repair_shard(asked).await?;
                let response = response.into_inner();
                ensure!(response.done, "{response:?}");
                Ok(())
            },
        )
        .await?;
    }
    Ok(())
}

/// The cursor of a reader that has read `count` messages.
async fn read(cluster: &Cluster, topic: &str, count: u64) -> Result<String> {
    let begin = Begin::From("earliest".to_owned());
    let mut session = Session::open(Transport::Sse, cluster.node(0), &[topic], &begin).await?;
    for _ in 0..count {
        within("a message", TIMEOUT, session.message()).await??;
    }
    while session.cursor().is_none() {
        within("the cursor", TIMEOUT, session.next()).await??;
    }
    Ok(session.cursor().context("no cursor")?.to_owned())
}

/// Subscribes and returns the session with the reason of its first gap.
async fn gap(cluster: &Cluster, topic: &str, begin: Begin) -> Result<(Session, String)> {
    let mut session = Session::open(Transport::Sse, cluster.node(0), &[topic], &begin).await?;
    loop {
        match within("the gap", TIMEOUT, session.next()).await?? {
            Some(Seen::Gap(gap)) => return Ok((session, gap.reason)),
            Some(Seen::Attached(_)) => {}
            other => anyhow::bail!("expected a gap, got {other:?}"),
        }
    }
}

async fn published(cluster: &Cluster, topic: &str, text: &str) -> Result<()> {
    let edge = &cluster.node(0).edge;
    let path = format!("/v1/publish?topic={topic}");
    // The key makes it safe to retry after an unknown outcome.
    let headers = [("content-type", "text/plain"), ("idempotency-key", text)];
    until("an ack", TIMEOUT, || async {
        let answer =
            http::send(edge, ::http::Method::POST, &path, &headers, text.to_owned()).await?;
        ensure!(answer.status.is_success(), "{}", answer.text());
        Ok(())
    })
    .await
}

#[test]
fn losing_two_disks_of_three_stops_service_until_an_operator_accepts_the_loss() -> Result<()> {
    let setup = Setup {
        spare: 2,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        cluster.publish(0, DURABLE, 1..=5).await?;
        let rule = pb::PutRuleRequest {
            pattern: "cursors.*".to_owned(),
            rules: Some(pb::Rules {
                class: pb::Class::Ephemeral.into(),
                ..Default::default()
            }),
        };
        let channel = grpc::channel(&cluster.node(0).grpc).await?;
        TopicAdminClient::new(channel).put_rule(rule).await?;
        cluster.publish(0, EPHEMERAL, 1..=2).await?;
        let durable = cluster.position(DURABLE, 3).await?;
        let ephemeral = read(cluster, EPHEMERAL, 2).await?;
        // Retry, because a shard has no leader during a leader change.
        until("a shard that serves", TIMEOUT, || async {
            let working = repair_dry_run(cluster, 0).await?;
            let serves = working.verdict() == pb::RepairVerdict::Serves;
            ensure!(serves && !working.done, "{working:?}");
            Ok(())
        })
        .await?;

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
        .await?;
        // Publishes get a definite rejection, and nothing is repaired automatically.
        until("a definite refusal", TIMEOUT, || async {
            let answer = http::post(
                &cluster.node(0).edge,
                &format!("/v1/publish?topic={PROBE}"),
                "text/plain",
                "lost",
            )
            .await?;
            let problem = answer.json()?;
            ensure!(problem["code"] == "no_quorum", "{problem}");
            ensure!(problem["outcome"] == "not_placed", "{problem}");
            Ok(())
        })
        .await?;
        let shard = cluster_shard(DURABLE)?;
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
        let refused = admin(cluster).await?.repair_shard(early).await;
        ensure!(refused.is_err(), "{refused:?}");

        repair_all(cluster).await?;

        // The remaining replica serves alone. An earlier reader gets a gap, then the surviving
        // messages.
        let (mut session, reason) = gap(cluster, DURABLE, Begin::From(durable)).await?;
        ensure!(reason == "data_loss", "{reason}");
        for text in ["4", "5"] {
            let message = within("what survived", TIMEOUT, session.message()).await??;
            ensure!(
                message.text() == text,
                "{} instead of {text}",
                message.text()
            );
        }
        published(cluster, DURABLE, "6").await?;
        let message = within("what is new", TIMEOUT, session.message()).await??;
        ensure!(message.text() == "6", "{}", message.text());
        published(cluster, EPHEMERAL, "3").await?;
        let (_session, reason) = gap(cluster, EPHEMERAL, Begin::Cursor(ephemeral)).await?;
        ensure!(reason == "data_loss", "{reason}");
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

fn cluster_shard(topic: &str) -> Result<u32> {
    let name: fanfare_core::name::TopicName = topic.parse()?;
    Ok(name.shard(SHARDS).0)
}
