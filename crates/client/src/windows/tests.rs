//! Checks that drafts are stored in order when a node refuses them, loses them and disconnects at
//! random.

use std::collections::{BTreeMap, VecDeque};

use fanfare_core::holds::{Holds, Turn};
use fanfare_host::{Rng as _, SeededRng};
use fanfare_protocol::json::ack::FullAck;
use fanfare_types::code::{Code, Outcome};
use fanfare_types::message::{Draft, Key};
use fanfare_types::receipt::Refusal;
use fanfare_types::testing::keyed;

use super::*;
use crate::draft_queue::{DraftQueue, Due, PublishError, PublishTimeouts, Report, Sent};
use crate::server_error::{ServerError, Status};
use crate::testing::acked;

const TOPICS: [&str; 2] = ["chat", "news"];
const DRAFTS: u64 = 60;
const WINDOW: usize = 24;

/// A node with one stream, and the drafts that it has stored.
struct Node {
    /// Whether it holds back the drafts behind one that it refuses.
    orders: bool,
    /// The percentage of drafts that it refuses.
    refuses: u64,
    holds: Holds<TopicName>,
    received: u64,
    log: Vec<(TopicName, Key)>,
}

impl Node {
    fn place(&mut self, draft: &Draft) -> FullAck {
        let row = (draft.topic.clone(), draft.key.clone().unwrap());
        let found = self.log.iter().position(|one| *one == row);
        let at = found.unwrap_or_else(|| {
            self.log.push(row);
            self.log.len() - 1
        });
        let mut acked = acked(draft.topic.as_str(), at as u64);
        acked.ack.duplicate = found.is_some();
        acked
    }

    fn respond(&mut self, due: &Due, rng: &SeededRng) -> Sent {
        let topic = &due.draft.topic;
        self.received += 1;
        let turn = Turn {
            number: self.received,
            in_order: self.orders && due.in_order,
            expects_response: true,
        };
        let admitted = self.holds.admit(topic, turn);
        let codes = [
            Code::RateLimited,
            Code::Overloaded,
            Code::NotReady,
            Code::NoQuorum,
            Code::OutcomeUnknown,
        ];
        let refusal = match admitted {
            Err(refusal) => refusal,
            Ok(()) if rng.below(100) >= self.refuses => {
                return Ok(self.place(&due.draft));
            }
            Ok(()) => {
                let code = codes[usize::try_from(rng.below(5)).unwrap()];
                let refusal = Refusal::for_publish(code, "as it is").retry_after(rng.below(500));
                if refusal.outcome == Outcome::Unknown && rng.below(2) == 0 {
                    self.place(&due.draft);
                }
                self.holds.note(topic, turn, &refusal);
                refusal
            }
        };
        Err(ServerError::new(refusal.into(), Status::None).into())
    }
}

/// The result of a run.
struct Story {
    node: Node,
    reports: BTreeMap<u64, Report>,
    overtaken: u64,
}

/// Runs a publisher and its node until every draft has an outcome.
fn run(seed: u64, orders: bool, refuses: u64, insists: bool) -> Story {
    let rng = SeededRng::new(seed);
    let mut node = Node {
        orders,
        refuses,
        holds: Holds::default(),
        received: 0,
        log: Vec::new(),
    };
    let mut unacked = DraftQueue::new(PublishTimeouts::default());
    unacked.insist(insists, Duration::ZERO);
    let (mut up, mut down) = (VecDeque::<Due>::new(), VecDeque::new());
    let mut reports = BTreeMap::new();
    let (mut now, mut taken) = (Duration::from_secs(1), 0);
    while reports.len() < usize::try_from(DRAFTS).unwrap() {
        reports.extend(unacked.expire(now));
        match rng.below(100) {
            0..30 if taken < DRAFTS && unacked.len() < WINDOW => {
                let topic = TOPICS[usize::try_from(rng.below(2)).unwrap()];
                // The key is the id that the draft gets.
                let key = (taken + 1).to_string();
                taken = unacked.push(keyed(topic, "hi", key), now);
            }
            30..60 => up.extend(std::iter::from_fn(|| unacked.next_due(now))),
            60..80 => {
                let response = up.pop_front().map(|due| (due.id, node.respond(&due, &rng)));
                down.extend(response);
            }
            80..98 => {
                if let Some((id, sent)) = down.pop_front() {
                    let report = unacked.on_sent(id, sent, now, rng.next_u64());
                    reports.extend(report.map(|report| (id, report)));
                }
            }
            98 => {
                // The stream breaks, and the node still processes some of the unread drafts.
                let read = usize::try_from(rng.below(8)).unwrap();
                for due in up.drain(..).take(read) {
                    node.respond(&due, &rng).ok();
                }
                down.clear();
                node.holds = Holds::default();
                reports.extend(unacked.on_broken("cut", now));
            }
            _ => now += Duration::from_millis(rng.below(4_000)),
        }
    }
    assert!(unacked.is_empty());
    let overtaken = unacked.overtaken;
    Story {
        node,
        reports,
        overtaken,
    }
}

/// Returns the stored drafts of a topic, by their ids, which start at 1.
fn placed(node: &Node, topic: &str) -> Vec<u64> {
    let of_topic = node.log.iter().filter(|row| row.0.as_str() == topic);
    let number = |key: &Key| str::from_utf8(key.as_bytes()).unwrap().parse().unwrap();
    of_topic.map(|row| number(&row.1)).collect()
}

#[test]
fn drafts_are_stored_once_and_in_order_despite_refusals() {
    for seed in 0..400 {
        let story = run(seed, true, 5 + seed % 60, true);
        assert!(story.reports.values().all(Result::is_ok), "seed {seed}");
        for topic in TOPICS {
            let placed = placed(&story.node, topic);
            assert!(placed.is_sorted(), "seed {seed}: {placed:?}");
        }
        assert_eq!(story.node.log.len() as u64, DRAFTS, "seed {seed}");
        assert_eq!(story.overtaken, 0, "seed {seed}");
    }
}

#[test]
fn failed_drafts_are_reported_and_the_others_stay_in_order() {
    let mut missing = 0;
    for seed in 0..400 {
        let story = run(seed, true, 90, false);
        for topic in TOPICS {
            let placed = placed(&story.node, topic);
            assert!(placed.is_sorted(), "seed {seed}: {placed:?}");
        }
        let all: Vec<u64> = TOPICS
            .iter()
            .flat_map(|topic| placed(&story.node, topic))
            .collect();
        for (id, report) in &story.reports {
            let there = all.contains(id);
            match report {
                Ok(_) => assert!(there, "seed {seed}: {id} was acked"),
                Err(PublishError::Unknown(_)) => {}
                Err(error) => assert!(!there, "seed {seed}: {id} is there: {error}"),
            }
            missing += u64::from(!there);
        }
    }
    assert!(missing > 0);
}

#[test]
fn a_node_of_an_older_release_loses_nothing_and_is_noticed_if_it_lets_one_overtake() {
    let mut noticed = 0;
    for seed in 0..400 {
        let story = run(seed, false, 10, true);
        assert_eq!(story.node.log.len() as u64, DRAFTS, "seed {seed}");
        let sorted = TOPICS
            .iter()
            .all(|topic| placed(&story.node, topic).is_sorted());
        assert_eq!(story.overtaken == 0, sorted, "seed {seed}");
        noticed += story.overtaken;
    }
    assert!(noticed > 0);
}
