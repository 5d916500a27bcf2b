//! Reads the next items of some topics for a search, without borrowing their shard.

use std::sync::Arc;

use super::PatternPage;
use crate::gap::{Gap, GapReason};
use crate::injected::bug;
use crate::message::Message;
use crate::name::TopicName;
use crate::pattern_link::{Matched, MatchedItem};
use crate::position::Position;
use crate::shard::walk::Walk;
use crate::shard::{Files, Header, Shard};
use crate::topic::{Row, Topic};

/// The number of topics in one visit.
const VISIT_STEP: usize = 128;

/// Some topics of a shard as of one entry. It must be read with the files of that moment.
#[derive(Debug)]
pub struct Visit {
    header: Header,
    /// The topics that remain, the next one last. Those without a row have it in the files.
    topics: Vec<(TopicName, Option<Arc<Topic>>)>,
}

impl PatternPage {
    /// Returns the next topics to read, or `None` if the response is complete.
    pub fn next_visit(&mut self, shard: &Shard) -> Option<Visit> {
        let names = self.next_topics(VISIT_STEP);
        let with_row = |name: TopicName| {
            let topic = shard.topics.get(&name).cloned();
            (topic.is_some() || !shard.is_loaded(&name)).then_some((name, topic))
        };
        (!names.is_empty()).then(|| Visit {
            header: shard.header(),
            topics: names.into_iter().rev().filter_map(with_row).collect(),
        })
    }
}

impl Visit {
    /// Adds the items of the topics to `page`. After an error, another call continues the work.
    pub fn read<F: Files>(
        &mut self,
        page: &mut PatternPage,
        files: &F,
        read_row: impl Fn(&TopicName) -> Result<Option<Row>, F::Error>,
    ) -> Result<(), F::Error> {
        while let Some((name, resident)) = self.topics.last() {
            let topic = match resident {
                Some(topic) => Some(Topic::clone(topic)),
                None => read_row(name)?.map(Row::into_topic),
            };
            if let Some(mut topic) = topic {
                self.header.adopt_repair(&mut topic);
                let mut items = self.items(name, topic, page, files)?;
                // Injected bug: a row from a file has forgotten what was trimmed.
                if bug("B27") && resident.is_none() {
                    items.retain(|item| item.loss().is_none());
                }
                page.add_topic(name.clone(), items);
            }
            self.topics.pop();
        }
        Ok(())
    }

    /// Returns a topic's items after the reader's place, up to the first that does not fit the page.
    fn items<F: Files>(
        &self,
        name: &TopicName,
        mut topic: Topic,
        page: &PatternPage,
        files: &F,
    ) -> Result<Vec<Matched>, F::Error> {
        let extent = self.header.current_extent(name, &topic).unwrap_or_default();
        let Some(filed) = topic.apply_cuts(&extent) else {
            return Ok(Vec::new());
        };
        let walk = Walk::after_entry(files, (name, &extent), filed, page.after())?;
        let epoch = topic.history.epoch();
        let matched = |entry, item| Matched {
            entry,
            topic: name.clone(),
            item,
        };
        let (mut items, mut size) = (Vec::new(), (0, 0));
        let (offset, stamp) = walk.before;
        if stamp.entry > page.after() && !extent.retains(offset, &stamp) {
            let (from, to) = (Position::new(epoch.0, 0), Position { epoch, offset });
            let gap = Gap::new(GapReason::Trimmed(walk.trimmed_by()), from, to);
            items.push(matched(stamp.entry, MatchedItem::Gap(gap)));
        }
        let mut previous = 0;
        let mut add = |entry: u64, offset, message: Result<Arc<Message>, GapReason>| {
            let to = Position { epoch, offset };
            let gap = |reason| Gap {
                missed: Some(1),
                ..Gap::new(reason, to.before(), to)
            };
            let item = match message {
                _ if extent.is_deleted(offset) => MatchedItem::Gap(gap(GapReason::Deleted)),
                Ok(message) => MatchedItem::Message(message),
                Err(reason) => MatchedItem::Gap(gap(reason)),
            };
            let item = matched(entry, item);
            let fits =
                std::mem::replace(&mut previous, entry) == entry || page.has_room(entry, size);
            if !items.last_mut().is_some_and(|last| join_lost(last, &item)) {
                size = (size.0 + 1, size.1 + item.cost());
                items.push(item);
            }
            fits
        };
        if walk.read(|record| {
            add(
                record.stamp.entry,
                record.offset,
                record.into_message(epoch),
            )
        })? {
            for record in topic.history.records_after(page.after()) {
                let message = Arc::clone(&record.message);
                if !add(record.index, message.position.offset, Ok(message)) {
                    break;
                }
            }
        }
        Ok(items)
    }
}

/// Extends a gap of lost messages by the next one, and returns true, if both are of one entry.
fn join_lost(last: &mut Matched, next: &Matched) -> bool {
    let lost = Some(GapReason::DataLoss);
    let joins = last.entry == next.entry && last.loss() == lost && next.loss() == lost;
    if joins && let MatchedItem::Gap(gap) = &mut last.item {
        (gap.to, gap.missed) = (next.position(), gap.missed.map(|count| count + 1));
    }
    joins
}
