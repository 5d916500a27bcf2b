//! The former names of methods, which keep existing programs compiling.

use super::{PatternRules, RuleLayer};
use crate::name::TopicPattern;

impl RuleLayer {
    /// The former name of [`overlaps`](Self::overlaps).
    pub fn meets(&self, other: &Self) -> bool {
        self.overlaps(other)
    }
}

impl PatternRules {
    /// The former name of [`merged`](Self::merged).
    #[must_use]
    pub fn set_of<'a>(
        &self,
        pattern: &TopicPattern,
        configured: &'a [(TopicPattern, Self)],
    ) -> (Self, Option<&'a TopicPattern>) {
        self.merged(pattern, configured)
    }
}
