//! Logging to stderr: the `tracing` subscriber, which the binary installs once, and plain messages
//! for the user who started the process.
//!
//! `error` means that an operator must act, and `warn` that one should look. `info` reports that
//! the node's state changed or that a session ended.

mod lines;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal as _};
use std::panic::{self, PanicHookInfo};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use fanfare_host::Counter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt;

use crate::config::{LogFormat, Logs};
use lines::LineWriter;

/// Process messages and panics are logged regardless of the filter.
const PROCESS_FILTER: &str = "fanfare::process=info";
/// Administrative changes are logged unless the filter names this target.
const AUDIT_FILTER: &str = "fanfare::audit=info";
/// Noise that is hidden unless the filter asks for it: ractor's actor ids before each line, and an
/// error that each replica logs at every shutdown.
const QUIET_FILTER: &str = "ractor=warn,openraft::raft::stream_append=off";
/// How long to wait for the last log lines when the process exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static PANICS: Counter = Counter::new();

/// The writer and the format, once logging is set up.
static STDERR: OnceLock<(LineWriter, LogFormat)> = OnceLock::new();

/// Sends log lines and panic messages to stderr. Logging never blocks or fails: lines that cannot
/// be written are dropped and counted.
///
/// Returns an error if the filter is malformed or logging is already set up.
pub fn init(logs: &Logs) -> anyhow::Result<()> {
    let filter = format!("{AUDIT_FILTER},{QUIET_FILTER},{}", logs.filter);
    let filter = EnvFilter::try_new(filter)?.add_directive(PROCESS_FILTER.parse()?);
    let lines = LineWriter::spawn(io::stderr(), |lost| {
        tracing::warn!(
            target: "fanfare::process",
            lost, "some log lines were lost: they could not be written fast enough, or not at all"
        );
    })?;
    let to = fmt()
        .with_env_filter(filter)
        .log_internal_errors(false)
        .with_writer(lines.clone());
    let set = match logs.format {
        LogFormat::Text => to.with_ansi(io::stderr().is_terminal()).try_init(),
        LogFormat::Json => to.json().flatten_event(true).try_init(),
    };
    set.map_err(|e| anyhow::anyhow!("logging is already set up: {e}"))?;
    STDERR.get_or_init(|| (lines, logs.format));
    panic::set_hook(Box::new(log_panic));
    Ok(())
}

/// Writes a message for the user, in order with the log lines. Returns false if logging is not set
/// up.
pub fn note(text: &str) -> bool {
    match STDERR.get() {
        Some((lines, LogFormat::Text)) => lines.put(format!("{text}\n").as_bytes()),
        Some((_, LogFormat::Json)) => tracing::info!(target: "fanfare::process", "{text}"),
        None => return false,
    }
    true
}

/// Writes an error message like [`note`]. In the text format it is prefixed with `name`.
pub fn error(name: &str, text: &str) -> bool {
    match STDERR.get() {
        Some((lines, LogFormat::Text)) => lines.put(format!("{name} {text}\n").as_bytes()),
        Some((_, LogFormat::Json)) => tracing::error!(target: "fanfare::process", "{text}"),
        None => return false,
    }
    true
}

/// Waits briefly for queued log lines to be written. The wait is bounded so that a blocked reader
/// cannot keep the process from exiting.
pub fn flush() {
    if let Some((lines, _)) = STDERR.get() {
        lines.flush(FLUSH_TIMEOUT);
    }
}

/// Returns the number of log lines that this process has dropped.
pub(crate) fn lost() -> u64 {
    STDERR.get().map_or(0, |(lines, _)| lines.lost())
}

/// Returns the number of panics in this process.
pub(crate) fn panics() -> u64 {
    PANICS.get()
}

/// Logs a panic like any other event. The default hook writes to stderr directly and could block.
fn log_panic(info: &PanicHookInfo<'_>) {
    PANICS.inc();
    let why = info.payload_as_str().unwrap_or("no message");
    let thread = thread::current();
    let thread = thread.name().unwrap_or("?");
    let at = info.location().map(ToString::to_string).unwrap_or_default();
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        tracing::error!(
            target: "fanfare::process", thread, at, %backtrace, "panicked: {why}"
        );
    } else {
        tracing::error!(target: "fanfare::process", thread, at, "panicked: {why}");
    }
}
