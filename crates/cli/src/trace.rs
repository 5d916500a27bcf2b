//! `fanfare trace`: prints what recently happened to a subject. The node that is asked collects the
//! events of all others.

use std::collections::BTreeSet;
use std::time::Duration;

use fanfare_client::{ClusterTrace, TraceCursor, TraceEntry, TraceQuery};
use fanfare_server::admin_json::{self, time};

use crate::args::Trace;
use crate::connection::{self, RetryingAdmin};
use crate::failure::Failure;
use crate::output;
use crate::table::sanitize;

/// The interval between the requests of `--follow`.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);

pub fn run(args: &Trace) -> Result<(), Failure> {
    connection::run_admin(&args.connection, async |machine, admin| {
        let mut query = TraceQuery {
            subject: args.subject.clone(),
            after: Some(TraceCursor::default()),
            limit: TraceQuery::MAX_EVENTS,
        };
        // The first request is not retried, so that a wrong address is reported at once.
        let mut trace = admin.trace(&query).await?;
        output::note(&summary(&args.subject, &trace));
        let limit = match args.follow {
            true => Duration::MAX,
            false => Duration::ZERO,
        };
        let client = RetryingAdmin {
            admin,
            clock: machine.clock,
            limit,
        };
        let mut missing = BTreeSet::new();
        loop {
            for entry in &trace.entries {
                output::result(
                    args.json,
                    admin_json::event(&args.subject, entry),
                    line(entry),
                )?;
            }
            note_changes(&mut missing, &trace);
            match (trace.more, args.follow) {
                (true, _) => {}
                (false, true) => client.clock.sleep(FOLLOW_INTERVAL).await,
                (false, false) => return connection::require_complete("events", missing.len()),
            }
            query.after = Some(trace.cursor);
            trace = client.call(async |admin| admin.trace(&query).await).await?;
        }
    })
}

fn summary(subject: &str, trace: &ClusterTrace) -> String {
    let since = trace.since_ms().map_or_else(|| "now".to_owned(), time);
    match trace.entries.is_empty() {
        true => format!(
            "no events of `{subject}` since {since}. The subject must equal the token's `sub`, and \
             clients without a correctly signed token are not recorded"
        ),
        false => format!("the trace reaches back to {since}; earlier events may be missing"),
    }
}

/// Reports the nodes that have stopped responding, or respond again.
fn note_changes(missing: &mut BTreeSet<String>, trace: &ClusterTrace) {
    for row in trace.nodes.iter().filter(|row| missing.remove(&row.node)) {
        let since = time(row.since_ms);
        output::note(&format!(
            "{} responds again, with its events since {since}",
            row.node
        ));
    }
    for row in &trace.unresponsive {
        if missing.insert(row.node.clone()) {
            output::note(&format!("no response from {}: {}", row.node, row.reason));
        }
    }
}

fn line(TraceEntry { node, event }: &TraceEntry) -> String {
    let written = event
        .positions
        .iter()
        .map(|(topic, at)| format!("{topic} {at}"));
    let written = written.collect::<Vec<_>>().join(", ");
    let parts = [
        event.topic.clone(),
        event.position.map(|position| format!("at {position}")),
        event.code.clone(),
        event.detail.as_ref().map(|detail| format!("({detail})")),
        (!written.is_empty()).then(|| format!("last written: {written}")),
        (event.count > 1).then(|| format!("{} times until {}", event.count, time(event.last_ms))),
    ];
    let address = event.address.map(|address| address.to_string());
    let source = [&event.session, &event.transport, &address, &event.client];
    let source: Vec<&str> = source.into_iter().flatten().map(String::as_str).collect();
    let mut text = format!(
        "{}  {node}  {:<12}",
        time(event.time_ms),
        event.kind.as_str()
    );
    for part in parts
        .into_iter()
        .flatten()
        .chain([format!("[{}]", source.join(" "))])
    {
        text.push_str("  ");
        text.push_str(&sanitize(&part, 2_000));
    }
    text
}
