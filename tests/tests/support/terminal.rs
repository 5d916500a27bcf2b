//! A pseudo-terminal that captures a command's output.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;

use anyhow::{Context as _, Result};
use fanfare_tests::wait::within;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::TIMEOUT;

/// A terminal and the output that it has received.
pub struct Terminal {
    keys: File,
    shown: String,
    more: UnboundedReceiver<String>,
}

impl Terminal {
    /// Opens a terminal, and returns it with the file that a command writes to.
    pub fn open() -> Result<(Self, File)> {
        let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY)?;
        grantpt(&ours)?;
        unlockpt(&ours)?;
        let name = ptsname(&ours, Vec::new())?;
        let path = std::path::Path::new(std::ffi::OsStr::from_bytes(name.as_bytes()));
        let theirs = File::options().read(true).write(true).open(path)?;
        let (sender, more) = unbounded_channel();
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
        let terminal = Self {
            keys,
            shown: String::new(),
            more,
        };
        Ok((terminal, theirs))
    }

    /// Types a line.
    pub fn type_in(&mut self, line: &str) -> Result<()> {
        Ok(self.keys.write_all(format!("{line}\n").as_bytes())?)
    }

    /// Waits until the output contains `text` at least `times` times.
    pub async fn wait_for(&mut self, text: &str, times: usize) -> Result<()> {
        let read = async {
            while self.shown.matches(text).count() < times {
                let more = self.more.recv().await.context("the terminal is closed")?;
                self.shown.push_str(&more);
            }
            anyhow::Ok(())
        };
        let found = within("the output", TIMEOUT, read).await.flatten();
        found.with_context(|| format!("no {text:?} in {:?}", self.shown))
    }

    /// Returns the output read so far.
    pub fn so_far(&self) -> &str {
        &self.shown
    }

    /// Returns all output, once the other side is closed.
    pub async fn all(mut self) -> String {
        while let Some(more) = self.more.recv().await {
            self.shown.push_str(&more);
        }
        self.shown
    }
}
