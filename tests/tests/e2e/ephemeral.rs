//! Ephemeral topics, which are short-lived, bypass the log, and report what they lose.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::session::Transport;

use crate::support::{
    TIMEOUT, ephemeral, gaps_and_texts, next_attached, post_text, read_numbers, subscribe,
};

/// Sets the rule for `live.score` and waits for its shard, which applies it after the nodes do.
async fn make_score_ephemeral(cluster: &Cluster) -> Result<()> {
    cluster.put_rule("live.>", ephemeral()).await?;
    until("the rule in the shard", TIMEOUT, || async {
        let mut session = subscribe(Transport::Ws, cluster.node(0), "live.score", "latest").await?;
        let attached = next_attached(&mut session).await?;
        ensure!(attached.class == "ephemeral", "{attached:?}");
        Ok(())
    })
    .await
}

#[test]
fn an_ephemeral_topic_acks_as_ephemeral_and_delivers() -> Result<()> {
    Cluster::run(3, async |cluster| {
        make_score_ephemeral(cluster).await?;
        let mut sessions = Vec::new();
        for transport in [Transport::Ws, Transport::Sse, Transport::Grpc] {
            let mut session = subscribe(transport, cluster.node(1), "live.score", "latest").await?;
            assert_eq!(next_attached(&mut session).await?.class, "ephemeral");
            sessions.push(session);
        }
        for n in 1..=10 {
            let response =
                post_text(&cluster.node(2).edge, "topic=live.score", &n.to_string()).await?;
            let body = response.json()?;
            assert_eq!(
                (&body["class"], &body["reached"]),
                (&"ephemeral".into(), &"ephemeral".into())
            );
        }
        for session in &mut sessions {
            read_numbers(session, 1..=10).await?;
        }
        Ok(())
    })
}

#[test]
fn a_new_leader_starts_a_new_epoch_and_reports_it() -> Result<()> {
    Cluster::run(3, async |cluster| {
        make_score_ephemeral(cluster).await?;
        cluster.publish(0, "live.score", 1..=5).await?;
        let leader = cluster.leader_of("live.score").await?;
        let reader = (leader + 1) % 3;
        let mut session =
            subscribe(Transport::Ws, cluster.node(reader), "live.score", "latest").await?;
        next_attached(&mut session).await?;
        cluster.kill(leader).await?;
        cluster.new_leader_of("live.score", leader).await?;
        cluster.publish(reader, "live.score", 6..=7).await?;
        let seen = gaps_and_texts(&mut session, "7").await?;
        assert_eq!(seen, ["epoch_changed", "6", "7"]);
        Ok(())
    })
}
