//! Finds the patterns that match a name, in a time that hardly depends on how many others there are.

use crate::name::{TopicName, TopicPattern};

/// Values by pattern, in a tree with a level for each segment.
#[derive(Debug)]
pub struct PatternIndex<T> {
    /// The values of the pattern that ends here.
    values: Vec<T>,
    /// The subtrees, sorted by segment. Most nodes have one, for which a map would be wasteful.
    literals: Vec<(Box<str>, Self)>,
    wildcards: Vec<(Box<str>, Self)>,
}

impl<T> Default for PatternIndex<T> {
    fn default() -> Self {
        Self {
            values: Vec::new(),
            literals: Vec::new(),
            wildcards: Vec::new(),
        }
    }
}

fn find<T>(children: &[(Box<str>, T)], segment: &str) -> Result<usize, usize> {
    children.binary_search_by(|(have, _)| (**have).cmp(segment))
}

impl<T> PatternIndex<T> {
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.literals.is_empty() && self.wildcards.is_empty()
    }

    /// Changes the values of a pattern.
    pub fn edit(&mut self, pattern: &TopicPattern, edit: impl FnOnce(&mut Vec<T>)) {
        self.edit_below(pattern.as_str().split('.'), edit);
    }

    fn edit_below(&mut self, mut rest: std::str::Split<'_, char>, edit: impl FnOnce(&mut Vec<T>)) {
        let (segment, children) = match rest.next() {
            None => return edit(&mut self.values),
            Some(segment @ ("*" | ">")) => (segment, &mut self.wildcards),
            Some(segment) => (segment, &mut self.literals),
        };
        let at = find(children, segment).unwrap_or_else(|at| {
            children.reserve_exact(1);
            children.insert(at, (segment.into(), Self::default()));
            at
        });
        children[at].1.edit_below(rest, edit);
        if children[at].1.is_empty() {
            children.remove(at);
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
        if let Ok(at) = find(&self.literals, segment) {
            self.literals[at].1.visit_below(rest, false, visit);
        }
        for (wildcard, child) in self.wildcards.iter().filter(|_| !is_hidden) {
            let rest = if &**wildcard == ">" { "" } else { rest };
            child.visit_below(rest, false, visit);
        }
    }

    /// Visits all values.
    pub fn visit_all(&self, visit: &mut impl FnMut(&T)) {
        self.values.iter().for_each(&mut *visit);
        for (_, child) in self.literals.iter().chain(&self.wildcards) {
            child.visit_all(visit);
        }
    }
}
