//! The verdicts on a client library, and the totals of what a run exercised.

use std::collections::BTreeMap;
use std::fmt;

use fanfare_checker::verdicts;

verdicts! {
    /// A subscription skipped a message without a gap, or began too late.
    Skip "SKIP";
    /// A subscription received a message twice, out of order, or after its end.
    Repeated "REPEATED";
    /// A subscription received something from before its `from`.
    TooOld "TOO_OLD";
    /// A subscription received a gap in a topic that retains everything.
    FalseGap "FALSE_GAP";
    /// A message was not published with this content, to this topic or at this position.
    Phantom "PHANTOM";
    /// A message was stored twice.
    Duplicated "DUPLICATED";
    /// An acked message is not in its topic.
    Lost "LOST";
    /// A message that failed as `not_placed` is in its topic.
    AbortedRead "ABORTED_READ";
    /// The acked messages of a topic are not in the order in which they were published.
    PublisherOrder "PUBLISHER_ORDER";
    /// A message was published in the name of another user.
    WrongAuthor "WRONG_AUTHOR";
    /// A stream continues after a missing message.
    Hole "HOLE";
    /// A subscription received a message from a topic that its user may not read.
    Leak "LEAK";
    /// The faults are over, and a subscription or a call still makes no progress.
    Stuck "STUCK";
    /// A call did not return within its timeout.
    Late "LATE";
    /// A valid call failed before its timeout, or because of an error in another call.
    Rejected "REJECTED";
    /// The client or a subscription ended without a permanent reason.
    GaveUp "GAVE_UP";
}

/// A verdict with its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub verdict: Verdict,
    /// The name of the subscription or call, or the id of the message.
    pub subject: String,
    pub proof: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {}: {}",
            self.verdict.as_str(),
            self.subject,
            self.proof
        )
    }
}

/// How often each thing happened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals(BTreeMap<String, u64>);

impl Totals {
    /// Increments the counter `what`.
    pub fn count(&mut self, what: &str) {
        *self.0.entry(what.to_owned()).or_default() += 1;
    }

    /// Adds the totals of another run.
    pub fn add(&mut self, other: &Self) {
        for (what, count) in &other.0 {
            *self.0.entry(what.clone()).or_default() += count;
        }
    }

    /// Returns the name of something that every run must exercise but this one did not.
    pub fn lacks(&self) -> Option<&'static str> {
        let needed = ["messages delivered", "messages acked", "tokens"];
        needed.into_iter().find(|what| !self.0.contains_key(*what))
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = self.0.iter();
        rows.try_for_each(|(what, count)| writeln!(f, "{count:>8} {what}"))
    }
}

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub violations: Vec<Violation>,
    pub totals: Totals,
}

impl Report {
    pub(super) fn record_violation(
        &mut self,
        verdict: Verdict,
        subject: &str,
        proof: impl Into<String>,
    ) {
        self.violations.push(Violation {
            verdict,
            subject: subject.to_owned(),
            proof: proof.into(),
        });
    }
}
