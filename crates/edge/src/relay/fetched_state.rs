//! The state of a topic with its encodings, which the requests that have shared its read share too.

use bytes::Bytes;
use fanfare_core::state::State;
use parking_lot::Mutex;

/// The result of one read of a topic's values.
#[derive(Debug)]
pub struct FetchedState {
    pub state: State,
    encodings: Mutex<Vec<(&'static str, Bytes)>>,
}

impl FetchedState {
    pub(crate) fn new(state: State) -> Self {
        Self {
            state,
            encodings: Mutex::default(),
        }
    }

    /// Returns the state in the format of this name, and calls `encode` if no request has yet. A
    /// state can have megabytes, so a crowd of readers must not hold a copy each.
    pub fn encoded(&self, format: &'static str, encode: impl FnOnce() -> Vec<u8>) -> Bytes {
        let mut encodings = self.encodings.lock();
        if let Some((_, bytes)) = encodings.iter().find(|(name, _)| *name == format) {
            return bytes.clone();
        }
        let bytes = Bytes::from(encode());
        encodings.push((format, bytes.clone()));
        bytes
    }
}
