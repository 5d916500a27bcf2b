//! Opens what an older release has stored when it was killed: before `cluster upgrade`, with the old
//! binary again, after a kill during the conversion to files, and after the upgrade. Each time, all
//! cursors that any binary has handed out must lead to the same items as before.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::load::{Plan, print_progress, status};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;
use fanfare_tests::{operator, wait};
use futures_util::future::try_join_all;
use serde_json::Value;

const TOPICS: usize = 24;
/// A topic that retains three messages, and has a cursor from before them.
const SHORT: &str = "short";
const DELETED: &str = "deleted";
/// The pause before a failed step is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The fields of an item that must stay the same.
const FIELDS: &str = "type topic position time content_type data reason by from to missed";
/// Sizes at which a few large messages cause a snapshot, and no limit on polls.
const SETTINGS: [(&str, &str); 3] = [
    ("FANFARE_LOG__SNAPSHOT_AFTER", "65536"),
    ("FANFARE_LOG__SEGMENT", "4194304"),
    ("FANFARE_EDGE__PER_IP__REQUESTS", "0"),
];
const LARGE_PAYLOAD: usize = 24_000;

/// Runs all steps on the nodes and shards of the plan, and returns a summary.
pub async fn reopen(plan: &Plan, dir: &Path, old: &Path) -> Result<String> {
    let cluster = Processes::prepared(plan.nodes, dir, |node| {
        node.runs(Some(old.to_owned()));
        node.envs(SETTINGS);
    })?;
    cluster.init(plan.shards).await?;
    let reader = |n| Reader::new(&Plan::topic(n));
    let mut run = Run {
        cluster,
        readers: (0..TOPICS).map(reader).collect(),
        short: Reader::new(SHORT),
        limit: Duration::from_secs(plan.patience),
        began: Instant::now(),
    };
    let done = run.all_steps(old).await;
    let tails = run.cluster.nodes.iter().map(Process::tail);
    done.with_context(|| tails.collect::<Vec<_>>().join("\n\n"))?;
    let pages: usize = run.readers.iter().map(|reader| reader.pages.len()).sum();
    Ok(format!(
        "all {pages} cursors led to the same items each time"
    ))
}

struct Run {
    cluster: Processes,
    readers: Vec<Reader>,
    short: Reader,
    limit: Duration,
    began: Instant,
}

impl Run {
    async fn all_steps(&mut self, old: &Path) -> Result<()> {
        self.until_stable().await?;
        self.prepare().await?;
        self.cause_snapshots(3).await?;
        self.verify("the old binary has stored snapshots and a log")
            .await?;

        self.restart_all(None).await?;
        // A snapshot is due once the log has grown by the size of the last one.
        self.cause_snapshots(4).await?;
        self.verify("the new binary opens them after kill -9")
            .await?;

        self.cluster.nodes[0].stop(self.limit).await?;
        self.restart_all(Some(old)).await?;
        self.verify("the old binary opens what the new one has added")
            .await?;

        self.restart_all(None).await?;
        self.kill_during_conversion().await?;
        if self.cluster.nodes.len() >= 3 {
            self.verify("the other nodes serve without it").await?;
        }
        self.cluster.nodes[0].start()?;
        self.until_stable().await?;
        self.upgrade().await?;
        self.verify("the killed node is back").await?;

        self.restart_all(None).await?;
        self.verify("all nodes are back after kill -9").await?;

        // A scrub verifies the files of every replica, and leaves no message in the log.
        self.command(&["cluster", "scrub"]).await?;
        self.restart_all(None).await?;
        self.verify("all messages are read from files").await?;
        self.verify_replicas().await
    }

    /// Sets rules, and leaves a trimmed topic and a deleted one.
    async fn prepare(&mut self) -> Result<()> {
        let node = self.cluster.nodes[0].node.clone();
        let rule = || grpc::retain(&node.grpc, SHORT, pb::Class::Durable, 3, 1 << 20);
        wait::until("the rule", self.limit, rule).await?;
        self.short.extend(&node.edge, 1, 0, self.limit).await?;
        for (n, topic) in (1..).zip([SHORT, SHORT, SHORT, SHORT, SHORT, DELETED]) {
            publish(&node.edge, topic, (n, "more"), self.limit).await?;
        }
        // The rule reaches a shard with a delay.
        let page = wait::until("a gap", self.limit, || async {
            let (page, _) = Page::read(&node.edge, &self.short.next).await?;
            ensure!(page.items.len() == 4, "{:?}", page.items);
            Ok(page)
        });
        self.short.pages = vec![page.await?];
        wait::until("the topic to be deleted", self.limit, || async {
            let mut admin = grpc::topic_admin(&node.grpc).await?;
            let name = DELETED.to_owned();
            match admin
                .delete(pb::DeleteTopicRequest { name, epoch: None })
                .await
            {
                Err(status) if status.code() != tonic::Code::NotFound => Err(status.into()),
                _ => anyhow::Ok(()),
            }
        })
        .await
    }

    /// Publishes `count` large messages to each topic, and waits until every node has written a
    /// snapshot since its start.
    async fn cause_snapshots(&mut self, count: usize) -> Result<()> {
        self.extend(count, LARGE_PAYLOAD).await?;
        for node in &self.cluster.nodes {
            let written = "fanfare_snapshots_written_total";
            wait::for_metric(&node.ops, written, self.limit, |count| count > 0.0).await?;
        }
        Ok(())
    }

    fn edges(&self) -> Vec<String> {
        let running = self.cluster.running();
        running.map(|one| one.node.edge.clone()).collect()
    }

    async fn extend(&mut self, count: usize, padding: usize) -> Result<()> {
        let (edges, limit) = (self.edges(), self.limit);
        let all = self.readers.iter_mut().zip(edges.iter().cycle());
        let all = all.map(|(reader, edge)| reader.extend(edge, count, padding, limit));
        try_join_all(all).await.map(drop)
    }

    /// Reads all pages again, and adds a message to each topic.
    async fn verify(&mut self, step: &str) -> Result<()> {
        let (edges, limit) = (self.edges(), self.limit);
        let all = self.readers.iter().chain([&self.short]);
        let all = all.zip(edges.iter().cycle());
        let same = try_join_all(all.map(|(reader, edge)| reader.verify(edge, limit))).await;
        same.with_context(|| step.to_owned())?;
        self.extend(1, 0).await.with_context(|| step.to_owned())?;
        wait::until_every("the deleted topic", limit, RETRY_DELAY, || async {
            let path = format!("/v1/poll?topic={DELETED}&from=earliest&wait=0");
            let page = http::get(&edges[0], &path).await?.json()?;
            ensure!(page["items"] == serde_json::json!([]), "{page}");
            Ok(())
        })
        .await?;
        self.note(step);
        Ok(())
    }

    /// Kills all nodes, and starts them with `binary`, or with the current one.
    async fn restart_all(&mut self, binary: Option<&Path>) -> Result<()> {
        self.cluster.kill_all()?;
        for node in &mut self.cluster.nodes {
            node.runs(binary.map(Path::to_owned));
            node.start()?;
        }
        self.until_stable().await
    }

    /// Raises the level, and kills the first node as soon as it has begun to write a history file.
    async fn kill_during_conversion(&mut self) -> Result<()> {
        let data = self.cluster.nodes[0].data();
        let begun = wait::until_every("a file", self.limit, Duration::from_millis(1), || async {
            ensure!(replicas_with_files(&data)? > 0, "there is none");
            Ok(())
        });
        tokio::select! {
            begun = begun => begun?,
            Err(error) = self.upgrade() => return Err(error),
        }
        self.cluster.nodes[0].kill()?;
        let count = replicas_with_files(&data)?;
        self.note(&format!(
            "a node was killed when it had begun the files of {count} shards"
        ));
        Ok(())
    }

    /// Raises the feature level as far as possible.
    async fn upgrade(&self) -> Result<()> {
        loop {
            let output = self
                .command(&["cluster", "upgrade", "--yes", "--json"])
                .await?;
            let json: Value = serde_json::from_str(&output)?;
            if json["level"] == json["known"] {
                return Ok(());
            }
        }
    }

    /// Repeats a command until it succeeds, because a busy machine causes elections.
    async fn command(&self, args: &[&str]) -> Result<String> {
        let endpoints = status::endpoints(&self.cluster);
        wait::until_every(&args.join(" "), self.limit, RETRY_DELAY, || async {
            let output = operator::fanfare(args, &endpoints, self.limit).await?;
            anyhow::Ok(output.done()?.stdout)
        })
        .await
    }

    /// Verifies that all replicas have the same messages.
    async fn verify_replicas(&self) -> Result<()> {
        let endpoints = status::endpoints(&self.cluster);
        let shards = u32::try_from(status::fetch(&endpoints).await?.shards.len())?;
        wait::until_every("equal replicas", self.limit, RETRY_DELAY, || async {
            let (mut topics, mut copies) = (BTreeMap::new(), BTreeSet::new());
            for endpoint in &endpoints {
                for shard in 0..shards {
                    for mut dump in grpc::dump_shard(endpoint, shard).await? {
                        copies.insert((std::mem::take(&mut dump.node), dump.topic.clone()));
                        let first = topics.entry(dump.topic.clone());
                        let first = first.or_insert_with(|| dump.clone());
                        ensure!(*first == dump, "{first:?} differs from {dump:?}");
                    }
                }
            }
            let (found, wanted) = (copies.len(), (TOPICS + 1) * endpoints.len().min(3));
            ensure!(found == wanted, "{found} of {wanted} copies of topics");
            Ok(())
        })
        .await
    }

    async fn until_stable(&self) -> Result<()> {
        self.cluster.ready().await?;
        status::until_stable(&self.cluster, self.limit).await?;
        Ok(())
    }

    fn note(&self, step: &str) {
        print_progress(format!(
            "{:>7.1} s   {step}",
            self.began.elapsed().as_secs_f64()
        ));
    }
}

/// Returns the number of a node's replicas that have a history file.
fn replicas_with_files(data: &Path) -> Result<usize> {
    let mut count = 0;
    for replica in std::fs::read_dir(data.join("replicas"))? {
        let files = std::fs::read_dir(replica?.path()).into_iter().flatten();
        let mut paths = files.flatten().map(|file| file.path());
        let is_table = |path: &Path| path.extension().is_some_and(|e| e == "rows" || e == "msgs");
        count += usize::from(paths.any(|path| is_table(&path)));
    }
    Ok(count)
}

/// Publishes a text once, however many attempts that takes.
async fn publish(
    edge: &str,
    topic: &str,
    (key, text): (usize, &str),
    limit: Duration,
) -> Result<()> {
    let (path, key) = (format!("/v1/publish?topic={topic}"), key.to_string());
    let headers = [("content-type", "text/plain"), ("idempotency-key", &key)];
    wait::until_every("an ack", limit, RETRY_DELAY, || async {
        let response = http::send(edge, Method::POST, &path, &headers, text.to_owned()).await?;
        ensure!(response.status.is_success(), "{}", response.text());
        Ok(())
    })
    .await
}

/// The items that a poll has returned.
struct Page {
    path: String,
    items: Vec<Value>,
}

impl Page {
    /// Returns a page that has items, and the path of the next one.
    async fn read(edge: &str, path: &str) -> Result<(Self, String)> {
        let response = http::get(edge, path).await?;
        let json = response.json()?;
        let items = json["items"].as_array().filter(|items| !items.is_empty());
        let items = items.with_context(|| format!("{path}: {json}"))?.clone();
        let path = path.to_owned();
        Ok((Self { path, items }, response.next().context("no link")?))
    }
}

/// A client that keeps all pages that it has read of a topic.
struct Reader {
    topic: String,
    pages: Vec<Page>,
    next: String,
}

impl Reader {
    fn new(topic: &str) -> Self {
        Self {
            topic: topic.to_owned(),
            pages: Vec::new(),
            next: format!("/v1/poll?topic={topic}&from=earliest"),
        }
    }

    /// Publishes `count` messages. Each must be the only item after the last cursor.
    async fn extend(
        &mut self,
        edge: &str,
        count: usize,
        padding: usize,
        limit: Duration,
    ) -> Result<()> {
        for _ in 0..count {
            let text = format!(
                "{} {} {}",
                self.topic,
                self.pages.len(),
                "x".repeat(padding)
            );
            publish(edge, &self.topic, (self.pages.len(), &text), limit).await?;
            let read = || Page::read(edge, &self.next);
            let (page, next) = wait::until_every("a page", limit, RETRY_DELAY, read).await?;
            let is_new = page.items.len() == 1 && page.items[0]["data"] == text;
            ensure!(
                is_new,
                "{} has {:.2000}",
                page.path,
                Value::from(page.items).to_string()
            );
            self.pages.push(page);
            self.next = next;
        }
        Ok(())
    }

    /// Verifies that each page begins as it did.
    async fn verify(&self, edge: &str, limit: Duration) -> Result<()> {
        for Page { path, items } in &self.pages {
            let limited = format!("{path}&limit={}", items.len());
            let read = || Page::read(edge, &limited);
            let (page, _) = wait::until_every("a page", limit, RETRY_DELAY, read).await?;
            let (has, had) = (page.items.len(), items.len());
            ensure!(has >= had, "{path} has {has} items, not {had}");
            for (now, then) in page.items.iter().zip(items) {
                for field in FIELDS.split(' ') {
                    let (now, then) = (now[field].to_string(), then[field].to_string());
                    ensure!(
                        now == then,
                        "{path}: {field} is {now:.200}, not {then:.200}"
                    );
                }
            }
        }
        Ok(())
    }
}
