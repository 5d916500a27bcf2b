//! Truncates oversized WebSocket messages before tungstenite parses them.
//!
//! Only the beginning of such a message is passed on, so that it can be refused by its id and the
//! session can continue. The parser sees its end at the limit, and the rest is discarded as it arrives.
//!
//! Some clients may send more than the usual limit. That depends on their grants and on the rules,
//! which can both change, so it is looked up for each message that exceeds the usual limit.
//!
//! A truncated message may end within a character, which tungstenite would reject as invalid text.
//! Text is therefore passed on as binary. If the protocol does not allow binary messages, they are
//! passed on as empty text.

use std::collections::VecDeque;

use fanfare_protocol::ws::put_length;

const OPCODE: u8 = 0x0f;
const CONTINUATION: u8 = 0x0;
const TEXT: u8 = 0x1;
const BINARY: u8 = 0x2;
/// Opcodes from here on are control frames, which may appear between the fragments of a message.
const CONTROL: u8 = 0x8;
const MASKED: u8 = 0x80;
/// Marks the last fragment of a message.
const FIN: u8 = 0x80;
/// A larger frame closes the connection, because skipping it would take too long.
const MAX_SKIPPED: u64 = 64 << 20;
/// The maximum size of a frame header.
const MAX_HEADER: usize = 14;

/// Parses frame headers, and passes on as much of each payload as fits.
#[derive(Debug)]
pub(super) struct FrameSizeFilter {
    /// The bytes to pass on of each message, and of the next one in particular.
    max: u64,
    next: u64,
    /// The part of a frame header that has arrived.
    head: [u8; MAX_HEADER],
    have: usize,
    /// The remaining bytes of the current frame to pass on, and those to discard after them.
    through: u64,
    over: u64,
    /// The bytes that may still be passed on of the current message.
    room: u64,
    /// True if the limit of the current message can still be raised.
    may_raise: bool,
    /// True while fragments arrive of a message that has already ended for the parser.
    is_discarding: bool,
    /// The limits of the messages above the usual limit that the parser has not returned yet. There
    /// are at most two, because the parser reads only until it has a message.
    raised: VecDeque<usize>,
    /// The control frames and empty fragments since the last call of `take_idle`.
    idle: u32,
    allows_binary: bool,
}

impl FrameSizeFilter {
    /// Creates a filter for messages of at most `limit` bytes. It passes on one more byte, which
    /// shows that a message was larger.
    pub(super) fn new(limit: usize) -> Self {
        let max = limit as u64 + 1;
        Self {
            max,
            next: max,
            head: [0; MAX_HEADER],
            have: 0,
            through: 0,
            over: 0,
            room: 0,
            may_raise: false,
            is_discarding: false,
            raised: VecDeque::new(),
            idle: 0,
            allows_binary: false,
        }
    }

    /// Sets a different limit for the first message.
    pub(super) fn first(mut self, limit: usize) -> Self {
        self.next = limit as u64 + 1;
        self
    }

    /// Sets whether binary messages are passed on like text.
    pub(super) fn allow_binary(mut self, allowed: bool) -> Self {
        self.allows_binary = allowed;
        self
    }

    /// Filters the next bytes from the client into `out`. `own_limit` returns the client's own
    /// limit.
    pub(super) fn push(
        &mut self,
        mut bytes: &[u8],
        out: &mut Vec<u8>,
        own_limit: &dyn Fn() -> usize,
    ) {
        while !bytes.is_empty() {
            if self.through > 0 {
                out.extend_from_slice(take(&mut bytes, &mut self.through));
            } else if self.over > 0 {
                take(&mut bytes, &mut self.over);
            } else {
                self.head[self.have] = bytes[0];
                self.have += 1;
                bytes = &bytes[1..];
                if self.have == length(&self.head[..self.have]) {
                    self.frame(out, own_limit);
                    self.have = 0;
                }
            }
        }
    }

    /// Returns the limit that was applied to the next message above the usual limit.
    pub(super) fn take_raised(&mut self) -> Option<usize> {
        self.raised.pop_front()
    }

    /// Returns the number of frames since the last call that cost work but carried no message.
    pub(super) fn take_idle(&mut self) -> u32 {
        std::mem::take(&mut self.idle)
    }

    /// Decides how much of a frame to pass on, once its header is complete.
    fn frame(&mut self, out: &mut Vec<u8>, own_limit: &dyn Fn() -> usize) {
        let head = &self.head[..self.have];
        let (first, second) = (head[0], head[1]);
        let (long, key) = head[2..].split_at(self.have - 2 - key(second));
        let size = match long {
            [] => u64::from(second & !MASKED),
            long => long
                .iter()
                .fold(0, |size, byte| size << 8 | u64::from(*byte)),
        };
        let opcode = first & OPCODE;
        if opcode >= CONTROL || size == 0 && first & FIN == 0 {
            self.idle = self.idle.saturating_add(1);
        }
        // An invalid or huge length is passed on unchanged, so that tungstenite reports the error.
        if opcode >= CONTROL || size > MAX_SKIPPED {
            self.through = size;
            return out.extend_from_slice(head);
        }
        if self.is_discarding && first & !FIN == CONTINUATION && second & MASKED != 0 {
            (self.over, self.is_discarding) = (size, first & FIN == 0);
            return;
        }
        let opcode = match opcode {
            // No other frame may come here. The parser expects no continuation, and reports one.
            _ if self.is_discarding => CONTINUATION,
            BINARY if !self.allows_binary => {
                (self.room, self.next, self.may_raise) = (0, self.max, false);
                TEXT
            }
            TEXT | BINARY => {
                self.room = std::mem::replace(&mut self.next, self.max);
                self.may_raise = self.room == self.max;
                BINARY
            }
            other => other,
        };
        if size >= self.room && std::mem::take(&mut self.may_raise) {
            let limit = own_limit();
            self.room += (limit as u64 + 1).saturating_sub(self.max);
            self.raised.push_back(limit);
        }
        self.through = size.min(self.room);
        self.over = size - self.through;
        self.room -= self.through;
        self.is_discarding = self.through > 0 && self.room == 0 && first & FIN == 0;
        let end = if self.is_discarding { FIN } else { 0 };
        out.push(first & !OPCODE | opcode | end);
        put_length(out, second & MASKED, self.through);
        out.extend_from_slice(key);
    }
}

/// Takes up to `wanted` bytes, and subtracts them from it.
fn take<'a>(bytes: &mut &'a [u8], wanted: &mut u64) -> &'a [u8] {
    let count = usize::try_from(*wanted).map_or(bytes.len(), |wanted| wanted.min(bytes.len()));
    let (taken, rest) = bytes.split_at(count);
    *wanted -= count as u64;
    *bytes = rest;
    taken
}

/// Returns the length of a header, as far as its first bytes determine it.
fn length(head: &[u8]) -> usize {
    let Some(second) = head.get(1) else { return 2 };
    let long = match second & !MASKED {
        126 => 2,
        127 => 8,
        _ => 0,
    };
    2 + long + key(*second)
}

/// Returns the length of the masking key.
fn key(second: u8) -> usize {
    if second & MASKED == 0 { 0 } else { 4 }
}

#[cfg(test)]
mod tests;
