//! Tests of attachments: catch-up, lagging, credit and digests. No order of events may skip or
//! repeat a position.

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::gap::Answer;
use crate::id::ShardId;
use crate::link::{LeaderMessage, digest_term};
use crate::testing::{self, resumed};

const EPOCH: u64 = 7;
const TOPIC: u64 = 99;
const NOW: Duration = Duration::from_secs(5);

fn message(epoch: u64, offset: u64, bytes: usize) -> Arc<Message> {
    testing::message(Position::new(epoch, offset), vec![0; bytes])
}

fn messages(offsets: std::ops::RangeInclusive<u64>) -> Vec<Arc<Message>> {
    offsets.map(|offset| message(EPOCH, offset, 1)).collect()
}

fn state(head: u64) -> Resumed {
    resumed(Answer::Latest, Position::new(EPOCH, head))
}

fn page(after: u64, to: u64, head: u64) -> Option<Page> {
    let head = Position::new(EPOCH, head);
    Some(testing::page(messages(after + 1..=to), head))
}

pub(crate) fn listener(id: u64) -> Listener {
    Listener {
        link: LinkId(1),
        id: AttachId(id),
    }
}

pub(crate) fn offsets(notices: &[Notice]) -> Vec<u64> {
    let runs = notices.iter().filter_map(|notices| match notices {
        Notice::Run(_, run) => Some(run.messages.iter().map(|m| m.position.offset.0)),
        Notice::Ended(..) => None,
    });
    runs.flatten().collect()
}

#[test]
fn an_attachment_at_its_head_is_live_at_once() {
    let mut listeners = Listeners::default();
    let answer = listeners.attach(listener(1), None, &state(5), None);
    let empty = Run {
        after: Position::new(EPOCH, 5),
        messages: Vec::new(),
    };
    assert_eq!(answer.live, Live::Yes(empty));
    assert_eq!(offsets(&listeners.offer(&messages(6..=7))), [6, 7]);
}

#[test]
fn offers_at_or_below_the_position_are_dropped() {
    let mut listeners = Listeners::default();
    let after = Some(Position::new(EPOCH, 3));
    let answer = listeners.attach(listener(1), after, &state(5), page(3, 5, 5));
    assert!(matches!(answer.live, Live::Yes(run) if run.end() == Position::new(EPOCH, 5)));
    assert_eq!(offsets(&listeners.offer(&messages(4..=6))), [6]);
    assert!(offsets(&listeners.offer(&messages(5..=6))).is_empty());
}

#[test]
fn an_offer_with_a_hole_ends_the_listener_as_lagging() {
    let mut listeners = Listeners::default();
    listeners.attach(listener(1), None, &state(5), None);
    let notices = listeners.offer(&messages(7..=8));
    assert_eq!(notices, [Notice::Ended(listener(1), Ended::Lagging)]);
    assert!(listeners.is_empty());
}

#[test]
fn too_far_behind_ahead_or_of_another_stream_is_not_live() {
    let mut listeners = Listeners::default();
    let mut live = |after: Position, page: Option<Page>| {
        listeners
            .attach(listener(1), Some(after), &state(500), page)
            .live
    };
    assert_eq!(live(Position::new(EPOCH, 3), page(3, 259, 500)), Live::No);
    assert_eq!(
        live(Position::new(EPOCH, 501), page(501, 500, 500)),
        Live::No
    );
    assert_eq!(live(Position::new(EPOCH - 1, 3), None), Live::No);
    assert!(listeners.is_empty());
}

#[test]
fn a_listener_of_a_missing_topic_gets_its_first_message() {
    let mut listeners = Listeners::default();
    let nothing = Resumed {
        exists: false,
        head: Position::new(4, 0),
        ..state(0)
    };
    listeners.attach(listener(1), None, &nothing, None);
    assert_eq!(offsets(&listeners.offer(&messages(1..=2))), [1, 2]);
    let notices = listeners.offer(&[message(EPOCH + 1, 1, 1)]);
    assert_eq!(
        notices,
        [Notice::Ended(listener(1), Ended::Lagging)],
        "a stream opens only once"
    );
}

#[test]
fn a_batch_is_cut_into_runs_within_their_bounds() {
    let mut listeners = Listeners::default();
    listeners.attach(listener(1), None, &state(0), None);
    let notices = listeners.offer(&messages(1..=600));
    assert_eq!(offsets(&notices), (1..=600).collect::<Vec<_>>());
    assert_eq!(notices.len(), 3);
    let large: Vec<_> = (601..=603).map(|o| message(EPOCH, o, 40 << 10)).collect();
    assert_eq!(listeners.offer(&large).len(), 3);
}

#[test]
fn unlinking_removes_only_that_links_listeners() {
    let mut listeners = Listeners::default();
    let bob = Listener {
        link: LinkId(2),
        id: AttachId(1),
    };
    listeners.attach(listener(1), None, &state(0), None);
    listeners.attach(bob, None, &state(0), None);
    listeners.unlink(LinkId(1));
    assert_eq!(listeners.iter().collect::<Vec<_>>(), [bob]);
}

/// Returns a send queue that holds the response to one attachment.
fn queue() -> SendQueue {
    let mut queue = SendQueue::default();
    let attached = Listeners::default().attach(listener(1), None, &state(0), None);
    queue.attached(ShardId(0), TOPIC, attached);
    queue
}

/// Returns all messages that can be sent now.
fn drain(queue: &mut SendQueue) -> Vec<LeaderMessage> {
    std::iter::from_fn(|| queue.next_message()).collect()
}

/// Returns a run of one message.
fn run(offset: u64, bytes: usize) -> Run {
    Run {
        after: Position::new(EPOCH, offset - 1),
        messages: vec![message(EPOCH, offset, bytes)],
    }
}

#[test]
fn responses_overtake_runs_that_have_no_credit() {
    let mut queue = queue();
    let add_run = |queue: &mut SendQueue, offset| {
        let pushed = queue.queue_run(AttachId(1), run(offset, 3 << 20), NOW);
        assert_eq!(pushed, Pushed::Queued);
    };
    add_run(&mut queue, 1);
    add_run(&mut queue, 2);
    // The last run exceeds the credit.
    assert!(matches!(
        drain(&mut queue)[..],
        [
            LeaderMessage::Attached(_),
            LeaderMessage::Run(..),
            LeaderMessage::Run(..)
        ]
    ));
    add_run(&mut queue, 3);
    assert_eq!(drain(&mut queue), []);
    queue.end(AttachId(9), Ended::Overloaded);
    let ended = LeaderMessage::Ended(AttachId(9), Ended::Overloaded);
    assert_eq!(drain(&mut queue), [ended]);
    queue.credit(4 << 20);
    assert!(matches!(drain(&mut queue)[..], [LeaderMessage::Run(..)]));
}

#[test]
fn too_much_waiting_ends_the_attachment_as_lagging() {
    let mut queue = queue();
    let pushed: Vec<_> = (1..=8)
        .map(|offset| queue.queue_run(AttachId(1), run(offset, 1 << 20), NOW))
        .collect();
    assert_eq!(pushed.iter().filter(|p| **p == Pushed::Queued).count(), 4);
    assert!(matches!(
        drain(&mut queue)[..],
        [
            LeaderMessage::Attached(_),
            LeaderMessage::Ended(_, Ended::Lagging)
        ]
    ));
    assert_eq!(queue.digests().count(), 0);
}

/// An event that affects a topic, its listeners or their link.
#[derive(Clone, Debug)]
enum Event {
    Publish(u64),
    /// Attaches `id` this many messages behind the head, or at the head if `None`.
    Attach(u64, Option<u64>),
    Detach(u64),
    Credit(u64),
    Send,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (1..400_u64).prop_map(Event::Publish),
        2 => (0..1_000_u64, prop::option::of(0..400_u64)).prop_map(|(id, b)| Event::Attach(id, b)),
        1 => (0..1_000_u64).prop_map(Event::Detach),
        1 => (1..400_000_u64).prop_map(Event::Credit),
        4 => Just(Event::Send),
    ]
}

/// The edge's state of its attachments.
#[derive(Default)]
struct Edge {
    live: BTreeMap<AttachId, Position>,
}

impl Edge {
    fn on_leader_message(&mut self, message: LeaderMessage) {
        match message {
            LeaderMessage::Attached(Attached {
                id,
                live: Live::Yes(run),
                ..
            }) => {
                self.check(run.after, &run);
                assert!(self.live.insert(id, run.end()).is_none(), "attached twice");
            }
            LeaderMessage::Attached(_) | LeaderMessage::Digest { .. } => {}
            LeaderMessage::Run(id, run, _) => {
                let at = *self.live.get(&id).expect("a run of a live attachment");
                self.check(at, &run);
                self.live.insert(id, run.end());
            }
            LeaderMessage::Ended(id, _) => {
                self.live.remove(&id);
            }
        }
    }

    fn check(&self, at: Position, run: &Run) {
        assert_eq!(run.after, at, "neither skipped nor repeated");
        for (i, message) in run.messages.iter().enumerate() {
            assert_eq!(message.position.offset.0, at.offset.0 + i as u64 + 1);
        }
    }
}

proptest! {
    #[test]
    fn no_slot_is_skipped_or_repeated_over_any_order_of_events(
        events in prop::collection::vec(event(), 1..120),
        payload in prop::sample::select(vec![1_usize, 5_000]),
    ) {
        let (mut listeners, mut queue) = (Listeners::default(), SendQueue::default());
        let (mut edge, mut head) = (Edge::default(), 0_u64);
        let mut used = std::collections::BTreeSet::new();
        for event in events {
            match event {
                Event::Publish(count) => {
                    let new: Vec<_> =
                        (head + 1..=head + count).map(|o| message(EPOCH, o, payload)).collect();
                    head += count;
                    for notices in listeners.offer(&new) {
                        let Notice::Run(to, run) = notices else {
                            return Err(TestCaseError::fail("nobody lags behind whole offers"));
                        };
                        if queue.queue_run(to.id, run, NOW) == Pushed::Ended {
                            listeners.detach(to);
                        }
                    }
                }
                Event::Attach(id, _) if !used.insert(id) => {}
                Event::Attach(id, behind) => {
                    let after = behind.map(|by| Position::new(EPOCH, head.saturating_sub(by)));
                    let (limit, _) = Listeners::CATCH_UP;
                    let page = after.and_then(|after| {
                        let from = after.offset.0;
                        page(from, head.min(from + u64::from(limit)), head)
                    });
                    let attached = listeners.attach(listener(id), after, &state(head), page);
                    queue.attached(ShardId(0), TOPIC, attached);
                }
                Event::Detach(id) => {
                    // The edge still receives what was sent before the leader saw the detach.
                    listeners.detach(listener(id));
                    queue.detach(AttachId(id));
                    while let Some(message) = queue.next_message() {
                        if !matches!(&message, LeaderMessage::Run(of, ..) if of.0 == id) {
                            edge.on_leader_message(message);
                        }
                    }
                    edge.live.remove(&AttachId(id));
                }
                Event::Credit(bytes) => queue.credit(bytes),
                Event::Send => {
                    if let Some(message) = queue.next_message() {
                        edge.on_leader_message(message);
                    }
                }
            }
            queue.credit(0);
        }
        // With enough credit, all remaining listeners reach the head, and both ends agree on it.
        loop {
            while let Some(message) = queue.next_message() {
                edge.on_leader_message(message);
            }
            queue.credit(SendQueue::WINDOW);
            let Some(message) = queue.next_message() else { break };
            edge.on_leader_message(message);
        }
        for (id, at) in &edge.live {
            prop_assert_eq!(at.offset.0, head);
            prop_assert_eq!(listeners.rows[&listener(id.0)].at, *at);
        }
        prop_assert_eq!(edge.live.len(), listeners.len());
        let sum = edge.live.values().fold(0_u64, |sum, at| {
            sum.wrapping_add(digest_term(TOPIC, *at))
        });
        let digest = LeaderMessage::Digest { shard: ShardId(0), count: edge.live.len() as u64, sum };
        let sent: Vec<_> = queue.digests().collect();
        prop_assert_eq!(sent, if edge.live.is_empty() { vec![] } else { vec![digest] });
    }
}
