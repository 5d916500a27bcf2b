//! What readers get from a replica, in a form that can be compared with another's.

use std::sync::Arc;

use fanfare_core::gap::{Page, Resumed, Since};
use fanfare_core::id::Term;
use fanfare_core::message::Message;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::shard::{Reading, Shard, TopicInfo};
use fanfare_core::testing::topic;

use super::logs::TOPICS;
use super::node::Node;
use crate::archive::{Fault, Reader};

/// The responses to readers of one topic at several positions.
#[derive(Debug, PartialEq)]
pub(super) struct Responses {
    pub(super) resumed: Vec<Resumed>,
    /// For each position, the pages from there to the head. The first begins before all streams.
    pub(super) pages: Vec<Vec<Page>>,
}

impl Responses {
    /// Returns all messages that can be read.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Arc<Message>> {
        self.pages[0].iter().flat_map(|page| &page.messages)
    }
}

impl Node {
    /// Reads from `after` to the head, in small pages.
    pub(super) async fn pages(
        &self,
        name: &TopicName,
        mut after: Position,
    ) -> Result<Vec<Page>, Fault> {
        let mut pages = Vec::new();
        loop {
            let in_memory = |shard: &Shard| shard.page(name, after, 7, 20_000);
            let on_disk =
                move |topic: &Reading, files: &Reader<'_>| topic.page(files, after, 7, 20_000);
            let page = self.replica.query(name, in_memory, on_disk).await?.unwrap();
            let last = page.messages.last().map(|message| message.position);
            let Some(next) = last.or(page.gap.map(|gap| gap.to)) else {
                return Ok(pages);
            };
            assert!(next > after, "{page:?} does not advance from {after}");
            after = next;
            pages.push(page);
        }
    }

    async fn resume(&self, name: &TopicName, since: Since) -> Result<Resumed, Fault> {
        let in_memory = |shard: &Shard| shard.resume_from(name, since, false, Term(1));
        let on_disk =
            move |topic: &Reading, files: &Reader<'_>| topic.resume_from(files, since, Term(1));
        Ok(self.replica.query(name, in_memory, on_disk).await?.unwrap())
    }

    pub(super) async fn read_topic(&self, name: &TopicName) -> Result<Responses, Fault> {
        let mut resumed = Vec::new();
        for since in [Since::Latest, Since::Earliest, Since::Last(5)] {
            resumed.push(self.resume(name, since).await?);
        }
        let (epoch, head) = (resumed[0].head.epoch.0, resumed[0].head.offset.0);
        let start = resumed[1].start.offset.0;
        let offsets = [
            0,
            start.saturating_sub(2),
            start - 1,
            start.midpoint(head),
            head + 1,
        ];
        let positions = offsets.map(|offset| Position::new(epoch, offset));
        let mut pages = Vec::new();
        for after in [Position::new(1, 1)].into_iter().chain(positions) {
            resumed.push(self.resume(name, Since::After(after)).await?);
            pages.push(self.pages(name, after).await?);
        }
        Ok(Responses { resumed, pages })
    }

    pub(super) async fn read_all(&self) -> Result<Vec<Responses>, Fault> {
        let mut all = Vec::new();
        for name in TOPICS {
            all.push(self.read_topic(&topic(name)).await?);
        }
        Ok(all)
    }

    /// Describes all topics that have a row.
    pub(super) async fn list(&self) -> Vec<TopicInfo> {
        if !self.replica.read().is_paged() {
            return self.replica.read().list(None, None, usize::MAX);
        }
        let mut readings = Vec::new();
        let scan = self.replica.scan(None, None, |shard, name, row| {
            readings.extend(shard.reading_of(name, row));
        });
        let (next, tables) = scan.await.unwrap();
        assert_eq!(
            (next, readings.len()),
            (None, self.replica.read().topic_count())
        );
        let describe =
            move |files: &Reader<'_>| readings.iter().map(|one| one.info(files)).collect();
        self.replica.read_tables(tables, describe).await.unwrap()
    }

    /// Asserts that this replica has the state of `expected`, and gives the same responses.
    pub(super) async fn assert_equals(&self, expected: &Self) {
        let chain = |node: &Self| (node.applied(), node.replica.read().chain());
        assert_eq!(chain(self), chain(expected));
        let (own, theirs) = (
            self.read_all().await.unwrap(),
            expected.read_all().await.unwrap(),
        );
        for ((own, theirs), name) in own.iter().zip(&theirs).zip(TOPICS) {
            let at = self.applied();
            assert_eq!(own.resumed, theirs.resumed, "{name} at entry {at}");
            let pages = |all: &Responses| {
                all.pages
                    .concat()
                    .into_iter()
                    .map(summary)
                    .collect::<Vec<_>>()
            };
            assert_eq!(pages(own), pages(theirs), "{name} at entry {at}");
            assert!(own == theirs, "the payloads of {name} differ at entry {at}");
        }
        assert_eq!(self.list().await, expected.list().await);
        self.assert_usage_is_as_listed().await;
    }
}

/// Leaves out the payloads, so that a failure can be read.
fn summary(mut page: Page) -> (Vec<Position>, Page) {
    let messages = std::mem::take(&mut page.messages);
    (
        messages.iter().map(|message| message.position).collect(),
        page,
    )
}
