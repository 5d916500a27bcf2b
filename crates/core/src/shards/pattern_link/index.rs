//! Finds the patterns that match a name, in a time that hardly depends on how many others there are.

use std::collections::BTreeMap;

use crate::name::{TopicName, TopicPattern};

/// The number of subtrees from which a node puts further literals into a map.
const FEW: usize = 4;

/// Values by pattern, in a tree with a level for each segment.
#[derive(Debug)]
pub struct PatternIndex<T> {
    /// The values of the pattern that ends here.
    values: Vec<T>,
    /// The subtrees of the wildcards and of the first literals. Most nodes have one subtree, for
    /// which a map would be wasteful.
    few: Vec<(Box<str>, Self)>,
    many: BTreeMap<Box<str>, Self>,
}

impl<T> Default for PatternIndex<T> {
    fn default() -> Self {
        Self {
            values: Vec::new(),
            few: Vec::new(),
            many: BTreeMap::new(),
        }
    }
}

impl<T> PatternIndex<T> {
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.few.is_empty() && self.many.is_empty()
    }

    /// Changes the values of a pattern.
    pub fn edit(&mut self, pattern: &TopicPattern, edit: impl FnOnce(&mut Vec<T>)) {
        self.edit_below(pattern.as_str().split('.'), edit);
    }

    fn edit_below(&mut self, mut rest: std::str::Split<'_, char>, edit: impl FnOnce(&mut Vec<T>)) {
        let Some(segment) = rest.next() else {
            return edit(&mut self.values);
        };
        let at = self.few.iter().position(|(have, _)| **have == *segment);
        let removed = at.map(|at| self.few.swap_remove(at));
        let removed = removed.or_else(|| self.many.remove_entry(segment));
        let (key, mut child) = removed.unwrap_or_else(|| (segment.into(), Self::default()));
        child.edit_below(rest, edit);
        if child.is_empty() {
            return;
        }
        if self.few.len() < FEW || matches!(segment, "*" | ">") {
            self.few.reserve_exact(1);
            self.few.push((key, child));
        } else {
            self.many.insert(key, child);
        }
    }

    /// Visits the values of all patterns that match `name`.
    pub fn visit(&self, name: &TopicName, mut visit: impl FnMut(&T)) {
        self.visit_below(name.as_str(), name.is_system(), &mut visit);
    }

    fn visit_below(&self, name: &str, is_hidden: bool, visit: &mut impl FnMut(&T)) {
        if name.is_empty() {
            return self.values.iter().for_each(visit);
        }
        let (segment, rest) = name.split_once('.').unwrap_or((name, ""));
        for (have, child) in &self.few {
            match &**have {
                ">" if !is_hidden => child.visit_below("", false, visit),
                "*" if !is_hidden => child.visit_below(rest, false, visit),
                literal if literal == segment => child.visit_below(rest, false, visit),
                _ => {}
            }
        }
        if let Some(child) = self.many.get(segment) {
            child.visit_below(rest, false, visit);
        }
    }
}
