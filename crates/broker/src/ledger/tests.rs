use fanfare_core::testing::topic;

use super::*;

/// Returns a stream of `epoch` with one message.
fn stream(epoch: u64, bytes: u64) -> Stream {
    Stream {
        start: Position::new(epoch, 1),
        head: Position::new(epoch, 1),
        bytes,
    }
}

/// Opens an account for a stream of epoch 7.
fn account(ledger: &Arc<Ledger>, name: &str, bytes: u64) -> Account {
    let mut account = Account::new(Arc::clone(ledger), topic(name));
    account.note(stream(7, bytes));
    account
}

#[test]
fn a_stream_that_ends_late_does_not_affect_its_successor() {
    let ledger = Arc::new(Ledger::default());
    let a = topic("a");
    let old = account(&ledger, "a", 10);
    let mut new = Account::new(Arc::clone(&ledger), a.clone());
    new.note(stream(8, 30));
    assert_eq!(ledger.stream(&a), Some(stream(8, 30)));
    assert_eq!(ledger.published(None, 9), std::slice::from_ref(&a));
    assert_eq!(ledger.published(Some(&a), 9), []);
    drop(old);
    assert_eq!(ledger.total(), 30);
    assert_eq!(ledger.stream(&a), Some(stream(8, 30)));
}

#[test]
fn streams_are_listed_in_pages() {
    let ledger = Arc::new(Ledger::default());
    let _accounts = ["a", "a", "b", "c"].map(|name| account(&ledger, name, 1));
    assert_eq!(ledger.published(None, 2), ["a", "b"].map(topic));
    assert_eq!(ledger.published(Some(&topic("b")), 2), [topic("c")]);
}

#[test]
fn an_ended_stream_releases_its_budget() {
    let ledger = Arc::new(Ledger::default());
    let (mut a, mut b) = (account(&ledger, "a", 10), account(&ledger, "b", 30));
    b.note(stream(7, 20));
    assert_eq!(ledger.total(), 30);
    drop(b);
    assert_eq!(ledger.total(), 10);
    a.note(stream(7, 0));
    assert_eq!((ledger.total(), ledger.weight(100)), (0, (0, 0)));
}

#[test]
fn a_stream_counts_as_new_once_its_oldest_message_is_dropped() {
    let ledger = Arc::new(Ledger::default());
    let sizes = [("old", 90), ("new", 80), ("empty", 0)];
    let mut accounts = sizes.map(|(name, bytes)| account(&ledger, name, bytes));
    let by_turn = || {
        let mut held = ledger.held();
        held.sort_by_key(|one| one.turn);
        Vec::from_iter(held.into_iter().map(|one| (one.topic, one.bytes)))
    };
    accounts[0].note(stream(7, 95));
    assert_eq!(by_turn(), [(topic("old"), 95), (topic("new"), 80)]);
    accounts[0].note(Stream {
        start: Position::new(7, 2),
        head: Position::new(7, 2),
        bytes: 90,
    });
    assert_eq!(by_turn(), [(topic("new"), 80), (topic("old"), 90)]);
}
