//! The parameters `pattern`, `pattern_cursor` and `pattern_from`.

use fanfare_types::cursor::Cursor;
use fanfare_types::gap::Since;
use fanfare_types::name::TopicPattern;
use fanfare_types::pattern;
use fanfare_types::receipt::Refusal;
use fanfare_types::seek::StartAt;

use super::{ReadQuery, read_start};
use crate::field::{read_cursor, refused};

/// The values of these parameters, in the order given.
#[derive(Default)]
pub(super) struct UrlPatterns {
    patterns: Vec<TopicPattern>,
    cursors: Vec<Option<Cursor>>,
    starts: Vec<StartAt>,
}

impl UrlPatterns {
    pub(super) fn add(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        match name {
            "pattern" => self.patterns.push(pattern::parse(value)?),
            "pattern_from" => self
                .starts
                .push(read_start(value).map_err(|why| why.field(name))?),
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
        self.apply_starts(query)?;
        query.patterns = self.patterns;
        Ok(())
    }

    /// Adds the starts of the patterns that the cursor lacks. If the query has topics, `from` is theirs.
    fn apply_starts(&self, query: &mut ReadQuery) -> Result<(), Refusal> {
        let has_from = query.topics.is_empty() && query.from.iter().any(is_in_past);
        let (field, starts) = match (has_from, self.starts.is_empty()) {
            (true, true) => ("from", &query.from),
            (true, false) => return Err(refused("from", "give either this or `pattern_from`")),
            (false, _) => ("pattern_from", &self.starts),
        };
        if starts.len() > self.patterns.len().min(1) && starts.len() != self.patterns.len() {
            let why =
                "give it once for all patterns, or once for each `pattern`, in the same order";
            return Err(refused(field, why));
        }
        let each = self.patterns.iter().zip(starts.iter().cycle());
        for (pattern, from) in each.filter(|(_, from)| is_in_past(from)) {
            let cursor = query.cursor.get_or_insert_default();
            cursor
                .start_pattern(pattern, *from)
                .map_err(|why| why.field(field))?;
        }
        Ok(())
    }
}

fn is_in_past(from: &StartAt) -> bool {
    *from != Since::Latest.into()
}
