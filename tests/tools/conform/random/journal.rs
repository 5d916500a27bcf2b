//! The log of a run, and the part of it that explains a failure.

use std::time::Duration;

use serde_json::Value;

/// An excerpt has at most this many lines.
const MAX_EXCERPT_LINES: usize = 70;
/// Longer texts and lists in a line are shortened.
const MAX_TEXT_LENGTH: usize = 160;
const MAX_LIST_LENGTH: usize = 8;

/// Commands, lines and faults, with their times.
#[derive(Default)]
pub(super) struct Journal {
    /// Each line, and whether it concerns the client as a whole.
    lines: Vec<(String, bool)>,
    status: Value,
}

impl Journal {
    /// Notes something that happened around the client.
    pub(super) fn note(&mut self, now: Duration, text: &str) {
        self.push(now, text, true);
    }

    /// Notes a command (`>`), a line of the driver (`<`), or a message of the application's server (`+`).
    pub(super) fn line(&mut self, now: Duration, direction: char, line: &Value) {
        // A driver may print the same status for each attempt to connect.
        if line["saw"] == "status" && std::mem::replace(&mut self.status, line.clone()) == *line {
            return;
        }
        let general = direction != '+' && line.get("as").is_none();
        self.push(now, &format!("{direction} {}", shorten(line)), general);
    }

    fn push(&mut self, now: Duration, text: &str, general: bool) {
        self.lines
            .push((format!("{:7.3} {text}\n", now.as_secs_f64()), general));
    }

    pub(super) fn whole(&self) -> String {
        self.lines.iter().map(|(text, _)| text.as_str()).collect()
    }

    /// The lines that name a subscription, call or message, among those that concern the whole client.
    pub(super) fn excerpt(&self, subject: &str) -> String {
        let names = |text: &str| {
            text.split(|c: char| !c.is_ascii_alphanumeric())
                .any(|word| word == subject)
        };
        let relevant = self
            .lines
            .iter()
            .filter(|(text, general)| *general || names(text));
        let relevant: Vec<&str> = relevant.map(|(text, _)| text.as_str()).collect();
        let (earlier, last) = relevant.split_at(relevant.len().saturating_sub(MAX_EXCERPT_LINES));
        let first = earlier.iter().find(|text| names(text));
        let omitted = (!earlier.is_empty()).then_some(&"    ...\n");
        first
            .into_iter()
            .chain(omitted)
            .chain(last)
            .copied()
            .collect()
    }
}

fn shorten(value: &Value) -> Value {
    match value {
        Value::String(text) if text.len() > MAX_TEXT_LENGTH => {
            let start: String = text.chars().take(16).collect();
            format!("{start}... ({} bytes)", text.len()).into()
        }
        Value::Array(items) => {
            let more = (items.len() > MAX_LIST_LENGTH)
                .then(|| format!("... ({} in all)", items.len()).into());
            items
                .iter()
                .take(MAX_LIST_LENGTH)
                .map(shorten)
                .chain(more)
                .collect()
        }
        Value::Object(members) => members
            .iter()
            .map(|(name, member)| (name, shorten(member)))
            .collect(),
        other => other.clone(),
    }
}
