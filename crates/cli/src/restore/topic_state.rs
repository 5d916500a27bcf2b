//! Compares a backup with the current state of a topic, to decide which messages already exist and
//! whether the rest can be appended. Does no I/O.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use fanfare_client::{Content, Message, Position, Received, ReceivedMessage, Rules, TopicName};

/// What to do with a message of the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The topic already contains the message.
    Present,
    /// The message was published, and has since expired under the topic's retention rules.
    Expired,
    /// The message should be appended.
    Missing,
    /// The topic contains other messages, which the backup must not be mixed with.
    Conflict,
    /// Appending the message would exceed the retention limits, and drop one that the backup lacks.
    NoRoom,
}

/// The state of a topic when its first message was read from the backup.
#[derive(Clone, Debug, Default)]
pub struct TopicState {
    /// The head of the topic, if it retains any messages.
    head: Option<Position>,
    /// The offset of the oldest retained message.
    oldest: u64,
    /// Fingerprints of the oldest and newest retained messages, by offset.
    known: BTreeMap<u64, u64>,
    /// True if the topic has the same offsets as the backup, as after an accepted data loss. False
    /// if its offsets have restarted.
    same_offsets: Option<bool>,
    /// True if the backup begins at offset 1, where both cases look the same.
    is_whole: bool,
    /// If the offsets have restarted, the number of other messages before those of the backup.
    before: u64,
    /// True if the backup is being appended after other messages.
    appending: bool,
    compared: bool,
    /// The offset that the first message of the backup has or had in the topic.
    first: u64,
    /// Whether the topic has the n-th message of the backup at offset n, wherever that could be
    /// compared.
    is_numbered_from_one: Option<bool>,
    /// True once a message is to be published.
    has_added: bool,
    /// True once a missing message was expected to trim an older one of the backup.
    overflows: bool,
    /// The number of backup messages seen so far.
    seen: u64,
    /// How many messages and bytes still fit.
    room: (u64, u64),
    /// Once set, this applies to all remaining messages, and nothing more is restored.
    stopped: Option<Decision>,
}

impl TopicState {
    /// Returns the state of a topic that retains no messages.
    pub fn empty(rules: &Rules) -> Self {
        Self {
            room: (rules.retain_count, rules.retain_bytes),
            ..Self::default()
        }
    }

    /// Returns the state of a topic that retains `count` messages, `bytes` in total, up to `head`.
    pub fn held(rules: &Rules, head: Position, count: u64, bytes: u64) -> Self {
        let room = (
            rules.retain_count.saturating_sub(count),
            rules.retain_bytes.saturating_sub(bytes),
        );
        Self {
            head: Some(head),
            oldest: (head.offset.0 + 1).saturating_sub(count),
            room,
            ..Self::default()
        }
    }

    /// Records a message that the topic retains.
    pub fn record(&mut self, message: &ReceivedMessage) {
        let ReceivedMessage { topic, message } = message;
        let print = fingerprint(topic, &message.content);
        self.known.insert(message.position.offset.0, print);
    }

    /// Returns the number of messages that were recorded.
    pub fn fingerprints(&self) -> usize {
        self.known.len()
    }

    /// Decides what to do with the next message of the backup. With `append`, the backup is added
    /// after any other messages.
    pub fn decide(
        &mut self,
        ReceivedMessage { topic, message }: &ReceivedMessage,
        append: bool,
    ) -> Decision {
        if let Some(stopped) = self.stopped {
            return stopped;
        }
        self.seen += 1;
        let cost = message.content.cost();
        let print = || fingerprint(topic, &message.content);
        let mut decision = match self.appending {
            true => Decision::Missing,
            false => self.classify(message.position, print),
        };
        if append && decision == Decision::Conflict {
            self.appending = true;
            decision = Decision::Missing;
        }
        let fits = self.room.0 > 0 && self.room.1 >= cost;
        let is_stuck = decision == Decision::Conflict || (decision == Decision::Missing && !fits);
        if is_stuck && !append && self.may_have_matched_a_repetition() {
            (self.before, self.first, self.same_offsets) = (0, 1, Some(false));
            self.compared = self.is_numbered_from_one == Some(true);
            decision = self.classify(message.position, print);
        }
        if decision == Decision::Missing && !fits && !self.holds_only_the_backup() {
            decision = Decision::NoRoom;
        }
        match decision {
            Decision::Present | Decision::Expired => {}
            Decision::Missing => {
                self.has_added = true;
                self.overflows |= !fits;
                self.room = (
                    self.room.0.saturating_sub(1),
                    self.room.1.saturating_sub(cost),
                );
            }
            // Restoring later messages would leave a hole.
            Decision::Conflict | Decision::NoRoom => self.stopped = Some(decision),
        }
        decision
    }

    /// Returns true if retention can trim only messages of the backup. Its newest ones then take the
    /// place of its oldest, as they would have in the original topic.
    fn holds_only_the_backup(&self) -> bool {
        self.head.is_none() || (!self.appending && self.first <= self.oldest)
    }

    /// Returns true if an earlier restore may have trimmed the backup's first message, and that was
    /// then mistaken for a later message with the same payload.
    fn may_have_matched_a_repetition(&self) -> bool {
        let is_shifted = self.before > 0 || self.same_offsets == Some(true);
        is_shifted && self.oldest > 1 && !self.has_added && self.is_numbered_from_one != Some(false)
    }

    fn classify(&mut self, at: Position, print: impl FnOnce() -> u64) -> Decision {
        let Some(head) = self.head else {
            return Decision::Missing;
        };
        if at.epoch == head.epoch {
            // The backup was taken from this same epoch, so offsets are comparable.
            self.compared = true;
            if self.seen == 1 {
                self.first = at.offset.0;
            }
            return match at.offset <= head.offset {
                true => self.present_or_expired(at.offset.0),
                false => Decision::Missing,
            };
        }
        let print = print();
        if let Some(have) = self.known.get(&self.seen) {
            let so_far = self.is_numbered_from_one.unwrap_or(true);
            self.is_numbered_from_one = Some(so_far && *have == print);
        }
        let same = self.has_same_offsets(at.offset.0, print);
        if !same && self.seen == 1 && self.known.get(&1) != Some(&print) {
            // An earlier restore may have appended the backup after other messages.
            let mut known = self.known.iter();
            let first = known.find(|(_, have)| **have == print);
            self.before = first.map_or(0, |(offset, _)| offset - 1);
        }
        let place = match same {
            true => at.offset.0,
            false => self.seen + self.before,
        };
        if self.seen == 1 {
            self.first = place;
        }
        match self.known.get(&place) {
            Some(have) if *have == print => {
                self.compared = true;
                Decision::Present
            }
            Some(_) => Decision::Conflict,
            None if place <= head.offset.0 => self.present_or_expired(place),
            None if self.compared => Decision::Missing,
            None => Decision::Conflict,
        }
    }

    /// Returns whether the topic has the offsets of the backup, as far as is known by now.
    fn has_same_offsets(&mut self, offset: u64, print: u64) -> bool {
        self.is_whole |= self.seen == 1 && offset == 1;
        let has = |offset: u64| self.known.get(&offset).map(|have| *have == print);
        if self.same_offsets.is_none() {
            self.same_offsets = match self.is_whole {
                // If payloads repeat, both cases match. An interrupted restore is more likely.
                false => Some(has(offset) == Some(true) && has(1) != Some(true)),
                // A restore closes the holes of deleted messages, so only a message after a hole
                // can tell the cases apart.
                true if offset == self.seen => None,
                true if has(self.seen + self.before) == Some(true) => Some(false),
                true => has(offset),
            };
        }
        self.same_offsets.unwrap_or(false)
    }

    fn present_or_expired(&self, offset: u64) -> Decision {
        match offset < self.oldest {
            true => Decision::Expired,
            false => Decision::Present,
        }
    }

    /// Returns true if the restored messages may have trimmed older ones of the backup.
    pub fn overflows(&self) -> bool {
        self.overflows
    }

    /// Returns false if the topic has messages, but none of them could be compared with the backup.
    pub fn is_verified(&self) -> bool {
        self.compared || self.head.is_none()
    }
}

/// Hashes a message as a subscriber receives it, without its position, time and author. A restore
/// changes all three.
fn fingerprint(topic: &TopicName, content: &Content) -> u64 {
    let mut content = content.clone();
    content.sign(None);
    let message = Message {
        position: Position::NONE,
        wall_ms: 0,
        content,
    };
    let (topic, mut line) = (topic.clone(), Vec::new());
    Received::Message(ReceivedMessage { topic, message }).put(&mut line);
    let mut hash = DefaultHasher::new();
    line.hash(&mut hash);
    hash.finish()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use fanfare_client::{Draft, Offset};

    use super::*;

    fn message(epoch: u64, offset: u64, text: &str) -> ReceivedMessage {
        let topic: TopicName = "bill.1".parse().unwrap();
        let kind = "text/plain".parse().unwrap();
        let draft = Draft::new(topic.clone(), kind, Bytes::from(text.to_owned()));
        let message = Message {
            position: Position::new(epoch, offset),
            wall_ms: offset,
            content: draft.content,
        };
        ReceivedMessage { topic, message }
    }

    /// Returns the messages at offsets `first` to `last` of epoch 7, with payloads `m1`, `m2` and
    /// so on.
    fn backup(first: u64, last: u64) -> Vec<ReceivedMessage> {
        let one = |n| message(7, n, &format!("m{n}"));
        (first..=last).map(one).collect()
    }

    fn rules(count: u64) -> Rules {
        Rules {
            retain_count: count,
            ..Rules::default()
        }
    }

    /// Returns the state of a topic that retains these messages.
    fn place(held: &[ReceivedMessage], keeps: u64) -> TopicState {
        let head = held.last().unwrap().message.position;
        let mut place = TopicState::held(&rules(keeps), head, held.len() as u64, 0);
        held.iter().for_each(|message| place.record(message));
        place
    }

    fn decided(mut place: TopicState, backup: &[ReceivedMessage]) -> (Vec<Decision>, bool) {
        let decisions = backup
            .iter()
            .map(|message| place.decide(message, false))
            .collect();
        (decisions, place.is_verified())
    }

    /// Returns the decisions with `--append`.
    fn appended(mut place: TopicState, backup: &[ReceivedMessage]) -> Vec<Decision> {
        backup.iter().map(|one| place.decide(one, true)).collect()
    }

    use Decision::{Conflict, Expired, Missing, NoRoom, Present};

    #[test]
    fn a_lost_topic_is_restored_completely_and_only_once() {
        let all = backup(4, 6);
        let empty = TopicState::empty(&rules(9));
        assert_eq!(decided(empty, &all), (vec![Missing; 3], true));
        let restarted = |n: u64| message(9, n, &format!("m{}", n + 3));
        let restored: Vec<_> = (1..=3).map(restarted).collect();
        assert_eq!(decided(place(&restored, 9), &all), (vec![Present; 3], true));
        let half = place(&restored[..2], 9);
        assert_eq!(decided(half, &all), (vec![Present, Present, Missing], true));
        let mut more = restored;
        more.push(message(9, 4, "of today"));
        assert_eq!(decided(place(&more, 9), &all), (vec![Present; 3], true));
    }

    #[test]
    fn restored_messages_are_recognized_despite_a_new_author() {
        let by = |mut message: ReceivedMessage, who: &str| {
            message.message.content.sign(Some(who.into()));
            message
        };
        let all = backup(1, 2).into_iter().map(|one| by(one, "anna"));
        let restored = [1, 2].map(|n| by(message(9, n, &format!("m{n}")), "operator"));
        let result = decided(place(&restored, 9), &all.collect::<Vec<_>>());
        assert_eq!(result, (vec![Present; 2], true));
    }

    #[test]
    fn a_topic_that_was_never_lost_gets_nothing() {
        let there = place(&backup(5, 9), 9);
        let result = [[Expired; 4].as_slice(), &[Present; 5]].concat();
        assert_eq!(decided(there, &backup(1, 9)), (result, true));
    }

    #[test]
    fn after_an_accepted_loss_the_rest_follows() {
        let left: Vec<_> = (3..=4).map(|n| message(9, n, &format!("m{n}"))).collect();
        let result = decided(place(&left, 9), &backup(3, 5));
        assert_eq!(result, (vec![Present, Present, Missing], true));
    }

    #[test]
    fn a_backup_with_a_deleted_message_is_recognized_with_and_without_its_hole() {
        let all = [1, 3, 4].map(|n| message(7, n, &format!("m{n}")));
        let restored = [message(9, 1, "m1"), message(9, 2, "m3")];
        let result = decided(place(&restored, 9), &all);
        assert_eq!(result, (vec![Present, Present, Missing], true));
        let repaired = [message(9, 1, "m1"), message(9, 3, "m3")];
        let result = decided(place(&repaired, 9), &all);
        assert_eq!(result, (vec![Present, Present, Missing], true));
    }

    #[test]
    fn a_message_that_was_deleted_after_a_restore_does_not_come_back() {
        let head = Position::new(9, 3);
        let mut state = TopicState::held(&rules(9), head, 3, 0);
        state.record(&message(9, 1, "m1"));
        state.record(&message(9, 3, "m3"));
        assert_eq!(decided(state, &backup(1, 3)), (vec![Present; 3], true));
    }

    #[test]
    fn other_messages_are_left_alone() {
        let others = [message(9, 1, "m1"), message(9, 2, "of today")];
        let (result, _) = decided(place(&others, 9), &backup(1, 3));
        assert_eq!(result, [Present, Conflict, Conflict]);
        // So many messages were published since that none can be compared.
        let late = [message(9, 50, "of today")];
        assert_eq!(
            decided(place(&late, 9), &backup(1, 2)),
            (vec![Expired; 2], false)
        );
        assert_eq!(late[0].message.position.offset, Offset(50));
    }

    #[test]
    fn a_restore_never_drops_messages_that_the_backup_lacks() {
        let today = place(&[message(9, 1, "of today")], 2);
        assert_eq!(appended(today, &backup(1, 3)), [Missing, NoRoom, NoRoom]);
        let older = place(&backup(1, 2), 2);
        assert_eq!(decided(older, &backup(2, 3)).0, [Present, NoRoom]);
        let more = place(&[message(9, 1, "m1")], 2);
        assert_eq!(appended(more, &backup(1, 2)), [Present, Missing]);
    }

    #[test]
    fn the_newest_messages_are_restored_although_the_new_author_leaves_no_room() {
        let mut all = backup(1, 2);
        let room = all.iter().map(|one| one.message.content.cost()).sum();
        let rules = Rules {
            retain_bytes: room,
            ..rules(9)
        };
        for author in [None, Some("operator")] {
            let mut state = TopicState::empty(&rules);
            for one in &mut all {
                one.message.content.sign(author.map(Into::into));
                assert_eq!(state.decide(one, false), Missing);
            }
            assert_eq!(state.overflows(), author.is_some());
        }
    }

    #[test]
    fn a_restore_that_overflows_continues_after_any_message_whatever_payloads_repeat() {
        for payloads in ["abcdefg", "aaaaaaa", "abababa", "abcdefa", "abcadbe"] {
            let numbered = |epoch, first| {
                let one = |(n, text): (u64, char)| message(epoch, n, &text.to_string());
                Vec::from_iter((first..).zip(payloads.chars()).map(one))
            };
            let restored = numbered(9, 1);
            for (first, done) in [1, 3, 50]
                .into_iter()
                .flat_map(|first| (1..=7).map(move |done| (first, done)))
            {
                let state = place(&restored[usize::saturating_sub(done, 4)..done], 4);
                let (decisions, is_verified) = decided(state, &numbered(7, first));
                let is_there = |decision: &Decision| matches!(decision, Present | Expired);
                assert!(
                    is_verified
                        && decisions[..done].iter().all(is_there)
                        && decisions[done..]
                            .iter()
                            .all(|decision| *decision == Missing),
                    "{payloads} from {first}, after {done}: {decisions:?}"
                );
            }
        }
    }

    #[test]
    fn appending_is_idempotent() {
        let today = message(9, 1, "of today");
        let result = |place| appended(place, &backup(1, 3));
        let mut held = vec![today];
        assert_eq!(result(place(&held, 9)), [Missing; 3]);
        held.extend((1..=2).map(|n| message(9, n + 1, &format!("m{n}"))));
        assert_eq!(result(place(&held, 9)), [Present, Present, Missing]);
        // Nothing is appended to a topic that was never lost.
        assert_eq!(result(place(&backup(1, 3), 9)), [Present; 3]);
    }
}
