//! The file in which `fanfare sub` saves its position.
//!
//! The file is replaced atomically and synced before the command continues. Items printed after the
//! last save are printed again after a restart. Only one command can use a file at a time.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use fanfare_client::{BadProgress, PatternProgress, Progress, TopicPattern};
use fanfare_host::{Disk as _, RealDisk, system};
use tokio::io::AsyncReadExt as _;

use crate::failure::Failure;
use crate::text;

/// The file is saved after this many items even if more are ready. This bounds the number of items
/// that are repeated after a crash.
const BATCH: u32 = 256;

/// The content of a cursor file: the progress of the topics, and then a line `pattern PATTERN
/// PROGRESS` for each pattern.
#[derive(Debug, Default)]
pub struct Saved {
    pub topics: Progress,
    pub patterns: BTreeMap<TopicPattern, PatternProgress>,
}

impl Saved {
    fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.patterns.is_empty()
    }
}

impl fmt::Display for Saved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.topics.fmt(f)?;
        for (pattern, progress) in &self.patterns {
            writeln!(f, "pattern {pattern} {progress}")?;
        }
        Ok(())
    }
}

impl FromStr for Saved {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (mut topics, mut patterns) = (String::new(), BTreeMap::new());
        for (number, line) in (1..).zip(text.lines()) {
            match line.trim().split_once(char::is_whitespace) {
                Some(("pattern", rest)) => {
                    let invalid = || format!("line {number} is not `pattern PATTERN CURSOR`");
                    let (pattern, progress) = read_pattern(rest).ok_or_else(invalid)?;
                    patterns.insert(pattern, progress);
                }
                Some(_) | None => topics.push_str(line),
            }
            // A pattern leaves an empty line, so that errors have the line numbers of the file.
            topics.push('\n');
        }
        let topics = topics.parse().map_err(|why: BadProgress| why.to_string())?;
        Ok(Self { topics, patterns })
    }
}

fn read_pattern(text: &str) -> Option<(TopicPattern, PatternProgress)> {
    let (pattern, progress) = text.trim().split_once(char::is_whitespace)?;
    Some((pattern.parse().ok()?, progress.parse().ok()?))
}

/// An optional cursor file. Without a path, nothing is saved.
pub struct CursorFile {
    path: Option<PathBuf>,
    /// The open file, locked against other commands. `None` if the file does not exist yet.
    held: Option<File>,
    /// Items processed since the last save.
    unsaved: u32,
    /// True if a topic was attached since the last save.
    attached: bool,
}

impl CursorFile {
    /// Creates a cursor file that is stored at `path`, if there is one.
    pub fn at(path: Option<PathBuf>) -> Self {
        Self {
            path,
            held: None,
            unsaved: 0,
            attached: false,
        }
    }

    /// Locks and reads the file. Returns empty progress if it does not exist.
    pub async fn load(&mut self) -> Result<Saved, Failure> {
        let Some(path) = &self.path else {
            return Ok(Saved::default());
        };
        let Some((file, bytes)) = read(path).await.map_err(|error| bad(path, &error))? else {
            return Ok(Saved::default());
        };
        self.held = Some(file);
        let invalid = |why: &dyn std::fmt::Display| {
            bad(path, &format!("{why}\nDelete the file to start again"))
        };
        let text = text::read(&bytes).map_err(|e| invalid(&e))?;
        let progress: Saved = text.parse().map_err(|e: String| invalid(&e))?;
        // The file is never saved empty, and starting from the latest message would silently skip
        // messages.
        match progress.topics == Progress::default() && progress.patterns.is_empty() {
            true => Err(invalid(&"the file is empty")),
            false => Ok(progress),
        }
    }

    /// Records that an item was processed.
    pub fn processed(&mut self) {
        self.unsaved = self.unsaved.saturating_add(1);
    }

    /// Records that a topic was attached. Its position must be saved before an item is printed, so
    /// that a command that is killed afterwards does not restart from the latest message.
    pub fn attached(&mut self) {
        self.processed();
        self.attached = true;
    }

    /// Returns true if the file must be saved before anything is printed.
    pub fn lacks_a_topic(&self) -> bool {
        self.path.is_some() && self.attached
    }

    /// Returns true if a full batch is unsaved, so the file must be saved before continuing.
    pub fn save_is_due(&self) -> bool {
        self.path.is_some() && self.unsaved >= BATCH
    }

    /// Returns true if there is unsaved progress, which should be saved before waiting.
    pub fn has_unsaved_progress(&self) -> bool {
        self.path.is_some() && self.unsaved > 0
    }

    /// Saves any unsaved progress. Until a topic is attached, there is no position to save.
    ///
    /// This blocks, because a signal cancels the command wherever it awaits, and a cancelled save
    /// would repeat items after a restart.
    pub fn save(&mut self, progress: &Saved) -> Result<(), Failure> {
        let behind = self.has_unsaved_progress();
        (self.unsaved, self.attached) = (0, false);
        let Some(path) = self
            .path
            .as_ref()
            .filter(|_| behind && !progress.is_empty())
        else {
            return Ok(());
        };
        let text = progress.to_string();
        let written = replace(path, text.as_bytes(), self.held.is_some());
        self.held = Some(written.map_err(|error| bad(path, &error))?);
        Ok(())
    }
}

fn bad(path: &Path, why: &dyn std::fmt::Display) -> Failure {
    Failure::Usage(format!("--cursor-file: {}: {why}", path.display()))
}

/// Opens, locks and reads the file at `path`. Returns `None` if it does not exist.
async fn read(path: &Path) -> io::Result<Option<(File, Vec<u8>)>> {
    system::recover_file(path)?;
    loop {
        let file = match tokio::fs::File::open(path).await {
            Ok(file) => file.into_std().await,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        // On Windows, reading a file that another command has locked would fail.
        lock(&file)?;
        // The previous holder of the lock may have replaced the file after it was opened here.
        if system::is_same_file(&file, path)? {
            let (mut file, mut bytes) = (tokio::fs::File::from_std(file), Vec::new());
            file.read_to_end(&mut bytes).await?;
            return Ok(Some((file.into_std().await, bytes)));
        }
    }
}

/// Replaces the file atomically: writes and syncs a temporary file, renames it, and syncs the
/// directory. The new file is locked before it becomes visible.
fn replace(path: &Path, bytes: &[u8], held: bool) -> io::Result<File> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let temporary = PathBuf::from(temporary);
    let mut options = File::options();
    // Do not truncate before taking the lock, because another command may be writing this file.
    let file = options
        .create(true)
        .truncate(false)
        .write(true)
        .open(&temporary);
    let mut file = file?;
    lock(&file)?;
    file.set_len(0)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    if !held && path.try_exists()? {
        return Err(in_use());
    }
    RealDisk.rename(&temporary, path)?;
    let dir = match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        Some(_) | None => Path::new("."),
    };
    RealDisk.sync_dir(dir)?;
    Ok(file)
}

/// Locks the file, because two commands that share it would overwrite each other's position. On
/// file systems without locks, the file is unprotected.
fn lock(file: &File) -> io::Result<()> {
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(in_use()),
        Ok(()) | Err(TryLockError::Error(_)) => Ok(()),
    }
}

fn in_use() -> io::Error {
    io::Error::other("another command is using this file; give each command its own")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn saves_are_atomic_and_invalid_files_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("orders.cursor");
        let mut file = CursorFile::at(Some(path.clone()));
        assert!(file.load().await.unwrap().is_empty());
        let text = "C42\n7-43 news\npattern orders.> AgCURSOR042 7-1 orders.9\n";
        let progress: Saved = text.parse().unwrap();
        file.attached();
        assert!(file.has_unsaved_progress() && file.lacks_a_topic() && !file.save_is_due());
        file.save(&progress).unwrap();
        assert!(!file.has_unsaved_progress() && !file.lacks_a_topic());
        file.processed();
        file.save(&progress).unwrap();
        drop(file);
        let mut file = CursorFile::at(Some(path.clone()));
        assert_eq!(file.load().await.unwrap().to_string(), text);
        drop(file);
        let mut left = tokio::fs::read_dir(&dir).await.unwrap();
        let only = left.next_entry().await.unwrap().unwrap();
        assert_eq!(only.path(), path);
        let more = left.next_entry().await.unwrap();
        assert!(more.is_none(), "no temporary file is left");
        for corrupt in [
            "",
            "\n",
            "latest news\n",
            "C42\nnews\n",
            "pattern a.>\n",
            "pattern a.> 7-1\n",
        ] {
            tokio::fs::write(&path, corrupt).await.unwrap();
            let loaded = CursorFile::at(Some(path.clone())).load().await;
            assert!(matches!(loaded, Err(Failure::Usage(_))), "{corrupt:?}");
        }
    }

    #[tokio::test]
    async fn two_commands_cannot_share_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("orders.cursor");
        let [mut first, mut second] = [(); 2].map(|()| CursorFile::at(Some(path.clone())));
        first.load().await.unwrap();
        second.load().await.unwrap();
        let progress: Saved = "C42".parse().unwrap();
        first.attached();
        first.save(&progress).unwrap();
        second.attached();
        let message = second.save(&progress).unwrap_err().text();
        assert!(message.contains("another command"), "{message}");
        let mut third = CursorFile::at(Some(path.clone()));
        assert!(third.load().await.is_err(), "the first one still runs");
        first.processed();
        first.save(&progress).unwrap();
        drop(first);
        assert_eq!(third.load().await.unwrap().topics, progress.topics);
    }

    #[test]
    fn unsaved_progress_is_bounded_and_tracked_only_with_a_file() {
        let mut file = CursorFile::at(Some("a".into()));
        (0..BATCH).for_each(|_| file.processed());
        assert!(file.save_is_due());
        let mut none = CursorFile::at(None);
        none.processed();
        assert!(!none.has_unsaved_progress());
    }
}
