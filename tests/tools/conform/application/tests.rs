//! Tests that each verdict is reported for its violation, and not for similar correct behavior.

use super::*;

const TIMEOUT: u64 = 4;

/// A run of Anna's client, which may use the topics that begin with `room`.
struct Run {
    checker: Checker,
    now: Duration,
    stored: Vec<Stored>,
}

fn topic(name: &str) -> Topic {
    let kind = match name {
        "room.short" => TopicKind::Trimmed,
        _ => TopicKind::Complete,
    };
    Topic {
        name: name.to_owned(),
        kind,
    }
}

fn draft(id: &str, name: &str) -> Draft {
    Draft {
        id: id.to_owned(),
        topic: topic(name),
        digest: 7,
        oversized: id == "huge",
    }
}

fn stored(id: &str, topic: &str, offset: u64, by: &str) -> Stored {
    Stored {
        id: id.to_owned(),
        topic: topic.to_owned(),
        offset,
        digest: 7,
        by: by.to_owned(),
    }
}

fn failed(code: &str) -> Outcome {
    Err(Failure {
        code: code.to_owned(),
        not_placed: code != "outcome_unknown",
    })
}

impl Run {
    fn new() -> Self {
        let timeouts = Timeouts {
            call_timeout: Duration::from_secs(TIMEOUT),
            slack: Duration::from_secs(2),
        };
        let mut run = Self {
            checker: Checker::new(timeouts),
            now: Duration::ZERO,
            stored: Vec::new(),
        };
        run.see(Event::User("anna".to_owned()))
            .rights(&["room"])
            .token(1, "anna");
        run
    }

    fn see(&mut self, event: Event) -> &mut Self {
        self.checker.see(self.now, event);
        self
    }

    fn wait(&mut self, seconds: u64) -> &mut Self {
        self.now += Duration::from_secs(seconds);
        self.see(Event::Tick)
    }

    fn rights(&mut self, prefixes: &[&str]) -> &mut Self {
        self.see(Event::Rights(
            prefixes.iter().map(|&one| one.to_owned()).collect(),
        ))
    }

    fn token(&mut self, call: u64, user: &str) -> &mut Self {
        self.see(Event::Token {
            call,
            user: Some(user.to_owned()),
        })
    }

    fn log_in(&mut self, call: u64, user: &str) -> &mut Self {
        let name = format!("refresh{call}");
        self.see(Event::User(user.to_owned()))
            .call(&name, CallKind::Refresh, &[]);
        self.token(call, user).returned(&name, Ok(None))
    }

    /// Another program publishes the messages with these offsets.
    fn fill(&mut self, topic: &str, offsets: impl IntoIterator<Item = u64>) -> &mut Self {
        for offset in offsets {
            let id = format!("b{offset}");
            self.see(Event::Sent(draft(&id, topic)))
                .see(Event::Placed { id, offset });
        }
        self
    }

    fn subscribe(&mut self, name: &str, to: &str, from: Start) -> &mut Self {
        let name = name.to_owned();
        let request = Subscribe {
            name: name.clone(),
            topic: topic(to),
            from,
            hangs: false,
        };
        self.see(Event::Subscribe(request))
            .see(Event::Ready { name })
    }

    fn receive(&mut self, name: &str, topic: &str, offsets: &[u64]) -> &mut Self {
        for &offset in offsets {
            let message = stored(&format!("b{offset}"), topic, offset, "backend");
            self.see(Event::Message {
                name: name.to_owned(),
                message,
            });
        }
        self
    }

    fn done(&mut self, name: &str, code: &str) -> &mut Self {
        self.see(Event::Done {
            name: name.to_owned(),
            code: Some(code.to_owned()),
        })
    }

    fn call(&mut self, name: &str, kind: CallKind, ids: &[&str]) -> &mut Self {
        let drafts = ids.iter().map(|id| draft(id, "room")).collect();
        self.see(Event::Call(Call {
            name: name.to_owned(),
            kind,
            drafts,
        }))
    }

    fn publish(&mut self, id: &str) -> &mut Self {
        self.call(id, CallKind::Publish, &[id])
    }

    fn returned(&mut self, name: &str, outcome: Outcome) -> &mut Self {
        self.see(Event::Returned {
            name: name.to_owned(),
            results: vec![outcome],
        })
    }

    fn store(&mut self, ids: &[&str], by: &str) -> &mut Self {
        let messages = ids.iter().zip(1..);
        self.stored = messages
            .map(|(id, offset)| stored(id, "room", offset, by))
            .collect();
        self
    }
}

fn verdicts(story: impl FnOnce(&mut Run) -> &mut Run) -> Vec<Verdict> {
    let mut run = Run::new();
    story(&mut run).see(Event::Over);
    let violations = run.checker.finish(&run.stored).violations;
    let mut verdicts: Vec<_> = violations.iter().map(|one| one.verdict).collect();
    verdicts.dedup();
    verdicts
}

#[test]
fn a_subscription_receives_each_message_once_and_in_order() {
    let received = |offsets: &[u64]| {
        verdicts(|run| {
            run.subscribe("s", "room", Start::Latest)
                .fill("room", 1..=3)
                .receive("s", "room", offsets)
        })
    };
    assert_eq!(received(&[1, 2, 3]), []);
    assert_eq!(received(&[1, 3]), [Verdict::Skip]);
    assert_eq!(received(&[2, 3]), [Verdict::Skip]);
    assert_eq!(received(&[1, 2, 2, 3]), [Verdict::Repeated]);
    assert_eq!(received(&[1, 2]), [Verdict::Stuck]);
    assert_eq!(received(&[]), [Verdict::Stuck]);
}

#[test]
fn a_second_subscription_begins_at_its_own_from() {
    let second = |from, offsets: &[u64]| {
        verdicts(|run| {
            run.fill("room", 1..=3)
                .subscribe("s1", "room", Start::Earliest);
            run.subscribe("s2", "room", from).fill("room", [4]);
            run.receive("s1", "room", &[1, 2, 3, 4])
                .receive("s2", "room", offsets)
        })
    };
    assert_eq!(second(Start::Latest, &[4]), []);
    assert_eq!(second(Start::Latest, &[3, 4]), [Verdict::TooOld]);
    assert_eq!(second(Start::After(2), &[3, 4]), []);
    assert_eq!(second(Start::After(2), &[2, 3, 4]), [Verdict::TooOld]);
    assert_eq!(second(Start::Last(2), &[2, 3, 4]), []);
    assert_eq!(second(Start::Last(2), &[3, 4]), [Verdict::Skip]);
}

#[test]
fn a_trimmed_beginning_needs_a_gap_with_first_but_not_with_earliest() {
    let read = |topic: &str, from, gap: bool| {
        verdicts(|run| {
            run.fill(topic, 1..=3).subscribe("s", topic, from);
            if gap {
                run.see(Event::Gap {
                    name: "s".to_owned(),
                    from: 0,
                    to: 2,
                });
            }
            run.receive("s", topic, &[3])
        })
    };
    assert_eq!(read("room.short", Start::Earliest, false), []);
    assert_eq!(read("room.short", Start::First, true), []);
    assert_eq!(read("room.short", Start::First, false), [Verdict::Skip]);
    assert_eq!(read("room", Start::First, true), [Verdict::FalseGap]);
}

#[test]
fn a_removed_room_delivers_nothing_once_the_revocation_has_spread() {
    let after = |seconds| {
        verdicts(|run| {
            run.subscribe("s", "room", Start::Latest)
                .rights(&[])
                .see(Event::Revoked);
            run.wait(seconds)
                .fill("room", [1])
                .receive("s", "room", &[1])
                .done("s", "forbidden")
        })
    };
    assert_eq!(after(4), []);
    assert_eq!(after(9), [Verdict::Leak]);
    let never_ends = verdicts(|run| {
        run.subscribe("s", "room", Start::Latest)
            .rights(&[])
            .see(Event::Revoked)
    });
    assert_eq!(never_ends, [Verdict::Stuck]);
}

#[test]
fn a_room_that_was_granted_before_the_subscribe_is_served() {
    let refused = verdicts(|run| {
        run.subscribe("s", "new", Start::Latest)
            .rights(&["new"])
            .done("s", "forbidden")
    });
    assert_eq!(refused, []);
    let refused = verdicts(|run| {
        run.rights(&["new"])
            .subscribe("s", "new", Start::Latest)
            .done("s", "forbidden")
    });
    assert_eq!(refused, [Verdict::GaveUp]);
}

#[test]
fn the_client_closes_only_for_another_user() {
    let closed = |code: &str| Event::Closed {
        code: Some(code.to_owned()),
    };
    assert_eq!(
        verdicts(|run| run.see(closed("token_expired"))),
        [Verdict::GaveUp]
    );
    assert_eq!(
        verdicts(|run| run.token(2, "ben").see(closed("user_changed"))),
        []
    );
    let after_logout = verdicts(|run| {
        run.log_in(2, "")
            .log_in(3, "ben")
            .see(closed("user_changed"))
    });
    assert_eq!(after_logout, [Verdict::GaveUp]);
    let continues = verdicts(|run| run.subscribe("s", "room", Start::Latest).token(2, "ben"));
    assert_eq!(continues, [Verdict::Stuck]);
}

#[test]
fn results_agree_with_what_is_stored() {
    let two = |first: u64, second: Outcome, ids: &[&str]| {
        verdicts(|run| {
            run.publish("a").publish("b").wait(TIMEOUT);
            run.returned("a", Ok(Some(first)))
                .returned("b", second)
                .store(ids, "anna")
        })
    };
    let acked = |offset| Ok(Some(offset));
    assert_eq!(two(1, acked(2), &["a", "b"]), []);
    assert_eq!(two(1, acked(2), &["a"]), [Verdict::Lost]);
    assert_eq!(two(2, acked(1), &["b", "a"]), [Verdict::PublisherOrder]);
    assert_eq!(two(1, acked(2), &["a", "b", "b"]), [Verdict::Duplicated]);
    assert_eq!(two(1, acked(2), &["a", "b", "c"]), [Verdict::Phantom]);
    assert_eq!(two(1, failed("outcome_unknown"), &["a", "b"]), []);
    assert_eq!(
        two(1, failed("unreachable"), &["a", "b"]),
        [Verdict::AbortedRead]
    );
}

#[test]
fn a_message_that_waited_through_a_change_of_user_keeps_its_author() {
    let by = |author| {
        verdicts(|run| {
            run.publish("a").log_in(2, "").log_in(3, "ben");
            run.returned("a", failed("outcome_unknown"))
                .store(&["a"], author)
        })
    };
    assert_eq!(by("anna"), []);
    assert_eq!(by(""), [Verdict::WrongAuthor]);
    assert_eq!(by("ben"), [Verdict::WrongAuthor]);
}

#[test]
fn a_stream_is_stored_completely_or_as_a_prefix() {
    let stream = |ids: &[&str]| {
        verdicts(|run| {
            run.call("w", CallKind::Stream(Duration::ZERO), &["a", "b", "done"])
                .wait(TIMEOUT);
            run.returned("w", failed("outcome_unknown"))
                .store(ids, "anna")
        })
    };
    assert_eq!(stream(&["a", "b", "done"]), []);
    assert_eq!(stream(&["a"]), []);
    assert_eq!(stream(&["a", "done"]), [Verdict::Hole]);
    assert_eq!(stream(&["b", "a"]), [Verdict::Hole]);
}

#[test]
fn a_valid_message_fails_only_after_its_timeout_or_behind_one_that_did() {
    let behind = |id: &str, code: &str, own: &str| {
        verdicts(|run| {
            run.publish(id).wait(TIMEOUT).publish("b");
            run.returned("b", failed(own)).returned(id, failed(code))
        })
    };
    assert_eq!(behind("a", "unreachable", "earlier_failed"), []);
    assert_eq!(behind("huge", "unreachable", "earlier_failed"), []);
    for (id, code, own) in [
        ("a", "unreachable", "unreachable"),
        ("huge", "payload_too_large", "earlier_failed"),
        ("huge", "payload_too_large", "payload_too_large"),
    ] {
        assert_eq!(behind(id, code, own), [Verdict::Rejected], "{code} {own}");
    }
}

#[test]
fn a_call_returns_within_its_timeout() {
    let page = |seconds| {
        verdicts(|run| {
            run.call("q", CallKind::Page(topic("room")), &[])
                .wait(seconds)
                .returned("q", Ok(None))
        })
    };
    assert_eq!(page(TIMEOUT + 1), []);
    assert_eq!(page(TIMEOUT + 3), [Verdict::Late]);
    assert_eq!(verdicts(|run| run.publish("a")), [Verdict::Stuck]);
}

#[test]
fn a_run_without_messages_has_exercised_nothing() {
    let report = Run::new().checker.finish(&[]);
    assert_eq!(report.totals.lacks(), Some("messages delivered"));
}
