//! Positions for clients that learn the epoch only when they subscribe, and then track offsets.
//!
//! A topic gets its epoch with its first message (C19). A client that subscribes earlier is given a
//! reference to that future epoch, which is resolved when it returns.

use std::fmt;
use std::str::FromStr;

use crate::gap::{Answer, GapReason, Resumed, Since};
use crate::position::{BadPosition, Epoch, Offset, Position};

/// An epoch, which may not have begun yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochRef {
    /// Written as `7`.
    Exact(Epoch),
    /// Written as `7+`: the epoch that follows the position `7-0` without a gap.
    After(Epoch),
}

impl fmt::Display for EpochRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exact(Epoch(epoch)) => write!(f, "{epoch}"),
            Self::After(Epoch(epoch)) => write!(f, "{epoch}+"),
        }
    }
}

impl FromStr for EpochRef {
    type Err = BadPosition;

    fn from_str(text: &str) -> Result<Self, BadPosition> {
        let epoch = |digits: &str| match digits.as_bytes() {
            [b'1'..=b'9', ..] => digits.parse().map(Epoch).map_err(|_| BadPosition),
            _ => Err(BadPosition),
        };
        match text.strip_suffix('+') {
            Some(digits) => epoch(digits).map(Self::After),
            None => epoch(text).map(Self::Exact),
        }
    }
}

/// The last message that a client has processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bookmark {
    pub epoch: EpochRef,
    pub offset: Offset,
}

impl Bookmark {
    /// Returns the topic's head.
    pub fn head(resumed: &Resumed) -> Self {
        let Position { epoch, offset } = resumed.head;
        let epoch = match resumed.exists {
            true => EpochRef::Exact(epoch),
            false => EpochRef::After(epoch),
        };
        Self { epoch, offset }
    }

    /// Returns the position after which delivery starts.
    pub fn start(resumed: &Resumed) -> Self {
        Self {
            offset: resumed.begin().offset,
            ..Self::head(resumed)
        }
    }

    /// Returns the request whose response [`resolve`](Self::resolve) needs.
    pub fn probe(self) -> Since {
        match self.epoch {
            EpochRef::Exact(Epoch(0)) | EpochRef::After(Epoch(0)) => Since::Latest,
            EpochRef::Exact(epoch) => Since::After(Position::new(epoch.0, self.offset.0)),
            EpochRef::After(epoch) => Since::After(Position::new(epoch.0, 0)),
        }
    }

    /// Returns the position, or `None` if the bookmark is not from the topic's current epoch. The
    /// position may be beyond the head, or no longer retained.
    pub fn resolve(self, probed: &Resumed) -> Option<Position> {
        let (epoch, offset) = (probed.head.epoch, self.offset);
        let is_current = match probed.answer {
            Answer::Recovered(_) => true,
            Answer::Gap(gap) => {
                matches!(gap.reason, GapReason::Trimmed(_)) || self.epoch == EpochRef::Exact(epoch)
            }
            Answer::Latest => false,
        };
        let is_possible = probed.exists || offset == Offset(0);
        (is_current && is_possible).then_some(Position { epoch, offset })
    }
}

#[cfg(test)]
mod tests;
