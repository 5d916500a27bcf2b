//! Tests of both searches, against a stream whose pages are as a replica serves them.

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;
use crate::gap::{Answer, GapReason, Page, TrimmedBy};
use crate::message::Message;
use crate::testing::{message, resumed};

fn at(offset: u64) -> Position {
    Position::new(7, offset)
}

#[derive(Clone, Debug, Default)]
struct Stream {
    /// The time of each message that was ever placed.
    times: Vec<u64>,
    trimmed: u64,
    deleted: BTreeSet<u64>,
    /// True if gaps carry the time of their last message.
    dates_gaps: bool,
    payload: String,
}

impl Stream {
    /// Returns a stream in which each message's time is its offset.
    fn counting(count: u64) -> Self {
        Self {
            times: (1..=count).collect(),
            ..Self::default()
        }
    }

    fn head(&self) -> u64 {
        self.times.len() as u64
    }

    fn time(&self, offset: u64) -> u64 {
        self.times[usize::try_from(offset - 1).unwrap()]
    }

    fn retained(&self) -> impl DoubleEndedIterator<Item = u64> {
        (self.trimmed + 1..=self.head()).filter(|offset| !self.deleted.contains(offset))
    }

    fn page(&self, after: Position, limit: u32, bytes: u64) -> Page {
        let gap = if after.offset.0 < self.trimmed {
            let reason = GapReason::Trimmed(Some(TrimmedBy::Age));
            Some(Gap::new(reason, after, at(self.trimmed)))
        } else {
            let is_deleted = self.deleted.contains(&after.next().offset.0);
            is_deleted.then(|| Gap::new(GapReason::Deleted, after, after.next()))
        };
        let (mut messages, mut size) = (Vec::<Arc<Message>>::new(), 0);
        for offset in gap.map_or(after, |gap| gap.to).offset.0 + 1..=self.head() {
            let mut message = message(at(offset), &self.payload);
            Arc::make_mut(&mut message).wall_ms = self.time(offset);
            size += message.content.cost();
            let fits = messages.len() < limit as usize && (size <= bytes || messages.is_empty());
            if !fits || self.deleted.contains(&offset) {
                break;
            }
            messages.push(message);
        }
        let dated = gap.filter(|_| self.dates_gaps);
        Page {
            gap,
            messages,
            head: at(self.head()),
            start: at(1),
            last_deletion: 0,
            trimmed_wall_ms: dated.map(|gap| self.time(gap.to.offset.0)),
        }
    }

    /// Returns the finished search, and the number of pages that it has read.
    fn find(&self, time_ms: u64) -> (TimeSearch, usize) {
        let (mut search, mut reads) = (TimeSearch::new(at(self.head()), time_ms), 0);
        while let Some(after) = search.wanted() {
            search.on_page(&self.page(after, TimeSearch::PAGE.0, TimeSearch::PAGE.1));
            reads += 1;
        }
        (search, reads)
    }

    /// Returns the page, and the number of messages that were read for it.
    fn before(&self, before: Position, limit: usize) -> (BackwardPage, usize) {
        let topic = resumed(Answer::Latest, at(self.head()));
        let (mut search, mut read) = (BackwardSearch::new(&topic, before, limit), 0);
        while let Some((after, count)) = search.wanted() {
            let page = self.page(after, count, 256 << 10);
            read += page.messages.len();
            search.on_page(page);
        }
        (search.finish(), read)
    }
}

fn offsets(page: &BackwardPage) -> Vec<u64> {
    let messages = page.messages.iter();
    messages.map(|message| message.position.offset.0).collect()
}

prop_compose! {
    fn streams()(
        steps in vec(0..3_u64, 0..300), trimmed in prop_oneof![Just(0), 0..300_u64],
        deleted in btree_set(1..300_u64, 0..200), dates_gaps in any::<bool>(),
    ) -> Stream {
        let add = |time: &mut u64, step: &u64| {
            *time += step;
            Some(*time)
        };
        let head = steps.len() as u64;
        Stream {
            times: steps.iter().scan(1, add).collect(),
            trimmed: trimmed.min(head),
            deleted: deleted.into_iter().filter(|offset| *offset <= head).collect(),
            dates_gaps,
            payload: String::new(),
        }
    }
}

proptest! {
    #[test]
    fn a_time_divides_the_retained_messages(stream in streams(), time_ms in 0..350_u64) {
        let (search, _) = stream.find(time_ms);
        for offset in stream.retained() {
            let is_older = stream.time(offset) < time_ms;
            prop_assert_eq!(at(offset) <= search.start(), is_older);
            prop_assert_eq!(at(offset) < search.end(), is_older);
        }
        let missed = stream.trimmed > 0 && stream.time(stream.trimmed) >= time_ms;
        prop_assert!(search.may_have_missed() || !missed);
        prop_assert!(search.may_have_missed() == missed || !stream.dates_gaps);
        prop_assert!(search.may_have_missed() || search.start() >= at(stream.trimmed));
    }

    #[test]
    fn pages_backwards_return_each_retained_message_once(
        stream in streams(), from in 0..320_u64, limit in 1..200_usize,
    ) {
        let (mut seen, mut before) = (Vec::new(), at(from));
        loop {
            let (page, _) = stream.before(before, limit);
            prop_assert!(page.messages.len() <= limit);
            seen.extend(offsets(&page));
            if !page.more {
                break;
            }
            prop_assert!(page.before < before);
            before = page.before;
        }
        let older = stream.retained().rev().filter(|offset| *offset < from);
        prop_assert_eq!(seen, older.collect::<Vec<_>>());
    }
}

#[test]
fn a_time_is_found_in_few_reads_even_among_deleted_messages() {
    let stream = Stream {
        deleted: (20_000..90_000).collect(),
        dates_gaps: true,
        ..Stream::counting(100_000)
    };
    let (search, reads) = stream.find(31_234);
    assert_eq!(search.start(), at(31_233));
    assert!(reads <= 17, "{reads}");
}

#[test]
fn a_search_that_runs_out_of_reads_omits_nothing() {
    let stream = Stream {
        deleted: (2..10_000).collect(),
        ..Stream::counting(10_001)
    };
    let (search, reads) = stream.find(10_001);
    assert!(reads < 3_000);
    assert!(search.start() < at(10_001) && search.end() > at(10_000));
}

#[test]
fn more_is_false_on_the_page_with_the_oldest_message() {
    let stream = Stream {
        trimmed: 4,
        deleted: [5].into(),
        ..Stream::counting(9)
    };
    let (newest, _) = stream.before(at(10), 2);
    assert_eq!((offsets(&newest), newest.more), (vec![9, 8], true));
    assert_eq!(newest.before, at(8));
    let (oldest, _) = stream.before(newest.before, 2);
    assert_eq!((offsets(&oldest), oldest.more), (vec![7, 6], false));
}

#[test]
fn a_long_run_of_deleted_messages_gives_empty_pages_that_advance() {
    let stream = Stream {
        deleted: (2..=5_000).collect(),
        ..Stream::counting(5_000)
    };
    let (page, _) = stream.before(at(5_001), 100);
    assert!(page.messages.is_empty() && page.more);
    assert!(at(4_000) < page.before && page.before < at(4_800));
}

#[test]
fn large_messages_fill_a_page_without_reading_a_whole_window() {
    let stream = Stream {
        payload: "x".repeat(300 << 10),
        ..Stream::counting(500)
    };
    let (page, read) = stream.before(at(501), 1_000);
    assert_eq!((offsets(&page), page.more), (vec![500, 499, 498], true));
    assert!(read <= 8, "{read}");
}

#[test]
fn a_position_of_another_epoch_is_before_or_after_the_whole_stream() {
    let stream = Stream::counting(3);
    let (older, _) = stream.before(Position::new(6, 9), 10);
    assert_eq!((offsets(&older), older.more), (vec![], false));
    let (newer, _) = stream.before(Position::new(8, 1), 10);
    assert_eq!(offsets(&newer), [3, 2, 1]);
}

#[test]
fn a_search_stops_when_its_stream_ends() {
    let stream = Stream::counting(100);
    let ended = |after| Page {
        gap: Some(Gap::new(
            GapReason::EpochChanged,
            after,
            Position::new(9, 0),
        )),
        messages: vec![message(Position::new(9, 1), "new")],
        ..stream.page(after, 1, 1)
    };
    let mut time = TimeSearch::new(at(100), 70);
    time.on_page(&ended(time.wanted().unwrap()));
    assert_eq!((time.wanted(), time.start()), (None, at(0)));

    let mut backward = BackwardSearch::new(&resumed(Answer::Latest, at(100)), at(50), 10);
    backward.on_page(ended(backward.wanted().unwrap().0));
    assert_eq!(backward.wanted(), None);
    let page = backward.finish();
    assert!(page.messages.is_empty() && !page.more);
}

#[test]
fn a_page_may_end_at_a_position_from_before_a_repair_up_to_its_seam() {
    let (topic, old) = (resumed(Answer::Latest, at(9)), |n| Position::new(3, n));
    assert_eq!(BackwardSearch::seam_probe(&topic, at(5)), None);
    let moved = |before: Position, reason| {
        let from = BackwardSearch::seam_probe(&topic, before).unwrap();
        let gap = Gap::new(reason, from, at(from.offset.0.min(3)));
        BackwardSearch::across_seam(before, &resumed(Answer::Gap(gap), at(9)))
    };
    assert_eq!(moved(old(2), GapReason::DataLoss), Some(at(2)));
    assert_eq!(moved(old(4), GapReason::DataLoss), Some(at(4)));
    assert_eq!(moved(old(5), GapReason::DataLoss), None);
    assert_eq!(moved(old(5), GapReason::EpochChanged), Some(old(5)));
}
