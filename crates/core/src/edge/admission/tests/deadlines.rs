//! Tests of how long requests wait, and of their refusals.

use super::*;

/// A node that serves one large request in each interval.
struct Server {
    node: Node,
    interval_ms: u64,
    serving: Option<(String, Place)>,
    refused: usize,
    refused_at_once: usize,
}

impl Server {
    fn new(interval_ms: u64) -> Self {
        Self {
            node: Node::new(),
            interval_ms,
            serving: None,
            refused: 0,
            refused_at_once: 0,
        }
    }

    fn send(&mut self, who: &str) {
        match self
            .node
            .enter(Stage::Bulk, who, Wait::Request, Load::MAX_BULK)
        {
            Entry::Admitted(place) => self.serving = Some((who.to_owned(), place)),
            Entry::Refused(_) => self.refused_at_once += 1,
            Entry::Waiting(_) => {}
        }
    }

    /// Lets an interval pass, and returns the caller whose request has been served.
    fn serve(&mut self) -> Option<String> {
        (0..self.interval_ms).for_each(|_| self.node.step());
        let (served, place) = self.serving.take()?;
        self.node.windows.leave(self.node.now, place, None);
        for (who, decision) in self.node.windows.take_decisions() {
            match decision {
                Ok(place) => self.serving = Some((who, place)),
                Err(_) => self.refused += 1,
            }
        }
        Some(served)
    }

    /// Offers ten times the capacity for this many intervals.
    fn flood(&mut self, intervals: u32) {
        for _ in 0..intervals {
            (0..10).for_each(|_| self.send("noisy"));
            self.serve();
        }
    }
}

/// One request of each of the 256 callers takes 4.1 s.
#[test]
fn callers_that_wait_lose_nothing_whichever_credentials_they_share() {
    for sharing in [256, 200, 100, 0] {
        let mut server = Server::new(16);
        for caller in 0..256 {
            server.send(&format!("user{}", caller.max(sharing)));
        }
        for _ in 0..2_000 {
            let caller = server.serve().unwrap();
            server.send(&caller);
        }
        assert_eq!(
            (server.refused, server.refused_at_once),
            (0, 0),
            "{sharing}"
        );
    }
}

/// The 60 large requests take 6 s, so the last ones are about to miss their deadlines.
#[test]
fn publishes_keep_their_fair_order_while_sessions_wait() {
    let served_before_quiet = |do_sessions_wait: bool| {
        let mut server = Server::new(100);
        if do_sessions_wait {
            server.node.park(Class::Read, "storm", 1);
            for _ in 0..1_000 {
                server.node.enter(Stage::Session, "storm", Wait::Session, 1);
            }
        }
        (0..60).for_each(|_| server.send("noisy"));
        (0..8).for_each(|_| drop(server.serve()));
        server.send("quiet");
        let mut callers = std::iter::from_fn(|| server.serve());
        callers.position(|caller| caller == "quiet").unwrap()
    };
    let [hurried, fair] = [false, true].map(served_before_quiet);
    assert!(hurried > 4, "the earlier deadlines go first: {hurried}");
    assert!(fair <= 2, "the flows alternate: {fair}");
}

#[test]
fn a_request_waits_for_nine_tenths_of_its_timeout() {
    let mut node = Node::new();
    node.fill(Stage::Bulk);
    node.enter(Stage::Bulk, "noisy", Wait::Request, 1);
    assert_eq!(node.pass(4_475), []);
    assert_eq!(node.pass(25), [("noisy", false)]);
}

#[test]
fn the_rest_of_an_admitted_request_outwaits_the_timeout() {
    let mut node = Node::new();
    let mut places = node.fill(Stage::Bulk);
    node.enter(Stage::Bulk, "noisy", Wait::Admitted, 1);
    assert_eq!(node.pass(20_000), []);
    node.windows.leave(node.now, places.remove(0), None);
    assert_eq!(node.decided(), [("noisy", true)]);
}

#[test]
fn a_hopeless_flow_is_refused_at_once_until_its_queue_has_drained() {
    let mut server = Server::new(100);
    server.flood(44);
    assert_eq!(
        server.refused_at_once, 0,
        "an estimate alone refuses nothing"
    );
    server.flood(30);
    assert!(server.refused_at_once > 200, "{}", server.refused_at_once);

    while server.serve().is_some() {}
    let before = (server.refused, server.refused_at_once);
    (0..40).for_each(|_| server.send("noisy"));
    while server.serve().is_some() {}
    assert_eq!((server.refused, server.refused_at_once), before);
}

#[test]
fn a_stall_of_the_node_is_not_held_against_a_flow() {
    let mut server = Server::new(5);
    for _ in 0..500 {
        server.send("backend");
        (0..10).for_each(|_| server.node.step());
    }
    for _ in 0..1_000 {
        server.serve();
        server.serve();
        server.send("backend");
    }
    assert_eq!(server.refused_at_once, 0);
    assert!(
        server.refused <= 51,
        "only those that expired: {}",
        server.refused
    );
}

#[test]
fn a_request_that_has_spent_its_timeout_waiting_for_turns_is_refused() {
    let (mut node, flow) = (Node::new(), flow("noisy"));
    let request = Request::new(LEADER, &flow, Wait::Request, MS(0));
    let mut is_refused = |at| {
        let entry = node.windows.enter(MS(at), &request, String::new);
        matches!(entry, Entry::Refused(_))
    };
    assert_eq!([4_400, 4_500].map(&mut is_refused), [false, true]);
}

#[test]
fn a_flood_cannot_pile_up_messages_for_the_next_leader() {
    let mut node = Node::new();
    let mut enter = |who| node.enter(Stage::Leaderless, who, Wait::Stream, 64);
    let admitted = (0..100).filter(|_| matches!(enter("noisy"), Entry::Admitted(_)));
    assert_eq!(admitted.count(), 64);
    assert!(matches!(enter("noisy"), Entry::Refused(_)));
    assert!(matches!(enter("quiet"), Entry::Admitted(_)));
    let of_batch = node.enter(Stage::Leaderless, "noisy", Wait::Admitted, 1);
    assert!(matches!(of_batch, Entry::Refused(_)));
}

#[test]
fn retries_are_spread_further_when_more_clients_are_refused() {
    let longest_delay = |clients: usize| {
        let mut node = Node::new();
        node.fill(Stage::Bulk);
        for _ in 0..clients {
            node.enter(Stage::Bulk, "noisy", Wait::Request, 1);
        }
        node.windows.tick(node.now + MS(4_500), &node.turns);
        let refusal = node.windows.take_decisions().remove(0).1.unwrap_err();
        (0..10_000)
            .map(|random| refusal.retry_after_ms(random))
            .max()
    };
    assert_eq!([1, 10_000].map(longest_delay), [Some(999), Some(9_999)]);
}
