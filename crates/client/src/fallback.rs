//! Chooses the transport of a subscription: the first that works, with periodic attempts to return
//! from a fallback to the preferred one. Time is an argument.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::server_error::Ending;

/// A transport that has worked is abandoned after this many consecutive failures.
const MAX_FAILURES: u32 = 3;
/// The delays before the preferred transport is tried again. The last one repeats.
const RETRY_DELAYS: [Duration; 3] = [
    Duration::from_secs(60),
    Duration::from_secs(600),
    Duration::from_secs(3_600),
];
/// The first delay if the preferred transport worked last. It was then probably given up only
/// because of an outage.
const RETRY_AFTER_OUTAGE: Duration = Duration::from_secs(6);

/// The fallback state. Transports are numbered from 0, the preferred one.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransportFallback {
    transports: usize,
    addresses: usize,
    at: usize,
    /// The current transport has delivered something, in this session or an earlier one.
    works: bool,
    preferred_worked_last: bool,
    failures: u32,
    /// The number of transports abandoned since one last worked.
    dropped: usize,
    /// The transports that were refused since one last worked.
    refused: BTreeSet<usize>,
    /// The transport to return to if the preferred one fails again.
    home: Option<usize>,
    /// When to try the preferred transport again, and how often that was done.
    again_at: Option<Duration>,
    tried: usize,
}

impl TransportFallback {
    /// Takes the number of transports, and the number of addresses for each.
    pub(crate) fn new(transports: usize, addresses: usize) -> Self {
        Self {
            transports,
            addresses,
            ..Self::default()
        }
    }

    /// Returns the index of the transport to use.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// Returns when to end a working session in order to try the preferred transport.
    pub(crate) fn again_at(&self) -> Option<Duration> {
        self.again_at
    }

    /// Records that the session has received something, so its transport works.
    pub(crate) fn on_good(&mut self, now: Duration) {
        self.works = true;
        self.failures = 0;
        self.dropped = 0;
        self.refused.clear();
        self.home = None;
        if self.at == 0 {
            self.tried = 0;
            self.again_at = None;
        } else if self.preferred_worked_last {
            self.again_at = Some(now.saturating_add(RETRY_AFTER_OUTAGE));
        } else if self.again_at.is_none() {
            let wait = RETRY_DELAYS[self.tried.min(RETRY_DELAYS.len() - 1)];
            self.again_at = Some(now.saturating_add(wait));
        }
        self.preferred_worked_last = self.at == 0;
    }

    /// Switches to the preferred transport.
    pub(crate) fn on_again(&mut self) {
        self.home = Some(self.at);
        self.tried += 1;
        self.again_at = None;
        self.at = 0;
    }

    /// Records the end of an attempt or a session; `healthy` means that it had received something.
    /// Returns whether another transport may succeed where this one failed.
    pub(crate) fn on_end(&mut self, ending: &Ending, healthy: bool) -> bool {
        // A failed connect, or the end of a healthy session, is not the transport's fault. A proxy
        // may start to refuse a transport at any time, though.
        let is_from_proxy = matches!(ending, Ending::Told(error) if error.is_from_proxy());
        if (healthy && !is_from_proxy) || matches!(ending, Ending::NotConnected(_)) {
            return false;
        }
        // Another transport would reach the same busy node, and skip the delay that it requests.
        if !ending.retry_after().is_zero()
            && matches!(ending, Ending::Told(error) if error.problem.code.known().is_some())
        {
            return false;
        }
        if let Some(home) = self.home.take() {
            self.at = home;
            return true;
        }
        let refused = matches!(ending, Ending::Told(error) if error.may_be_transport_block());
        self.failures += 1;
        let enough = match self.works {
            true => MAX_FAILURES,
            false => u32::from(self.addresses > 1) + 1,
        };
        if !refused && self.failures < enough {
            return false;
        }
        if refused {
            self.refused.insert(self.at);
        }
        self.at = (self.at + 1) % self.transports.max(1);
        self.works = false;
        self.failures = 0;
        self.again_at = None;
        self.dropped += 1;
        match refused {
            true => self.refused.len() < self.transports,
            false => self.dropped < self.transports,
        }
    }
}

#[cfg(test)]
mod tests;
