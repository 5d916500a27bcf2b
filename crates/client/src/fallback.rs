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
mod tests {
    use super::*;
    use crate::server_error::ServerError;
    use crate::testing::cut;

    const S: Duration = Duration::from_secs(1);

    fn refused(status: u16) -> Ending {
        ServerError::from_http(status, b"<h1>no</h1>").into()
    }

    /// Returns the transport after each of these failures, none of which follows a healthy session.
    fn transports(fallback: &mut TransportFallback, endings: &[Ending]) -> Vec<usize> {
        let after = |ending| {
            fallback.on_end(ending, false);
            fallback.at()
        };
        endings.iter().map(after).collect()
    }

    #[test]
    fn at_first_a_transport_has_one_chance_at_two_addresses() {
        let cuts = [cut(), cut(), cut(), cut()];
        for (addresses, expected) in [(1, [1, 2, 0, 1]), (5, [0, 1, 1, 2])] {
            let mut fallback = TransportFallback::new(3, addresses);
            assert_eq!(transports(&mut fallback, &cuts), expected, "{addresses}");
        }
    }

    #[test]
    fn a_transport_that_has_worked_is_kept_for_three_failures() {
        let mut fallback = TransportFallback::new(3, 1);
        fallback.on_good(S);
        assert!(!fallback.on_end(&cut(), true));
        assert_eq!(transports(&mut fallback, &[cut(), cut(), cut()]), [0, 0, 1]);
    }

    #[test]
    fn a_node_that_is_not_there_is_no_fault_of_the_transport() {
        let unreachable = Ending::NotConnected("refused".to_owned());
        let unreachable = [unreachable.clone(), unreachable.clone(), unreachable];
        assert_eq!(
            transports(&mut TransportFallback::new(3, 1), &unreachable),
            [0, 0, 0]
        );
    }

    #[test]
    fn a_refused_handshake_is_tried_on_each_transport_once() {
        let mut fallback = TransportFallback::new(3, 5);
        let again = [403, 403, 403].map(|status| fallback.on_end(&refused(status), false));
        assert_eq!(again, [true, true, false]);
        assert_eq!(
            transports(&mut TransportFallback::new(3, 5), &[refused(502)]),
            [0]
        );
    }

    #[test]
    fn a_refusal_of_a_proxy_is_not_final_after_an_outage_or_a_good_session() {
        let mut fallback = TransportFallback::new(3, 1);
        transports(&mut fallback, &[cut(), cut(), cut()]);
        assert!(fallback.on_end(&refused(403), false));
        fallback.on_good(S);
        assert!(fallback.on_end(&refused(403), true));
        assert_eq!(fallback.at(), 2);
    }

    #[test]
    fn after_an_outage_the_preferred_transport_is_retried_within_seconds() {
        let mut fallback = TransportFallback::new(3, 1);
        fallback.on_good(S);
        assert_eq!(transports(&mut fallback, &[cut(), cut(), cut()]), [0, 0, 1]);
        fallback.on_good(10 * S);
        fallback.on_good(11 * S);
        assert_eq!(fallback.again_at(), Some(16 * S));
    }

    #[test]
    fn the_preferred_transport_is_retried_periodically() {
        let mut fallback = TransportFallback::new(3, 1);
        fallback.on_end(&cut(), false);
        for minutes in [1, 10, 60, 60] {
            assert_eq!(fallback.at(), 1);
            fallback.on_good(S);
            assert_eq!(fallback.again_at(), Some(S + minutes * 60 * S));
            fallback.on_again();
            assert_eq!(fallback.at(), 0);
            assert!(fallback.on_end(&cut(), false), "back to what works");
        }
        fallback.on_good(S);
        fallback.on_again();
        fallback.on_good(S);
        assert_eq!((fallback.at(), fallback.again_at()), (0, None));
    }
}
