//! Translates the lines of a driver into the events of the checker.

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::payload;
use crate::application::{Event, Failure, Outcome};

/// The event that a line stands for, if it has one.
pub(super) fn event(line: &Value) -> Result<Option<Event>> {
    let text = |member: &str| line[member].as_str().map(ToOwned::to_owned);
    let (name, code) = (text("as").unwrap_or_default(), text("code"));
    Ok(Some(match line["saw"].as_str().unwrap_or_default() {
        "ready" => Event::Ready { name },
        "message" => Event::Message {
            name,
            message: payload::read(line)?,
        },
        "gap" => Event::Gap {
            name,
            from: payload::position(&line["from"])?.offset,
            to: payload::position(&line["to"])?.offset,
        },
        "done" => Event::Done { name, code },
        "acked" | "failed" | "page" | "refreshed" => Event::Returned {
            name,
            results: vec![outcome(line)],
        },
        "results" => {
            let results = line["results"].as_array().context("`results` is no list")?;
            Event::Returned {
                name,
                results: results.iter().map(outcome).collect(),
            }
        }
        "status" if line["state"] == "closed" => Event::Closed { code },
        _ => return Ok(None),
    }))
}

fn outcome(result: &Value) -> Outcome {
    let code = result["code"].as_str();
    if code.is_none() && result["saw"] != "failed" {
        return Ok(payload::position(&result["position"])
            .ok()
            .map(|at| at.offset));
    }
    Err(Failure {
        code: code.unwrap_or("an error without a code").to_owned(),
        not_placed: result["outcome"] == "not_placed",
    })
}
