//! A storm of reconnects: many subscribers return at the same moment, each with messages to catch up on.
//! The checker verifies what they receive, and the cluster must keep its leaders.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Event, Line};
use fanfare_client::Position;
use fanfare_host::descriptor_limit;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_workload::{Environment, Subscriber, SubscriberOptions};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::cluster::Cluster;
use super::members::ClusterError;
use super::traffic;

/// The start of the subscribers' names.
const NAME: &str = "storm";
/// The subscribers for each publish per second, because the rate is chosen to suit the nodes.
const SUBSCRIBERS_PER_RATE: u64 = 8;
/// The messages that each subscriber has missed. More would only lengthen the verification.
const MISSED: u64 = 20;
/// Several times as long as a debug build needs, so that only a lasting failure exceeds it.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The subscribers of a storm.
pub(super) struct Storm {
    env: Environment,
    subscribers: usize,
}

impl Storm {
    pub(super) fn new(env: Environment, rate: u64) -> Self {
        // The other clients of this process need connections too.
        let most = descriptor_limit().unwrap_or(u64::MAX) / 2;
        let subscribers = most.min(rate * SUBSCRIBERS_PER_RATE) as usize;
        Self { env, subscribers }
    }

    /// Runs a storm to its end. It must cause neither an election nor `no_quorum` (V1).
    pub(super) async fn run(&self, cluster: &Cluster) -> Result<()> {
        let topics = &traffic::topics()[..traffic::DURABLE];
        // An older release does not guarantee that.
        if cluster.old {
            return self.catch_up(topics).await;
        }
        let before = (elections(cluster).await?, self.no_quorum_refusals());
        self.catch_up(topics).await?;
        let elected = elections(cluster).await?.saturating_sub(before.0);
        let refused = self.no_quorum_refusals() - before.1;
        let why = format!("a storm caused {elected} elections, and no_quorum {refused} times");
        ensure!((elected, refused) == (0, 0), ClusterError(why));
        Ok(())
    }

    fn no_quorum_refusals(&self) -> usize {
        let events = &self.env.events;
        events.count(|event| matches!(event, Event::Refused { code, .. } if code == "no_quorum"))
    }

    /// Starts all subscribers, and waits until each has what was acked before.
    async fn catch_up(&self, topics: &[String]) -> Result<()> {
        let options = SubscriberOptions {
            reconnect_delay: |rng| Duration::from_millis(250 + rng.below(750)),
            ..SubscriberOptions::default()
        };
        let mut heads = Vec::new();
        for topic in topics {
            let head = wait::until("messages to miss", TIMEOUT, || async {
                let head = self.env.events.acked(topic);
                let head = head.filter(|head| head.offset.0 > MISSED);
                head.with_context(|| format!("{topic} has too few"))
            });
            heads.push((topic, head.await?));
        }
        let mut subscribers = JoinSet::new();
        for (n, (topic, head)) in (0..self.subscribers).zip(heads.iter().cycle()) {
            let subscriber = Subscriber {
                name: format!("{NAME}{}", self.env.events.op()),
                topic: topic.parse()?,
                home: n,
                options: options.rotated(n / topics.len()),
                env: self.env.clone(),
                stop: CancellationToken::new(),
            };
            let after = Position::new(head.epoch.0, head.offset.0 - MISSED);
            subscribers.spawn(subscriber.catch_up(after, *head));
        }
        let all = async {
            while let Some(ended) = subscribers.join_next().await {
                ended??;
            }
            anyhow::Ok(())
        };
        let ended = tokio::time::timeout(TIMEOUT, all).await;
        let behind = subscribers.len();
        ended
            .map_err(|_| ClusterError(format!("{behind} subscribers of a storm never caught up")))?
    }
}

/// Returns true for what a storm's subscribers have observed. Their late deliveries are intended, and
/// would distort the figures of the other clients.
pub(super) fn is_of_storm(line: &Line) -> bool {
    line.by.starts_with(NAME)
}

/// Counts the elections that the nodes have won. Terms would also count transfers of leadership.
async fn elections(cluster: &Cluster) -> Result<u64> {
    let mut sum = 0;
    for node in &cluster.nodes {
        // The operator endpoint listens only inside the container.
        let url = "http://127.0.0.1:9100/metrics";
        let curl = ["curl", "-fsS", "--noproxy", "*", "--max-time", "10", url];
        let text = node.inside(&curl).await?;
        let count = http::metrics(&text).get("fanfare_elections_total").copied();
        sum += count.context("no metric counts elections")? as u64;
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use fanfare_checker::RunSettings;
    use fanfare_tests::load::clients::{Clients, ENDLESS, record_replicas};
    use fanfare_tests::wire::machine;
    use fanfare_workload::{PublisherOptions, verify};

    use super::*;

    #[test]
    fn the_checker_notices_a_message_that_a_returning_subscriber_lacks() -> Result<()> {
        fanfare_tests::cluster::Cluster::run(1, async |cluster| {
            let mut clients = Clients::new(machine::current(), cluster.nodes(), ENDLESS, TIMEOUT);
            let topics = vec!["news".to_owned()];
            clients.publish(topics.clone(), PublisherOptions::default());
            Storm::new(clients.env.clone(), 1).catch_up(&topics).await?;
            clients.finish().await?;
            let replicas = record_replicas(&clients.env.events, cluster.node(0), &topics).await?;
            let run = || RunSettings {
                replicas,
                ..RunSettings::default()
            };
            let mut lines = clients.env.events.take();
            let report = verify(&lines, run());
            ensure!(report.is_clean(), "{:?}", report.first);
            assert_eq!(report.messages, SUBSCRIBERS_PER_RATE * MISSED);

            let is_message = |line: &Line| matches!(line.event, Event::Message { .. });
            lines.remove(lines.iter().position(is_message).context("no message")?);
            ensure!(!verify(&lines, run()).is_clean());
            Ok(())
        })
    }
}
