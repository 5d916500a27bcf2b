//! A session whose reads all take the same time.

use super::*;
use crate::testing::message;

const FAR: Duration = Duration::from_millis(80);
const BUDGET: u64 = 128 << 20;

struct Session {
    ahead: ReadAhead,
    now: Duration,
    room: Room,
}

impl Session {
    fn new() -> Self {
        Self {
            ahead: ReadAhead::default(),
            now: Duration::ZERO,
            room: Room::new(0, BUDGET, None),
        }
    }

    /// Returns a session whose window has its full size.
    fn far() -> Self {
        let mut session = Self::new();
        session.rounds(2, 100, FAR);
        session
    }

    /// Returns the reads that are granted to topics that each lack `lag` messages.
    fn request(&mut self, streams: usize, lag: u64) -> Vec<Size> {
        let mut room = self.room;
        let sizes = (0..streams as u64).map_while(|id| {
            let demand = Demand {
                stream: Stream::Topic(id),
                lag: Some(lag),
                streams,
                is_retry: false,
            };
            self.ahead.lend(self.now, demand, &mut room)
        });
        sizes.collect()
    }

    /// Responds to all reads after `took`, and lets the client take the messages after `waits`.
    fn respond(&mut self, size: Option<Size>, took: Duration, waits: Duration) {
        self.now += took;
        for id in 0..MAX_WINDOW {
            self.ahead.on_response(self.now, Stream::Topic(id), size);
        }
        self.now += waits;
        self.ahead.retain(self.now, |_, _| false);
    }

    /// Returns the number of pages that each round trip reads.
    fn rounds(&mut self, count: usize, streams: usize, took: Duration) -> Vec<u64> {
        let round = |_| {
            let sizes = self.request(streams, 10_000);
            self.respond(Some(Size::PAGE), took, Duration::ZERO);
            sizes.iter().map(|size| size.bytes / PAGE_BYTES).sum()
        };
        (0..count).map(round).collect()
    }
}

#[test]
fn the_window_grows_as_far_as_distance_requires_and_the_link_allows() {
    let rounds = |streams, ms| Session::new().rounds(4, streams, Duration::from_millis(ms));
    assert_eq!(rounds(100, 1), [1, 1, 1, 1]);
    assert_eq!(rounds(100, 80), [1, 4, 16, 16]);
    assert_eq!(rounds(1, 80), [1, 4, 8, 8]);
    assert_eq!(rounds(1, 600), [1, 2, 4, 8]);
    assert_eq!(rounds(1, 1_000), [1, 1, 1, 1]);
}

#[test]
fn topics_get_equal_shares_and_no_more_than_they_lack() {
    let pages = |streams, lag| {
        let sizes = Session::far().request(streams, lag);
        Vec::from_iter(sizes.iter().map(|size| size.bytes / PAGE_BYTES))
    };
    assert_eq!(pages(4, 10_000), [4; 4]);
    assert_eq!(pages(4, 2), [2; 4]);
}

#[test]
fn a_failure_a_slow_link_and_a_slow_client_each_halve_the_window() {
    let (page, slow, none) = (Some(Size::PAGE), 2 * SLOW, Duration::ZERO);
    for (size, took, waits) in [(None, FAR, none), (page, slow, none), (page, FAR, slow)] {
        let mut session = Session::far();
        session.request(1, 10_000);
        session.respond(size, took, waits);
        assert_eq!(session.request(100, 1).len(), 8);
    }
}

#[test]
fn a_node_lends_up_to_half_of_its_budget_and_then_only_the_basic_pages() {
    for lendable in [0, 3] {
        let mut session = Session::far();
        session.room = Room::new(BUDGET / 2 - lendable * PAGE_BYTES, BUDGET, None);
        assert_eq!(session.request(100, 1).len() as u64, 1 + lendable);
        assert_eq!(session.ahead.borrowed(), lendable * PAGE_BYTES);
    }
}

#[test]
fn large_messages_take_several_pages_of_the_window_each() {
    let mut session = Session::far();
    session.request(1, 1);
    let large = Size {
        messages: 1,
        bytes: 4 * PAGE_BYTES,
    };
    session.respond(Some(large), FAR, Duration::ZERO);
    assert_eq!(session.request(100, 1).len(), 4);
}

#[test]
fn a_poll_requests_only_what_it_can_return() {
    let request = |messages, pages: u64, streams, lag| {
        let mut session = Session::far();
        let bytes = pages * PAGE_BYTES;
        session.room = Room::new(0, BUDGET, Some(Size { messages, bytes }));
        session.request(streams, lag)
    };
    assert_eq!(request(100, 16, 100, 500), [Size::PAGE]);
    assert_eq!(request(100, 16, 100, 20).len(), 5);
    assert_eq!(request(100, 2, 100, 1).len(), 2);
    assert_eq!(request(0, 16, 100, 1), []);
    assert_eq!(request(3, 16, 1, 500)[0].limits(), (3, 3 * PAGE_BYTES));
}

#[test]
fn a_session_that_has_caught_up_keeps_nothing() {
    let mut session = Session::far();
    session.ahead.free_if_idle();
    assert!(session.ahead.0.is_none());
}

#[test]
fn a_read_is_split_into_consecutive_runs_of_at_most_a_page() {
    let at = |offset| Position::new(1, offset);
    let large = "x".repeat(40_000);
    let payload = |offset| if offset > 300 { &large[..] } else { "" };
    let messages = (1..=302).map(|offset| message(at(offset), payload(offset)));
    let runs = split_into_runs(at(0), messages.collect());
    let ends = Vec::from_iter(runs.iter().map(|run| (run.after, run.end())));
    assert_eq!(
        ends,
        [(0, 256), (256, 301), (301, 302)].map(|(a, b)| (at(a), at(b)))
    );
}
