//! Collects a simulation's log lines, stamped with simulated time. It keeps the last lines for
//! failure reports, optionally writes all to a file, and computes a digest for comparing runs.

use std::collections::VecDeque;
use std::fmt;
use std::fs::File;
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use crate::clock::now;

/// The number of lines kept in memory.
const MAX_LINES: usize = 200;

/// The default log filter.
pub const DEFAULT: &str = "info,turmoil=off,openraft=error";

#[derive(Default)]
struct State {
    last: VecDeque<String>,
    lines: u64,
    digest: DefaultHasher,
    file: Option<BufWriter<File>>,
}

/// The logs of this process. Clones share the same state.
#[derive(Clone, Default)]
pub struct Logs(Arc<Mutex<State>>);

impl Logs {
    /// Starts collecting the lines that pass `filter`, and also writes them to `file` if one is
    /// given.
    pub fn begin(filter: &str, file: Option<&Path>) -> io::Result<Self> {
        let logs = Self::default();
        logs.state().file = file.map(File::create).transpose()?.map(BufWriter::new);
        let subscriber = tracing_subscriber::fmt()
            .with_env_filter(EnvFilter::new(filter))
            .with_timer(Simulated)
            .with_ansi(false)
            .with_writer(logs.clone());
        subscriber.try_init().map_err(io::Error::other)?;
        Ok(logs)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Returns the most recent lines.
    pub fn last(&self) -> String {
        self.state().last.iter().map(String::as_str).collect()
    }

    /// Returns the number of lines and a hash of all of them.
    pub fn digest(&self) -> (u64, u64) {
        let mut state = self.state();
        if let Some(file) = &mut state.file {
            file.flush().expect("the log file is writable");
        }
        (state.lines, state.digest.finish())
    }
}

/// Formats timestamps as simulated seconds.
struct Simulated;

impl FormatTime for Simulated {
    fn format_time(&self, to: &mut Writer<'_>) -> fmt::Result {
        write!(to, "{:>10.6}", now().as_secs_f64())
    }
}

impl<'a> MakeWriter<'a> for Logs {
    type Writer = Self;

    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}

impl io::Write for Logs {
    /// Each call receives one whole event.
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let mut state = self.state();
        state.digest.write(text);
        state.lines += 1;
        if let Some(file) = &mut state.file {
            file.write_all(text)?;
        }
        if state.last.len() == MAX_LINES {
            state.last.pop_front();
        }
        state
            .last
            .push_back(String::from_utf8_lossy(text).into_owned());
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
