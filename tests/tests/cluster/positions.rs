//! What the contract says about positions, checked from every node while leaders change: the order of acks, the
//! freshness of heads, the width of gaps and the order of epochs.

use anyhow::{Result, bail, ensure};
use fanfare_core::position::{Offset, Position};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Node, Session, TRANSPORTS, Transport};

use crate::support::{TIMEOUT, immediate_transports, next_attached, subscribe};

const TOPIC: &str = "news";

/// Publishes as a client does, which tries again while the shard has no leader.
async fn publish(node: &Node) -> Result<Position> {
    let ack = until("an ack", TIMEOUT, || http::publish(&node.edge, TOPIC, "x")).await?;
    Ok(ack.parse()?)
}

/// Subscribes, and returns the session with the head of the first response that is not a refusal.
async fn attach(node: &Node, transport: Transport, from: &str) -> Result<(Session, Position)> {
    until("a subscription", TIMEOUT, || async {
        let mut session = subscribe(transport, node, TOPIC, from).await?;
        let head = next_attached(&mut session).await?.head;
        anyhow::Ok((session, head))
    })
    .await
}

/// Runs `check` with the running nodes: at first, after a handover, after a leader was killed, and once it is back.
async fn while_leaders_change(
    cluster: &Cluster,
    mut check: impl AsyncFnMut(&[&Node]) -> Result<()>,
) -> Result<()> {
    let all = [0, 1, 2].map(|at| cluster.node(at));
    check(&all).await?;
    let leader = (cluster.leader_of(TOPIC).await? + 1) % 3;
    let shard = cluster.shard_of(TOPIC).await?;
    cluster.transfer(shard, leader).await?;
    check(&all).await?;
    cluster.kill(leader).await?;
    check(&[all[(leader + 1) % 3], all[(leader + 2) % 3]]).await?;
    cluster.start_node(leader).await?;
    check(&all).await
}

/// C4 and C22: a publish after an ack gets a higher position, and no node gives an older head.
async fn acks_and_heads_only_grow(nodes: &[&Node], last: &mut Position) -> Result<()> {
    for (publisher, transport) in nodes.iter().cycle().zip(immediate_transports()) {
        for reader in nodes {
            let acked = publish(publisher).await?;
            ensure!(acked > *last, "{acked} was acked after {last}");
            *last = acked;
            let (_, head) = attach(reader, transport, "latest").await?;
            ensure!(head >= acked, "{transport}: head {head} after {acked}");
        }
    }
    Ok(())
}

/// C15.
#[test]
fn a_gap_ends_right_before_the_oldest_message_that_is_kept() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let rules = pb::Rules {
            retain_count: Some(5),
            ..pb::Rules::default()
        };
        cluster.put_rule(TOPIC, rules).await?;
        while_leaders_change(cluster, async |nodes| {
            for _ in 0..8 {
                publish(nodes[0]).await?;
            }
            let head = publish(nodes[0]).await?;
            let before = |count: u64| Position {
                offset: Offset(head.offset.0 - count),
                ..head
            };
            for (node, transport) in nodes.iter().cycle().zip(TRANSPORTS) {
                for behind in [5, 6, 9] {
                    let from = before(behind);
                    let (mut session, _) = attach(node, transport, &from.to_string()).await?;
                    // A relay may still have messages that the topic has dropped, or an earlier gap
                    // before them. So a gap may end sooner, but nothing is left out without one.
                    let mut at = from;
                    let first = loop {
                        match within("an item", TIMEOUT, session.next()).await?? {
                            Some(Seen::Message(message)) => break message.position,
                            Some(Seen::Gap(gap)) => {
                                let missed = gap.to.offset.0.checked_sub(at.offset.0);
                                ensure!((gap.from, gap.missed) == (at, missed), "{gap:?}");
                                ensure!(gap.to <= before(5), "{gap:?} with the head {head}");
                                at = gap.to;
                            }
                            other => bail!("{transport}, from {from} of {head}: {other:?}"),
                        }
                    };
                    ensure!(first == at.next(), "{transport}: {first} follows {at}");
                }
            }
            Ok(())
        })
        .await
    })
}

/// C4, C20 and C22.
#[test]
fn no_ack_is_below_an_earlier_ack_or_an_epoch_that_a_subscriber_has_seen() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let mut last = publish(cluster.node(0)).await?;
        while_leaders_change(cluster, async |nodes| {
            acks_and_heads_only_grow(nodes, &mut last).await?;
            for (at, transport) in immediate_transports().enumerate() {
                let (reader, publisher) = (nodes[at % nodes.len()], nodes[(at + 1) % nodes.len()]);
                until("the topic to be deleted", TIMEOUT, || async {
                    if cluster.topic_exists(TOPIC).await? {
                        cluster.delete_topic(TOPIC).await?;
                    }
                    anyhow::Ok(())
                })
                .await?;
                let (_, seen) = attach(reader, transport, "latest").await?;
                let acked = publish(publisher).await?;
                ensure!(acked.epoch >= seen.epoch, "{acked} after {seen} was seen");
                ensure!(acked.epoch > last.epoch, "{acked} after {last} was deleted");
                last = acked;
            }
            Ok(())
        })
        .await
    })
}
