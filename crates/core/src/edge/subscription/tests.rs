//! Tests of one subscription, and a model of many with a leader's log, an unreliable relay and
//! sessions that read at their own pace. Nothing may be skipped or repeated without a gap.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::gap::{Answer, GapReason, TrimmedBy};
use crate::id::Term;
use crate::position::Epoch;
use crate::relay::{AppendError, Tail};
use crate::shard::tests::pos as at;
use crate::testing;

mod ends;
mod world;

type Numbers = Arc<Vec<Position>>;

/// A subscriber that checks each item as it arrives.
#[derive(Default)]
struct Reader {
    at: Position,
    room: u32,
    messages: Vec<Position>,
    gaps: Vec<Gap>,
    wrong: Option<String>,
    /// True if it stays subscribed to a topic that has ended.
    stays: bool,
    ends: Vec<EndReason>,
}

impl Reader {
    fn with_room(room: u32) -> Self {
        Self {
            room,
            ..Self::default()
        }
    }
}

impl Sink<Numbers> for Reader {
    fn run(&mut self, _span: &Span, run: &Numbers, skip: u32) -> u32 {
        let mut taken = 0;
        for position in run.iter().skip(skip as usize) {
            if self.room == 0 {
                break;
            }
            let born = self.at.offset == Offset(0) && position.offset == Offset(1);
            let follows = *position == self.at.next() || (born && position.epoch >= self.at.epoch);
            if !follows {
                self.wrong = Some(format!("{position:?} after {:?}", self.at));
            }
            self.at = *position;
            self.messages.push(*position);
            self.room -= 1;
            taken += 1;
        }
        taken
    }

    fn gap(&mut self, gap: &Gap) -> bool {
        if self.room == 0 {
            return false;
        }
        if gap.from != self.at || (gap.to <= gap.from && gap.reason != GapReason::PositionAhead) {
            self.wrong = Some(format!("{gap:?} after {:?}", self.at));
        }
        self.at = gap.to;
        self.gaps.push(*gap);
        self.room -= 1;
        true
    }

    fn end(&mut self, reason: EndReason) -> bool {
        self.ends.push(reason);
        !self.stays
    }
}

fn numbers(positions: &[Position]) -> Option<(Span, Numbers)> {
    let first = *positions.first()?;
    let count = u32::try_from(positions.len()).ok()?;
    Some((
        Span {
            after: first.before(),
            first,
            count,
            ends: None,
        },
        Arc::new(positions.to_vec()),
    ))
}

fn resumed(answer: Answer, head: Position, slow: Slow) -> Resumed {
    let policy = Policy {
        slow,
        slow_lag: 3,
        ..Policy::default()
    };
    Resumed {
        policy,
        ..testing::resumed(answer, head)
    }
}

/// Returns a live tail after 7-0 with one run of `count` messages.
fn tail_of(count: u64) -> Tail<Numbers> {
    let mut tail = Tail::default();
    tail.reset(at(7, 0));
    push(&mut tail, 1, count);
    tail
}

fn push(tail: &mut Tail<Numbers>, first: u64, last: u64) -> Option<Block<Numbers>> {
    let positions: Vec<_> = (first..=last).map(|n| at(7, n)).collect();
    let (span, run) = numbers(&positions)?;
    tail.push_run(span, run.clone(), 1).unwrap();
    Some(Block::Run(span, run))
}

/// Returns an empty tail, a reader with this much room, and a subscription that is live at 7-0.
fn live(room: u32, slow: Slow) -> (Tail<Numbers>, Reader, Subscription<Numbers>) {
    let (tail, mut reader) = (tail_of(0), Reader::with_room(room));
    reader.at = at(7, 0);
    let mut subscription = Subscription::default();
    subscription.begin(&resumed(Answer::Latest, at(7, 0), slow));
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Head);
    (tail, reader, subscription)
}

#[test]
fn a_live_subscription_gets_the_run_directly_from_the_relay() {
    let (mut tail, mut reader, mut subscription) = live(9, Slow::CatchUp);
    let block = push(&mut tail, 1, 2).unwrap();
    assert!(!subscription.offer(&block, &mut reader));
    assert_eq!(
        (subscription.phase(), subscription.at()),
        (Phase::Live, at(7, 2))
    );
    // A repeated block is ignored, and a later one shows that something was missed.
    assert!(!subscription.offer(&block, &mut reader));
    let (span, run) = numbers(&[at(7, 4)]).unwrap();
    let later = Block::Run(span, run);
    assert!(subscription.offer(&later, &mut reader));
    assert_eq!(subscription.phase(), Phase::Behind);
    assert_eq!(reader.messages, [at(7, 1), at(7, 2)]);
}

#[test]
fn a_run_that_the_pump_already_delivered_is_ignored() {
    let (mut tail, mut reader, mut subscription) = live(9, Slow::CatchUp);
    let blocks = [(1, 2), (3, 4), (5, 6)].map(|(first, last)| push(&mut tail, first, last));
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Head);
    for block in blocks.into_iter().flatten() {
        assert!(!subscription.offer(&block, &mut reader), "{block:?}");
    }
    assert_eq!(subscription.phase(), Phase::Live);
    assert_eq!(reader.messages.len(), 6);
}

#[test]
fn a_blocked_subscription_falls_behind_and_resumes_inside_the_run() {
    let (mut tail, mut reader, mut subscription) = live(2, Slow::CatchUp);
    let block = push(&mut tail, 1, 3).unwrap();
    assert!(subscription.offer(&block, &mut reader));
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Blocked);
    reader.room = 9;
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Head);
    assert_eq!(reader.messages, [at(7, 1), at(7, 2), at(7, 3)]);
}

#[test]
fn a_gap_in_the_response_is_the_first_item() {
    let gap = Gap::new(GapReason::Trimmed(Some(TrimmedBy::Age)), at(6, 9), at(7, 1));
    let (tail, mut reader) = (tail_of(3), Reader::with_room(9));
    reader.at = at(6, 9);
    let mut subscription = Subscription::default();
    assert_eq!(
        subscription.begin(&resumed(Answer::Gap(gap), at(7, 3), Slow::CatchUp)),
        at(6, 9)
    );
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Head);
    assert_eq!(
        (reader.gaps, reader.messages),
        (vec![gap], vec![at(7, 2), at(7, 3)])
    );
}

#[test]
fn a_slow_session_skips_to_the_newest_if_its_topic_conflates_or_starts_to() {
    for slow in [Slow::Conflate, Slow::CatchUp] {
        let (mut tail, mut reader, mut subscription) = live(0, slow);
        let block = push(&mut tail, 1, 8).unwrap();
        assert!(subscription.offer(&block, &mut reader));
        if slow == Slow::CatchUp {
            subscription.set_policy(Policy {
                slow: Slow::Conflate,
                ..subscription.policy()
            });
        }
        reader.room = 9;
        assert_eq!(subscription.drain(&tail, &mut reader), Drained::Head);
        let gap = Gap {
            reason: GapReason::Conflated,
            from: at(7, 0),
            to: at(7, 7),
            missed: Some(7),
        };
        assert_eq!((reader.gaps, reader.messages), (vec![gap], vec![at(7, 8)]));
    }
}

#[test]
fn a_page_that_does_not_fit_is_not_taken() {
    let mut subscription = Subscription::<Numbers>::default();
    subscription.begin(&resumed(
        Answer::Recovered(at(7, 2)),
        at(7, 9),
        Slow::CatchUp,
    ));
    let page = testing::page(vec![], at(7, 9));
    assert_eq!(
        subscription.on_page(&page, numbers(&[at(7, 4)])),
        PageOutcome::Nothing
    );
    assert_eq!(subscription.on_page(&page, None), PageOutcome::Nothing);
    assert_eq!(
        subscription.on_page(&page, numbers(&[at(7, 3)])),
        PageOutcome::Progress
    );
}
