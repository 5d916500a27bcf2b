//! Positions of messages in a topic's stream, and their ordering.

use std::fmt;
use std::str::FromStr;

/// Identifies a stream of a topic. A higher epoch is a newer stream. It is not a Raft term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u64);

/// The number of a message in its stream: 1, 2, 3 … without holes. 0 is before the first message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset(pub u64);

impl Offset {
    /// Returns the next offset.
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the previous offset, saturating at 0.
    pub fn before(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

/// The position of a message in a topic. As a reader's position, it means everything up to and
/// including that message.
///
/// Positions are ordered by epoch and then by offset, and are written `EPOCH-OFFSET`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub epoch: Epoch,
    pub offset: Offset,
}

impl Position {
    /// `0-0`, which as an expectation means "no message yet". No stream has epoch 0.
    pub const NONE: Self = Self {
        epoch: Epoch(0),
        offset: Offset(0),
    };

    /// Creates a position from an epoch and an offset.
    pub const fn new(epoch: u64, offset: u64) -> Self {
        Self {
            epoch: Epoch(epoch),
            offset: Offset(offset),
        }
    }

    /// Returns the next position in the same stream.
    pub fn next(self) -> Self {
        Self {
            epoch: self.epoch,
            offset: self.offset.next(),
        }
    }

    /// Returns the previous position in the same stream, saturating at offset 0.
    pub fn before(self) -> Self {
        Self {
            epoch: self.epoch,
            offset: self.offset.before(),
        }
    }

    /// Returns the position before the first message of the same stream.
    pub fn stream_start(self) -> Self {
        Self {
            epoch: self.epoch,
            offset: Offset(0),
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.epoch.0, self.offset.0)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Position {
    type Err = BadPosition;

    fn from_str(raw: &str) -> Result<Self, BadPosition> {
        let (epoch, offset) = raw.split_once('-').ok_or(BadPosition)?;
        Ok(Self {
            epoch: Epoch(decimal(epoch)?),
            offset: Offset(decimal(offset)?),
        })
    }
}

/// Parses a decimal u64 without sign or leading zeros.
fn decimal(raw: &str) -> Result<u64, BadPosition> {
    let digits = !raw.is_empty() && raw.bytes().all(|b| b.is_ascii_digit());
    let padded = raw.len() > 1 && raw.starts_with('0');
    if !digits || padded {
        return Err(BadPosition);
    }
    raw.parse().map_err(|_| BadPosition)
}

/// An error from parsing a [`Position`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a position must be EPOCH-OFFSET, two decimal numbers without leading zeros, such as 7-42")]
pub struct BadPosition;

#[cfg(test)]
mod tests;
