//! A run of messages with its encodings. Each format is encoded once, when the first session needs
//! it, and is then shared by all sessions.

use std::any::{Any, TypeId};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use fanfare_core::link::Run;
use fanfare_core::name::TopicName;

/// An element of a relay's tail.
pub(crate) type Block = fanfare_core::relay::Block<Arc<EdgeRun>>;

/// A wire format for runs. Encoders that compare equal share one cache slot in each run.
///
/// A run keeps every encoding that was requested, so an encoder must have only a few values, and
/// must not contain anything that is specific to one session.
pub trait Encoder: Copy + Eq + Send + Sync + 'static {
    /// The encoded run. It should record where each message begins, because a session may need
    /// only some of them.
    type Output: Send + Sync + 'static;

    fn encode(self, topic: &TopicName, run: &Run) -> Self::Output;
}

/// One or more consecutive messages of one topic.
#[derive(Debug)]
pub struct EdgeRun {
    topic: TopicName,
    run: Run,
    /// An append-only list, so that reading needs no lock and unused formats need no memory.
    encodings: NextSlot,
    /// True if the topic had only one reader, until that has used the run.
    has_one_reader: AtomicBool,
}

type NextSlot = OnceLock<Box<Slot<dyn Any + Send + Sync>>>;

#[derive(Debug)]
struct Slot<T: ?Sized> {
    next: NextSlot,
    /// The type of the encoder, so that other types are skipped without a virtual call.
    encoder_type: TypeId,
    /// An encoder and a `OnceLock` of its output, so that formats do not wait for each other.
    entry: T,
}

impl EdgeRun {
    pub(crate) fn new(topic: TopicName, run: Run) -> Self {
        Self {
            topic,
            run,
            encodings: OnceLock::new(),
            has_one_reader: AtomicBool::new(false),
        }
    }

    /// Records whether the topic has only one reader.
    pub(super) fn with_one_reader(mut self, has_one_reader: bool) -> Self {
        *self.has_one_reader.get_mut() = has_one_reader;
        self
    }

    /// Returns true if the caller is likely to be the run's only user, and should therefore not
    /// cache its encoding. This is true at most once.
    pub fn take_sole_use(&self) -> bool {
        // Reading first keeps the sessions of a large audience from writing to shared memory.
        self.has_one_reader.load(Ordering::Relaxed)
            && self.has_one_reader.swap(false, Ordering::Relaxed)
    }

    /// Returns the messages.
    pub fn run(&self) -> &Run {
        &self.run
    }

    /// Returns the bytes that this run counts against the budget of tails: the size of the
    /// messages, and as much again for their encodings.
    pub(crate) fn cost(&self) -> u64 {
        self.run.cost().saturating_mul(2)
    }

    /// Returns the run in the encoder's format, and encodes it if no session has done so yet.
    pub fn encoded<E: Encoder>(&self, encoder: E) -> &E::Output {
        let mut next = &self.encodings;
        loop {
            let slot = next.get_or_init(|| {
                Box::new(Slot {
                    next: OnceLock::new(),
                    encoder_type: TypeId::of::<E>(),
                    entry: (encoder, OnceLock::<E::Output>::new()),
                })
            });
            if slot.encoder_type == TypeId::of::<E>()
                && let Some((cached, output)) =
                    slot.entry.downcast_ref::<(E, OnceLock<E::Output>)>()
                && *cached == encoder
            {
                return output.get_or_init(|| encoder.encode(&self.topic, &self.run));
            }
            next = &slot.next;
        }
    }
}

#[cfg(test)]
mod tests;
