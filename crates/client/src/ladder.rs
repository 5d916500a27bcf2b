//! Which transport a subscription takes: the first that works, and from a lesser one back to the first now
//! and then. A value; time is an argument.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::told::Ending;

/// Failures in a row after which a transport that has worked is given up.
const FAILURES: u32 = 3;
/// While on a lesser transport the first is tried again after so long; the last holds from then on.
const AGAIN: [Duration; 3] = [
    Duration::from_secs(60),
    Duration::from_secs(600),
    Duration::from_secs(3_600),
];

/// Rungs are counted from 0, the transport that is wanted most.
#[derive(Clone, Debug)]
pub(crate) struct Ladder {
    rungs: usize,
    addresses: usize,
    at: usize,
    /// This rung has delivered something, in this session or before.
    works: bool,
    failures: u32,
    /// Rungs given up since something worked.
    dropped: usize,
    /// Rungs that were refused since something worked.
    refused: BTreeSet<usize>,
    /// The rung to go back to if the first one fails again.
    home: Option<usize>,
    /// When the first rung is tried again, and how often it was.
    again_at: Option<Duration>,
    tried: usize,
}

impl Ladder {
    /// A ladder of so many transports, and so many addresses for each.
    pub(crate) fn new(rungs: usize, addresses: usize) -> Self {
        Self {
            rungs,
            addresses,
            at: 0,
            works: false,
            failures: 0,
            dropped: 0,
            refused: BTreeSet::new(),
            home: None,
            again_at: None,
            tried: 0,
        }
    }

    /// The rung to stand on.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// When to leave a session that works for the first rung.
    pub(crate) fn again_at(&self) -> Option<Duration> {
        self.again_at
    }

    /// The session has said something: its transport works.
    pub(crate) fn on_good(&mut self, now: Duration) {
        self.works = true;
        self.failures = 0;
        self.dropped = 0;
        self.refused.clear();
        self.home = None;
        if self.at == 0 {
            self.tried = 0;
            self.again_at = None;
        } else if self.again_at.is_none() {
            let wait = AGAIN[self.tried.min(AGAIN.len() - 1)];
            self.again_at = Some(now.saturating_add(wait));
        }
    }

    /// It is time for the first rung.
    pub(crate) fn on_again(&mut self) {
        self.home = Some(self.at);
        self.tried += 1;
        self.again_at = None;
        self.at = 0;
    }

    /// An attempt or a session ended; `good`: it had said something. True: another transport may do what this
    /// one was refused.
    pub(crate) fn on_end(&mut self, ending: &Ending, good: bool) -> bool {
        // Where nobody listens, and after a good session, no transport is to blame.
        // A proxy may begin to refuse a transport at any time, though.
        let is_of_proxy = matches!(ending, Ending::Told(told) if told.is_of_proxy());
        if (good && !is_of_proxy) || matches!(ending, Ending::NotConnected(_)) {
            return false;
        }
        if let Some(home) = self.home.take() {
            self.at = home;
            return true;
        }
        let refused = matches!(ending, Ending::Told(told) if told.is_of_transport());
        self.failures += 1;
        let enough = match self.works {
            true => FAILURES,
            false => u32::from(self.addresses > 1) + 1,
        };
        if !refused && self.failures < enough {
            return false;
        }
        if refused {
            self.refused.insert(self.at);
        }
        self.at = (self.at + 1) % self.rungs.max(1);
        self.works = false;
        self.failures = 0;
        self.again_at = None;
        self.dropped += 1;
        match refused {
            true => self.refused.len() < self.rungs,
            false => self.dropped < self.rungs,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::told::Told;

    const S: Duration = Duration::from_secs(1);

    fn cut() -> Ending {
        Ending::Cut("reset".to_owned())
    }

    fn refused(status: u16) -> Ending {
        Told::of_http(status, b"<h1>no</h1>").into()
    }

    /// The rungs after each of these ends, none of which follows a good session.
    fn rungs(ladder: &mut Ladder, endings: &[Ending]) -> Vec<usize> {
        let after = |ending| {
            ladder.on_end(ending, false);
            ladder.at()
        };
        endings.iter().map(after).collect()
    }

    #[test]
    fn at_first_a_transport_has_one_chance_at_two_addresses() {
        let cuts = [cut(), cut(), cut(), cut()];
        assert_eq!(rungs(&mut Ladder::new(3, 1), &cuts), [1, 2, 0, 1]);
        assert_eq!(rungs(&mut Ladder::new(3, 5), &cuts), [0, 1, 1, 2]);
    }

    #[test]
    fn what_has_worked_is_kept_for_three_failures() {
        let mut ladder = Ladder::new(3, 1);
        ladder.on_good(S);
        assert!(!ladder.on_end(&cut(), true));
        assert_eq!(rungs(&mut ladder, &[cut(), cut(), cut()]), [0, 0, 1]);
    }

    #[test]
    fn a_node_that_is_not_there_is_no_fault_of_the_transport() {
        let nobody = Ending::NotConnected("refused".to_owned());
        let nobody = [nobody.clone(), nobody.clone(), nobody];
        assert_eq!(rungs(&mut Ladder::new(3, 1), &nobody), [0, 0, 0]);
    }

    #[test]
    fn a_refused_handshake_is_tried_on_each_transport_once() {
        let mut ladder = Ladder::new(3, 5);
        let again = [403, 403, 403].map(|status| ladder.on_end(&refused(status), false));
        assert_eq!(again, [true, true, false]);
        assert_eq!(rungs(&mut Ladder::new(3, 5), &[refused(502)]), [0]);
    }

    #[test]
    fn a_refusal_of_a_proxy_is_not_final_after_an_outage_or_a_good_session() {
        let mut ladder = Ladder::new(3, 1);
        rungs(&mut ladder, &[cut(), cut(), cut()]);
        assert!(ladder.on_end(&refused(403), false));
        ladder.on_good(S);
        assert!(ladder.on_end(&refused(403), true));
        assert_eq!(ladder.at(), 2);
    }

    #[test]
    fn from_a_lesser_transport_the_first_is_tried_now_and_then() {
        let mut ladder = Ladder::new(3, 1);
        ladder.on_end(&cut(), false);
        for minutes in [1, 10, 60, 60] {
            assert_eq!(ladder.at(), 1);
            ladder.on_good(S);
            assert_eq!(ladder.again_at(), Some(S + minutes * 60 * S));
            ladder.on_again();
            assert_eq!(ladder.at(), 0);
            assert!(ladder.on_end(&cut(), false), "back to what works");
        }
        ladder.on_good(S);
        ladder.on_again();
        ladder.on_good(S);
        assert_eq!((ladder.at(), ladder.again_at()), (0, None));
    }
}
