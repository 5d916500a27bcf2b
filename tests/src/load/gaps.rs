//! The gaps of a run, by topic and reason.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use fanfare_checker::{Event, Line};
use fanfare_workload::actions::is_of_actions;
use serde_json::{Value, json};

/// The number of rows in the text report. The JSON report has all.
const MAX_ROWS: usize = 20;

/// The gaps that the subscribers of one topic got for one reason.
#[derive(Debug)]
struct Row {
    count: u64,
    first: Duration,
    last: Duration,
}

#[derive(Debug)]
pub(super) struct Gaps(BTreeMap<(String, String), Row>);

impl Gaps {
    /// Collects the gaps from lines that are sorted by time.
    pub(super) fn new(lines: &[Line]) -> Self {
        let mut rows = BTreeMap::new();
        for Line { t, event, .. } in lines.iter().filter(|line| !is_of_actions(line)) {
            if let Event::Gap { topic, reason, .. } = event {
                let at = Duration::from_nanos(*t);
                let new = Row {
                    count: 0,
                    first: at,
                    last: at,
                };
                let row = rows.entry((topic.clone(), reason.clone())).or_insert(new);
                (row.count, row.last) = (row.count + 1, at);
            }
        }
        Self(rows)
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(|(topic, _)| topic.as_str())
    }

    pub(super) fn json(&self) -> Value {
        let rows = self.0.iter().map(|((topic, reason), row)| {
            json!({
                "topic": topic,
                "reason": reason,
                "count": row.count,
                "first_ms": row.first.as_millis(),
                "last_ms": row.last.as_millis(),
            })
        });
        rows.collect()
    }
}

impl fmt::Display for Gaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for ((topic, reason), Row { count, first, last }) in self.0.iter().take(MAX_ROWS) {
            writeln!(
                f,
                "gaps in {topic}: {count} {reason}, from {first:.1?} to {last:.1?}"
            )?;
        }
        match self.0.len().saturating_sub(MAX_ROWS) {
            0 => Ok(()),
            more => writeln!(f, "{more} more rows of gaps are in the output of --json"),
        }
    }
}
