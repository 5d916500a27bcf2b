//! Tests that inject anomalies into a correct presence history, and expect the matching verdicts.

mod history;

use std::collections::BTreeSet;

use self::history::{History, change, list, named, settling};
use crate::roll::{Parting, Roll, Trouble};
use crate::verdict::{PresenceCounts, Verdict};

/// A change to the history.
type Mutation = fn(&mut History);

fn left(count: u64, id: &str) -> Roll {
    change(count, &[], &[id])
}

/// Anna, Ben and a guest are present. Each case continues from second 10.
const ANOMALIES: &[(&str, Verdict, Mutation)] = &[
    ("listed 17 s after closing", Verdict::Ghost, |a| {
        a.part(10, "ben", Parting::Closed);
        a.list(27, list(&["anna", "ben"]));
    }),
    ("in a response 2 s after leaving", Verdict::Ghost, |a| {
        a.leave(10, "ben");
        a.respond(12, list(&["anna", "ben"]));
    }),
    ("`left` comes late", Verdict::Ghost, |a| {
        a.part(10, "ben", Parting::Closed);
        a.change(27, left(2, "ben"));
    }),
    ("`left` never comes", Verdict::Ghost, |a| {
        a.part(10, "ben", Parting::Closed);
        a.unfollow(40);
    }),
    ("a poller stays beyond its `stay`", Verdict::Ghost, |a| {
        a.part(10, "ben", Parting::Polled { stay_ms: 30_000 });
        a.respond(42, list(&["anna", "ben"]));
    }),
    ("a silent member stays too long", Verdict::Ghost, |a| {
        a.part(10, "ben", Parting::Silent { within_ms: 60_000 });
        a.respond(72, list(&["anna", "ben"]));
    }),
    ("a dead node's member stays 37 s", Verdict::Ghost, |a| {
        a.trouble(10..100, "n2", Trouble::Down);
        a.part(10, "ben", Parting::Closed);
        a.respond(47, list(&["anna", "ben"]));
    }),
    ("a new leader repeats a ghost", Verdict::Ghost, |a| {
        a.leave(10, "ben");
        a.change(10, left(2, "ben"));
        a.new_leader(20, settling(&["ben"]));
    }),
    ("a wrong clock hides no ghost", Verdict::Ghost, |a| {
        a.trouble(5..100, "n3", Trouble::Clock);
        a.skew_ms = -600_000;
        a.part(10, "ben", Parting::Closed);
        a.list(32, list(&["anna", "ben"]));
    }),
    ("a response lacks a member", Verdict::Absent, |a| {
        a.respond(12, list(&["anna"]));
    }),
    ("a join is not there after 3 s", Verdict::Absent, |a| {
        a.join(10, "cem", "n1");
        a.respond(13, list(&["anna", "ben"]));
    }),
    ("a poll without `stay` is not there", Verdict::Absent, |a| {
        a.join(10, "cem", "n1");
        a.part(10, "cem", Parting::Polled { stay_ms: 0 });
        a.respond(15, list(&["anna", "ben"]));
    }),
    ("a new leader ends a grace", Verdict::Absent, |a| {
        a.part(10, "ben", Parting::Closed);
        a.new_leader(15, list(&["anna"]));
    }),
    ("a poller goes before its `stay`", Verdict::Absent, |a| {
        a.part(10, "ben", Parting::Polled { stay_ms: 75_000 });
        a.respond(80, list(&["anna"]));
    }),
    ("another node's death drops one", Verdict::Absent, |a| {
        a.trouble(10..100, "n2", Trouble::Down);
        a.part(10, "ben", Parting::Closed);
        a.respond(50, list(&[]));
    }),
    ("a reload is reported", Verdict::Flapped, |a| {
        a.part(10, "ben", Parting::Closed);
        a.join(22, "ben", "n1");
        a.change(26, left(2, "ben"));
    }),
    ("a moment's return is not counted", Verdict::Flapped, |a| {
        a.part(10, "ben", Parting::Closed);
        a.join(20, "ben", "n1");
        a.part(20, "ben", Parting::Closed);
        a.change(26, left(2, "ben"));
    }),
    ("one full disk holds a grace", Verdict::Ghost, |a| {
        a.part(10, "ben", Parting::Closed);
        a.trouble(12..100, "n3", Trouble::Disk);
        a.change(27, left(2, "ben"));
    }),
    ("a node's death removes at once", Verdict::Flapped, |a| {
        a.trouble(10..100, "n2", Trouble::Down);
        a.part(10, "ben", Parting::Closed);
        a.change(10, left(2, "ben"));
    }),
    ("a short cut is reported", Verdict::Flapped, |a| {
        a.trouble(10..16, "n2", Trouble::Cut);
        a.change(26, left(2, "ben"));
    }),
    ("`joined` for a listed member", Verdict::Flapped, |a| {
        a.join(10, "cem", "n1");
        a.change(14, change(4, &["cem"], &[]));
    }),
    (
        "a list adds without a change",
        Verdict::InconsistentList,
        |a| {
            a.join(10, "cem", "n1");
            a.list(10, list(&["anna", "ben", "cem"]));
        },
    ),
    (
        "a list drops without a change",
        Verdict::InconsistentList,
        |a| {
            a.leave(10, "ben");
            a.list(10, list(&["anna"]));
        },
    ),
    ("a list has new data", Verdict::InconsistentList, |a| {
        a.say(10, "ben", "busy");
        a.list(10, list(&["anna", "ben=busy"]));
    }),
    ("somebody leaves twice", Verdict::InconsistentList, |a| {
        a.leave(10, "ben");
        a.change(10, left(2, "ben"));
        a.change(11, left(2, "ben"));
    }),
    ("an id that nobody has", Verdict::UnknownMember, |a| {
        a.respond(12, list(&["anna", "ben", "eve"]));
    }),
    (
        "data that another member set",
        Verdict::UnknownMember,
        |a| {
            a.say(10, "ben", "busy");
            a.respond(12, list(&["anna=busy", "ben"]));
        },
    ),
    ("a count that is not the list's", Verdict::Miscounted, |a| {
        a.change(12, change(4, &[], &[]));
    }),
    ("a guest has a grace", Verdict::Miscounted, |a| {
        a.part(10, "guest", Parting::Closed);
        a.respond(12, list(&["anna", "ben"]));
    }),
    ("a guest is not counted", Verdict::Miscounted, |a| {
        let mut roll = list(&["anna", "ben"]);
        (roll.count, roll.guests) = (Some(2), 0);
        a.respond(12, roll);
    }),
    ("a small list is partial", Verdict::Miscounted, |a| {
        let mut roll = list(&["anna"]);
        roll.partial = true;
        a.list(12, roll);
        a.list(13, list(&["anna", "ben"]));
    }),
    ("a page counts too few", Verdict::Miscounted, |a| {
        a.page(12, list(&["anna"]));
    }),
    ("a stream begins with a change", Verdict::NoList, |a| {
        a.gap(12, 9, 0);
        a.change(12, change(3, &[], &[]));
    }),
    ("a change follows a gap", Verdict::NoList, |a| {
        a.gap(12, 7, 5);
        a.change(12, change(3, &[], &[]));
    }),
    ("a follower begins with a change", Verdict::NoList, |a| {
        a.follow(12, "other");
        a.change(12, change(3, &[], &[]));
    }),
    ("`left` while settling", Verdict::Unsettled, |a| {
        a.leave(10, "ben");
        a.new_leader(10, settling(&["anna", "ben"]));
        let roll = left(0, "ben");
        a.change(
            11,
            Roll {
                count: None,
                ..roll
            },
        );
    }),
    ("a count before a whole list", Verdict::Unsettled, |a| {
        a.new_leader(10, settling(&["anna", "ben"]));
        a.change(11, change(3, &[], &[]));
    }),
    ("settling takes 17 s", Verdict::Unsettled, |a| {
        a.new_leader(10, settling(&["anna"]));
        a.list(27, list(&["anna", "ben"]));
    }),
    ("settling never ends", Verdict::Unsettled, |a| {
        a.new_leader(10, settling(&["anna"]));
        a.unfollow(40);
    }),
    (
        "followers receive different lists",
        Verdict::Diverged,
        |a| {
            a.offset -= 1;
            a.follow(12, "other");
            a.list(12, list(&["anna", "ben"]));
        },
    ),
    ("a follower misses a change", Verdict::Skip, |a| {
        a.offset += 1;
        a.change(12, change(3, &[], &[]));
    }),
];

/// Cases that resemble an anomaly but are allowed.
const EXPLAINED: &[(&str, Mutation)] = &[
    ("a grace of 15 s", |a| {
        a.part(10, "ben", Parting::Closed);
        a.respond(24, list(&["anna", "ben"]));
        a.change(25, left(2, "ben"));
        a.unfollow(60);
    }),
    ("a new follower is given an old list", |a| {
        a.part(10, "ben", Parting::Closed);
        a.delay = 100;
        a.list(12, list(&["anna", "ben"]));
    }),
    ("a dead node's member stays 35 s", |a| {
        a.trouble(10..100, "n2", Trouble::Down);
        a.part(10, "ben", Parting::Closed);
        a.change(45, left(2, "ben"));
    }),
    ("grace periods pause without a majority", |a| {
        a.part(10, "ben", Parting::Closed);
        a.trouble(12..100, "n2", Trouble::Cut);
        a.trouble(12..100, "n3", Trouble::Cut);
        a.change(113, left(2, "ben"));
    }),
    ("grace periods pause while two disks fail", |a| {
        a.part(10, "ben", Parting::Closed);
        a.trouble(12..100, "n2", Trouble::Disk);
        a.trouble(12..100, "n3", Trouble::Disk);
        a.change(113, left(2, "ben"));
    }),
    ("a member that closes during a long cut stays out", |a| {
        a.trouble(10..40, "n2", Trouble::Cut);
        a.change(30, left(2, "ben"));
        a.part(39, "ben", Parting::Closed);
        a.respond(50, list(&["anna"]));
    }),
    ("a visit of a moment is not reported", |a| {
        a.join(10, "cem", "n1");
        a.part(10, "cem", Parting::Closed);
        a.respond(15, list(&["anna", "ben"]));
    }),
    ("a paused node sees an end late", |a| {
        a.trouble(10..100, "n2", Trouble::Stalled);
        a.part(11, "ben", Parting::Closed);
        a.respond(112, list(&["anna", "ben"]));
    }),
    ("a long cut is reported", |a| {
        a.trouble(10..40, "n2", Trouble::Cut);
        a.change(30, left(2, "ben"));
        a.change(44, change(3, &["ben"], &[]));
    }),
    ("a `leave` ends another grace, or does not", |a| {
        a.part(10, "ben", Parting::Closed);
        a.join(11, "ben", "n1");
        a.leave(12, "ben");
        a.change(12, left(2, "ben"));
        a.new_leader(20, list(&["anna", "ben"]));
    }),
    ("a poll stays for the grace at least", |a| {
        a.part(10, "ben", Parting::Polled { stay_ms: 0 });
        a.change(25, left(2, "ben"));
    }),
    ("a list that is settling lacks members", |a| {
        a.new_leader(10, settling(&[]));
        let updated = named(&["ben"]);
        a.change(
            11,
            Roll {
                updated,
                ..Roll::default()
            },
        );
        a.list(12, settling(&[]));
        a.respond(13, settling(&[]));
        a.list(25, list(&["anna", "ben"]));
    }),
    ("a page lacks members", |a| {
        let members = named(&["anna"]);
        a.page(
            12,
            Roll {
                members,
                ..list(&["anna", "ben"])
            },
        );
    }),
    ("a wrong clock dates a list too early", |a| {
        a.trouble(5..100, "n3", Trouble::Clock);
        a.skew_ms = -20_000;
        a.join(25, "cem", "n1");
        a.change(25, change(4, &["cem"], &[]));
    }),
];

fn after(mutation: Mutation) -> crate::Report {
    let mut history = History::new();
    mutation(&mut history);
    history.check()
}

/// Returns the presence verdicts, for the test that every verdict has a case.
pub(crate) fn verdicts_given() -> BTreeSet<Verdict> {
    ANOMALIES.iter().map(|(_, verdict, _)| *verdict).collect()
}

#[test]
fn each_anomaly_gets_exactly_its_verdict() {
    for (what, verdict, anomaly) in ANOMALIES {
        let report = after(*anomaly);
        let mut named: Vec<Verdict> = report.verdicts.keys().copied().collect();
        // A member that is wrongly reported as gone is also absent from then on.
        named.retain(|named| (*verdict, *named) != (Verdict::Flapped, Verdict::Absent));
        assert_eq!(named, [*verdict], "{what}\n{report}");
    }
}

#[test]
fn behavior_that_the_contract_allows_has_no_verdict() {
    for (what, mutation) in EXPLAINED {
        let report = after(*mutation);
        assert!(report.is_clean(), "{what}\n{report}");
    }
}

#[test]
fn in_a_large_topic_a_change_may_be_late_only_after_a_list() {
    let ghosts = |repeats: bool| {
        let mut a = History::new();
        let crowded = |roll: Roll| Roll {
            count: roll.count.map(|count| count + 1_000),
            guests: 1_001,
            ..roll
        };
        (0..1_000).for_each(|n| a.join(10, &format!("guest{n}"), "n1"));
        a.change(10, crowded(change(3, &[], &[])));
        a.leave(20, "ben");
        if repeats {
            a.list(22, crowded(list(&["anna", "ben"])));
        }
        a.change(23, crowded(left(2, "ben")));
        Vec::from_iter(a.check().verdicts.into_keys())
    };
    assert_eq!(ghosts(true), []);
    assert_eq!(ghosts(false), [Verdict::Ghost]);
}

#[test]
fn the_report_counts_what_was_checked() {
    assert_eq!(after(|_| {}).presence.lacks(), Some("answers"));
    let report = after(|a| {
        a.part(10, "ben", Parting::Closed);
        a.join(20, "ben", "n1");
        a.leave(30, "ben");
        a.change(30, left(2, "ben"));
        a.respond(50, list(&["anna"]));
    });
    assert!(report.is_clean(), "{report}");
    let counts = PresenceCounts {
        visits: 4,
        lists: 1,
        changes: 2,
        answers: 1,
        departures: 1,
        returns: 1,
        exact: 1,
    };
    assert_eq!(report.presence, counts);
    assert_eq!(counts.lacks(), None);
}
