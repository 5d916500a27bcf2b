//! Tests that a correct history has no verdict, and that each injected anomaly gets exactly its
//! own.

use super::*;
use crate::observation::{Reached, Row};
use crate::run::Rule;

mod ends;
mod files;
pub(crate) mod history;
mod isolation;
mod patterns;
mod readers;
mod repairs;
mod state;

use history::{
    History, acked, at, attached, chat, closed, delivered, gap, message, publish, subscribe,
};

#[test]
fn a_good_history_has_no_verdict() {
    let report = History::good().check();
    assert!(report.is_clean(), "{report}");
    let counts = (report.acked_durable, report.messages, report.gaps);
    assert_eq!(counts, (11, 23, 2), "{report}");
    assert_eq!((report.finals, report.declared_loss), (3, 1), "{report}");
}

/// A description of an anomaly, its expected verdict, and the function that injects it.
type Anomaly = (&'static str, Verdict, fn(&mut History));

const ANOMALIES: &[Anomaly] = &[
    ("a message is dropped", Verdict::Skip, |h| {
        h.remove(&message("a2", 7));
    }),
    ("a message comes twice", Verdict::Repeated, |h| {
        h.after(&message("a2", 7), message("a2", 7));
    }),
    ("a session steps back", Verdict::Repeated, |h| {
        h.after(&message("a2", 9), message("a2", 7));
        h.after(&message("a2", 9), message("a2", 8));
        h.after(&message("a2", 9), message("a2", 9));
    }),
    ("a resume begins too late", Verdict::GapUnsignalled, |h| {
        respond(h, "a2", at(6));
        h.remove(&message("a2", 6));
    }),
    ("a resume gives what the cursor had", Verdict::Stale, |h| {
        respond(h, "a2", at(4));
        h.add_ms(5_950, message("a2", 5));
    }),
    ("a payload differs", Verdict::Diverged, |h| {
        h.edit(|event| {
            if let Event::Message {
                session,
                hash,
                offset: 8,
                ..
            } = event
                && session == "a2"
            {
                "another".clone_into(hash);
            }
        });
    }),
    ("a message is of another topic", Verdict::WrongTopic, |h| {
        h.add_ms(8_050, publish(301, "stray", "chat", "stray"));
        h.relabel(8, "stray");
        h.forget(8);
    }),
    ("a message was never published", Verdict::Phantom, |h| {
        h.relabel(8, "nobody's");
        h.forget(8);
    }),
    ("a refused draft is delivered", Verdict::AbortedRead, |h| {
        h.add_ms(8_050, publish(302, "refused", "news", "refused"));
        h.add_ms(8_060, refused(302, "invalid_payload"));
        h.relabel(8, "refused");
        h.forget(8);
    }),
    ("an acked slot is on one node only", Verdict::Lost, |h| {
        h.keep_rows(|node, offset| node == "n1" || offset != 8);
    }),
    (
        "what was acked and trimmed was another",
        Verdict::Lost,
        |h| {
            chains(h, |_| true);
        },
    ),
    (
        "a replica's running hash differs",
        Verdict::ReplicaDiverged,
        |h| {
            chains(h, |node| node == "n3");
        },
    ),
    (
        "an ack says less than was asked",
        Verdict::Downgraded,
        |h| {
            h.edit(|event| {
                if let Event::Acked { op: 4, reached, .. } = event {
                    *reached = Reached::Ephemeral;
                }
            });
        },
    ),
    (
        "a draft sent once is in two slots",
        Verdict::Duplicated,
        |h| {
            h.relabel(10, "d9");
            h.forget(10);
        },
    ),
    ("a key is in two slots", Verdict::Duplicated, |h| {
        h.forget(103);
        h.relabel(10, "d3");
        h.forget(10);
        h.again("d3", at(10));
    }),
    (
        "a key is acked for two payloads",
        Verdict::KeyMismatch,
        |h| {
            h.forget(103);
            h.again("another", at(3));
        },
    ),
    (
        "a stream's drafts change places",
        Verdict::PublisherOrder,
        |h| {
            h.swap(8, 9);
        },
    ),
    (
        "placed before what was acked before",
        Verdict::RealtimeOrder,
        |h| {
            h.swap(4, 7);
        },
    ),
    ("a head is older than an ack", Verdict::StaleHead, |h| {
        h.edit(|event| {
            if let Event::Attached { session, head, .. } = event
                && session == "b2"
            {
                *head = Some(at(9));
            }
        });
        h.add_ms(15_200, message("b2", 10));
    }),
    ("an epoch is shifted", Verdict::EpochBroken, |h| {
        h.another_epoch(17_000);
    }),
    (
        "acked in an epoch that is over",
        Verdict::FenceBroken,
        |h| {
            h.another_epoch(9_500);
            h.add_ms(9_400, fault("delete_topic", "news"));
        },
    ),
    ("a gap is over what was delivered", Verdict::FalseGap, |h| {
        h.after(
            &message("a2", 8),
            gap("a2", "news", at(6), at(8), "conflated"),
        );
    }),
    (
        "what a gap left out comes after it",
        Verdict::FalseGap,
        |h| {
            h.after(
                &gap("g1", "news", at(1), at(2), "trimmed"),
                message("g1", 2),
            );
        },
    ),
    (
        "a gap is over what was still there",
        Verdict::FalseGap,
        |h| {
            h.remove(&gap("g1", "news", at(1), at(2), "trimmed"));
            h.add_ms(16_100, gap("g1", "news", at(1), at(4), "trimmed"));
            h.remove(&message("g1", 3));
            h.remove(&message("g1", 4));
            h.run.rules.clear();
        },
    ),
    ("a gap comes before its rule", Verdict::FalseGap, |h| {
        h.run.rules[0].retain_count = Some(9);
    }),
    (
        "a position is ahead and nothing was lost",
        Verdict::Ahead,
        resume_ahead_of_head,
    ),
    (
        "an open session lacks what was acked",
        Verdict::Unseen,
        |h| {
            h.remove(&message("b1", 10));
        },
    ),
    (
        "an ephemeral message is lost in silence",
        Verdict::LostSilent,
        |h| {
            h.remove(&chat("e1", 4, 2));
        },
    ),
    ("a topic never recovers", Verdict::NotLive, |h| {
        h.add_ms(39_000, publish(303, "late", "news", "late"));
        h.add_ms(39_500, refused(303, "no_quorum"));
    }),
    (
        "a stored message is never delivered",
        Verdict::NotLive,
        |h| {
            h.add_ms(12_000, publish(304, "late", "news", "late"));
            h.edit(|event| {
                if let Event::Final { head, rows, .. } = event {
                    *head = 11;
                    rows.push(Row {
                        offset: 11,
                        hash: "h-late".to_owned(),
                        draft: "late".to_owned(),
                    });
                }
            });
            h.run.rules.clear();
        },
    ),
];

fn resume_ahead_of_head(h: &mut History) {
    h.add_ms(17_000, subscribe("helen", "h1", "news", "7-12"));
    h.add_ms(17_001, attached("h1", "news", "gap", at(12), at(10)));
    h.add_ms(17_002, gap("h1", "news", at(12), at(10), "position_ahead"));
    h.add_ms(17_003, closed("h1"));
}

fn respond(history: &mut History, wanted: &str, after: Position) {
    history.edit(|event| {
        if let Event::Attached { session, from, .. } = event
            && session == wanted
        {
            *from = Some(after);
        }
    });
}

fn chains(history: &mut History, of: fn(&str) -> bool) {
    history.edit(|event| {
        if let Event::Final { node, chain, .. } = event
            && of(node)
        {
            "another".clone_into(chain);
        }
    });
}

fn refused(op: u64, code: &str) -> Event {
    Event::Refused {
        op,
        code: code.to_owned(),
        outcome: "not_placed".to_owned(),
    }
}

fn fault(fault: &str, target: &str) -> Event {
    Event::Fault {
        fault: fault.to_owned(),
        target: target.to_owned(),
        phase: "installed".to_owned(),
    }
}

fn anomalies() -> impl Iterator<Item = &'static Anomaly> {
    [
        ANOMALIES,
        readers::ANOMALIES,
        isolation::ANOMALIES,
        ends::ANOMALIES,
        state::ANOMALIES,
    ]
    .into_iter()
    .flatten()
}

#[test]
fn each_anomaly_gets_exactly_its_verdict() {
    let mut wrong = Vec::new();
    for (what, verdict, anomaly) in anomalies() {
        let mut history = History::good();
        anomaly(&mut history);
        let report = history.check();
        let named: Vec<Verdict> = report.verdicts.keys().copied().collect();
        if named != [*verdict] {
            wrong.push(format!("{what}: {named:?}, not {verdict}\n{report}"));
        }
    }
    let all = anomalies().count();
    let named = all - wrong.len();
    assert!(wrong.is_empty(), "{named} of {all}\n{}", wrong.join("\n"));
    assert!(all >= 20, "{all}");
}

#[test]
fn every_verdict_has_an_anomaly() {
    let mut given = crate::presence::tests::verdicts_given();
    given.extend(anomalies().map(|(_, verdict, _)| *verdict));
    let all: BTreeSet<Verdict> = Verdict::ALL.iter().copied().collect();
    assert_eq!(given, all);
}

/// A change that looks like an anomaly but is allowed.
type Explained = (&'static str, fn(&mut History));

#[test]
fn explained_anomalies_have_no_verdict() {
    let explained: &[Explained] = &[
        ("a reported gap is no skip", |h| {
            h.remove(&message("a2", 7));
            h.after(
                &message("a2", 6),
                gap("a2", "news", at(6), at(7), "conflated"),
            );
        }),
        ("a repeat after the presented cursor", |h| {
            h.remove(&subscribe("alice", "a2", "news", "7-5"));
            h.add_ms(5_800, subscribe("alice", "a2", "news", "7-4"));
            respond(h, "a2", at(4));
            h.add_ms(5_950, message("a2", 5));
        }),
        ("a slot that a majority has", |h| {
            h.keep_rows(|node, offset| node != "n3" || offset != 8);
        }),
        ("a second epoch of a deleted topic", |h| {
            h.another_epoch(17_000);
            h.add_ms(16_950, fault("delete_topic", "news"));
        }),
        ("a position ahead after an accepted loss", |h| {
            h.add_ms(16_950, fault("accept_data_loss", "*"));
            resume_ahead_of_head(h);
        }),
        ("a stream's drafts that were sent again", |h| {
            h.swap(8, 9);
            h.add_ms(14_500, publish(305, "d8", "news", "more"));
        }),
        ("a draft sent twice without a key", |h| {
            h.relabel(10, "d9");
            h.forget(10);
            h.add_ms(10_000, publish(306, "d9", "news", "more"));
        }),
        ("a key used again after its window", |h| {
            h.run.dedup_ms = Some(10_000);
            h.forget(103);
            h.relabel(10, "d3");
            h.forget(10);
            h.again("d3", at(10));
        }),
        ("a refusal that an ack came after", |h| {
            h.add_ms(30_000, publish(307, "late", "chat", "late"));
            h.add_ms(30_100, refused(307, "no_quorum"));
            h.add_ms(30_200, publish(308, "later", "chat", "late"));
            let place = Position::new(4, 3);
            h.add_ms(30_300, acked(308, "chat", place, Reached::Ephemeral));
            h.add_ms(30_400, delivered("e1", "chat", place, "later"));
        }),
        ("samples from before a trim that arrive after it", |h| {
            h.edit(|event| {
                if let Event::Sample { start, asked, .. } = event {
                    (*start, *asked) = (1, Some(0));
                }
            });
        }),
        ("a trim that one node has not made yet", |h| {
            h.edit(|event| {
                if let Event::Sample { node, start, .. } = event
                    && node == "n3"
                {
                    *start = 1;
                }
            });
        }),
        (
            "a cursor that followed the counter of an absent topic",
            |h| {
                let counter = |epoch| Position::new(epoch, 0);
                let old = Position::new(6, 2);
                h.add_ms(1, subscribe("zoe", "z1", "absent", "6-2"));
                h.add_ms(2, attached("z1", "absent", "gap", old, counter(7)));
                h.add_ms(3, gap("z1", "absent", old, counter(7), "epoch_changed"));
                h.add_ms(4, closed("z1"));
                h.add_ms(5, subscribe("zoe", "z2", "absent", "9-0"));
                h.add_ms(
                    6,
                    attached("z2", "absent", "recovered", counter(9), counter(9)),
                );
            },
        ),
    ];
    for (what, change) in explained {
        let mut history = History::good();
        change(&mut history);
        let report = history.check();
        assert!(report.is_clean(), "{what}:\n{report}");
    }
}

#[test]
fn a_witness_reports_slots_that_replicas_lack() {
    let mut history = History::good();
    history.keep_rows(|node, offset| match node {
        "n2" => offset != 8,
        "n3" => offset < 8,
        _ => true,
    });
    let report = history.check();
    let witness = &report.first[&Verdict::Lost];
    assert_eq!(witness.topic, "news");
    assert!(
        witness.proof.contains("n2 lacks it (middle)"),
        "{witness:?}"
    );
    assert!(
        witness.proof.contains("n3 lacks it (postfix)"),
        "{witness:?}"
    );
}
