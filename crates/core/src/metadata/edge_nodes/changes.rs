//! Keeps the view of an edge node up to date. A view can have megabytes of revocations, so an edge
//! node that is only a little behind receives the commands that it has missed instead.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::view::{Command, View};

/// The number of commands that are kept.
const MAX_CHANGES: usize = 1_024;

/// What an edge node needs to reach a storage node's version of the view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ViewUpdate {
    Whole(Arc<View>),
    /// The commands that lead from the edge node's version to `version`.
    Commands {
        commands: Vec<Command>,
        version: u64,
    },
}

impl ViewUpdate {
    /// Returns the updated view, or `None` if the commands do not lead from `view` to their version.
    pub fn apply_to(self, view: &View) -> Option<Arc<View>> {
        match self {
            Self::Whole(whole) => Some(whole),
            Self::Commands { commands, version } => {
                let mut view = view.clone();
                for command in &commands {
                    view.apply(command);
                }
                (view.version == version).then(|| Arc::new(view))
            }
        }
    }
}

/// The latest commands that changed the view, without a gap.
#[derive(Debug, Default)]
pub struct RecentChanges {
    /// Each command, after the version to which it was applied.
    commands: VecDeque<(u64, Command)>,
    /// The version after the last command.
    version: u64,
}

impl RecentChanges {
    /// Records that `command` changed the view from version `before` to `after`.
    pub fn record(&mut self, before: u64, command: &Command, after: u64) {
        // A snapshot or a repair changes the view without a command.
        if before != self.version {
            self.commands.clear();
        }
        // Before a hold, the old cluster may have used the same versions for other views.
        if matches!(command, Command::AdoptCopy { .. }) {
            self.commands.clear();
            self.version = after;
            return;
        }
        if self.commands.len() == MAX_CHANGES {
            self.commands.pop_front();
        }
        self.commands.push_back((before, command.clone()));
        self.version = after;
    }

    /// Returns the update that brings version `known` to at least that of `view`.
    pub fn update(&self, known: u64, view: Arc<View>) -> ViewUpdate {
        let first = self.commands.binary_search_by_key(&known, |(at, _)| *at);
        match first {
            Ok(first) if known > 0 && self.version >= view.version => ViewUpdate::Commands {
                commands: (self.commands.range(first..).map(|(_, c)| c.clone())).collect(),
                version: self.version,
            },
            Ok(_) | Err(_) => ViewUpdate::Whole(view),
        }
    }
}
