//! Recognizes the messages that a file has more than once, as when overlapping exports are joined.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use fanfare_client::ReceivedMessage;

/// How many messages are remembered. A repetition of a later one is reported as out of order.
const MAX_MESSAGES: usize = 1_000_000;

#[derive(Default)]
pub struct Repeats {
    seen: HashSet<u64>,
}

impl Repeats {
    /// Records a message, and returns true if it has been recorded before.
    pub fn is_repeat(&mut self, ReceivedMessage { topic, message }: &ReceivedMessage) -> bool {
        // The position alone is not enough, because another cluster may have used it too.
        let mut hash = DefaultHasher::new();
        (
            topic,
            message.position,
            message.wall_ms,
            message.content.hash64(),
        )
            .hash(&mut hash);
        let hash = hash.finish();
        if self.seen.len() < MAX_MESSAGES {
            !self.seen.insert(hash)
        } else {
            self.seen.contains(&hash)
        }
    }
}

#[cfg(test)]
mod tests {
    use fanfare_client::Received;

    use super::*;

    #[test]
    fn a_repeat_has_the_same_topic_position_time_and_content() {
        let line = r#"{"type":"message","topic":"chat","position":"7-1","time":"2026-01-01T00:00:00.000Z","content_type":"text/plain","data":"hi"}"#;
        let mut repeats = Repeats::default();
        for is_repeat in [false, true] {
            for (from, to) in [
                ("hi", "hi"),
                ("hi", "ho"),
                ("chat", "news"),
                ("7-1", "7-2"),
                ("2026", "2027"),
            ] {
                let Ok(Received::Message(message)) = Received::read(&line.replace(from, to)) else {
                    panic!("not a message");
                };
                assert_eq!(repeats.is_repeat(&message), is_repeat, "{to}");
            }
        }
    }
}
