//! Keeps the drafts of one topic on one publish stream from overtaking each other.
//!
//! When a draft is refused for a temporary reason, later drafts are already in flight. They are
//! refused too, until the publisher restarts from the first one.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::Hash;

use crate::code::{Code, Outcome};
use crate::leader::accounting::refusals::quota_field;
use crate::receipt::Refusal;

/// A draft's place in the sequence of its stream and topic.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    /// Increases in the order in which drafts must be stored. A draft may be checked again after
    /// later ones.
    pub number: u64,
    /// True if the draft must not overtake the previous one.
    pub in_order: bool,
    /// True if the publisher receives the result. Otherwise the draft neither blocks others nor is
    /// blocked, because everything after a refused draft would be lost silently.
    pub expects_response: bool,
}

/// Records which drafts were refused and where their publishers restarted, keyed by topic or by
/// stream and topic.
///
/// A publisher that receives a refusal restarts by itself, so the oldest marks can be dropped once
/// there are more marks than drafts can be in flight.
#[derive(Debug)]
pub struct Holds<K> {
    /// The marks of each key, sorted by draft number. No list is empty.
    marks: HashMap<K, VecDeque<Mark>>,
    /// The key and draft number of each mark, oldest first.
    ages: BTreeMap<u64, (K, u64)>,
    next_age: u64,
    max_marks: usize,
}

#[derive(Debug)]
struct Mark {
    number: u64,
    age: u64,
    /// `None` means that the publisher restarted at this draft.
    refused: Option<Refused>,
}

/// The refusal that later drafts receive.
#[derive(Debug)]
struct Refused {
    code: Code,
    retry_after_ms: Option<u64>,
    quota: Option<Box<QuotaCause>>,
}

/// What a quota's refusal says. It names the tenant, and is as true of the drafts behind it.
#[derive(Debug)]
struct QuotaCause {
    field: &'static str,
    detail: String,
}

impl<K: Hash + Eq + Clone> Default for Holds<K> {
    /// Creates the holds of one client's stream, with as many marks as it may have drafts in
    /// flight.
    fn default() -> Self {
        Self::new(1_024)
    }
}

impl<K: Hash + Eq + Clone> Holds<K> {
    /// Creates holds that keep at most `max_marks` marks.
    pub fn new(max_marks: usize) -> Self {
        Self {
            marks: HashMap::new(),
            ages: BTreeMap::new(),
            next_age: 0,
            max_marks,
        }
    }

    /// Checks an arriving draft. An `in_order` draft is refused if its predecessor was. Any other
    /// draft restarts the sequence.
    pub fn admit(&mut self, key: &K, turn: Turn) -> Result<(), Refusal> {
        if self.marks.is_empty() || !turn.expects_response {
            return Ok(());
        }
        let last = self.marks.get(key).and_then(|marks| {
            let before = count_below(marks, turn.number);
            marks.get(before.checked_sub(1)?)
        });
        let Some(refused) = last.and_then(|mark| mark.refused.as_ref()) else {
            return Ok(());
        };
        if turn.in_order {
            return Err(refused.behind());
        }
        self.mark(key, turn.number, None);
        Ok(())
    }

    /// Records that a draft was refused.
    pub fn note(&mut self, key: &K, turn: Turn, refusal: &Refusal) {
        // A new token may allow it, and may arrive before the drafts behind it are checked.
        // A member that is forbidden, such as another user's name, says nothing about those drafts.
        let needs_token = matches!(refusal.code, Code::TokenExpired | Code::Unauthenticated)
            || (refusal.code == Code::Forbidden && refusal.field.is_none());
        if !(refusal.is_retryable() || needs_token) || !turn.expects_response {
            return;
        }
        let refused = Refused {
            // Even if this draft's outcome is unknown, the later ones are definitely not stored.
            code: match refusal.outcome {
                Outcome::Unknown => Code::DeadlineExceeded,
                Outcome::NotPlaced | Outcome::None => refusal.code,
            },
            retry_after_ms: refusal.retry_after_ms,
            quota: quota_field(refusal).map(|field| {
                let detail = refusal.detail.clone();
                Box::new(QuotaCause { field, detail })
            }),
        };
        self.mark(key, turn.number, Some(refused));
    }

    /// Declares that drafts numbered lower than `below` will not be checked again. Only their last
    /// mark is kept, and only if it is a refusal, so a topic keeps one mark however long an outage
    /// lasts.
    pub fn settle(&mut self, key: &K, below: u64) {
        let Some(marks) = self.marks.get_mut(key) else {
            return;
        };
        let past = count_below(marks, below);
        let keeps_last = past > 0 && marks[past - 1].refused.is_some();
        for mark in marks.drain(..past - usize::from(keeps_last)) {
            self.ages.remove(&mark.age);
        }
        if marks.is_empty() {
            self.marks.remove(key);
        } else if marks.capacity() > 8 * marks.len() {
            marks.shrink_to_fit();
        }
    }

    fn mark(&mut self, key: &K, number: u64, refused: Option<Refused>) {
        let marks = self.marks.entry(key.clone()).or_default();
        let at = count_below(marks, number);
        if let Some(known) = marks.get_mut(at).filter(|mark| mark.number == number) {
            known.refused = refused;
            return;
        }
        let age = self.next_age;
        self.next_age += 1;
        let mark = Mark {
            number,
            age,
            refused,
        };
        marks.insert(at, mark);
        self.ages.insert(age, (key.clone(), number));
        if self.ages.len() > self.max_marks {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        if let Some((_, (key, number))) = self.ages.pop_first()
            && let Some(marks) = self.marks.get_mut(&key)
        {
            marks.remove(count_below(marks, number));
            if marks.is_empty() {
                self.marks.remove(&key);
            }
        }
    }
}

/// Returns the number of marks whose drafts are numbered lower than `number`.
fn count_below(marks: &VecDeque<Mark>, number: u64) -> usize {
    marks.partition_point(|mark| mark.number < number)
}

impl Refused {
    fn behind(&self) -> Refusal {
        let why =
            "an earlier message of this topic was not stored, and this one must not overtake it";
        let quota = self.quota.as_deref();
        let why = quota.map_or(why, |quota| quota.detail.as_str());
        Refusal {
            retry_after_ms: self.retry_after_ms,
            field: quota.map(|quota| quota.field.to_owned()),
            ..Refusal::for_publish(self.code, why)
        }
    }
}

#[cfg(test)]
mod tests;
