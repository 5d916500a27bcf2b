//! A run of messages with its encodings. Each format is encoded once, when the first session needs
//! it, and is then shared by all sessions.

use std::any::{Any, TypeId};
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
        }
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
mod tests {
    use fanfare_core::position::Position;

    use super::*;

    #[derive(Clone, Copy, PartialEq, Eq)]
    struct Prefixed(char);

    impl Encoder for Prefixed {
        type Output = String;

        fn encode(self, topic: &TopicName, _: &Run) -> String {
            format!("{}{topic}", self.0)
        }
    }

    #[test]
    fn each_format_is_encoded_once() {
        let run = Run {
            after: Position::NONE,
            messages: Vec::new(),
        };
        let run = EdgeRun::new("news".parse().unwrap(), run);
        let (hash, at) = (run.encoded(Prefixed('#')), run.encoded(Prefixed('@')));
        assert_eq!((hash.as_str(), at.as_str()), ("#news", "@news"));
        assert!(std::ptr::eq(hash, run.encoded(Prefixed('#'))));
        assert!(std::ptr::eq(at, run.encoded(Prefixed('@'))));
    }
}
