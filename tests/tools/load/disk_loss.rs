//! The drill for a partial loss: three disks are destroyed under load, and the commands of
//! docs/recovery.md bring the cluster back (R5).

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Event, Line, Trouble};
use fanfare_tests::load::{Outcome, Plan, Traffic, print_progress, status};
use fanfare_tests::operator::{self, CommandOutput};
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_workload::{DiskLoss, Fate};

/// The load runs until the drill stops it, which is long before this.
const MAX_SECONDS: u64 = 3_600;

/// How the shards without a copy come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Recovery {
    Snapshot,
    Empty,
}

struct Drill {
    cluster: Processes,
    traffic: Traffic,
    topics: Vec<String>,
    repository: String,
    limit: Duration,
}

pub async fn drill(plan: &Plan, cluster: Processes, dir: &Path, way: Recovery) -> Result<Outcome> {
    let plan = Plan {
        seconds: MAX_SECONDS,
        // A stream that waits for a lost shard would hold back its other topics.
        streams: plan.topics,
        ..plan.clone()
    };
    let mut drill = Drill {
        traffic: Traffic::start(&plan, &cluster.endpoints()).await?,
        cluster,
        topics: (0..plan.topics).map(Plan::topic).collect(),
        repository: dir.join("snapshots").display().to_string(),
        limit: Duration::from_secs(plan.patience),
    };
    drill.await_acks(|_| true).await?;
    let mut snapshots = Vec::new();
    while way == Recovery::Snapshot && snapshots.len() < 2 {
        snapshots.push(drill.snapshot().await?);
    }
    let (names, loss) = drill.destroy_disks().await?;
    drill
        .await_acks(|topic| loss.fate_of(topic) == Fate::Majority)
        .await?;

    let started = snapshots.last().map(|(_, started)| *started);
    for excuse in drill
        .topics
        .iter()
        .filter_map(|topic| loss.excuse(topic, started))
    {
        drill.traffic.events().record("run", excuse);
    }
    let accept = format!("--lost {} --accept-data-loss --wait 2m", names.join(","));
    drill
        .run(&format!("cluster repair metadata {accept}"))
        .await?
        .done()?;
    let repair = drill
        .run(&format!("cluster repair all {accept}"))
        .await?
        .exits(1)?;
    ensure!(repair.stderr.contains("--empty"), "{repair}");
    drill
        .await_acks(|topic| loss.fate_of(topic) != Fate::Nothing)
        .await?;

    // One node leaves while it still has a replica of the lost shard.
    drill
        .run(&format!("cluster remove {}", names[1]))
        .await?
        .done()?;
    if let Some((older, _)) = snapshots.first() {
        let restore = format!(
            "snapshot restore REPO --ops http://{}",
            drill.cluster.nodes[0].ops
        );
        drill
            .run(&format!("{restore} --id {older}"))
            .await?
            .exits(4)?;
        drill.run(&restore).await?.done()?;
        drill.run(&restore).await?.exits(4)?;
    } else {
        drill
            .run("cluster repair all --empty --accept-data-loss")
            .await?
            .done()?;
    }
    drill.await_acks(|_| true).await?;
    drill
        .run(&format!("cluster remove {}", names[2]))
        .await?
        .done()?;
    drill.replace(&names[0]).await?;

    let (outcome, lines) = drill.traffic.finish().await?;
    check_gaps(&lines, &loss).with_context(|| outcome.to_string())?;
    Ok(outcome)
}

impl Drill {
    async fn run(&self, command: &str) -> Result<CommandOutput> {
        let word = |word| {
            if word == "REPO" {
                self.repository.as_str()
            } else {
                word
            }
        };
        let args: Vec<&str> = command.split(' ').map(word).collect();
        let output =
            operator::fanfare(&args, &status::endpoints(&self.cluster), self.limit).await?;
        let seconds = self.traffic.events().now().as_secs_f64();
        print_progress(format!("{seconds:>7.1} s   {output}"));
        Ok(output)
    }

    /// Waits until each of some topics has had further acks. One of them may have been under way.
    async fn await_acks(&self, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
        let events = self.traffic.events();
        for _ in 0..2 {
            let topics = self.topics.iter().filter(|topic| is_wanted(topic));
            let before: Vec<_> = topics.map(|topic| (topic, events.acked(topic))).collect();
            wait::until("an ack in each topic", self.limit, || async {
                for (topic, acked) in &before {
                    ensure!(events.acked(topic) > *acked, "{topic} is at {acked:?}");
                }
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Returns the ID and the start of a snapshot, once every topic has later messages.
    async fn snapshot(&self) -> Result<(String, Duration)> {
        let started = self.traffic.events().now();
        let created = self.run("snapshot create REPO --json").await?.done()?;
        let created: serde_json::Value = serde_json::from_str(&created.stdout)?;
        self.await_acks(|_| true).await?;
        Ok((created["id"].as_str().context("no ID")?.to_owned(), started))
    }

    /// Kills the nodes of shard 0 and deletes their data. Returns their names.
    async fn destroy_disks(&mut self) -> Result<(Vec<String>, DiskLoss)> {
        let status = status::until_stable(&self.cluster, self.limit).await?;
        let ids: Vec<u64> = status.shards[0].replicas.iter().map(|r| r.node).collect();
        let names: Vec<String> = ids.iter().map(|id| status.name(*id)).collect();
        let loss = DiskLoss::new(&status.shards, &ids);
        for fate in [Fate::Majority, Fate::Minority, Fate::Nothing] {
            let is_loaded = self.topics.iter().any(|topic| loss.fate_of(topic) == fate);
            ensure!(
                is_loaded,
                "no topic is left with {fate:?}: use more nodes, shards or topics"
            );
        }
        for mut process in (self.cluster.nodes).extract_if(.., |node| names.contains(&node.name)) {
            self.traffic.fault("kill", &process.name);
            self.traffic
                .events()
                .trouble(&process.node, Trouble::Down, false);
            self.traffic.endpoints().close(&process.node);
            process.kill()?;
            std::fs::remove_dir_all(process.data())?;
        }
        print_progress(format!("destroyed {names:?}, which leaves {:?}", loss.0));
        Ok((names, loss))
    }

    /// Replaces the last dead node, and waits for three replicas of every shard.
    async fn replace(&mut self, dead: &str) -> Result<()> {
        let at = self.cluster.add("new")?;
        self.cluster.nodes[at].ready().await?;
        self.traffic
            .endpoints()
            .open(self.cluster.nodes[at].node.clone());
        self.run(&format!("cluster replace {dead} new"))
            .await?
            .done()?;
        self.run("cluster status --wait 2m").await?.done()?;
        status::until_stable(&self.cluster, self.limit).await?;
        self.traffic.fault("start", "new");
        self.await_acks(|_| true).await
    }
}

/// The checker allows a gap after an accepted loss. This requires one, and forbids all in other shards.
fn check_gaps(lines: &[Line], loss: &DiskLoss) -> Result<()> {
    let mut told = Vec::new();
    for line in lines {
        if let Event::Gap { topic, reason, .. } = &line.event
            && !topic.contains('*')
        {
            let fate = loss.fate_of(topic);
            ensure!(
                fate != Fate::Majority && reason == "data_loss",
                "{topic}, {fate:?}: a gap `{reason}`"
            );
            told.push(fate);
        }
    }
    for fate in [Fate::Minority, Fate::Nothing] {
        ensure!(told.contains(&fate), "no gap in a shard with {fate:?}");
    }
    Ok(())
}
