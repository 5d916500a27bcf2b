use std::collections::VecDeque;

use super::*;

const MS: fn(u64) -> Duration = Duration::from_millis;
const LEADER: Stage = Stage::Publish(NodeId(1));

fn flow(subject: &str) -> Flow {
    Flow::new(Some(&subject.into()), None)
}

fn commit(sent: Duration) -> Option<Response> {
    let needed_majority = true;
    Some(Response {
        sent,
        needed_majority,
    })
}

/// A node whose waiters are named after their subjects.
struct Node {
    now: Duration,
    windows: Windows<&'static str>,
    turns: Turns<&'static str>,
}

impl Node {
    fn new() -> Self {
        Self {
            now: MS(1_000),
            windows: Windows::new(MS(100), 64 << 20),
            turns: Turns::default(),
        }
    }

    fn enter(&mut self, stage: Stage, who: &'static str, wait: Wait, weight: u64) -> Entry {
        let flow = flow(who);
        let request = Request {
            load: Load { weight, bytes: 0 },
            ..Request::new(stage, &flow, wait, self.now)
        };
        self.windows.enter(self.now, &request, || who)
    }

    /// Takes all the places that the subject `noisy` gets without waiting.
    fn fill(&mut self, stage: Stage) -> Vec<Place> {
        let next = || match self.enter(stage, "noisy", Wait::Long, 1) {
            Entry::Admitted(place) => Some(place),
            Entry::Waiting(ticket) => {
                self.windows.cancel(stage, ticket);
                None
            }
            Entry::Refused(_) => panic!("refused without waiting"),
        };
        std::iter::from_fn(next).collect()
    }

    /// Returns who has been decided on, and whether they were admitted.
    fn decided(&mut self) -> Vec<(&'static str, bool)> {
        let decisions = self.windows.take_decisions().into_iter();
        decisions.map(|(who, place)| (who, place.is_ok())).collect()
    }

    fn pass(&mut self, ms: u64) -> Vec<(&'static str, bool)> {
        let end = self.now + MS(ms);
        while self.now < end {
            self.now += Windows::<()>::TICK;
            self.windows.tick(self.now, &self.turns);
        }
        self.decided()
    }

    fn park(&mut self, class: Class, who: &'static str, count: usize) {
        for _ in 0..count {
            self.turns.push(self.now, (class, &flow(who)), false, who);
        }
    }

    /// Floods a leader that stores one message at a time, and returns the time of the last ack.
    fn flood(&mut self, per_message: Duration) -> Duration {
        let (mut queue, end) = (VecDeque::new(), self.now + MS(8_000));
        loop {
            queue.extend(self.fill(LEADER).into_iter().map(|place| (place, self.now)));
            self.now += per_message;
            let (place, sent) = queue.pop_front().unwrap();
            self.windows.leave(self.now, place, commit(sent));
            if self.now >= end {
                return self.now - sent;
            }
        }
    }
}

#[test]
fn a_window_settles_near_the_target_for_slow_and_fast_leaders() {
    for micros in [100, 1_000] {
        let delay = Node::new().flood(Duration::from_micros(micros));
        assert!((MS(80)..MS(130)).contains(&delay), "{micros} µs: {delay:?}");
    }
}

#[test]
fn the_window_of_a_distant_leader_grows_although_every_ack_misses_the_usual_target() {
    let mut node = Node::new();
    for _ in 0..20 {
        let (places, sent) = (node.fill(LEADER), node.now);
        node.now += MS(150);
        for place in places {
            node.windows.leave(node.now, place, commit(sent));
        }
    }
    assert_eq!(node.fill(LEADER).len(), 4_096);
}

#[test]
fn a_flood_cannot_pile_up_for_the_next_leader() {
    let mut node = Node::new();
    let mut enter = |who| node.enter(Stage::Leaderless, who, Wait::Long, 64);
    let admitted = (0..100).filter(|_| matches!(enter("noisy"), Entry::Admitted(_)));
    assert_eq!(admitted.count(), 64);
    assert!(matches!(enter("noisy"), Entry::Refused(_)));
    assert!(matches!(enter("quiet"), Entry::Admitted(_)));
}

#[test]
fn publishes_make_way_while_sessions_wait() {
    let mut node = Node::new();
    node.enter(Stage::Session, "crowd", Wait::Long, 1);
    assert!(node.flood(MS(3)) < MS(130));
}

#[test]
fn a_leader_that_misses_the_target_with_the_smallest_window_is_reported() {
    let mut node = Node::new();
    node.flood(MS(3));
    let report = node.windows.take_report(node.now, &mut node.turns);
    assert_eq!(report.slow_leaders, [NodeId(1)]);
}

#[test]
fn a_full_window_delays_neither_a_light_flow_nor_another_leader() {
    let mut node = Node::new();
    node.fill(LEADER);
    for (stage, who) in [(LEADER, "quiet"), (Stage::Publish(NodeId(2)), "noisy")] {
        let entry = node.enter(stage, who, Wait::Request, 1);
        assert!(matches!(entry, Entry::Admitted(_)), "{who}");
    }
}

#[test]
fn flows_alternate_however_many_requests_they_have() {
    let mut node = Node::new();
    let mut places = node.fill(LEADER);
    for who in [["noisy"; 500].as_slice(), &["modest"; 2]].concat() {
        node.enter(LEADER, who, Wait::Request, 10);
    }
    let report = node.windows.take_report(node.now, &mut node.turns);
    let largest = &report.classes[Class::Publish as usize].largest;
    assert_eq!(*largest, Some(("subject noisy".to_owned(), 500)));
    for place in places.drain(..40) {
        node.windows.leave(node.now, place, None);
    }
    assert_eq!(
        node.decided(),
        [("noisy", true), ("modest", true)].repeat(2)
    );
}

#[test]
fn a_burst_may_wait_but_a_standing_queue_is_refused_early() {
    let mut node = Node::new();
    node.fill(Stage::Bulk);
    let send_two =
        |node: &mut Node| [(); 2].map(|()| node.enter(Stage::Bulk, "noisy", Wait::Request, 1));
    send_two(&mut node);
    assert_eq!(node.pass(1_975), []);
    assert_eq!(node.pass(25), [("noisy", false); 2]);

    send_two(&mut node);
    assert_eq!(node.pass(250), [("noisy", false); 2]);

    node.pass(11_000);
    send_two(&mut node);
    assert_eq!(node.pass(1_975), [], "the flow has been forgiven");
}

#[test]
fn a_flood_that_queues_for_turns_is_refused_although_its_window_has_room() {
    let mut node = Node::new();
    let mut is_refused = |who| {
        let flow = flow(who);
        let request = Request::new(LEADER, &flow, Wait::Request, MS(0));
        matches!(
            node.windows.enter(MS(3_000), &request, || who),
            Entry::Refused(_)
        )
    };
    assert_eq!((0..100).filter(|_| is_refused("noisy")).count(), 36);
    assert!(!is_refused("quiet"));
}

#[test]
fn retries_are_spread_further_when_more_clients_are_refused() {
    let longest_delay = |clients: usize| {
        let mut node = Node::new();
        node.fill(Stage::Bulk);
        for _ in 0..clients {
            node.enter(Stage::Bulk, "noisy", Wait::Request, 1);
        }
        node.windows.tick(node.now + MS(2_000), &node.turns);
        let refusal = node.windows.take_decisions().remove(0).1.unwrap_err();
        (0..10_000)
            .map(|random| refusal.retry_after_ms(random))
            .max()
    };
    assert_eq!([10, 10_000].map(longest_delay), [Some(999), Some(9_999)]);
}

#[test]
fn messages_without_a_response_do_not_block_their_window_for_ever() {
    let mut node = Node::new();
    let stuck = node.fill(LEADER);
    node.enter(LEADER, "noisy", Wait::Long, 1);
    assert_eq!(node.pass(1_000), []);
    assert_eq!(node.pass(1_000), [("noisy", true)]);
    let size = stuck.len();
    for place in stuck {
        node.windows.leave(node.now, place, None);
    }
    assert_eq!(node.fill(LEADER).len(), size - 1, "no place is freed twice");
}

#[test]
fn new_sessions_wait_while_their_reads_would() {
    let mut node = Node::new();
    node.park(Class::Read, "crowd", 100);
    node.pass(300);
    node.turns.next_pass(node.now, MS(1));
    let must_wait = |who| {
        node.windows
            .must_session_wait(node.now, &node.turns, &flow(who))
    };
    assert_eq!(["crowd", "quiet"].map(must_wait), [true, false]);

    for who in [["crowd"; 50].as_slice(), &["quiet"]].concat() {
        node.enter(Stage::Session, who, Wait::Long, 1);
    }
    assert_eq!(node.pass(25), [("quiet", true)]);
    assert_eq!(node.pass(225), [("crowd", true)], "nobody is locked out");
    node.turns.next_pass(node.now, MS(100));
    assert_eq!(node.pass(250), [("crowd", true); 49]);
}

#[test]
fn waiting_sessions_open_at_a_quickly_rising_rate_only_while_no_other_work_waits() {
    let opened_beside = |parked_tasks| {
        let mut node = Node::new();
        node.park(Class::CatchUp, "reader", parked_tasks);
        for _ in 0..1_000 {
            node.enter(Stage::Session, "crowd", Wait::Long, 1);
        }
        [25; 6].map(|ms| node.pass(ms).len())
    };
    assert_eq!(opened_beside(0), [8, 18, 42, 96, 128, 144]);
    assert_eq!(opened_beside(1), [4, 5, 6, 7, 8, 9]);
}

#[test]
fn a_handshake_that_follows_a_wave_from_its_address_does_not_wait_for_it() {
    let mut node = Node::new();
    node.park(Class::Handshake, "proxy", 1_000);
    node.turns
        .push(node.now, (Class::Handshake, &flow("proxy")), false, "late");
    assert_eq!(
        node.turns.next_pass(node.now, MS(1))[..2],
        ["proxy", "late"]
    );
}

#[test]
fn classes_get_equal_time_although_their_turns_differ_in_length() {
    let mut node = Node::new();
    for _ in 0..1_000 {
        node.turns.on_turn(Class::Handshake, MS(1));
    }
    node.park(Class::Handshake, "tls", 1_000);
    node.park(Class::Publish, "backend", 1_000);
    let pass = node.turns.next_pass(node.now, Duration::from_micros(9_990));
    let count = |who| pass.iter().filter(|task| **task == who).count();
    assert_eq!(["tls", "backend"].map(count), [5, 100]);
}

/// The example in the module's documentation.
#[test]
fn a_full_window_moves_halfway_to_the_fitting_limit_but_grows_by_at_most_a_quarter() {
    for (took_ms, limit) in [(200, 96), (50, 160)] {
        let target = super::target(Duration::from_millis(500));
        let mut window = super::window::Window::new(Stage::Read(NodeId(1)), target, u64::MAX);
        while window.has_room(0) {
            window.take(0, Load::of(0), false);
        }
        let response = Response {
            sent: Duration::ZERO,
            needed_majority: false,
        };
        window.on_response(Duration::from_millis(took_ms), response, false);
        assert_eq!(window.limit, limit);
    }
}
