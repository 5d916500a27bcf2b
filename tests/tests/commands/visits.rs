//! Presence through the Rust client: over every transport, and while a node dies.

use anyhow::{Result, ensure};
use fanfare_client::{Client, Member, Members, Transport};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::machine;
use fanfare_tests::wire::session::TRANSPORTS;

use crate::support::TIMEOUT;

/// A client of these nodes, which begins with the first.
fn client(cluster: &Cluster, nodes: &[usize], transport: Transport) -> Result<Client> {
    let mut endpoints = fanfare_workload::endpoints(nodes.iter().map(|at| cluster.node(*at)));
    if transport == Transport::Grpc {
        endpoints.edges.clear();
    } else {
        endpoints.grpc.clear();
    }
    Ok(Client::with(machine::current(), endpoints).transports([transport]))
}

/// Follows the members until a condition holds. Returns the changes as `+joined ~updated -left`.
async fn changes_until(members: &mut Members, is_so: impl Fn(&Members) -> bool) -> Result<String> {
    let mut words = Vec::new();
    while members.is_settling() || !is_so(members) {
        let change = within("a change", TIMEOUT, members.next()).await??;
        for (sign, list) in [
            ('+', change.joined),
            ('~', change.updated),
            ('-', change.left),
        ] {
            words.extend(list.iter().map(|one| format!("{sign}{}", one.id)));
        }
    }
    Ok(words.join(" "))
}

/// Like `changes_until`, and verifies the changes.
async fn expect_changes(
    members: &mut Members,
    expected: &str,
    is_so: impl Fn(&Members) -> bool,
) -> Result<()> {
    assert_eq!(changes_until(members, is_so).await?, expected);
    Ok(())
}

fn data<'a>(members: &'a Members, id: &str) -> Option<&'a str> {
    members.get(id)?.data.as_deref()
}

#[test]
fn a_client_joins_updates_follows_and_queries_over_every_transport() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let story = async |transport| {
            let (client, topic) = (client(cluster, &[0], transport)?, format!("by.{transport}"));
            let mut members = client.members(&topic).await?;
            expect_changes(&mut members, "", |_| true).await?;
            let mut anna = client.join(&topic).member("anna").data(&1).await?;
            expect_changes(&mut members, "+anna", |all| all.count() == Some(1)).await?;
            anna.update(&2).await?;
            expect_changes(&mut members, "~anna", |all| data(all, "anna") == Some("2")).await?;

            let late = client.members(&topic).await?;
            assert_eq!(data(&late, "anna"), Some("2"), "{transport}");
            let page = client.who(&topic).among(["anna", "ben"]).await?;
            let numbers: Result<Vec<u8>, _> = page.members.iter().map(Member::json).collect();
            assert_eq!((numbers?, page.count), (vec![2], Some(1)));

            drop(anna);
            expect_changes(&mut members, "-anna", |all| all.count() == Some(0)).await?;
            let guest = client.join(&topic).guest().await;
            if let Transport::LongPoll | Transport::Poll = transport {
                ensure!(guest.is_err_and(|why| why.code() == "invalid_argument"));
                return Ok(());
            }
            let _guest = guest?;
            expect_changes(&mut members, "", |all| all.guests() == Some(1)).await?;
            Ok(())
        };
        futures_util::future::try_join_all(TRANSPORTS.map(story)).await?;
        Ok(())
    })
}

/// Kills a node that has members on all transports, and one member with no other node to try.
async fn a_node_dies(cluster: &Cluster, leads: bool) -> Result<()> {
    let watcher = client(cluster, &[1], Transport::Ws)?;
    let shard = cluster.shard_of("$members.chat").await?;
    cluster.transfer(shard, if leads { 0 } else { 2 }).await?;
    let mut visits = Vec::new();
    for transport in TRANSPORTS {
        let join = client(cluster, &[0, 1, 2], transport)?.join("chat");
        visits.push(join.member(transport).data(&1).await?);
    }
    let stranded = client(cluster, &[0], Transport::Ws)?.join("chat");
    let _stranded = stranded.member("stranded").await?;
    let mut followers = [
        watcher.members("chat").await?,
        client(cluster, &[0, 2], Transport::Sse)?
            .members("chat")
            .await?,
    ];
    for members in &mut followers {
        changes_until(members, |all| all.count() == Some(7)).await?;
    }

    cluster.kill(0).await?;
    // Once the grace period has expired for one member, it would have for all. A later join shows
    // that no further changes follow.
    for members in &mut followers {
        expect_changes(members, "-stranded", |all| all.get("stranded").is_none()).await?;
    }
    let _last = watcher.join("chat").member("last").await?;
    for members in &mut followers {
        expect_changes(members, "+last", |all| all.get("last").is_some()).await?;
        assert_eq!(members.count(), Some(7));
    }
    for visit in &mut visits {
        within("an update", TIMEOUT, visit.update(&2)).await??;
    }
    Ok(())
}

#[test]
fn a_member_whose_node_is_killed_is_never_reported_as_left() -> Result<()> {
    for leads in [false, true] {
        Cluster::run(3, async |cluster| a_node_dies(cluster, leads).await)
            .map_err(|why| why.context(format!("the node leads: {leads}")))?;
    }
    Ok(())
}
