//! The `from` parameter, which is given once for all topics, or once for each in the order of
//! `topic`.

use fanfare_types::name::TopicName;
use fanfare_types::receipt::Refusal;
use fanfare_types::seek::StartAt;

use super::ReadQuery;
use crate::field::refused;

impl ReadQuery {
    /// Returns the topics in the order given, each with its `from`.
    pub fn starts(&self) -> impl Iterator<Item = (&TopicName, Option<StartAt>)> {
        let of = |place: usize| match &*self.from {
            [all] => Some(*all),
            each => each.get(place).copied(),
        };
        let topics = self.topics.iter().enumerate();
        topics.map(move |(place, topic)| (topic, of(place)))
    }
}

/// Refuses values of `from` that cannot be matched to topics.
pub(super) fn check(topics: &[TopicName], from: &[StartAt]) -> Result<(), Refusal> {
    let why = match (topics.len(), from) {
        (0, [_, ..]) => "can only be used with `topic`: each `subscribe` has its own",
        (2.., [one]) if one.position().is_some() => {
            "a position belongs to one topic: give `from` once for each `topic`, in the same order"
        }
        (_, [] | [_]) => return Ok(()),
        (topics, each) if topics == each.len() => return Ok(()),
        _ => "give it once for all topics, or once for each `topic`, in the same order",
    };
    Err(refused("from", why))
}
