//! Runs the outbox relay while this node leads shard 0, unless the cluster is held. `core::outbox`
//! makes the decisions.

mod access;
mod monitor;
mod rounds;

use std::sync::Arc;
use std::time::Duration;

use fanfare_broker::Broker;
use fanfare_core::id::{Generation, Term};
use fanfare_core::level::OUTBOUND;
use fanfare_core::outbox::owner::Occasion;
use fanfare_core::outbox::{Fences, Progress, SHARD};
use fanfare_core::view::View;
use fanfare_edge::publish::Publisher;
use fanfare_host::Clock;
use fanfare_rpc::client::PeerClients;
use fanfare_rpc::inspect::{NodeRequest, NodeResponse};
use fanfare_rpc::outbox::OutboxState;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::metrics::Metrics;
pub(crate) use access::{Access, Standing};
pub(crate) use monitor::{Monitor, unconfigured};
use rounds::Rounds;

/// How often a node checks whether it leads.
const LEADER_INTERVAL: Duration = Duration::from_millis(100);
/// How often the other nodes check that the leader has `outbox.url`.
const PEER_INTERVAL: Duration = Duration::from_secs(30);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// How often they read the owner of the tables, each time on a new connection.
const OWNER_INTERVAL: Duration = Duration::from_secs(15);
const REMARK: &str = "outbox";
const EXPOSURE_REMARK: &str = "outbox privileges";

/// The relay of a storage node that has `outbox.url`.
pub(crate) struct Relay {
    pub(crate) access: Arc<Access>,
    pub(crate) poll: Duration,
    pub(crate) broker: Arc<Broker>,
    pub(crate) publisher: Publisher,
    pub(crate) peers: PeerClients,
    pub(crate) view: watch::Receiver<Arc<View>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    /// Once this is cancelled, no round begins.
    pub(crate) leave: CancellationToken,
}

impl Relay {
    pub(crate) async fn run(self, generation: Generation) {
        let mut fences = Fences::new(generation);
        loop {
            self.show(&Progress::default());
            tokio::select! { biased;
                term = self.leadership_other_than(None) => {
                    if let Some(term) = term {
                        Box::pin(self.lead(term, &mut fences)).await;
                    }
                }
                () = self.watch_leader() => {}
                () = Box::pin(self.watch_owner()) => {}
            }
        }
    }

    fn term(&self) -> Option<Term> {
        let term = self.broker.leading_term(SHARD);
        term.filter(|_| !self.leave.is_cancelled() && !self.view.borrow().is_held())
    }

    async fn leadership_other_than(&self, term: Option<Term>) -> Option<Term> {
        while self.term() == term {
            self.clock.tick(LEADER_INTERVAL).await;
        }
        self.term()
    }

    async fn lead(&self, term: Term, fences: &mut Fences) {
        let mut rounds = Rounds::new(self);
        while self.term() == Some(term) {
            let (is_requested, began) = (self.access.monitor.take_request(), self.clock.now());
            let was_ok = rounds.progress.state().map(|state| state.is_ok());
            let result = rounds.run(fences.begin(term), is_requested).await;
            if self.term() != Some(term) {
                return;
            }
            let progress = &mut rounds.progress;
            let wait = progress.on_round(began, self.clock.now(), result, self.poll);
            match progress.state() {
                Some(Ok(())) if was_ok != Some(true) => {
                    tracing::info!("this node publishes the rows of the outbox");
                }
                Some(Err(why)) if was_ok != Some(false) => {
                    tracing::warn!(why, "the outbox has failed, and is retried");
                }
                Some(_) | None => {}
            }
            self.show(progress);
            self.access.monitor.update(term, progress, is_requested);
            if !wait.is_zero() {
                let deposed = self.leadership_other_than(Some(term));
                fanfare_host::within(&*self.clock, wait, deposed).await;
            }
        }
    }

    /// Finds out whether the cluster is superseded, because every node calls hooks and push services.
    async fn watch_owner(&self) {
        loop {
            let view = Arc::clone(&self.view.borrow());
            if view.level >= OUTBOUND && !view.is_held() && !self.leave.is_cancelled() {
                // The leader reports the errors of the database.
                self.access.claim(&view, Occasion::Routine).await.ok();
            }
            self.clock.sleep(OWNER_INTERVAL).await;
        }
    }

    /// Remarks on a leader without `outbox.url`, which cannot know that rows are waiting for it.
    async fn watch_leader(&self) {
        loop {
            self.clock.sleep(PEER_INTERVAL).await;
            let name = self.unconfigured_leader().await;
            let remark = name.map(|name| format!("the outbox is failing: {}", unconfigured(&name)));
            self.metrics.remarks.set(REMARK, remark);
        }
    }

    async fn unconfigured_leader(&self) -> Option<String> {
        let leader = self.broker.peer().leader(SHARD).await.leader?;
        let request = NodeRequest::Outbox;
        let asked = self.peers.inspect(leader, None, &request, PEER_TIMEOUT);
        let NodeResponse::Outbox(report) = asked.await.response else {
            return None;
        };
        let name = self.view.borrow().nodes.get(&leader)?.name.clone();
        (report.status.state == OutboxState::Off).then_some(name)
    }

    fn show(&self, progress: &Progress) {
        let (now, gauges, remarks) = (
            self.clock.now(),
            &self.metrics.outbox,
            &self.metrics.remarks,
        );
        gauges.waiting.set(progress.counts().waiting);
        gauges.failed.set(progress.counts().failed);
        gauges.oldest_age.set(progress.oldest_age(now).as_secs());
        // Another owner has a remark of its own.
        let is_refused = gauges.refused.get() > 0;
        remarks.set(REMARK, progress.remark(now).filter(|_| !is_refused));
        let exposure = progress.exposure();
        if remarks.set(EXPOSURE_REMARK, exposure.map(str::to_owned))
            && let Some(exposure) = exposure
        {
            tracing::warn!("{exposure}");
        }
    }
}
