use std::sync::atomic::AtomicU32;

use fanfare_core::position::Position;
use fanfare_core::testing::message;

use super::*;

fn watched() -> (WatchedTopics, Arc<AtomicU32>) {
    let wakeups = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&wakeups);
    let wake = move || {
        counted.fetch_add(1, Ordering::Relaxed);
    };
    (WatchedTopics::new(Term(3), Box::new(wake)), wakeups)
}

fn reserved(first: u64, last: u64) -> Effects {
    let block = EpochBlock {
        first: Epoch(first),
        last: Epoch(last),
    };
    Effects {
        reserved: Some(block),
        ..Effects::default()
    }
}

#[test]
fn epochs_come_from_the_block_of_this_leadership_until_it_ends() {
    let (watched, _) = watched();
    watched.note(Term(2), &reserved(1, 9));
    assert_eq!(
        watched.next_epoch(),
        None,
        "the block belongs to another leadership"
    );
    watched.note(Term(3), &reserved(10, 11));
    assert_eq!(watched.next_epoch(), Some(Epoch(10)));
    assert_eq!(watched.next_epoch(), Some(Epoch(11)));
    assert_eq!(watched.next_epoch(), None);
    watched.note(Term(3), &reserved(20, 30));
    watched.note(
        Term(3),
        &Effects {
            block_ended: true,
            ..Effects::default()
        },
    );
    assert_eq!(watched.next_epoch(), None);
}

/// Otherwise, if a topic is deleted and created again, its second stream would look like its
/// start.
#[test]
fn an_overflowed_reader_buffers_nothing_until_it_is_read() {
    let (watched, _) = watched();
    let reader = watched.reader();
    let message = |offset| vec![message(Position::new(7, offset), "x")];
    watched
        .buffered
        .store(MAX_BUFFERED_BYTES, Ordering::Relaxed);
    assert!(reader.place(&message(1)));
    watched.buffered.store(0, Ordering::Relaxed);
    assert!(!reader.place(&message(2)));
    assert_eq!(reader.take(), []);
    assert!(reader.place(&message(3)));
    assert_eq!(reader.take(), message(3));
    assert_eq!(watched.buffered.load(Ordering::Relaxed), 0);
}

#[test]
fn changes_to_a_watched_topic_wake_once_until_they_are_taken() {
    let (watched, wakeups) = watched();
    let news: TopicName = "news".parse().unwrap();
    let created = Effects {
        created: vec![news.clone()],
        ..Effects::default()
    };
    watched.note(Term(3), &created);
    assert_eq!(
        wakeups.load(Ordering::Relaxed),
        0,
        "the topic is not watched"
    );
    watched.watch(news.clone(), None);
    watched.note(Term(3), &created);
    watched.note(Term(3), &created);
    assert_eq!(wakeups.load(Ordering::Relaxed), 1);
    assert_eq!(watched.take().changed, BTreeSet::from([news.clone()]));
    watched.unwatch(&news);
    watched.note(Term(3), &created);
    assert_eq!(watched.take(), Changes::default());
}
