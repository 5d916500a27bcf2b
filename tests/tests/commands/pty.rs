//! A pseudo-terminal that captures a command's output.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

/// A terminal and the output that it has received.
pub struct Terminal {
    keys: File,
    shown: String,
    more: Receiver<String>,
}

/// A terminal, and the file that a command writes to.
pub fn open() -> Result<(Terminal, File)> {
    let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY)?;
    grantpt(&ours)?;
    unlockpt(&ours)?;
    let name = ptsname(&ours, Vec::new())?;
    let path = std::path::Path::new(std::ffi::OsStr::from_bytes(name.as_bytes()));
    let theirs = File::options().read(true).write(true).open(path)?;
    let (sender, more) = channel();
    let mut ours = File::from(ours);
    let keys = ours.try_clone()?;
    std::thread::spawn(move || {
        let mut buffer = [0; 4_096];
        // An error means that the other side is closed.
        while let Ok(n @ 1..) = ours.read(&mut buffer) {
            let text = String::from_utf8_lossy(&buffer[..n]).into_owned();
            if sender.send(text).is_err() {
                return;
            }
        }
    });
    let terminal = Terminal {
        keys,
        shown: String::new(),
        more,
    };
    Ok((terminal, theirs))
}

impl Terminal {
    /// Types a line.
    pub fn type_in(&mut self, line: &str) -> Result<()> {
        Ok(self.keys.write_all(format!("{line}\n").as_bytes())?)
    }

    /// Waits until the output contains `text` at least `times` times.
    pub fn wait_for(&mut self, text: &str, times: usize, limit: Duration) -> Result<()> {
        let end = Instant::now() + limit;
        while self.shown.matches(text).count() < times {
            let left = end.saturating_duration_since(Instant::now());
            match self.more.recv_timeout(left) {
                Ok(more) => self.shown.push_str(&more),
                Err(why) => bail!("waited for {text:?}: {why}; shown: {:?}", self.shown),
            }
        }
        Ok(())
    }

    /// Returns the output read so far.
    pub fn so_far(&self) -> &str {
        &self.shown
    }

    /// Returns all output, once the other side is closed.
    pub fn all(mut self) -> String {
        self.shown.extend(self.more.iter());
        self.shown
    }
}
