//! Tests of how windows follow the saturation of their nodes.

use std::collections::VecDeque;

use super::*;

/// A backend that sends messages at a steady rate to one leader, and never retries.
struct Backend {
    node: Node,
    per_ms: u32,
    load: Load,
    /// The messages in flight, with the times of their sending and of their acks.
    in_flight: VecDeque<(Place, Duration, Duration)>,
    refused: usize,
    slowest_ack: Duration,
}

impl Backend {
    fn new(per_ms: u32, answer: Saturation) -> Self {
        Self {
            node: Node {
                answer: Some(answer),
                ..Node::new()
            },
            per_ms,
            load: Load::of(0),
            in_flight: VecDeque::new(),
            refused: 0,
            slowest_ack: Duration::ZERO,
        }
    }

    /// Sends for `ms`. `ack_at` gets the time of sending and that of the previous message's ack.
    fn run(&mut self, ms: u32, ack_at: impl Fn(Duration, Duration) -> Duration) {
        self.slowest_ack = Duration::ZERO;
        for _ in 0..ms {
            let node = &mut self.node;
            node.step();
            let now = node.now;
            while self.in_flight.front().is_some_and(|(.., at)| *at <= now) {
                let (place, sent, _) = self.in_flight.pop_front().unwrap();
                self.slowest_ack = self.slowest_ack.max(now - sent);
                node.windows.leave(now, place, response(sent));
            }
            let mut places = Vec::new();
            for _ in 0..self.per_ms {
                match node.request(LEADER, "noisy", Wait::Request, self.load) {
                    Entry::Admitted(place) => places.push(Ok(place)),
                    Entry::Refused(why) => places.push(Err(why)),
                    Entry::Waiting(_) => {}
                }
            }
            places.extend(node.windows.take_decisions().into_iter().map(|one| one.1));
            for place in places {
                let previous = self.in_flight.back().map_or(now, |(.., at)| *at);
                match place {
                    Ok(place) => self
                        .in_flight
                        .push_back((place, now, ack_at(now, previous))),
                    Err(_) => self.refused += 1,
                }
            }
        }
    }

    /// Floods a leader that stores one message at a time, and returns the slowest of the last acks.
    fn flood(&mut self, per_message: Duration) -> Duration {
        self.run(6_000, |_, previous| previous + per_message);
        self.run(1_000, |_, previous| previous + per_message);
        self.slowest_ack
    }
}

fn busy_cpu() -> Saturation {
    Saturation {
        cpu: MS(20),
        ..Saturation::default()
    }
}

#[test]
fn nothing_is_refused_while_no_resource_is_saturated_however_acks_are_delayed() {
    let mut backend = Backend::new(2, Saturation::default());
    for ms in [8, 80, 400, 2, 1_200] {
        backend.run(8_000, |now, _| now + MS(ms));
    }
    for _ in 0..3 {
        let stall_end = backend.node.now + MS(3_000);
        backend.run(5_000, |now, _| now.max(stall_end) + MS(2));
    }
    assert_eq!(backend.refused, 0);
    assert_eq!(
        backend.node.report().classes[Class::Publish as usize].waiting,
        0
    );
}

#[test]
fn the_window_of_a_saturated_leader_settles_near_the_target() {
    for (per_ms, micros) in [(12, 100), (2, 1_000)] {
        let delay = Backend::new(per_ms, busy_cpu()).flood(Duration::from_micros(micros));
        assert!((MS(80)..MS(140)).contains(&delay), "{micros} µs: {delay:?}");
    }
}

#[test]
fn a_window_opens_again_when_its_leader_is_no_longer_saturated() {
    let mut backend = Backend::new(2, busy_cpu());
    backend.run(2_000, |now, _| now + MS(300));
    backend.node.answer = Some(Saturation::default());
    backend.run(10_000, |now, _| now + MS(300));
    assert_eq!(backend.refused, 0);
}

#[test]
fn a_thin_link_gets_no_more_bytes_than_it_can_carry_within_the_timeout() {
    let mut backend = Backend::new(1, Saturation::default());
    backend.load = Load::of(10_000);
    // The link carries 1 MB a second.
    backend.run(30_000, |_, previous| previous + MS(10));
    assert!(backend.slowest_ack < MS(4_500), "{:?}", backend.slowest_ack);
}

#[test]
fn publishes_make_way_while_sessions_wait() {
    let mut backend = Backend::new(1, busy_cpu());
    backend.node.park(Class::Read, "crowd", 1);
    backend.node.pass(100);
    for _ in 0..100 {
        backend
            .node
            .enter(Stage::Session, "crowd", Wait::Session, 1);
    }
    backend.run(2_000, |_, previous| previous + MS(3));
    backend.run(1_000, |_, previous| previous + MS(3));
    assert!(backend.slowest_ack < MS(150), "{:?}", backend.slowest_ack);
}

#[test]
fn the_report_names_the_resource_for_which_publishes_wait() {
    let busy_disk = Saturation {
        disk_writes: MS(300),
        ..Saturation::default()
    };
    for (answer, bottleneck) in [
        (busy_cpu(), Bottleneck::Cpu(N1)),
        (busy_disk, Bottleneck::DiskWrites(N1)),
        (Saturation::default(), Bottleneck::Memory(N1)),
    ] {
        let mut backend = Backend::new(10, answer);
        backend.run(2_000, |now, _| now + MS(900));
        assert_eq!(
            Vec::from_iter(backend.node.report().bottlenecks),
            [bottleneck]
        );
    }
}

/// The example in the module's documentation.
#[test]
fn a_full_window_shrinks_for_the_cpu_and_doubles_for_distance() {
    for (cpu, expected) in [(MS(5), 96), (MS(0), 256)] {
        let mut node = Node::new();
        let (places, sent) = (node.fill(LEADER), node.now);
        node.now += MS(200);
        node.enter(LEADER, "noisy", Wait::Request, 1);
        let answer = Saturation {
            cpu,
            ..Saturation::default()
        };
        node.windows
            .on_saturation(node.now, N1, Some(answer), Duration::ZERO);
        for place in places {
            node.windows.leave(node.now, place, response(sent));
        }
        assert_eq!(1 + node.fill(LEADER).len(), expected);
    }
}

#[test]
fn messages_without_a_response_do_not_block_their_window_for_ever() {
    let mut node = Node::new();
    let stuck = node.fill(LEADER);
    node.enter(LEADER, "noisy", Wait::Stream, 1);
    assert_eq!(node.pass(1_000), []);
    assert_eq!(node.pass(1_000), [("noisy", true)]);
    let size = stuck.len();
    for place in stuck {
        node.windows.leave(node.now, place, None);
    }
    assert_eq!(node.fill(LEADER).len(), size - 1, "no place is freed twice");
}
