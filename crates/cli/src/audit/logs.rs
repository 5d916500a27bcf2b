//! Merges the audit lines of several logs, which may be unsorted and may overlap.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use tokio::io::AsyncRead;

use super::line::{self, Event, Line, Time};
use crate::failure::{Failure, or_usage_error};
use crate::output;
use crate::text::Lines;

/// The lines are sorted in memory, and this many take a few GiB.
const MAX_LINES: usize = 5_000_000;

/// Each line comes with its place, as `FILE:LINE`.
#[derive(Default)]
pub struct Logs {
    pub events: BTreeMap<Event, String>,
    pub unreadable: Vec<(Option<Time>, String)>,
    pub losses: BTreeMap<Time, String>,
}

impl Logs {
    pub async fn read(files: &[PathBuf]) -> Result<Self, Failure> {
        let mut logs = Self::default();
        for path in files {
            let name = path.display().to_string();
            let added = if name == "-" {
                logs.add("stdin", tokio::io::stdin()).await
            } else {
                let file = or_usage_error(&name, tokio::fs::File::open(path).await)?;
                logs.add(&name, file).await
            };
            or_usage_error(&name, added)?;
        }
        Ok(logs)
    }

    pub async fn add(&mut self, name: &str, input: impl AsyncRead + Unpin) -> io::Result<()> {
        let mut lines = Lines::text(input);
        let (mut number, mut is_log, mut is_binary) = (0_u64, false, false);
        while let Some(bytes) = lines.next().await? {
            number += 1;
            let place = || format!("{name}:{number}");
            let line = line::parse(&String::from_utf8_lossy(&bytes));
            is_log |= line != Line::Unknown;
            match line {
                // In another encoding, a subject would name somebody else.
                Line::Event(event) if str::from_utf8(&bytes).is_err() => {
                    self.unreadable.push((Some(event.time), place()))
                }
                Line::Event(event) => {
                    self.events.entry(*event).or_insert_with(place);
                }
                Line::Unreadable(time) => self.unreadable.push((time, place())),
                Line::Loss(time) => {
                    self.losses.entry(time).or_insert_with(place);
                }
                Line::Diagnostic => {}
                // A crash can leave NULs in a log too, but not between its characters.
                Line::Unknown => {
                    is_binary |= bytes
                        .split(|byte| *byte == 0)
                        .filter(|part| !part.is_empty())
                        .count()
                        > 2
                        || bytes.starts_with(b"\x1f\x8b")
                }
            }
            if self.events.len() + self.unreadable.len() + self.losses.len() > MAX_LINES {
                return Err(io::Error::other(
                    "there are too many audit lines: leave out those from before the snapshot",
                ));
            }
        }
        if is_binary {
            return Err(io::Error::other(
                "this is not a text file: decompress it, print it with journalctl, or save it as UTF-8",
            ));
        }
        if !is_log {
            output::note(&format!(
                "warning: {name} has no line that a node has logged"
            ));
        }
        Ok(())
    }
}
