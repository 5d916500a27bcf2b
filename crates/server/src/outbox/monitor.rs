//! Passes the relay's progress to the requests for its status.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_core::id::Term;
use fanfare_core::outbox::Progress;
use fanfare_host::{Clock, within};
use fanfare_rpc::outbox::{OutboxReport, OutboxState};
use tokio::sync::watch;

/// How long a request waits for a round that counts the rows anew.
const FRESH_WAIT: Duration = Duration::from_secs(1);

/// The relay's progress, and the term that it belongs to.
#[derive(Default)]
pub(crate) struct Monitor {
    /// Receivers are woken only by the rounds that they have requested.
    latest: watch::Sender<(Term, Progress)>,
    is_requested: AtomicBool,
}

impl Monitor {
    /// Returns true if the status was requested since the last call.
    pub(super) fn take_request(&self) -> bool {
        self.is_requested.swap(false, Ordering::Relaxed)
    }

    pub(super) fn update(&self, term: Term, progress: &Progress, was_requested: bool) {
        self.latest.send_if_modified(|latest| {
            *latest = (term, progress.clone());
            was_requested
        });
    }

    /// Returns the report of a node that leads in `term`, or that does not lead.
    pub(crate) async fn report(&self, term: Option<Term>, clock: &dyn Clock) -> OutboxReport {
        let mut report = OutboxReport::default();
        report.status.state = OutboxState::Ok;
        let Some(term) = term else { return report };
        let mut latest = self.latest.subscribe();
        self.is_requested.store(true, Ordering::Relaxed);
        within(clock, FRESH_WAIT, latest.changed()).await;
        let progress = match &*latest.borrow() {
            (known, progress) if *known == term => progress.clone(),
            _ => Progress::default(),
        };
        report.term = term;
        report.status.waiting = progress.counts().waiting;
        report.status.failed = progress.counts().failed;
        let first = Err("the first round on this node has not finished yet");
        if let Err(why) = progress.state().unwrap_or(first) {
            report.status.state = OutboxState::Failing;
            report.status.last_error = Some(why.to_owned());
        }
        report
    }
}

/// Returns the error for a leader that lacks the URL which other nodes have.
pub(crate) fn unconfigured(leader: &str) -> String {
    format!("{leader} leads shard 0 but has no `outbox.url`: set it on every storage node")
}
