//! Merges the history of one topic with its values and its end, into items that recreate all three
//! when they are published in order. Does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use fanfare_client::{Content, Message, Position, Received, ReceivedMessage, TopicName};
use fanfare_core::end::EndReason;
use fanfare_core::message::{Action, Meta};

pub struct Contents {
    topic: TopicName,
    /// The position as of which the values and the end are known.
    head: Position,
    has_values: bool,
    /// The values that have not been written yet.
    values: BTreeMap<Position, Message>,
    /// The end, until a message with it has been written.
    end: Option<EndReason>,
    /// True once the rest of the history is left out.
    is_cut: bool,
}

impl Contents {
    pub fn new(
        topic: TopicName,
        head: Position,
        values: &[Message],
        end: Option<EndReason>,
    ) -> Self {
        let by_position = values.iter().map(|value| (value.position, value.clone()));
        Self {
            topic,
            head,
            has_values: !values.is_empty(),
            values: by_position.collect(),
            end,
            is_cut: false,
        }
    }

    /// Returns the items to write for the next page of the history.
    pub fn page(&mut self, items: Vec<Received>) -> Vec<Received> {
        let mut out = Vec::with_capacity(items.len());
        for mut item in items {
            self.is_cut |= self.is_too_new(&item);
            if self.is_cut {
                break;
            }
            match &mut item {
                Received::Message(ReceivedMessage { message, .. }) => {
                    let is_value = self.values.remove(&message.position).is_some();
                    self.values_through(message.position, &mut out);
                    if message.content.meta.end().is_some() {
                        self.end = None;
                    }
                    // A replaced value would return if its successor has been deleted.
                    if message.content.meta.set().is_some() && !is_value {
                        let meta = Meta::clone(&message.content.meta);
                        message.content.meta = Arc::new(meta.with_action(None));
                    }
                }
                Received::Gap(gap) => {
                    // A value may have been deleted since the state was read.
                    if gap.reason.is_deleted() {
                        self.values.remove(&gap.to);
                    }
                    self.values_through(gap.to, &mut out);
                }
                Received::Other(_) => {}
            }
            out.push(item);
        }
        out
    }

    /// Returns the items to write after the last page.
    pub fn finish(&mut self) -> Vec<Received> {
        let mut out = Vec::new();
        self.values_through(self.head, &mut out);
        // The last message is gone, and so is its time.
        let last = self.end.take().map(|end| Message {
            position: self.head,
            wall_ms: 0,
            content: Content::empty(Action::End(end)),
        });
        out.extend(last.map(|message| self.item(message)));
        out
    }

    /// Returns true for an item that would not agree with the values.
    fn is_too_new(&self, item: &Received) -> bool {
        match item {
            Received::Message(ReceivedMessage { message, .. }) => {
                let changes_value = message.content.meta.action().and_then(Action::name);
                message.position > self.head && (self.has_values || changes_value.is_some())
            }
            Received::Gap(_) | Received::Other(_) => false,
        }
    }

    /// Writes the values up to a position, whose messages the history no longer has.
    fn values_through(&mut self, last: Position, out: &mut Vec<Received>) {
        while let Some(first) = self.values.first_entry()
            && *first.key() <= last
        {
            let value = first.remove();
            out.push(self.item(value));
        }
    }

    fn item(&self, message: Message) -> Received {
        let topic = self.topic.clone();
        Received::Message(ReceivedMessage { topic, message })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::message_with;

    fn at(offset: u64, member: &str) -> Received {
        Received::Message(message_with(7, offset, "x", member))
    }

    fn gap(reason: &str, from: u64, to: u64) -> Received {
        let line = format!(
            r#"{{"type":"gap","topic":"board","reason":"{reason}","from":"7-{from}","to":"7-{to}"}}"#
        );
        Received::read(&line).unwrap()
    }

    /// Exports a topic whose head has the offset 9, and returns the offsets and actions of its messages.
    fn export(values: &[(u64, &str)], end: Option<EndReason>, history: Vec<Received>) -> String {
        let value = |&(offset, member): &(u64, &str)| message_with(7, offset, "x", member).message;
        let values = Vec::from_iter(values.iter().map(value));
        let head = Position::new(7, 9);
        let mut contents = Contents::new("board".parse().unwrap(), head, &values, end);
        let mut items = contents.page(history);
        items.extend(contents.finish());
        let mut shown = Vec::new();
        for item in items {
            if let Received::Message(ReceivedMessage { message, .. }) = item {
                let action = message.content.meta.action();
                let action = action.map(|action| format!(" {} {}", action.member(), action.text()));
                let offset = message.position.offset.0;
                shown.push(format!("{offset}{}", action.unwrap_or_default()));
            }
        }
        shown.join(", ")
    }

    #[test]
    fn old_values_come_first_and_only_current_ones_keep_their_name() {
        let values = [(8, "set a"), (4, "set b"), (2, "set c")];
        let history = vec![at(7, "set a"), at(8, "set a"), at(9, "unset d"), at(10, "")];
        let expected = "2 set c, 4 set b, 7, 8 set a, 9 unset d";
        assert_eq!(export(&values, None, history), expected);
        let expected = "2 set c, 4 set b, 8 set a";
        assert_eq!(export(&values, None, Vec::new()), expected);
    }

    #[test]
    fn a_value_that_is_trimmed_during_the_export_stays_and_a_deleted_one_does_not() {
        let values = [(5, "set a"), (8, "set b")];
        let history = vec![gap("trimmed", 3, 6), at(7, "set b"), gap("deleted", 7, 8)];
        assert_eq!(export(&values, None, history), "5 set a, 7");
    }

    #[test]
    fn a_topic_without_values_is_exported_up_to_its_first_new_one() {
        let history = vec![at(9, "set a"), at(10, ""), at(11, "set a"), at(12, "")];
        assert_eq!(export(&[], None, history), "9, 10");
    }

    #[test]
    fn the_end_is_written_once_with_or_without_the_last_message() {
        for last in [at(9, "end stopped"), gap("deleted", 8, 9)] {
            let exported = export(&[], Some(EndReason::Stopped), vec![at(8, ""), last]);
            assert_eq!(exported, "8, 9 end stopped");
        }
    }
}
