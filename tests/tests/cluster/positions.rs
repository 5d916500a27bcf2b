//! What the contract says about positions, checked from every node while leaders change: the order of acks, the
//! freshness of heads, the width of gaps and the order of epochs.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use fanfare_core::position::{Offset, Position};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Begin, Node, Session, Transport};

const TIMEOUT: Duration = Duration::from_secs(120);
const TOPIC: &str = "news";

/// Publishes as a client does, which tries again while the shard has no leader.
async fn publish(node: &Node) -> Result<Position> {
    let ack = until("an ack", TIMEOUT, || http::publish(&node.edge, TOPIC, "x")).await?;
    Ok(ack.parse()?)
}

/// Subscribes, and returns the session with the head of the first response that is not a refusal.
async fn subscribe(node: &Node, transport: Transport, from: &str) -> Result<(Session, Position)> {
    let begin = Begin::From(from.to_owned());
    until("a subscription", TIMEOUT, || async {
        let mut session = Session::open(transport, node, &[TOPIC], &begin).await?;
        match session.next().await? {
            Some(Seen::Attached(attached)) => Ok((session, attached.head)),
            other => bail!("{other:?}"),
        }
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

/// Excludes long polls, which from `latest` would wait for a message before returning the head.
fn immediate_transports() -> impl Iterator<Item = Transport> {
    let all = Transport::ALL.into_iter();
    all.filter(|transport| *transport != Transport::LongPoll)
}

/// C4 and C22.
#[test]
fn a_publish_after_an_ack_gets_a_higher_position_on_every_node() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let mut last = publish(cluster.node(0)).await?;
        while_leaders_change(cluster, async |nodes| {
            for (publisher, transport) in nodes.iter().cycle().zip(immediate_transports()) {
                for reader in nodes {
                    let acked = publish(publisher).await?;
                    ensure!(acked > last, "{acked} was acked after {last}");
                    last = acked;
                    let (_, head) = subscribe(reader, transport, "latest").await?;
                    ensure!(head >= acked, "{transport}: head {head} after {acked}");
                }
            }
            Ok(())
        })
        .await
    })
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
            for (node, transport) in nodes.iter().cycle().zip(Transport::ALL) {
                for behind in [5, 6, 9] {
                    let from = before(behind);
                    let (mut session, _) = subscribe(node, transport, &from.to_string()).await?;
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

/// C20.
#[test]
fn no_ack_has_a_lower_epoch_than_a_subscriber_has_seen() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let mut last = publish(cluster.node(0)).await?;
        while_leaders_change(cluster, async |nodes| {
            for (at, transport) in immediate_transports().enumerate() {
                let (reader, publisher) = (nodes[at % nodes.len()], nodes[(at + 1) % nodes.len()]);
                until("the topic to be deleted", TIMEOUT, || async {
                    if cluster.topic_exists(TOPIC).await? {
                        cluster.delete_topic(TOPIC).await?;
                    }
                    anyhow::Ok(())
                })
                .await?;
                let (_, seen) = subscribe(reader, transport, "latest").await?;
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
