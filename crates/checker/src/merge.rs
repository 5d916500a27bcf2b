//! Merges the files of a run into one stream in time order. Only a bounded number of lines per file
//! are held in memory.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use crate::observation::Line;

/// The number of lines per file that are buffered and sorted. Threads that share a recorder write
/// slightly out of order.
const LOOK_AHEAD: usize = 4_096;

/// The reason why a run could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("{path} cannot be read")]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("{path}, line {line} is not an observation")]
    Line {
        path: PathBuf,
        line: u64,
        #[source]
        source: serde_json::Error,
    },
    #[error("{path} does not say how the run was set up")]
    Run {
        path: PathBuf,
        #[source]
        source: serde_json::Error,
    },
    #[error("{path} has no *.jsonl files: name the directory that the run wrote")]
    Nothing { path: PathBuf },
}

/// The lines of many files, ordered by time. A writer's lines with equal times keep their order.
pub(crate) struct Merge {
    files: Vec<Source>,
    /// The time of each file's earliest line, and the file's index.
    next: BinaryHeap<Reverse<(u64, usize)>>,
}

impl Merge {
    /// Opens all `*.jsonl` files in a directory.
    pub(crate) fn dir(dir: &Path) -> Result<Self, ReadError> {
        let failed = unreadable(dir);
        let mut paths = Vec::new();
        for entry in std::fs::read_dir(dir).map_err(&failed)? {
            let path = entry.map_err(&failed)?.path();
            if path
                .extension()
                .is_some_and(|extension| extension == "jsonl")
            {
                paths.push(path);
            }
        }
        paths.sort();
        if paths.is_empty() {
            let path = dir.to_owned();
            return Err(ReadError::Nothing { path });
        }
        let mut files = Vec::new();
        let mut next = BinaryHeap::new();
        for (index, path) in paths.into_iter().enumerate() {
            let mut file = Source::open(path)?;
            file.fill()?;
            next.extend(file.earliest().map(|t| Reverse((t, index))));
            files.push(file);
        }
        Ok(Self { files, next })
    }

    /// Returns the next line, or `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<Line>, ReadError> {
        let Some(Reverse((_, index))) = self.next.pop() else {
            return Ok(None);
        };
        let file = &mut self.files[index];
        let line = file.take();
        file.fill()?;
        self.next
            .extend(file.earliest().map(|t| Reverse((t, index))));
        Ok(line)
    }
}

fn unreadable(path: &Path) -> impl Fn(std::io::Error) -> ReadError {
    |source| ReadError::File {
        path: path.to_owned(),
        source,
    }
}

/// Opens a file of a run.
#[expect(clippy::disallowed_methods, reason = "not node storage")]
pub(crate) fn open(path: &Path) -> std::io::Result<File> {
    File::open(path)
}

/// One file and its buffered lines.
struct Source {
    path: PathBuf,
    lines: Option<BufReader<File>>,
    number: u64,
    /// The buffered lines, by time and then by line number.
    waiting: BTreeMap<(u64, u64), Line>,
}

impl Source {
    fn open(path: PathBuf) -> Result<Self, ReadError> {
        let file = open(&path).map_err(unreadable(&path))?;
        Ok(Self {
            path,
            lines: Some(BufReader::new(file)),
            number: 0,
            waiting: BTreeMap::new(),
        })
    }

    fn earliest(&self) -> Option<u64> {
        Some(self.waiting.first_key_value()?.1.t)
    }

    fn take(&mut self) -> Option<Line> {
        Some(self.waiting.pop_first()?.1)
    }

    /// Fills the buffer. A final line without a newline is skipped, because its writer was killed
    /// while writing it.
    fn fill(&mut self) -> Result<(), ReadError> {
        let mut text = Vec::new();
        while self.waiting.len() < LOOK_AHEAD {
            let Some(lines) = &mut self.lines else {
                return Ok(());
            };
            text.clear();
            let read = lines.read_until(b'\n', &mut text);
            read.map_err(unreadable(&self.path))?;
            if text.last() != Some(&b'\n') {
                self.lines = None;
                return Ok(());
            }
            self.number += 1;
            let line: Line = serde_json::from_slice(&text).map_err(|source| ReadError::Line {
                path: self.path.clone(),
                line: self.number,
                source,
            })?;
            self.waiting.insert((line.t, self.number), line);
        }
        Ok(())
    }
}
