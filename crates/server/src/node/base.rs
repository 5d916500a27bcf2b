//! What a node has from its first moment to its last, and why it must end.

use std::sync::Arc;

use fanfare_host::{Clock, Panicked, PowerLost, Rng, Tasks};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{Fatal, Mode};
use crate::health::Health;
use crate::metrics::Metrics;
use fanfare_http::ListenerContext;

/// See the module.
pub(crate) struct Base {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) health: Health,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) fatal: watch::Sender<Option<Fatal>>,
    /// Every task of the node, but those of its endpoints.
    pub(crate) tracker: Tasks,
    /// Accept loops and the connections they accepted.
    pub(crate) connections: TaskTracker,
    /// Close the endpoints; what is in flight goes on.
    pub(crate) close: CancellationToken,
    /// End every task.
    pub(crate) stop: CancellationToken,
}

impl Base {
    pub(crate) fn new(
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        mode: &Mode,
        fatal: watch::Sender<Option<Fatal>>,
    ) -> Self {
        let ends = fatal.clone();
        let metrics = Arc::<Metrics>::default();
        Self {
            clock,
            rng,
            health: Health::of(metrics.remarks.clone()),
            metrics,
            fatal,
            tracker: Tasks::new(mode.trials.clone(), move |why| fail(&ends, failed(why))),
            connections: TaskTracker::new(),
            close: CancellationToken::new(),
            stop: CancellationToken::new(),
        }
    }

    /// Runs a task that ends with the node, if not before.
    #[track_caller]
    pub(crate) fn run(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        // `run_until_cancelled` asks the task first: it would still take what ends with the node for a fault.
        self.tracker.spawn(async move {
            tokio::select! { biased; () = stop.cancelled() => {}, () = task => {} }
        });
    }

    /// What its endpoints stand on.
    pub(crate) fn ground(&self) -> ListenerContext {
        ListenerContext {
            clock: Arc::clone(&self.clock),
            tracker: self.connections.clone(),
            stop: self.close.clone(),
            abort: self.stop.clone(),
        }
    }
}

/// A part of the node that nobody below could begin anew has failed.
fn failed(why: Panicked) -> anyhow::Error {
    anyhow::Error::new(why).context(
        "a part of the node failed and cannot continue. This is a bug: please report it with the log. The \
         node stops, so that others take over; you can start it again",
    )
}

pub(super) fn fail(fatal: &watch::Sender<Option<Fatal>>, why: anyhow::Error) {
    fatal.send_if_modified(|fatal| {
        let first = fatal.is_none();
        if first {
            match why.is::<PowerLost>() {
                // Killed, as it was meant.
                true => tracing::debug!("the node stops as if it lost power"),
                false => tracing::error!(why = format!("{why:#}"), "the node has to stop"),
            }
            *fatal = Some(Fatal(Arc::new(why)));
        }
        first
    });
}
