//! Progress output: elapsed time, the current fault, acks and violations so far.

use std::io::{IsTerminal as _, Write as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fanfare_checker::{ContractChecker, Report, RunSettings};
use fanfare_workload::EventLog;
use parking_lot::Mutex;

/// Seconds between progress lines when the output is not a terminal.
const PROGRESS_INTERVAL_SECS: u64 = 15;

/// A shared handle for progress output.
#[derive(Clone, Debug)]
pub(super) struct Screen {
    begun: Instant,
    now: Arc<Mutex<String>>,
    terminal: bool,
}

impl Screen {
    pub(super) fn new() -> Self {
        Self {
            begun: Instant::now(),
            now: Arc::default(),
            terminal: std::io::stderr().is_terminal(),
        }
    }

    /// Prints a permanent line.
    pub(super) fn print_line(&self, what: &str) {
        let clear = if self.terminal { "\r\x1b[K" } else { "" };
        self.write(&format!("{clear}{} {what}\n", self.time()));
    }

    /// Sets the current activity.
    pub(super) fn now(&self, what: &str) {
        what.clone_into(&mut self.now.lock());
    }

    fn time(&self) -> String {
        let seconds = self.begun.elapsed().as_secs();
        format!("{:>3}:{:02}", seconds / 60, seconds % 60)
    }

    fn write(&self, text: &str) {
        // Progress output is optional, so a closed stderr is ignored.
        drop(std::io::stderr().write_all(text.as_bytes()));
    }

    /// Checks observations as they are recorded and prints progress, forever.
    pub(super) async fn watch(self, events: Arc<EventLog>, run: RunSettings) {
        let mut checker = ContractChecker::of(run);
        let mut tick = tokio::time::interval(Duration::from_secs(1));
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut read = 0;
        for second in 0..=u64::MAX {
            tick.tick().await;
            for line in events.since(read) {
                checker.see(&line);
                read += 1;
            }
            if !self.terminal && second % PROGRESS_INTERVAL_SECS != 0 {
                continue;
            }
            let (acks, messages) = (events.acks(), events.messages());
            let now = self.now.lock();
            let text = format!(
                "{} {now:<28} {acks} acks  {messages} messages  {}",
                self.time(),
                verdicts(checker.so_far())
            );
            drop(now);
            if self.terminal {
                self.write(&format!("\r\x1b[K{text}"));
            } else {
                self.write(&format!("{text}\n"));
            }
        }
    }
}

/// Formats the verdicts that have a nonzero count.
fn verdicts(report: &Report) -> String {
    let given = report.verdicts.iter().filter(|(_, count)| **count > 0);
    let given: Vec<String> = given
        .map(|(verdict, count)| format!("{verdict} {count}"))
        .collect();
    if given.is_empty() {
        return "no violations so far".to_owned();
    }
    given.join(", ")
}
