//! Decides when and where to reconnect: after a backoff, at the next address, with new credentials,
//! or not at all (protocol section 11, rule 1). Time and randomness are arguments.

use std::time::Duration;

use fanfare_types::code::Advice;

use crate::server_error::{Ending, ServerError};

/// A session that lasts this long resets the backoff.
const HEALTHY_AFTER: Duration = Duration::from_secs(30);
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// How long a request to reconnect stays in effect: long enough to detect a dead session and make
/// one attempt.
const HURRY_WINDOW: Duration = Duration::from_secs(10);
const INITIAL_BACKOFF: Duration = Duration::from_millis(500);
/// The time that the last attempt before a deadline gets.
pub(crate) const LAST_ATTEMPT: Duration = Duration::from_millis(500);
/// The longest delay while this machine has no network, since attempts then put no load on any
/// node.
pub(crate) const OFFLINE_RETRY: Duration = Duration::from_secs(1);

/// Returns a random delay of up to min(30 s, 0.5 s × 2^`tries`). `chance` is 64 random bits.
pub fn back_off(tries: u32, chance: u64) -> Duration {
    let factor = 1_u32.checked_shl(tries.min(31)).unwrap_or(u32::MAX);
    let bound = INITIAL_BACKOFF.saturating_mul(factor).min(MAX_BACKOFF);
    let bound_ms = u64::try_from(bound.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(chance % (bound_ms + 1))
}

/// Limits a backoff to a quarter of `timeout`, so that several attempts fit into it, however long an
/// outage has lasted. Taking the remainder keeps the delay random.
pub(crate) fn fit_back_off(backoff: Duration, timeout: Duration) -> Duration {
    let longest = (timeout / 4).max(INITIAL_BACKOFF);
    let ms = backoff.as_millis() % (longest.as_millis() + 1);
    Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX))
}

/// Shortens the delay after `ending` so that a last attempt fits before the deadline. Returns
/// `None` if no attempt fits. A delay that the server requested is never shortened, even if the
/// attempt goes to another node (protocol section 11, rule 1).
pub(crate) fn wait_before(
    deadline: Duration,
    now: Duration,
    after: Duration,
    ending: &Ending,
) -> Option<Duration> {
    let retry_after = ending.retry_after();
    let left = deadline.saturating_sub(now);
    let after = match left > LAST_ATTEMPT {
        true => after.min(left - LAST_ATTEMPT).max(retry_after.min(after)),
        false => after,
    };
    (after < left).then_some(after)
}

/// What to do after a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Reconnect after a delay.
    Again {
        after: Duration,
        /// Whether to use the next known address.
        elsewhere: bool,
        /// Whether to fetch new credentials first.
        renew: bool,
    },
    /// Report the error to the application.
    GiveUp,
}

/// The reconnect state of one subscription or publish stream.
#[derive(Clone, Debug, Default)]
pub struct ReconnectPolicy {
    tries: u32,
    healthy_since: Option<Duration>,
    rerouted: bool,
    renewed: bool,
    /// The number of known addresses, and of consecutive ones that were unreachable.
    addresses: usize,
    unreached: usize,
    /// The application asked to reconnect: a failure before this time is retried without delay.
    hurried: Option<Duration>,
}

impl ReconnectPolicy {
    /// Creates a policy for this number of addresses. It backs off only after trying all of them.
    pub fn among(addresses: usize) -> Self {
        Self {
            addresses,
            ..Self::default()
        }
    }

    /// Records that the node has responded, so that the session counts as healthy.
    pub fn on_good(&mut self, now: Duration) {
        self.healthy_since.get_or_insert(now);
        self.renewed = false;
    }

    /// Records a request to reconnect now. It stays in effect for a while, because a connection
    /// that looks open may be dead, and an unstable network may fail again.
    pub(crate) fn on_retry_now(&mut self, now: Duration) {
        self.hurried = Some(now.saturating_add(HURRY_WINDOW));
        self.tries = 0;
    }

    /// Returns what to do after an attempt has failed or a session has ended.
    pub fn on_end(&mut self, ending: &Ending, now: Duration, chance: u64) -> Next {
        let hurried = self.hurried.take().is_some_and(|until| now <= until);
        // A delay that a node requests applies to every client.
        let hurried = hurried && !matches!(ending, Ending::Told(_));
        match self.after_end(ending, now, chance) {
            Next::Again {
                elsewhere, renew, ..
            } if hurried => Next::Again {
                after: Duration::ZERO,
                elsewhere,
                renew,
            },
            next @ (Next::Again { .. } | Next::GiveUp) => next,
        }
    }

    fn after_end(&mut self, ending: &Ending, now: Duration, chance: u64) -> Next {
        let lasted = self
            .healthy_since
            .take()
            .map(|since| now.saturating_sub(since));
        if lasted.is_some_and(|lasted| lasted >= HEALTHY_AFTER) {
            *self = Self::among(self.addresses);
        }
        self.unreached = match ending {
            Ending::NotConnected(_) => self.unreached + 1,
            Ending::Cut(_) | Ending::Told(_) => 0,
        };
        match ending {
            // Another node may be up, and a growing delay after each address would make it slow to
            // find.
            Ending::NotConnected(_) if self.unreached < self.addresses => Next::Again {
                after: Duration::ZERO,
                elsewhere: true,
                renew: false,
            },
            Ending::NotConnected(_) if ending.is_local() => {
                self.unreached = 0;
                Next::Again {
                    after: OFFLINE_RETRY - back_off(0, chance) / 2,
                    elsewhere: true,
                    renew: false,
                }
            }
            // A node that does not respond may be down, so the next one is tried.
            Ending::NotConnected(_) | Ending::Cut(_) => {
                self.unreached = 0;
                self.again(Duration::ZERO, true, chance)
            }
            Ending::Told(error) => self.after_error(error, chance),
        }
    }

    fn after_error(&mut self, error: &ServerError, chance: u64) -> Next {
        match error.advice() {
            Advice::GiveUp => Next::GiveUp,
            Advice::Reauthenticate if self.renewed => Next::GiveUp,
            Advice::Reauthenticate => {
                self.renewed = true;
                // The node is healthy, so this does not increase the backoff.
                Next::Again {
                    after: back_off(0, chance).saturating_add(error.retry_after()),
                    elsewhere: false,
                    renew: true,
                }
            }
            Advice::Reroute if !self.rerouted => {
                self.rerouted = true;
                Next::Again {
                    after: Duration::ZERO,
                    elsewhere: true,
                    renew: false,
                }
            }
            Advice::Reroute => self.again(error.retry_after(), true, chance),
            Advice::RetryLater | Advice::RetrySameKey => {
                self.again(error.retry_after(), false, chance)
            }
        }
    }

    fn again(&mut self, retry_after: Duration, elsewhere: bool, chance: u64) -> Next {
        let after = back_off(self.tries, chance).saturating_add(retry_after);
        self.tries = self.tries.saturating_add(1);
        Next::Again {
            after,
            elsewhere,
            renew: false,
        }
    }
}

/// The shared vectors (`vectors_tests`) cover the backoff, the addresses and the advice of nodes.
#[cfg(test)]
mod tests;
