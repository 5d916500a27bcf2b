//! Decides the result of `fanfare sub` from the reasons for which its topics have ended.

use fanfare_client::{TopicEnd, TopicName};
use fanfare_core::end::EndReason;

use crate::failure::Failure;

pub struct Ends {
    /// The number of topics that are still delivered.
    open: usize,
    /// True if a topic had a last message, and was not just deleted or refused.
    has_reason: bool,
    /// The first topic that has not ended as `done`, and why.
    unfinished: Option<(TopicName, String)>,
}

impl Ends {
    pub fn new(topics: usize) -> Self {
        Self {
            open: topics,
            has_reason: false,
            unfinished: None,
        }
    }

    /// Records the end of a topic, and returns a note about it.
    pub fn record(&mut self, end: &TopicEnd) -> String {
        let why = match (end.end(), &end.code) {
            (Some(reason), _) => reason.to_string(),
            (None, Some(code)) => format!("{code}: {}", end.detail),
            (None, None) => end.detail.clone(),
        };
        let note = format!("`{}` ended: {why}", end.topic);
        self.open = self.open.saturating_sub(1);
        self.has_reason |= end.end().is_some();
        if end.end() != Some(EndReason::Done) {
            self.unfinished.get_or_insert((end.topic.clone(), why));
        }
        note
    }

    /// Returns the result once no topic is left. If all were deleted or refused, the subscriber
    /// reports that itself.
    pub fn result(&self) -> Option<Result<(), Failure>> {
        (self.open == 0 && self.has_reason).then(|| match &self.unfinished {
            None => Ok(()),
            Some((topic, why)) => Err(Failure::Unsuccessful(format!(
                "all topics have ended, but `{topic}` is not `done`: {why}"
            ))),
        })
    }
}
