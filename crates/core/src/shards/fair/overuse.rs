//! Detects users that keep reaching a per-user limit. Such users fill no shared pool, but their
//! requests keep the node busy, so the operator should know.

use std::collections::VecDeque;
use std::time::Duration;

use super::usage::{Pool, Usage};
use crate::name::TopicName;

#[cfg(test)]
mod tests;

/// A limit is reported once this many requests have reached it within [`WINDOW`], so that an
/// occasional refusal does not alarm the operator.
const REQUESTS: usize = 60;
const WINDOW: Duration = Duration::from_secs(60);

/// The latest requests that reached the limit, each with its time and one of its topics.
#[derive(Debug, Default)]
pub struct Overuse(VecDeque<(Duration, TopicName)>);

impl Overuse {
    pub fn note(&mut self, now: Duration, topic: &TopicName) {
        if self.0.len() == REQUESTS {
            self.0.pop_front();
        }
        self.0.push_back((now, topic.clone()));
    }

    pub fn usage(&self, pool: Pool, now: Duration) -> Usage {
        let recent = self.0.iter().filter(|(at, _)| now < *at + WINDOW);
        let mut names = Vec::from_iter(recent.map(|(_, topic)| topic.as_str()));
        if names.len() < REQUESTS {
            names.clear();
        }
        Usage::of_users(pool, &names)
    }
}
