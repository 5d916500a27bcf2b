//! Matches one string: a whole topic, or a component of its URL.

use std::sync::Arc;

use super::automaton::Automaton;

/// The literal ends are kept apart, so that patterns which differ only there share an automaton.
pub(super) struct TextMatcher {
    pub(super) prefix: Box<str>,
    /// `None` matches only the empty string.
    pub(super) middle: Option<Arc<Automaton>>,
    pub(super) suffix: Box<str>,
}

impl TextMatcher {
    pub(super) fn matches(&self, text: &str) -> bool {
        let rest = text.strip_prefix(&*self.prefix);
        let rest = rest.and_then(|rest| rest.strip_suffix(&*self.suffix));
        rest.is_some_and(|rest| match &self.middle {
            Some(automaton) => automaton.matches(rest),
            None => rest.is_empty(),
        })
    }
}
