//! Watches messages expire, tokens expire and scrubs finish, and counts each cycle that it has seen.
//! It also takes the snapshots, and keeps one wildcard subscription for the whole run.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::{
    Draft, PatternEvent, PatternItem, PatternProgress, PatternSubscriber, PublishOptions,
    Publisher, SubscribeOptions,
};
use fanfare_tests::wait;
use fanfare_tests::wire::http::{HttpResponse, get_as};
use fanfare_tests::wire::ws::Ws;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{CYCLE, STORAGE_NODES, Soak};
use crate::secured::Issuer;
use crate::testbed::endpoints;

const RETENTION: &str = "retention cycles";
const TOKENS: &str = "token cycles";
const SCRUBS: &str = "scrub cycles";
pub(super) const NAMES: [&str; 3] = [RETENTION, TOKENS, SCRUBS];
const WILDCARD: &str = "messages of the lasting wildcard";

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const CYCLE_TIMEOUT: Duration = CYCLE.saturating_mul(3);
/// Tokens and the age of a scrub have whole seconds.
const ROUNDING: Duration = Duration::from_secs(2);

impl Soak {
    /// Runs until it is dropped.
    pub(super) async fn run_cycles(&self) {
        let turn = Cell::new(0);
        tokio::join!(
            self.repeat(RETENTION, || self.outlast_message()),
            self.repeat(TOKENS, || self.outlast_token(turn.replace(turn.get() + 1))),
            self.repeat(SCRUBS, || self.await_scrubs()),
            self.repeat("snapshots", || self.take_snapshot()),
            self.repeat(WILDCARD, || self.follow_tiers()),
            self.run_values(),
        );
    }

    async fn repeat<F: Future<Output = Result<()>>>(
        &self,
        name: &'static str,
        step: impl Fn() -> F,
    ) {
        self.count(name, 0);
        loop {
            match Box::pin(step()).await {
                Ok(()) => self.count(name, 1),
                Err(why) => {
                    self.problem(format!("{name}: {why:#}"));
                    sleep(CHECK_INTERVAL).await;
                }
            }
        }
    }

    /// Publishes a message, and waits until it can no longer be read.
    async fn outlast_message(&self) -> Result<()> {
        let (topic, began) = ("t.probe.retention", Instant::now());
        let nodes = endpoints(&self.cluster);
        let publisher = Publisher::start(self.machine.clone(), nodes, PublishOptions::default());
        let draft = Draft::new(topic.parse()?, "text/plain".parse()?, "probe");
        Box::pin(publisher.publish(draft)).await?;
        drop(publisher);
        let edge = &self.cluster.nodes[0].node.edge;
        let path = format!("/v1/poll?topic={topic}&from=first");
        let is_gone = || async {
            let stream = self.machine.connector.connect(edge).await?;
            let response = get_as(&self.machine, stream, edge, &path).await?;
            let page = HttpResponse::read(response).await?.json()?;
            let items = page["items"].as_array().context("there are no items")?;
            ensure!(items.iter().all(|item| item["type"] != "message"), "{page}");
            anyhow::Ok(())
        };
        wait::until_every(
            "a message to expire",
            CYCLE_TIMEOUT,
            CHECK_INTERVAL,
            is_gone,
        )
        .await?;
        ensure_lasted("a message", began)
    }

    /// Opens a session on the next node, and waits until the node ends it because of its token.
    async fn outlast_token(&self, turn: usize) -> Result<()> {
        let nodes = &self.cluster.nodes;
        let (edge, began) = (&nodes[turn % nodes.len()].node.edge, Instant::now());
        let hello = json!({"type": "hello", "token": Issuer::backend(CYCLE).sign()});
        let session = async {
            let stream = self.machine.connector.connect(edge).await?;
            let mut ws = Ws::over(stream, edge, "").await?;
            ws.request(&hello, "welcome").await?;
            ws.frame().await
        };
        let end = wait::within("the expiry of a token", CYCLE_TIMEOUT, Box::pin(session)).await??;
        ensure!(end["code"] == "token_expired", "a session got {end}");
        ensure_lasted("a token", began)
    }

    /// Waits until every replica has been scrubbed once more.
    async fn await_scrubs(&self) -> Result<()> {
        let began = Instant::now();
        let are_scrubbed = || async {
            let waited = began.elapsed().saturating_sub(ROUNDING).as_secs_f64();
            for node in &self.cluster.nodes[..STORAGE_NODES] {
                let age = node.metric("fanfare_history_scrub_age_seconds").await?;
                ensure!(
                    age < waited,
                    "the last one of {} was {age} s ago",
                    node.name
                );
            }
            anyhow::Ok(())
        };
        wait::until_every("scrubs", CYCLE_TIMEOUT, CHECK_INTERVAL, are_scrubbed).await
    }

    async fn take_snapshot(&self) -> Result<()> {
        sleep(2 * CYCLE).await;
        self.fanfare("snapshot create snapshots").await?;
        self.fanfare("snapshot prune snapshots --keep-last 2")
            .await?;
        self.fanfare("snapshot verify snapshots").await
    }

    /// Follows all lasting topics at the edge node. Returns only with an error.
    async fn follow_tiers(&self) -> Result<()> {
        let mut subscriber = PatternSubscriber::new(
            self.machine.clone(),
            self.cluster.nodes[STORAGE_NODES].node.endpoints("http"),
            "t.>".parse()?,
            PatternProgress::default(),
            SubscribeOptions::new(Vec::new()),
        );
        loop {
            match Box::pin(subscriber.next()).await? {
                PatternEvent::Item(PatternItem::Message(_)) => self.count(WILDCARD, 1),
                PatternEvent::Item(gap) => bail!("{gap}"),
                _ => {}
            }
        }
    }
}

fn ensure_lasted(what: &str, began: Instant) -> Result<()> {
    let lasted = began.elapsed();
    ensure!(
        lasted + ROUNDING >= CYCLE,
        "{what} expired after {lasted:?}"
    );
    Ok(())
}
