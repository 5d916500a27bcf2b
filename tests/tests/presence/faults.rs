//! Nodes that are killed and restarted (C30), and a crowd (C32).

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wire::plain::Plain;
use tokio::time::Instant;

use super::people::{Follower, MEMBERS, Person, Seen, TOPIC, settled};

/// Starts three nodes with `count` members spread over them. Member `n` starts at node `n % 3`.
fn with_people(
    count: usize,
    story: impl AsyncFnOnce(&Cluster, Vec<Person>, Follower) -> Result<()>,
) -> Result<()> {
    Cluster::run(3, async |cluster| {
        let mut edges: Vec<_> = cluster
            .nodes()
            .iter()
            .map(|node| node.edge.clone())
            .collect();
        let follower = Follower::start(&edges).await?;
        let mut people = Vec::new();
        for n in 0..count {
            people.push(Person::join(&edges, &format!("p{n:03}")).await?);
            edges.rotate_left(1);
        }
        follower.until_count(count as u64).await?;
        story(cluster, people, follower).await
    })
}

#[test]
fn losing_the_leader_and_a_third_of_the_connections_removes_only_absent_members() -> Result<()> {
    with_people(300, async |cluster, mut people, follower| {
        let leader = cluster.leader_of(MEMBERS).await?;
        cluster.kill(leader).await?;
        // Ten of its members do not reconnect.
        let away: Vec<usize> = (leader..300).step_by(3).take(10).collect();
        for n in away.iter().rev() {
            people.remove(*n);
        }
        let is_exact = |seen: &Seen| seen.gaps > 0 && seen.count() == Some(290);
        let seen = follower
            .until("an exact list", Duration::from_secs(30), is_exact)
            .await?;
        let away: Vec<String> = away.iter().map(|n| format!("p{n:03}")).collect();
        ensure!(
            seen.gone() == away && seen.came.is_empty() && seen.announced() == 0,
            "{seen:?}"
        );
        let response = settled(&cluster.node((leader + 1) % 3).edge, "&limit=1000").await?;
        let members = response["members"].as_array().context("no members")?;
        ensure!(
            members.len() == 290
                && members
                    .iter()
                    .all(|one| seen.here.contains_key(one["id"].as_str().unwrap()))
        );
        Ok(())
    })
}

#[test]
fn a_rolling_restart_causes_no_joins_or_leaves() -> Result<()> {
    with_people(60, async |cluster, mut people, follower| {
        for at in 0..3 {
            cluster.act(at, Act::Stop).await?;
            cluster.start_node(at).await?;
            cluster.settle().await?;
        }
        // Any member that had not reconnected would be gone before this one.
        people.pop();
        let seen = follower.until_count(59).await?;
        ensure!(seen.gaps > 0, "the leader never changed");
        ensure!(
            seen.gone() == ["p059"] && seen.came.is_empty() && seen.announced() <= 1,
            "{seen:?}"
        );
        Ok(())
    })
}

#[test]
fn a_new_leader_gives_the_members_of_a_killed_edge_node_their_grace_period() -> Result<()> {
    let setup = Setup {
        edges: 2,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let addresses = [3, 4].map(|at| cluster.node(at).edge.clone());
        let follower = Follower::start(&addresses[1..]).await?;
        let _moves = Person::join(&addresses, "moves").await?;
        let _stays = Person::join(&addresses[1..], "stays").await?;
        let _absent = Person::join(&addresses[..1], "absent").await?;
        follower.until_count(3).await?;

        let shard = cluster.shard_of(MEMBERS).await?;
        let successor = (cluster.leader_of_shard(shard).await? + 1) % 3;
        let killed = Instant::now();
        cluster.kill(3).await?;
        cluster.transfer(shard, successor).await?;
        let seen = follower.until_count(2).await?;
        ensure!(
            seen.gone() == ["absent"] && seen.came.is_empty(),
            "{seen:?}"
        );
        let (_, left) = seen.went[0];
        ensure!(left >= killed + Duration::from_secs(10), "{seen:?}");
        Ok(())
    })
}

#[test]
fn five_thousand_members_make_at_most_one_message_a_second() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let follower = Follower::start(std::slice::from_ref(edge)).await?;
        let mut polls = Plain::open(edge).await?;
        let mut come = async |n: u64| {
            let poll = format!("GET /v1/poll?join={TOPIC}&member=p{n}&stay=300");
            let response = polls.request(&poll, "", b"").await?;
            ensure!(response.status == 200, "{}", response.body);
            Ok(())
        };
        for n in 0..5_000 {
            come(n).await?;
        }
        follower.until_count(5_000).await?;

        let (begun, mut pace) = (
            Instant::now(),
            tokio::time::interval(Duration::from_millis(10)),
        );
        for n in 5_000..5_500 {
            pace.tick().await;
            come(n).await?;
        }
        let seen = follower.until_count(5_500).await?;
        let (messages, seconds) = (seen.updates.len() as u64, begun.elapsed().as_secs());
        ensure!(
            messages <= seconds + 1,
            "{messages} messages in {seconds} s"
        );
        ensure!(
            seen.here.len() == 100
                && seen
                    .updates
                    .iter()
                    .all(|updates| updates["partial"] == true),
            "{seen:?}"
        );
        let page = settled(edge, "&limit=1000").await?;
        ensure!(page["count"] == 5_500 && page["more"] == true && page["members"][999].is_object());
        Ok(())
    })
}
