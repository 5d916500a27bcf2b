//! What the end of a session means for a visit: when it joins again, or why it cannot.

use std::time::Duration;

use super::{DataUpdate, Visitor};
use crate::course::{Next, wait_before};
use crate::credential::Cause;
use crate::error::Error;
use crate::told::{Ending, Told};

/// Longest wait between two attempts.
const LONGEST_MS: u64 = 4_000;

impl Visitor {
    /// When to try again, or why not.
    pub(super) fn on_end(
        &mut self,
        mut ending: Ending,
        good: bool,
        sent: Option<DataUpdate>,
    ) -> Result<Duration, Error> {
        match self.credential.on_error(&ending) {
            Cause::Token => return Ok(Duration::ZERO),
            Cause::Denied if self.credential.may_retry(&self.interest) => {
                self.denied = Some((ending, self.credential.call()));
                return Ok(Duration::ZERO);
            }
            Cause::Denied => return Err(ending.into()),
            Cause::Other => {}
        }
        // The next node may be a newer one.
        self.lacks_data_age &= !good;
        let was_here = self.here_at.is_some();
        let mut passes = false;
        if let Ending::Told(told) = &ending {
            if told.problem.code.known().is_some() {
                self.patient_until = None;
            }
            if told.is_invalid("data_age_ms") && !self.lacks_data_age {
                self.lacks_data_age = true;
                return Ok(Duration::ZERO);
            }
            if let Some(update) = sent.filter(|_| was_here && told.is_invalid("data")) {
                self.answer(update.number, Some(ending.into()));
                return Ok(Duration::ZERO);
            }
            // A guest whom an outage has driven down to polls, or a node that has not heard of an upgrade yet.
            let is_guest = self.polls() && self.transports.len() > 1 && told.is_invalid("member");
            let is_too_old = is_too_old(told);
            passes = was_here && (is_guest || is_too_old);
            if is_too_old {
                ending = Told::without_presence().into();
            }
        }
        // No transport is to blame for what a node says, and on a lesser one a member cannot leave.
        let got_through = matches!(&ending, Ending::Told(told) if !told.is_of_transport()
            && (told.problem.code.known().is_some() || told.is_without_presence()));
        if self.ladder.on_end(&ending, good || got_through) || passes {
            ending = Ending::Cut(ending.to_string());
        }
        let machine = &self.way.machine;
        let (now, chance) = (machine.clock.now(), machine.chance.next_u64());
        let Next::Again {
            after,
            elsewhere,
            renew,
        } = self.course.on_end(&ending, now, chance)
        else {
            return Err(ending.into());
        };
        // A node that has no room or no leader for now may need longer than the grace.
        let is_busy = matches!(ending, Ending::Told(_)) && !renew;
        self.node = self.node.wrapping_add(usize::from(elsewhere || is_busy));
        let asked = match &ending {
            Ending::Told(told) => told.retry_after(),
            Ending::NotConnected(_) | Ending::Cut(_) => Duration::ZERO,
        };
        let after = match was_here {
            true => soon(after, chance).max(asked.min(after)),
            false => after,
        };
        let after = match self.patient_until {
            Some(deadline) => wait_before(deadline, now, after, &ending),
            None => Some(after),
        };
        let Some(after) = after else {
            return Err(ending.into());
        };
        tracing::debug!(topic = %self.join.topic, why = %ending, ?after, "joining again");
        Ok(after)
    }
}

/// A wait of at most 4 s. A longer one becomes a random one of 2 to 4 s, so that not all come back at once.
pub(in crate::presence) fn soon(after: Duration, chance: u64) -> Duration {
    match after > Duration::from_millis(LONGEST_MS) {
        true => Duration::from_millis(LONGEST_MS - chance % (LONGEST_MS / 2)),
        false => after,
    }
}

/// True if a node offers no presence, knows no `join` in a URL, or has passed over the joins of a gRPC call.
fn is_too_old(told: &Told) -> bool {
    told.is_without_presence() || told.is_invalid("join") || told.is_invalid("topics")
}
