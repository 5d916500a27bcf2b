use super::*;

const MS: Duration = Duration::from_millis(1);

/// A draft of a topic, with its deadline.
#[derive(Debug, PartialEq)]
pub(crate) struct Draft(TopicName, Duration);

pub(crate) fn until(topic: &str, deadline: Duration) -> Draft {
    Draft(topic.parse().unwrap(), deadline)
}

impl Request for Draft {
    fn draft_topic(&self) -> Option<&TopicName> {
        Some(&self.0)
    }

    fn is_expired(&self, now: Duration) -> bool {
        self.1 <= now
    }
}

#[test]
fn a_topic_waits_while_one_of_its_drafts_does() {
    let (a, b): (TopicName, TopicName) = ("a".parse().unwrap(), "b".parse().unwrap());
    let mut waiting = Waiting::default();
    waiting.push(until("a", 10 * MS));
    waiting.push(until("a", 20 * MS));
    waiting.push(until("b", 30 * MS));
    assert_eq!(waiting.expire(10 * MS).len(), 1);
    assert!(waiting.has_draft_of(&a) && waiting.has_draft_of(&b));
    assert_eq!(waiting.expire(20 * MS).len(), 1);
    assert!(!waiting.has_draft_of(&a));
    assert_eq!(waiting.take().len(), 1);
    assert!(waiting.is_empty() && !waiting.has_draft_of(&b));
}
