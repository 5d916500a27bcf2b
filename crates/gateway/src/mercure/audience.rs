//! Decides which subscribers receive each update of a run. The run is parsed once for all of them.

use std::ops::Range;
use std::sync::OnceLock;

use fanfare_core::link::Run;
use fanfare_core::name::TopicName;
use fanfare_edge::session::RunKeys;
use fanfare_edge::{EdgeRun, Encoder};

use super::selector::{Matches, Registry, Selection, Topic, WILDCARD_KEY};
use super::update::Update;

/// More matching patterns are not kept with an update, because the budget of tails ignores them.
const MAX_KEPT_MATCHES: usize = 128;

/// Consecutive updates with the same topics and privacy. Other messages have no topics.
struct Audience {
    messages: Range<u32>,
    topics: Box<[Topic]>,
    private: bool,
    /// Set for live updates. A replay evaluates only its own subscriber's patterns.
    matches: OnceLock<Matches>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Audiences;

impl Encoder for Audiences {
    type Output = Box<[Audience]>;

    fn encode(self, _: &TopicName, run: &Run) -> Self::Output {
        let mut all: Vec<Audience> = Vec::new();
        for (index, message) in (0..).zip(&run.messages) {
            let update = Update::decode(&message.content).unwrap_or_default();
            let topics = || update.topics.iter().map(|topic| &**topic);
            if let Some(last) = all.last_mut()
                && last.private == update.private
                && last.topics.iter().map(|topic| &*topic.text).eq(topics())
            {
                last.messages.end += 1;
                continue;
            }
            all.push(Audience {
                messages: index..index + 1,
                topics: topics().map(Topic::new).collect(),
                private: update.private,
                matches: OnceLock::new(),
            });
        }
        all.into()
    }
}

impl RunKeys for Registry {
    fn keys(&self, run: &EdgeRun, keys: &mut Vec<u64>) {
        keys.push(WILDCARD_KEY);
        for audience in run.encoded(Audiences) {
            keys.extend(audience.topics.iter().map(|topic| topic.key));
            // A subscriber with a newer pattern finds this run in the relay's tail.
            if let Some(known) = audience.matches.get() {
                keys.extend(&known.ids);
                continue;
            }
            let matches = self.evaluate(&audience.topics);
            keys.extend(&matches.ids);
            if matches.ids.len() <= MAX_KEPT_MATCHES {
                audience.matches.get_or_init(|| matches);
            } else {
                // Otherwise the keys could grow with the product of updates and patterns.
                keys.sort();
                keys.dedup();
            }
        }
    }
}

/// The topics that a subscriber has selected, and those whose private updates its token allows.
pub(super) struct Interest {
    pub(super) selected: Selection,
    pub(super) allowed: Selection,
}

impl Interest {
    /// Returns the messages in `range` that the subscriber receives, in as few parts as possible.
    pub(super) fn parts(
        &self,
        run: &EdgeRun,
        range: Range<u32>,
    ) -> impl Iterator<Item = Range<u32>> {
        let all = run.encoded(Audiences);
        let first = all.partition_point(|one| one.messages.end <= range.start);
        let within = all[first..]
            .iter()
            .take_while(move |one| one.messages.start < range.end);
        let mut included = within.filter(|one| self.is_in(one)).peekable();
        std::iter::from_fn(move || {
            let mut part = included.next()?.messages.clone();
            while let Some(next) = included.next_if(|next| next.messages.start == part.end) {
                part.end = next.messages.end;
            }
            Some(part.start.max(range.start)..part.end.min(range.end))
        })
    }

    fn is_in(&self, audience: &Audience) -> bool {
        let (topics, known) = (&audience.topics, audience.matches.get());
        self.selected.matches_any(topics, known)
            && (!audience.private || self.allowed.matches_any(topics, known))
    }
}
