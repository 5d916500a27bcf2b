//! Records operations in the format of `tests/porcupine`, and lets that program check them. Its own
//! clients cannot run in the simulation.

use std::process::{self, Command};
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Event, Line};
use fanfare_workload::nanos;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::clock::now;

/// The prefix of the topics in a history.
pub(crate) const PREFIX: &str = "porcupine.";
/// The environment variable with the path of the program.
const PROGRAM: &str = "PORCUPINE_BIN";
/// The program reaches no verdict with fewer successful operations.
const MIN_COMPLETED: usize = 200;

/// The operations that have ended.
#[derive(Default)]
pub(crate) struct History(Mutex<Vec<Value>>);

impl History {
    /// Adds an operation that ends now. `rest` has its outcome, and the members of its kind.
    pub(crate) fn add(&self, kind: &str, topic: &str, client: usize, began: Duration, rest: Value) {
        let mut operation = rest;
        operation["kind"] = json!(kind);
        operation["topic"] = json!(topic);
        operation["client"] = json!(client);
        operation["call"] = json!(nanos(began));
        operation["return"] = json!(nanos(now()));
        self.0.lock().push(operation);
    }

    /// Returns whether enough operations have succeeded for the program to reach a verdict.
    pub(crate) fn is_long_enough(&self) -> bool {
        let operations = self.0.lock();
        let done = operations.iter().filter(|one| one["outcome"] == "done");
        done.count() >= MIN_COMPLETED
    }

    /// Fails unless the program finds the history linearizable, and then leaves its files behind.
    pub(crate) fn check(&self) -> Result<()> {
        let Some(program) = env::var_os(PROGRAM) else {
            println!("Porcupine has not checked the history, because {PROGRAM} is not set");
            return Ok(());
        };
        let dir = env::temp_dir().join(format!("fanfare-sim-{}", process::id()));
        let file = dir.join("porcupine.history");
        fs::create_dir_all(&dir)?;
        let lines = String::from_iter(self.0.lock().iter().map(|one| format!("{one}\n")));
        fs::write(&file, lines)?;
        let ran = Command::new(program).arg("check").arg(&file).output();
        let ran = ran.context(PROGRAM)?;
        let text = [ran.stdout, ran.stderr].concat();
        let text = String::from_utf8_lossy(&text);
        ensure!(ran.status.success(), "{}: {text}", file.display());
        print!("Porcupine: {text}");
        Ok(fs::remove_dir_all(dir)?)
    }
}

/// Returns true for a replica's dump of such a topic, whose publishes the checker has not seen.
pub(crate) fn is_of_porcupine(line: &Line) -> bool {
    matches!(&line.event, Event::Final { topic, .. } if topic.starts_with(PREFIX))
}
