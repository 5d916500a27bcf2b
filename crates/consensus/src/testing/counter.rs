//! A minimal state machine that records a list of numbers.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::CountedFiles;
use crate::{Codec, FrozenState, LogPosition, Malformed, StateFiles, StateMachine};

/// The test state machine. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counter {
    state: Arc<Mutex<State>>,
    files: Option<Arc<CountedFiles>>,
}

#[derive(Clone, Debug, Default)]
struct State {
    numbers: Vec<u64>,
    seen: Option<LogPosition>,
    is_damaged: bool,
}

impl Counter {
    /// Returns a counter that has applied `numbers` in term 1, from index 0.
    pub(crate) fn of(numbers: impl IntoIterator<Item = u64>) -> Self {
        let mut counter = Self::default();
        for (index, number) in (0..).zip(numbers) {
            counter.apply(super::at(1, index), Some(&number));
        }
        counter
    }

    /// Returns an empty counter whose snapshots refer to these files, if there are any.
    pub(crate) fn with_files(files: Option<Arc<CountedFiles>>) -> Self {
        let state = Arc::default();
        Self { state, files }
    }

    /// Makes every command fail until the state is restored from a snapshot.
    pub(crate) fn damage(&self) {
        self.state.lock().is_damaged = true;
    }

    /// Returns all applied numbers, in order.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.state.lock().numbers.clone()
    }
}

/// Applying this number makes the state machine panic.
pub(crate) const PANIC: u64 = u64::MAX;

impl StateMachine for Counter {
    type Command = u64;
    /// The length of the list after the command.
    type Outcome = usize;

    fn apply(&mut self, at: LogPosition, command: Option<&u64>) -> Option<usize> {
        let mut state = self.state.lock();
        assert!(state.seen < Some(at), "{at:?} after {:?}", state.seen);
        assert_ne!(command, Some(&PANIC), "failure injected by a test");
        state.seen = Some(at);
        state.numbers.extend(command);
        command.map(|_| state.numbers.len())
    }

    fn prepare(&mut self, _: &u64) -> Option<BoxFuture<'static, io::Result<()>>> {
        if !self.state.lock().is_damaged {
            return None;
        }
        Some(Box::pin(async {
            Err(io::Error::from(io::ErrorKind::InvalidData))
        }))
    }

    fn files(&self) -> Option<Arc<dyn StateFiles>> {
        Some(self.files.clone()?)
    }

    fn freeze(&self) -> Box<dyn FrozenState> {
        let state = self.state.lock().clone();
        let mut blocks: Vec<Bytes> = state
            .numbers
            .chunks(3)
            .map(|some| {
                some.iter()
                    .flat_map(|number| number.to_le_bytes())
                    .collect()
            })
            .collect();
        blocks.reverse();
        Box::new(Blocks(blocks))
    }

    fn restore(&mut self, blocks: &mut dyn Iterator<Item = Bytes>) -> Result<(), Malformed> {
        let mut numbers = Vec::new();
        for block in blocks {
            for number in block.chunks(8) {
                let number = number.try_into().map_err(|_| bad())?;
                numbers.push(u64::from_le_bytes(number));
            }
        }
        *self.state.lock() = State {
            numbers,
            ..State::default()
        };
        Ok(())
    }
}

struct Blocks(Vec<Bytes>);

impl FrozenState for Blocks {
    fn next_block(&mut self) -> Option<Bytes> {
        self.0.pop()
    }
}

fn bad() -> Malformed {
    Malformed {
        what: "number".to_owned(),
    }
}

/// A codec that encodes each number as eight bytes. Padding may follow them.
pub(crate) struct Numbers;

impl Codec<u64> for Numbers {
    fn encode(&self, command: &u64) -> Bytes {
        Bytes::copy_from_slice(&command.to_le_bytes())
    }

    fn decode(&self, stored: &Bytes) -> Result<u64, Malformed> {
        Ok(u64::from_le_bytes(*stored.first_chunk().ok_or_else(bad)?))
    }
}
