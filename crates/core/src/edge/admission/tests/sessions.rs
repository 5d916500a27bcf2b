//! Tests of the pace at which sessions open.

use super::*;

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
        node.enter(Stage::Session, who, Wait::Session, 1);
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
            node.enter(Stage::Session, "crowd", Wait::Session, 1);
        }
        [25; 6].map(|ms| node.pass(ms).len())
    };
    assert_eq!(opened_beside(0), [8, 18, 42, 96, 128, 144]);
    assert_eq!(opened_beside(1), [4, 5, 6, 7, 8, 9]);
}

/// While reads are slow, one session opens in every ninth tick, or 40 in nine seconds.
#[test]
fn a_session_waits_while_the_queue_advances_and_is_told_in_time_if_it_will_not_open() {
    let mut node = Node::new();
    node.park(Class::Read, "crowd", 100);
    node.pass(300);
    for _ in 0..100 {
        node.enter(Stage::Session, "crowd", Wait::Session, 1);
    }
    let mut count = |ms| {
        let decided = node.pass(ms);
        let opened = decided.iter().filter(|(_, has_opened)| *has_opened).count();
        (opened, decided.len() - opened)
    };
    assert_eq!(count(3_975), (17, 0));
    let (_, refused_early) = count(25);
    let (opened_later, refused_later) = count(5_000);
    assert!(refused_early > 55, "{refused_early}");
    assert!(
        opened_later >= 18 && refused_later <= 3,
        "{opened_later}, {refused_later}"
    );
}
