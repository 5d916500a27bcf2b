//! The parameters `pattern` and `pattern_cursor`.

use fanfare_types::cursor::Cursor;
use fanfare_types::gap::Since;
use fanfare_types::name::TopicPattern;
use fanfare_types::pattern;
use fanfare_types::receipt::Refusal;
use fanfare_types::seek::StartAt;

use super::ReadQuery;
use crate::field::{no_pattern_start, read_cursor, refused};

/// The values of both parameters, in the order given.
#[derive(Default)]
pub(super) struct UrlPatterns {
    patterns: Vec<TopicPattern>,
    cursors: Vec<Option<Cursor>>,
}

impl UrlPatterns {
    pub(super) fn add(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        match name {
            "pattern" => self.patterns.push(pattern::parse(value)?),
            _ => self.cursors.push(read_cursor(value, name)?),
        }
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Moves the patterns into the query, and their places into its cursor.
    pub(super) fn apply(self, query: &mut ReadQuery) -> Result<(), Refusal> {
        if !self.cursors.is_empty() && self.cursors.len() != self.patterns.len() {
            let why = "give it once for each `pattern`, in the same order, or not at all";
            return Err(refused("pattern_cursor", why));
        }
        for (pattern, own) in self.patterns.iter().zip(&self.cursors) {
            if let Some(own) = own {
                query
                    .cursor
                    .get_or_insert_default()
                    .adopt_pattern(pattern, own);
            }
        }
        query.patterns = self.patterns;
        Ok(())
    }
}

/// Checks `from` in a query that has only patterns.
pub(super) fn check_start(from: &[StartAt]) -> Result<(), Refusal> {
    match from.iter().all(|from| *from == Since::Latest.into()) {
        true => Ok(()),
        false => Err(no_pattern_start("from")),
    }
}
