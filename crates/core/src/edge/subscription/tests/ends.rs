//! A subscription reports the end of its topic once, after the last position (E1).

use super::*;

const DONE: EndReason = EndReason::Done;

/// Appends messages of which the last one ends the topic.
fn push_last(tail: &mut Tail<Numbers>, first: u64, last: u64) -> Block<Numbers> {
    let positions = Vec::from_iter((first..=last).map(|offset| at(7, offset)));
    let (mut span, run) = numbers(&positions).unwrap();
    span.ends = Some(DONE);
    tail.push_run(span, run.clone(), 1).unwrap();
    Block::Run(span, run)
}

/// Returns a subscription to a topic that has ended at 7-3.
fn begun(answer: Answer) -> Subscription<Numbers> {
    let mut subscription = Subscription::default();
    subscription.begin(&Resumed {
        end: Some(DONE),
        ..testing::resumed(answer, at(7, 3))
    });
    subscription
}

#[test]
fn a_live_subscription_ends_with_the_last_message() {
    let (mut tail, mut reader, mut subscription) = live(9, Slow::CatchUp);
    let block = push_last(&mut tail, 1, 2);
    assert!(!subscription.offer(&block, &mut reader));
    assert_eq!(subscription.phase(), Phase::Detached);
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Idle);
    assert_eq!((reader.messages.len(), reader.ends), (2, vec![DONE]));
}

#[test]
fn a_slow_reader_gets_every_message_and_the_end_before_a_newer_stream() {
    let (mut tail, mut reader, mut subscription) = live(1, Slow::CatchUp);
    let block = push_last(&mut tail, 1, 2);
    assert!(subscription.offer(&block, &mut reader));
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Blocked);
    assert_eq!((subscription.end(), reader.ends.len()), (None, 0));
    reader.room = 1;
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Idle);

    tail.push_gap(Gap::new(GapReason::EpochChanged, at(7, 2), at(9, 0)));
    reader.room = 9;
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Idle);
    assert_eq!((reader.gaps, reader.ends), (vec![], vec![DONE]));
}

#[test]
fn a_reader_at_the_last_position_is_told_before_its_relay_is_attached() {
    for answer in [Answer::Latest, Answer::Recovered(at(7, 3))] {
        let mut reader = Reader::with_room(0);
        let drained = begun(answer).drain(&Tail::default(), &mut reader);
        assert_eq!((drained, reader.ends), (Drained::Idle, vec![DONE]));
    }
}

#[test]
fn the_end_follows_the_gap_of_a_trimmed_last_message() {
    let gap = Gap::new(GapReason::Trimmed(None), at(7, 1), at(7, 3));
    let mut subscription = begun(Answer::Gap(gap));
    let (tail, mut reader) = (Tail::default(), Reader::with_room(0));
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Blocked);
    assert!(reader.ends.is_empty());
    reader.room = 1;
    assert_eq!(subscription.drain(&tail, &mut reader), Drained::Idle);
    assert_eq!((reader.gaps, reader.ends), (vec![gap], vec![DONE]));
}

#[test]
fn an_end_whose_message_is_gone_is_learned_from_the_relay() {
    struct Relay(Tail<Numbers>);

    impl Follow<Numbers> for Relay {
        fn next(&self, at: Position) -> Next<Numbers> {
            self.0.next(at)
        }

        fn last(&self) -> Option<Position> {
            self.0.last()
        }

        fn end(&self) -> Option<TopicEnd> {
            TopicEnd::at(at(7, 1), Some(DONE))
        }
    }

    let (mut tail, mut reader, mut subscription) = live(9, Slow::CatchUp);
    tail.push_gap(Gap::new(GapReason::Deleted, at(7, 0), at(7, 1)));
    assert_eq!(subscription.drain(&Relay(tail), &mut reader), Drained::Idle);
    assert_eq!((reader.gaps.len(), reader.ends), (1, vec![DONE]));
}

#[test]
fn a_reader_that_stays_continues_with_the_next_stream() {
    let (mut tail, mut reader, mut subscription) = live(9, Slow::CatchUp);
    reader.stays = true;
    let block = push_last(&mut tail, 1, 1);
    assert!(!subscription.offer(&block, &mut reader));
    assert_eq!(subscription.phase(), Phase::Live);
    assert_eq!(subscription.end(), Some(DONE));
    let gap = Gap::new(GapReason::EpochChanged, at(7, 1), at(9, 0));
    assert!(!subscription.offer(&Block::Gap(gap), &mut reader));
    assert_eq!((subscription.at(), subscription.end()), (at(9, 0), None));
}
