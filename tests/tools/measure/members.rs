//! Many members in one topic: the join rate, the memory, and how quickly a new leader recovers
//! them.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;
use fanfare_tests::wire::plain::Plain;
use fanfare_workload::shard_of;
use futures_util::future::try_join_all;

const TOPIC: &str = "stadium";
const SHARDS: u32 = 8;
/// Connections to each node.
const CONNECTIONS: usize = 16;
const LIMIT: Duration = Duration::from_secs(120);

/// Members of one topic on three nodes. They join by polls, which need no connection each, at the two nodes that do not lead.
/// Then the leader is killed.
#[derive(Clone, Debug, clap::Args)]
pub struct MembersPlan {
    /// Members, each with a name as its data.
    #[arg(long, default_value_t = 100_000)]
    pub members: usize,
}

/// Runs the measurement and returns its report.
pub async fn members(plan: &MembersPlan) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Processes::start(3, dir.path(), SHARDS).await?;
    let shard = shard_of(&format!("$members.{TOPIC}"), SHARDS);
    let leader = cluster.leader_of(shard).await?;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let edges = others.map(|at| cluster.nodes[at].node.edge.clone());
    until_count(&edges[0], 0).await?;
    let before = cluster.resident()?;

    let begun = Instant::now();
    let shares = (0..2 * CONNECTIONS).map(|first| join(&edges[first % 2], first, plan.members));
    try_join_all(shares).await?;
    until_count(&edges[0], plan.members).await?;
    let joined = begun.elapsed();
    let with = cluster.resident()?;
    let grown = |at: usize| with[at].saturating_sub(before[at]) as f64;
    let (at_leader, at_edges) = (grown(leader), grown(others[0]) + grown(others[1]));

    cluster.nodes[leader].kill()?;
    let killed = Instant::now();
    let (mut elected, mut all) = (None, None);
    let mut look = tokio::time::interval(Duration::from_millis(20));
    while all.is_none() {
        look.tick().await;
        ensure!(killed.elapsed() < LIMIT, "no new leader has all members");
        for at in others {
            let has = cluster.nodes[at].metric("fanfare_presence_members").await? as usize;
            elected = elected.or((has > 0).then(|| killed.elapsed()));
            all = all.or((has == plan.members).then(|| killed.elapsed()));
        }
    }
    until_count(&edges[0], plan.members).await?;
    let (elected, all) = elected.zip(all).context("no new leader")?;
    let (members, mib) = (plan.members as f64, f64::from(1 << 20));
    Ok(format!(
        "{members} members joined in {joined:.2?}: {:.0} a second\n\
         memory: {:.1} MiB at the leader ({:.0} B per member), {:.1} MiB at the nodes that they are connected to ({:.0} B)\n\
         the leader was killed: a new one had the first after {elected:.2?} and all after {all:.2?}, \
         and the list was settled after {:.1?}",
        members / joined.as_secs_f64(),
        at_leader / mib,
        at_leader / members,
        at_edges / mib,
        at_edges / members,
        killed.elapsed(),
    ))
}

/// Joins one connection's share of the members.
async fn join(edge: &str, first: usize, members: usize) -> Result<()> {
    let mut polls = Plain::open(edge).await?;
    for n in (first..members).step_by(2 * CONNECTIONS) {
        let data = http::encode(&format!("{{\"name\":\"Person {n}\"}}"));
        let request = format!("GET /v1/poll?join={TOPIC}&member=user-{n}&data={data}&stay=300");
        let response = polls.request(&request, "", b"").await?;
        ensure!(response.status == 200, "{}", response.body);
    }
    Ok(())
}

async fn until_count(edge: &str, count: usize) -> Result<()> {
    until("the count", LIMIT, || async {
        let list = http::get(edge, &format!("/v1/members?topic={TOPIC}&limit=0"))
            .await?
            .json()?;
        ensure!(list["count"] == count, "{list}");
        Ok(())
    })
    .await
}
