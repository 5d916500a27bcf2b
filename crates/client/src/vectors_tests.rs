//! Runs the test vectors that all client libraries must pass (`clients/conformance/vectors`). This
//! library is their reference.

use std::time::Duration;

use fanfare_protocol::json::problem::Problem;
use fanfare_protocol::pattern::PatternFrame;
use fanfare_types::position::Position;
use serde_json::{Value, json};

use crate::draft_queue::{DraftQueue, PublishError, PublishTimeouts, Report};
use crate::item::{PatternItem, distance};
use crate::pattern_progress::PatternProgress;
use crate::progress::{Mark, Progress};
use crate::reconnect::{Next, ReconnectPolicy, back_off};
use crate::server_error::{Ending, ServerError, Status};
use crate::testing::{acked, draft, failure, gap, message};

macro_rules! vectors {
    ($file:literal) => {
        include_str!(concat!("../../../clients/conformance/vectors/", $file))
    };
}

/// Returns the cases of a file. If one fails, it is the last one printed.
fn each(file: &str, run: impl Fn(&Value)) {
    let cases: Vec<Value> = serde_json::from_str(file).unwrap();
    assert!(!cases.is_empty());
    for case in cases {
        println!("{}", text(&case, "name"));
        run(&case);
    }
}

fn text<'a>(value: &'a Value, member: &str) -> &'a str {
    let found = value[member].as_str();
    found.unwrap_or_else(|| panic!("no `{member}` in {value}"))
}

fn number(value: &Value, member: &str) -> u64 {
    let found = value[member].as_u64();
    found.unwrap_or_else(|| panic!("no `{member}` in {value}"))
}

fn position(value: &Value, member: &str) -> Position {
    text(value, member).parse().unwrap()
}

fn at(step: &Value) -> Duration {
    Duration::from_millis(number(step, "at"))
}

/// Parses the end of a connection, or the response to a draft.
fn ending(of: &Value) -> Ending {
    match of.as_str() {
        Some("cut") => return Ending::Cut("cut".to_owned()),
        Some(_) => return Ending::NotConnected("refused".to_owned()),
        None => {}
    }
    let body = of.to_string();
    let small = |member: &str| u16::try_from(number(of, member)).unwrap();
    match (of.get("http"), of.get("close")) {
        (Some(_), _) if of.get("code").is_none() => {
            ServerError::from_http(small("http"), b"<h1>sorry</h1>")
        }
        (Some(_), _) => ServerError::from_http(small("http"), body.as_bytes()),
        (None, Some(_)) => ServerError::from_close(small("close"), ""),
        (None, None) => ServerError::new(Problem::read(body.as_bytes()).unwrap(), Status::None),
    }
    .into()
}

#[test]
fn positions() {
    each(vectors!("positions.json"), |case| {
        let result = match text(case, "do") {
            "valid" => json!(text(case, "text").parse::<Position>().is_ok()),
            "above" => json!(position(case, "a") > position(case, "b")),
            "distance" => json!(distance(position(case, "from"), position(case, "to"))),
            "receive" => return receive(case),
            other => panic!("what is `{other}`?"),
        };
        assert_eq!(result, case["result"]);
    });
}

fn receive(case: &Value) {
    let topic = "news".parse().unwrap();
    let mut progress = Progress::default();
    progress.on_attached(&topic, position(case, "position"));
    let item = &case["item"];
    let item = if text(item, "type") == "gap" {
        let (from, to) = (text(item, "from"), text(item, "to"));
        gap("news", text(item, "reason"), from, to)
    } else {
        let position = position(item, "position");
        message("news", position.epoch.0, position.offset.0)
    };
    assert_eq!(json!(progress.is_new(&item)), case["deliver"]);
    progress.on_processed(&Mark::of(&item).unwrap());
    assert_eq!(progress.highest(&topic), Some(position(case, "result")));
}

#[test]
fn back_offs() {
    each(vectors!("back_off.json"), |case| {
        let tries = u32::try_from(number(case, "tries")).unwrap();
        let wait = back_off(tries, number(case, "chance"));
        assert_eq!(wait, Duration::from_millis(number(case, "result")));
    });
}

#[test]
fn courses() {
    each(vectors!("course.json"), |case| {
        let mut reconnect =
            ReconnectPolicy::among(usize::try_from(number(case, "addresses")).unwrap());
        for step in case["steps"].as_array().unwrap() {
            let Some(end) = step.get("end") else {
                reconnect.on_good(at(step));
                continue;
            };
            let next = match reconnect.on_end(&ending(end), at(step), number(step, "chance")) {
                Next::GiveUp => json!("give_up"),
                Next::Again {
                    after,
                    elsewhere,
                    renew,
                } => {
                    let after = u64::try_from(after.as_millis()).unwrap();
                    json!({"after": after, "elsewhere": elsewhere, "renew": renew})
                }
            };
            assert_eq!(next, step["next"], "{step}");
        }
    });
}

fn report(of: Report) -> Value {
    match of {
        Ok(acked) => {
            json!({"outcome": "acked", "position": acked.ack.position.unwrap().to_string()})
        }
        Err(PublishError::Unknown(_)) => json!({"outcome": "unknown"}),
        Err(error) => json!({"outcome": "not_placed", "code": failure::<()>(Err(error))}),
    }
}

/// Converts outcomes, with the ids of their drafts.
fn reports(of: Vec<(u64, Report)>) -> Value {
    let numbered = of.into_iter().map(|(id, one)| {
        let mut one = report(one);
        one["id"] = json!(id);
        one
    });
    numbered.collect()
}

#[test]
fn outboxes() {
    each(vectors!("outbox.json"), |case| {
        let mut unacked = DraftQueue::new(PublishTimeouts::default());
        for step in case["steps"].as_array().unwrap() {
            let now = at(step);
            if let Some(topics) = step.get("push") {
                for topic in topics.as_array().unwrap() {
                    unacked.push(draft(topic.as_str().unwrap(), Some("k")), now);
                }
            } else if let Some(expected) = step.get("due") {
                let due = std::iter::from_fn(|| unacked.next_due(now)).map(|due| {
                    json!({"id": due.id, "age": due.draft.key_age_ms, "in_order": due.in_order})
                });
                assert_eq!(&due.collect::<Value>(), expected, "{step}");
                // Otherwise the publisher's task would spin.
                assert!(unacked.due_at().is_none_or(|due| due > now), "{step}");
            } else if let Some(expected) = step.get("broken") {
                assert_eq!(&reports(unacked.on_broken("cut", now)), expected, "{step}");
            } else if let Some(expected) = step.get("expire") {
                let is_awake = unacked.wake_at().is_some_and(|wake| wake <= now);
                let expired = unacked.expire(now);
                assert_eq!(is_awake, !expired.is_empty(), "{step}");
                assert_eq!(&reports(expired), expected, "{step}");
            } else {
                let with = &step["with"];
                let sent = match with.get("position") {
                    Some(_) => Ok(acked("news", position(with, "position").offset.0)),
                    None => Err(ending(with)),
                };
                let outcome =
                    unacked.on_sent(number(step, "answer"), sent, now, number(step, "chance"));
                assert_eq!(json!(outcome.map(report)), step["report"], "{step}");
            }
        }
    });
}

/// Reads an item of a pattern, with the members that the vectors leave out.
fn pattern_item(item: &Value) -> Option<PatternItem> {
    let mut item = item.clone();
    if item["time"].is_null() {
        item["time"] = json!("1970-01-01T00:00:00.000Z");
    }
    (item["content_type"], item["data"]) = (json!("text/plain"), json!("hi"));
    let frame = json!({ "type": "items", "items": [item] }).to_string();
    let Ok(PatternFrame::Items { mut items, .. }) = PatternFrame::read(frame.as_bytes()) else {
        panic!("no items: {frame}")
    };
    crate::transport::pattern::item(items.pop()?)
}

#[test]
fn patterns() {
    each(vectors!("patterns.json"), |case| {
        let parsed = text(case, "from").parse::<PatternProgress>();
        assert_eq!(parsed.is_err(), case["invalid"] == true);
        let Ok(mut progress) = parsed else { return };
        for step in case["steps"].as_array().unwrap() {
            let (stops, mut delivered) = (step["stop"] == true, Vec::new());
            for (index, item) in step["items"].as_array().unwrap().iter().enumerate() {
                if stops && json!(delivered) == step["deliver"] {
                    break;
                }
                if let Some(item) = pattern_item(item) {
                    delivered.extend(progress.is_new(&item).then_some(index));
                    progress.on_item(&item);
                }
            }
            match stops {
                true => progress = progress.to_string().parse().unwrap(),
                false => progress.on_cursor(text(step, "cursor").to_owned()),
            }
            assert_eq!(json!(delivered), step["deliver"]);
            assert_eq!(progress.to_string(), text(step, "saved"));
        }
    });
}
