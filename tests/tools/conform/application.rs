//! Verifies a client library by what its application saw: the checker of `fanfare-conform --seeds`.

mod access;
mod calls;
mod event;
mod ledger;
mod report;
mod subscriptions;
#[cfg(test)]
mod tests;

use std::time::Duration;

use access::Access;
use calls::Calls;
pub use event::{
    Call, CallKind, Draft, Event, Failure, Outcome, Start, Stored, Subscribe, Topic, TopicKind,
};
use ledger::Ledger;
pub use report::{Report, Totals, Verdict, Violation};
use subscriptions::Subscriptions;

/// The timeouts that apply to a client's calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timeouts {
    /// The client's `timeout` option: the timeout of a call.
    pub call_timeout: Duration,
    /// Extra time that is allowed on every timeout, for a busy machine.
    pub slack: Duration,
}

/// Checks the events of one client.
#[derive(Debug, Default)]
pub struct Checker {
    timeouts: Timeouts,
    now: Duration,
    access: Access,
    ledger: Ledger,
    subscriptions: Subscriptions,
    calls: Calls,
    report: Report,
}

impl Checker {
    /// Creates a checker that has seen no events.
    pub fn new(timeouts: Timeouts) -> Self {
        Self {
            timeouts,
            ..Self::default()
        }
    }

    /// Processes the next event. Record an action before it is performed, and an observation after
    /// it was made.
    pub fn see(&mut self, at: Duration, event: Event) {
        // Make timestamps unique, so that they define the order of events.
        self.now = at.max(self.now + Duration::from_nanos(1));
        let Self {
            timeouts,
            now,
            access,
            ledger,
            subscriptions,
            calls,
            report,
        } = self;
        let (now, timeouts) = (*now, *timeouts);
        match event {
            Event::Rights(prefixes) => access.set_rights(prefixes, now),
            Event::User(user) => access.set_user(user, now),
            Event::Token { call, user } => {
                report.totals.count("tokens");
                access.token(call, user, now);
            }
            Event::Revoked => access.revoked(now),
            Event::Subscribe(request) => subscriptions.subscribe(request, timeouts.slack, now),
            Event::Unsubscribe { name } => subscriptions.unsubscribe(&name),
            Event::Release => subscriptions.released = true,
            Event::Ready { name } => subscriptions.ready(&name, now),
            Event::Message { name, message } => {
                report.totals.count("messages delivered");
                subscriptions.message(&name, &message, access, ledger, report);
                ledger.read(&message, access, now, report);
            }
            Event::Gap { name, from, to } => {
                report.totals.count("gaps");
                subscriptions.gap(&name, from, to, ledger, report);
            }
            Event::Done { name, code } => {
                let reason = code.as_deref().unwrap_or("no error");
                report
                    .totals
                    .count(&format!("subscriptions ended: {reason}"));
                subscriptions.done(&name, code.as_deref(), access, report);
            }
            Event::Call(call) => {
                for draft in &call.drafts {
                    ledger.sent(draft.clone(), true, now);
                }
                calls.call(call, now);
            }
            Event::Returned { name, results } => {
                if let Some(index) = calls.returned(&name, results, now, report) {
                    calls.justify(index, timeouts.call_timeout, access, now, report);
                    calls.learn(index, access, ledger, now, report);
                }
            }
            Event::Sent(draft) => ledger.sent(draft, false, now),
            Event::Placed { id, offset } => ledger.placed(&id, offset, now, report),
            Event::Closed { code } => {
                if access.end.is_none() || code.as_deref() != access.end {
                    let code = code.as_deref().unwrap_or("no error");
                    report.record_violation(
                        Verdict::GaveUp,
                        "client",
                        format!("it closed with {code}"),
                    );
                }
            }
            Event::Over => {
                let waiting = self.waiting();
                self.report.violations.extend(waiting);
            }
            Event::Tick => calls.overdue(timeouts, access, now, report),
        }
    }

    /// Returns the findings so far.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Returns the client's outstanding work. Once the faults are over, this must become empty.
    pub fn waiting(&self) -> Vec<Violation> {
        let subscriptions = self.subscriptions.waiting(&self.access, &self.ledger);
        let all = subscriptions.into_iter().chain(self.calls.waiting());
        let stuck = |(subject, proof)| Violation {
            verdict: Verdict::Stuck,
            subject,
            proof,
        };
        all.map(stuck).collect()
    }

    /// Returns true if the client has received a token that must make it close.
    pub fn must_end(&self) -> bool {
        self.access.end.is_some()
    }

    /// Returns true if this call has returned without a failure.
    pub fn succeeded(&self, name: &str) -> bool {
        self.calls.succeeded(name)
    }

    /// Compares the run with all messages of the topics that the client has published to.
    pub fn finish(mut self, stored: &[Stored]) -> Report {
        let report = &mut self.report;
        for message in stored {
            self.ledger.read(message, &self.access, self.now, report);
            self.ledger.mark_stored(&message.id);
        }
        self.subscriptions.finish(&self.ledger, report);
        self.calls.finish(&self.ledger, report);
        self.report
    }
}
