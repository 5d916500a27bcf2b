//! Checks what one subscriber receives from one topic. Messages must be contiguous within a session
//! (SKIP, REPEATED), and anything missed between sessions must be reported as a gap
//! (GAP_UNSIGNALLED). Does no I/O.

use std::fmt;

use crate::observation::Position;
use crate::verdict::Verdict;

/// A violation, with the positions involved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// A session received `got` after `after`, although it is not a later position.
    Repeated { got: Position, after: Position },
    /// A session received `got` after `after`, and skipped the slots in between.
    Skipped { got: Position, after: Position },
    /// A resumed session starts after a position that is beyond the processed one.
    BeginsLate { after: Position, done: Position },
    /// A resumed session's first message does not directly follow the processed position.
    BeginsWith { got: Position, done: Position },
}

impl Finding {
    /// Returns the corresponding verdict.
    pub fn verdict(&self) -> Verdict {
        match self {
            Self::Repeated { .. } => Verdict::Repeated,
            Self::Skipped { .. } => Verdict::Skip,
            Self::BeginsLate { .. } | Self::BeginsWith { .. } => Verdict::GapUnsignalled,
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Repeated { got, after } | Self::Skipped { got, after } => {
                write!(f, "got {got} after {after}")
            }
            Self::BeginsLate { after, done } => {
                write!(f, "begins after {after}, and {done} was processed")
            }
            Self::BeginsWith { got, done } => {
                write!(f, "begins with {got}, and {done} was processed")
            }
        }
    }
}

/// One subscription of one session. Each call is passed the subscriber's processed position.
#[derive(Clone, Debug, Default)]
pub(crate) struct Session {
    /// The last position that was delivered or skipped. `None` before the subscribe response.
    pub(crate) at: Option<Position>,
    /// True once an item was checked against the subscriber's processed position.
    begun: bool,
}

impl Session {
    /// Processes the subscribe response. Delivery starts after `from`, or after the head for
    /// `latest`. A gap follows as a separate item.
    pub(crate) fn attached(
        &mut self,
        done: Option<Position>,
        answer: &str,
        from: Option<Position>,
        head: Option<Position>,
    ) -> Option<Finding> {
        let after = match answer {
            "latest" => head,
            "recovered" | "gap" => from,
            _ => return None,
        };
        self.at = after;
        let (after, done) = (after?, done?);
        // While a topic does not exist, the cursor follows the shard's counter (C27), so no
        // messages lie in between.
        let unborn = after.offset == 0 && done.offset == 0;
        let late = after > done && answer == "recovered" && !unborn;
        late.then_some(Finding::BeginsLate { after, done })
    }

    /// Checks a message against the session's previous item, and against the processed position.
    pub(crate) fn message(
        &mut self,
        done: &mut Option<Position>,
        got: Position,
    ) -> [Option<Finding>; 2] {
        let within = self.at.and_then(|after| {
            let next = after.offset.checked_add(1) == Some(got.offset) && after.epoch == got.epoch;
            // The head of a topic that did not exist is a counter, and its first message starts a
            // stream.
            let begins = got.offset == 1 && got.epoch > after.epoch && after.offset == 0;
            if got <= after {
                Some(Finding::Repeated { got, after })
            } else if !next && !begins {
                Some(Finding::Skipped { got, after })
            } else {
                None
            }
        });
        let over = done.filter(|done| {
            let next = done.offset.saturating_add(1);
            !self.begun && got.epoch == done.epoch && got.offset > next
        });
        self.begun = true;
        self.at = Some(got);
        *done = (*done).max(Some(got));
        [within, over.map(|done| Finding::BeginsWith { got, done })]
    }

    /// Records a gap.
    pub(crate) fn gap(&mut self, done: &mut Option<Position>, reason: &str, to: Position) {
        self.at = Some(to);
        self.begun = true;
        *done = match reason {
            "position_ahead" => Some(to),
            _ => (*done).max(Some(to)),
        };
    }
}

/// A subscriber of one topic, across consecutive sessions.
#[derive(Clone, Debug, Default)]
pub struct SubscriberState {
    session: Session,
    done: Option<Position>,
    attached: bool,
    open: bool,
}

impl SubscriberState {
    /// Records a session's subscribe response, which determines where it starts.
    pub fn attached(
        &mut self,
        answer: &str,
        from: Option<Position>,
        head: Option<Position>,
    ) -> Option<Finding> {
        self.attached = true;
        self.open = true;
        self.session.attached(self.done, answer, from, head)
    }

    /// Records and checks a message.
    pub fn message(&mut self, got: Position) -> [Option<Finding>; 2] {
        self.session.message(&mut self.done, got)
    }

    /// Records a gap.
    pub fn gap(&mut self, reason: &str, to: Position) {
        self.session.gap(&mut self.done, reason, to);
    }

    /// Records that the session ended. Another may start.
    pub fn closed(&mut self) {
        self.open = false;
        self.session = Session::default();
    }

    /// Returns the position up to which everything was delivered, reported as a gap, or published
    /// before the first session. Returns `None` before the first subscribe response.
    pub fn at(&self) -> Option<Position> {
        self.done.max(self.session.at)
    }

    /// Returns true while a session is attached, and so can receive the remaining messages.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Returns true if any session has been attached.
    pub fn was_attached(&self) -> bool {
        self.attached
    }
}
