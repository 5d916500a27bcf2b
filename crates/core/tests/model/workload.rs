//! The load of a world with history on disk. Sizes are skewed and traffic is uneven, because the
//! disk budget is easy to get right for messages of one size at one rate.

use fanfare_core::level::ON_DISK;
use fanfare_core::name::TopicName;
use fanfare_core::shard::Command;

use crate::world::World;

impl World {
    /// Returns the padding of a message: none for most, and a lot for a few.
    pub(crate) fn padding(&mut self) -> usize {
        if self.quiet.is_empty() {
            return 0;
        }
        match self.rng.below(20) {
            0 => self.large(),
            1..4 => self.rng.below(300),
            _ => 0,
        }
    }

    fn large(&mut self) -> usize {
        1_000 + self.rng.below(2_000)
    }

    /// Publishes large messages to many quiet topics, as an import or a day of attachments does.
    pub(crate) fn burst(&mut self, publisher: usize) {
        let large = self.large();
        let paddings = match self.rng.below(4) {
            0 => vec![0, large, 0],
            1 => vec![large, large],
            _ => vec![large],
        };
        let skipped = self.rng.below(self.quiet.len());
        for topic in self.quiet.clone().iter().skip(skipped / 2) {
            for padding in &paddings {
                self.publish_expecting(publisher, topic, false, None, *padding);
            }
        }
        if !self.rng.one_in(4) {
            self.settle();
        }
        if self.rng.one_in(2) {
            self.trickle(publisher);
        }
    }

    /// Publishes tiny messages, each in an entry of its own.
    fn trickle(&mut self, publisher: usize) {
        let topic = self.rng.pick(&self.topics[..3]).expect("some topics");
        for _ in 0..self.rng.within(4, 16) {
            self.publish_expecting(publisher, &topic, false, None, 0);
            self.settle();
        }
    }

    /// Deletes some recent messages of a topic, or else the large ones of all quiet topics, as an
    /// operator does to make room.
    pub(crate) fn delete_messages(&mut self, topic: &TopicName) {
        if !self.rng.one_in(4) {
            let (first, count) = (self.rng.below(6), 1 + self.rng.below(3));
            return self.delete_where(topic, |newer, _| (first..first + count).contains(&newer));
        }
        for topic in self.quiet.clone() {
            self.delete_where(&topic, |_, bytes| bytes >= 1_000);
        }
    }

    /// Deletes the messages that `chosen` accepts, given how many are newer and their size.
    fn delete_where(&mut self, topic: &TopicName, chosen: impl Fn(usize, usize) -> bool) {
        let shard = self.shard_of(topic);
        let group = &self.groups[&shard];
        let Some(leader) = group.leader.filter(|_| self.level >= ON_DISK) else {
            return;
        };
        let rows = &group.replicas[&leader].rows;
        let Some(retained) = group.ledger.retained(topic, rows.applied().index) else {
            return;
        };
        let newest_first = retained.messages.iter().rev().map(|it| &it.message);
        let offsets: Vec<_> = (newest_first.enumerate())
            .filter(|(newer, message)| chosen(*newer, message.content.payload.len()))
            .map(|(_, message)| message.position.offset)
            .collect();
        if offsets.is_empty() {
            return;
        }
        let (running_ms, epoch) = (rows.running_ms(), retained.start.epoch);
        let command = Command::DeleteMessages {
            topic: topic.clone(),
            epoch,
            offsets,
            costs: Vec::new(),
            announce: false,
            wall_ms: 0,
            values: Vec::new(),
        };
        self.trace(|| format!("{command:?}"));
        self.propose(shard, leader, running_ms, command);
    }
}
