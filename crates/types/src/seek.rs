//! Reading from a time, and reading backwards.
//!
//! Both are built on forward pages, which works because the offsets of a stream are consecutive.
//! Each search is a value that names the next page to read, and the edge reads it.

mod backward;
mod time;

pub use backward::{BackwardPage, BackwardSearch};
pub use time::TimeSearch;

use crate::gap::{Gap, Since};
use crate::position::{Epoch, Position};

/// Where a client wants to start. The edge turns a time into a [`Since`] before it asks a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAt {
    Since(Since),
    /// At the first message of this time or later, in milliseconds since 1970.
    Time(u64),
}

impl From<Since> for StartAt {
    fn from(since: Since) -> Self {
        Self::Since(since)
    }
}

impl StartAt {
    /// Returns the position to resume from, if the start is one.
    pub fn position(self) -> Option<Position> {
        match self {
            Self::Since(since) => since.position(),
            Self::Time(_) => None,
        }
    }
}

/// The exclusive upper end of a page that is read backwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Before {
    /// The page begins with the newest message.
    End,
    Position(Position),
    /// The time in milliseconds since 1970.
    Time(u64),
}

/// Returns true if a gap shows that the stream of this epoch has ended during a search.
fn ends_stream(gap: &Gap, epoch: Epoch) -> bool {
    gap.to.epoch != epoch || gap.to <= gap.from
}

#[cfg(test)]
mod tests;
