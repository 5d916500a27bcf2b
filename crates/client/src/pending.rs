//! A draft that was taken: the half that receives its outcome, the half that reports it, and the failures that nobody
//! received.

use std::sync::Arc;

use fanfare_core::message::Key;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::chain::{Chain, Chains};
use crate::outbox::{PublishError, Report};
use crate::tally::{Tally, Ticket};

/// `flush` reports one failure. More are kept only because a writer may still report some of them itself.
const MOST_UNHEARD: usize = 1_000;

/// The drafts of a publisher that have no outcome.
#[derive(Debug, Default)]
pub(crate) struct Drafts {
    pub(crate) open: Arc<Tally>,
    pub(crate) chains: Chains,
    /// The first failure of each chain that nobody received.
    unheard: Mutex<Vec<(PublishError, Arc<Chain>)>>,
}

impl Drafts {
    /// A draft is taken.
    pub(crate) fn take(self: &Arc<Self>, key: Option<Key>, chain: Arc<Chain>) -> (Teller, Pending) {
        let (tell, report) = oneshot::channel();
        let teller = Teller {
            report: Some(tell),
            drafts: self.clone(),
            may_be_sent: false,
            _open: [chain.open.begin(), self.open.begin()],
            chain: chain.clone(),
        };
        let pending = Pending {
            report,
            key,
            drafts: self.clone(),
            chain,
        };
        (teller, pending)
    }

    /// The first failure that nobody received since this was last called.
    pub(crate) fn take_unheard(&self) -> Option<PublishError> {
        let mut unheard = std::mem::take(&mut *self.unheard.lock()).into_iter();
        let (error, chain) = unheard.find(|(_, chain)| !is_reported_by_writer(chain))?;
        chain.on_seen();
        Some(error)
    }

    fn on_unheard(&self, report: Report, chain: &Arc<Chain>) {
        let Err(error) = report else {
            return;
        };
        let mut unheard = self.unheard.lock();
        unheard.retain(|(_, chain)| !is_reported_by_writer(chain));
        let is_covered =
            |(_, other): &(_, Arc<Chain>)| !other.is_strict || Arc::ptr_eq(other, chain);
        if unheard.len() < MOST_UNHEARD && !unheard.iter().any(is_covered) {
            unheard.push((error, chain.clone()));
        }
    }
}

fn is_reported_by_writer(chain: &Chain) -> bool {
    chain.is_strict && chain.is_seen()
}

/// A draft that was taken.
pub struct Pending {
    report: oneshot::Receiver<Report>,
    key: Option<Key>,
    drafts: Arc<Drafts>,
    chain: Arc<Chain>,
}

impl Pending {
    /// What became of it; to be asked until it is told, and not again. Safe to cancel.
    pub async fn outcome(&mut self) -> Result<fanfare_protocol::json::ack::Acked, PublishError> {
        let report = (&mut self.report).await.unwrap_or(Err(PublishError::Ended));
        report.inspect_err(|_| self.chain.on_seen())
    }

    /// The key that it was sent with: it tells this draft from all others, before it has a position, too.
    pub fn key(&self) -> Option<&Key> {
        self.key.as_ref()
    }

    /// True if [`outcome`](Self::outcome) would not wait.
    pub(crate) fn is_settled(&self) -> bool {
        !self.report.is_empty()
    }

    /// True if its failure stops the later messages of its topic.
    pub(crate) fn is_chain_broken(&self) -> bool {
        self.chain.failure().is_some()
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        // Closed first: what is told from here on is told to nobody, and its teller sees that.
        self.report.close();
        if let Ok(report) = self.report.try_recv() {
            self.drafts.on_unheard(report, &self.chain);
        }
    }
}

/// Reports the outcome of a draft. If it is dropped before that, the draft fails.
pub(crate) struct Teller {
    report: Option<oneshot::Sender<Report>>,
    drafts: Arc<Drafts>,
    pub(crate) chain: Arc<Chain>,
    /// The draft has reached the outbox.
    pub(crate) may_be_sent: bool,
    _open: [Ticket; 2],
}

impl Teller {
    /// `leaves_hole`: a failure is not the message's own fault, so the later ones of its topic must fail, too.
    pub(crate) fn tell(mut self, report: Report, leaves_hole: bool) {
        self.send(report, leaves_hole);
    }

    /// The task that held the draft has stopped.
    pub(crate) fn abandon(&mut self, why: &str) {
        let why = format!("the task that publishes has stopped: {why}");
        let error = match self.may_be_sent {
            true => PublishError::Unknown(why),
            false => PublishError::Unreachable(why),
        };
        self.send(Err(error), true);
    }

    fn send(&mut self, report: Report, leaves_hole: bool) {
        let Some(sender) = self.report.take() else {
            return;
        };
        if let Err(error) = &report
            && (leaves_hole || self.chain.is_strict)
        {
            self.chain.on_broken(error);
        }
        if let Err(report) = sender.send(report) {
            self.drafts.on_unheard(report, &self.chain);
        }
    }
}

impl Drop for Teller {
    fn drop(&mut self) {
        if self.report.is_some() {
            self.abandon("its runtime was shut down");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_failure_that_nobody_hears_is_kept() {
        let drafts = Arc::<Drafts>::default();
        let take = || drafts.take(None, Arc::default());
        let unknown = |why: &str| Err(PublishError::Unknown(why.to_owned()));
        let (heard, mut hears) = take();
        heard.tell(unknown("heard"), true);
        let told = futures_util::FutureExt::now_or_never(hears.outcome());
        assert_eq!(told, Some(unknown("heard")));
        drop(hears);
        assert_eq!(drafts.take_unheard(), None);

        // Told before and after the other half is gone.
        let (first, dropped) = take();
        first.tell(unknown("first"), true);
        drop(dropped);
        let (second, dropped) = take();
        drop(dropped);
        second.tell(unknown("second"), true);
        assert_eq!(drafts.open.len(), 0);
        assert_eq!(drafts.take_unheard(), unknown("first").err());
        assert_eq!(drafts.take_unheard(), None);
    }
}
