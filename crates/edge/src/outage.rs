//! Feeds `core::outage`, and tells sessions, polls, new subscriptions and publishes what it has decided.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
use fanfare_core::outage::{Coverage, Interest, Outage, OutageDetector, SilentShards};
use fanfare_core::receipt::Refusal;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::config::EdgeConfig;
use crate::deps::EdgeDeps;

/// The long polls that an outage affects end at random times within this many milliseconds.
const POLL_SPREAD_MS: u64 = 1_000;

pub(crate) struct Outages {
    deps: EdgeDeps,
    detector: Mutex<OutageDetector>,
    coverage: Mutex<Option<Coverage>>,
    current: watch::Sender<Option<Arc<Outage>>>,
}

impl Outages {
    pub(crate) fn new(config: &EdgeConfig, deps: &EdgeDeps) -> Self {
        Self {
            deps: deps.clone(),
            detector: Mutex::new(OutageDetector::new(config.election)),
            coverage: Mutex::default(),
            current: watch::Sender::default(),
        }
    }

    pub(crate) fn set_coverage(&self, mut coverage: Coverage) {
        // Nodes stay ready without a shard that waits for its files, and so do not report it as missed.
        let is_loaded = |shard: &ShardId| !self.deps.view.borrow().is_unloaded(*shard);
        coverage.elsewhere.known_mut().retain(is_loaded);
        *self.coverage.lock() = Some(coverage);
    }

    /// Recomputes the outage, and logs when the stranded shards change.
    pub(crate) fn update(&self, shards: &[ShardId], silent: &SilentShards) {
        let now = self.deps.clock.now();
        let observe = |coverage| self.detector.lock().observe(now, shards, coverage, silent);
        let next = self.coverage.lock().as_ref().and_then(observe);
        let previous = self.current();
        if previous.as_deref() == next.as_ref() {
            return;
        }
        match &next {
            Some(next) if previous.is_some_and(|it| it.stranded.is_superset(&next.stranded)) => {}
            Some(next) => tracing::warn!(
                shards = next.stranded.len(),
                patterns = next.strands_patterns,
                hears_majority = !next.is_presumed,
                "this node cannot serve some shards: their subscribers are sent to other nodes"
            ),
            None => tracing::info!("subscribers are no longer sent to other nodes"),
        }
        self.current.send_replace(next.map(Arc::new));
    }

    pub(crate) fn current(&self) -> Option<Arc<Outage>> {
        self.current.borrow().clone()
    }

    /// Returns the outage if it strands the topic's shard.
    pub(crate) fn of_topic(&self, topic: &TopicName) -> Option<Arc<Outage>> {
        let outage = self.current()?;
        let shard = self.deps.view.borrow().shard_of(topic)?;
        outage.stranded.contains(&shard).then_some(outage)
    }

    /// Runs the start of a subscription to a topic, unless or until the topic's shard is refused.
    pub(crate) async fn start_topic<T>(
        &self,
        topic: &TopicName,
        start: impl Future<Output = Result<T, Refusal>> + Unpin,
    ) -> Result<T, Refusal> {
        let shard = || self.deps.view.borrow().shard_of(topic);
        let refuses = |outage: &Outage| shard().is_some_and(|it| outage.refused.contains(&it));
        tokio::select! {
            biased;
            refusal = self.until_refused(refuses) => Err(refusal.topic(topic.clone())),
            started = start => started,
        }
    }

    /// Waits for an outage for which `refuses` holds, and returns its refusal.
    pub(crate) async fn until_refused(&self, refuses: impl Fn(&Outage) -> bool) -> Refusal {
        let mut changes = self.current.subscribe();
        loop {
            if let Some(outage) = self.current().filter(|outage| refuses(outage)) {
                return outage.refusal(self.deps.rng.next_u64());
            }
            // The channel stays open, because `self` holds its sender.
            changes.changed().await.ok();
        }
    }

    /// Refuses a publish whose leader only other nodes reach. Libraries would repeat it at this node
    /// after `no_quorum` or an unknown outcome.
    pub(crate) fn check_publish(&self, topic: &TopicName) -> Result<(), Refusal> {
        let Some(outage) = self.of_topic(topic).filter(|outage| !outage.is_presumed) else {
            return Ok(());
        };
        let shard = self.deps.view.borrow().shard_of(topic);
        let reaches = |it: &Coverage| shard.is_some_and(|shard| it.here.contains_key(&shard));
        // A leader that is only silent towards subscribers may still accept messages.
        if self.coverage.lock().as_ref().is_some_and(reaches) {
            return Ok(());
        }
        let refusal = outage.refusal(self.deps.rng.next_u64());
        Err(refusal.as_publish().topic(topic.clone()))
    }

    /// Removes the topic from the refusal of a poll that another node would serve. A library would
    /// otherwise poll its other topics here, and retry that topic here too.
    pub(crate) fn refuse_whole(
        &self,
        mut why: Refusal,
        interest: impl Fn() -> Interest,
    ) -> Refusal {
        if why.code == Code::NotReady && self.current().is_some_and(|it| it.affects(&interest())) {
            why.topic = None;
        }
        why
    }

    /// Waits until a long poll should go to another node, and returns its refusal.
    pub(crate) async fn until_moved(&self, interest: impl Fn() -> Interest) -> Refusal {
        let EdgeDeps { clock, rng, .. } = &self.deps;
        let mut changes = self.current.subscribe();
        loop {
            let affecting = || self.current().filter(|outage| outage.affects(&interest()));
            if affecting().is_some() {
                let delay = Duration::from_millis(rng.below(POLL_SPREAD_MS));
                clock.sleep(delay).await;
                if let Some(outage) = affecting() {
                    return outage.refusal(rng.next_u64());
                }
            }
            // The channel stays open, because `self` holds its sender.
            changes.changed().await.ok();
        }
    }
}

#[cfg(test)]
mod tests;
