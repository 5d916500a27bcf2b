//! Repeats deletions and trims.
//!
//! A restore gives a topic a new epoch, and its offsets after the seam are used again. So a position of
//! the log counts only up to the seam. Where the log has no position that the topic knows, the times of
//! its messages decide.

use std::collections::BTreeSet;

use fanfare_client::{
    Class, Code, Position, Reason, Received, TenantName, TopicName, TopicPattern, TopicRow,
};
use fanfare_core::credential::CLOCK_TOLERANCE_MS;
use fanfare_core::message::{EventName, Message};

use super::{Changes, Replay, Step, counted};
use crate::failure::{Failure, is_refusal};
use crate::missing::MissingShards;
use crate::scan::{self, Topics};

/// The most messages that one request reads or deletes.
const MAX_MESSAGES: u32 = 1_000;
/// An offset that no topic reaches, and that every format can carry.
const BEYOND_ALL: u64 = 1 << 52;

fn at(row: &TopicRow, offset: u64) -> Position {
    Position::new(row.epoch.0, offset)
}

fn trimmed(row: &TopicRow) -> u64 {
    row.start.before().offset.0
}

/// A replay writes such messages itself, so they do not show that a topic is in use again.
fn is_announcement(message: &Message) -> bool {
    message.content.meta.event.as_ref().map(EventName::as_str) == Some(EventName::DELETED)
}

impl Replay<'_> {
    async fn row(&self, name: &TopicName) -> Result<Option<TopicRow>, Failure> {
        let missing = self
            .target
            .missing
            .iter()
            .filter(|shard| *shard == name.shard(self.target.shards));
        MissingShards::from_iter(missing).require_none("the topic is unchanged")?;
        match self
            .client
            .call(async |admin| admin.topic_row(name).await)
            .await
        {
            Err(error) if is_refusal(&error, Code::TopicNotFound) => Ok(None),
            row => Ok(Some(row?)),
        }
    }

    /// Returns the offset up to which a topic has the messages that were at or before `old`.
    async fn shared_offset(
        &self,
        row: &TopicRow,
        old: Position,
        at_ms: u64,
    ) -> Result<u64, Failure> {
        if row.class != Class::Durable || old.epoch > row.epoch {
            return Ok(0);
        }
        if old.epoch == row.epoch {
            return Ok(old.offset.min(row.head.offset).0);
        }
        let (items, _) = self
            .client
            .call(async |admin| admin.read(&row.name, old, 1).await)
            .await?;
        let shared = match items.first() {
            Some(Received::Gap(gap))
                if gap.reason == Reason::DataLoss && gap.to.epoch == row.epoch =>
            {
                gap.to.offset.min(old.offset).0
            }
            _ => return Ok(0),
        };
        // The row is read again, because retention may have trimmed more by now.
        let now = self.row(&row.name).await?;
        if now.is_some_and(|now| now.epoch == row.epoch && shared > trimmed(&now)) {
            return Ok(shared);
        }
        // The gap also covers what is trimmed, which may lie beyond the seam and include newer values.
        Ok(shared.min(self.older_value(row, at_ms).await?))
    }

    /// Visits the messages after an offset, up to the row's head or until `visit` returns false.
    async fn walk(
        &self,
        row: &TopicRow,
        after: u64,
        mut visit: impl FnMut(&Message) -> bool,
    ) -> Result<(), Failure> {
        // Most walks end at their first message.
        let (mut after, mut limit) = (at(row, after).max(row.start.before()), 1);
        while after < row.head {
            let (items, next) = self
                .client
                .call(async |admin| admin.read(&row.name, after, limit).await)
                .await?;
            if next.epoch != row.epoch || next <= after {
                return Err(Failure::Unsuccessful(
                    "the topic has changed meanwhile: run this again".to_owned(),
                ));
            }
            for item in &items {
                if let Received::Message(received) = item
                    && !visit(&received.message)
                {
                    return Ok(());
                }
            }
            (after, limit) = (next, (limit * 8).min(MAX_MESSAGES));
        }
        Ok(())
    }

    /// Returns the offset and the time of each value.
    async fn values(&self, row: &TopicRow) -> Result<Vec<(u64, u64)>, Failure> {
        let state = scan::read_state(self.client, row).await?;
        let values = state.iter().flat_map(|state| &state.values);
        Ok(values
            .map(|value| (value.position.offset.0, value.wall_ms))
            .collect())
    }

    /// Returns the last offset that is older than a time, or 0.
    async fn older_offset(&self, row: &TopicRow, time_ms: u64) -> Result<u64, Failure> {
        if row.class != Class::Durable {
            return Ok(0);
        }
        let mut last = 0;
        // If the last message is older, the others need not be read.
        for after in [row.head.offset.0.saturating_sub(1), 0] {
            let visit = |message: &Message| {
                let is_older = message.wall_ms < time_ms;
                if is_older {
                    last = message.position.offset.0;
                }
                is_older
            };
            self.walk(row, after, visit).await?;
            if last > 0 {
                return Ok(last);
            }
        }
        self.older_value(row, time_ms).await
    }

    /// Returns the offset of the last value that is older than a time, or 0.
    async fn older_value(&self, row: &TopicRow, time_ms: u64) -> Result<u64, Failure> {
        let values = self.values(row).await?.into_iter();
        Ok(values
            .filter(|(_, ms)| *ms < time_ms)
            .map(|(offset, _)| offset)
            .max()
            .unwrap_or(0))
    }

    /// Returns true if a topic has messages from before an event, even if its leader's clock was behind.
    async fn predates(&self, row: &TopicRow, at_ms: u64) -> Result<bool, Failure> {
        if self.cleared.borrow().contains(&row.name) {
            return Ok(false);
        }
        Ok(self
            .older_offset(row, at_ms.saturating_sub(CLOCK_TOLERANCE_MS))
            .await?
            > trimmed(row))
    }

    /// Like [`Self::shared_offset`], but fails if the topic may have those messages in another epoch.
    async fn locate(&self, row: &TopicRow, old: Position, at_ms: u64) -> Result<u64, Failure> {
        let shared = self.shared_offset(row, old, at_ms).await?;
        if (shared..old.offset.0).contains(&trimmed(row)) && self.predates(row, at_ms).await? {
            return Err(Failure::Unsuccessful(format!(
                "the topic has older messages, but does not know the epoch of {old}. It was repaired \
                 or deleted after the snapshot: check it with `fanfare sub`"
            )));
        }
        Ok(shared)
    }

    pub(super) async fn delete_positions(
        &self,
        name: &TopicName,
        positions: &[Position],
        announce: bool,
    ) -> Result<(), Failure> {
        for positions in positions.chunks(MAX_MESSAGES as usize) {
            let delete = |announce| {
                self.change(async move |admin| {
                    admin.delete_messages(name, positions, announce).await
                })
            };
            match delete(announce).await {
                // A tenant that has no room for announcements must still lose the messages.
                Err(error) if announce && is_refusal(&error, Code::LimitExceeded) => {
                    delete(false).await?
                }
                deleted => deleted?,
            }
        }
        Ok(())
    }

    pub(super) async fn delete_messages(
        &self,
        name: &TopicName,
        epoch: u64,
        offsets: &[u64],
        announce: bool,
        at_ms: u64,
    ) -> Result<Changes, Failure> {
        let (Some(row), Some(last)) = (self.row(name).await?, offsets.iter().max()) else {
            return Ok(Changes::new());
        };
        let shared = self
            .locate(&row, Position::new(epoch, *last), at_ms)
            .await?;
        let wanted =
            BTreeSet::from_iter(offsets.iter().copied().filter(|offset| *offset <= shared));
        let (Some(first), Some(last)) = (wanted.first(), wanted.last()) else {
            return Ok(Changes::new());
        };
        // A message that is already gone must not be announced again.
        let values = self.values(&row).await?.into_iter();
        let mut left = BTreeSet::from_iter(values.filter_map(|(offset, _)| wanted.get(&offset)));
        let visit = |message: &Message| {
            left.extend(wanted.get(&message.position.offset.0));
            message.position.offset.0 < *last
        };
        self.walk(&row, first.saturating_sub(1), visit).await?;
        let positions = Vec::from_iter(left.into_iter().map(|offset| at(&row, *offset)));
        self.delete_positions(name, &positions, announce).await?;
        Ok(counted(positions.len() as u64, "message"))
    }

    pub(super) async fn trim(
        &self,
        name: &TopicName,
        through: Position,
        at_ms: u64,
    ) -> Result<Changes, Failure> {
        let Some(row) = self.row(name).await? else {
            return Ok(Changes::new());
        };
        let through = self.locate(&row, through, at_ms).await?;
        self.trim_row(&row, through).await
    }

    async fn trim_row(&self, row: &TopicRow, through: u64) -> Result<Changes, Failure> {
        let messages = through.saturating_sub(trimmed(row));
        if messages > 0 {
            self.change(async |admin| admin.trim(&row.name, at(row, through)).await)
                .await?;
        }
        Ok(counted(messages, "message"))
    }

    pub(super) async fn delete_topic(
        &self,
        name: &TopicName,
        head: Option<Position>,
        step: &Step<'_>,
    ) -> Result<Changes, Failure> {
        let Some(row) = self.row(name).await? else {
            return Ok(Changes::new());
        };
        let mut through = 0;
        if let Some(mut head) = head {
            // The head was read before the deletion, which has ended its whole epoch.
            if step.event.is_certain && head.epoch < row.epoch {
                head.offset.0 = BEYOND_ALL;
            }
            through = self.shared_offset(&row, head, step.at_ms).await?;
        }
        // A request with an unknown outcome may have failed, because it named another epoch.
        let is_unconditional = step.event.is_certain || head.is_none();
        if through == 0 && !is_unconditional {
            return Ok(Changes::new());
        }
        if is_unconditional
            && through <= trimmed(&row)
            && (head.is_none() || self.predates(&row, step.at_ms).await?)
        {
            through = self.older_offset(&row, step.at_ms).await?;
        }
        self.clear(&row, through, step.at_ms).await
    }

    /// Returns true if no client has changed the cluster since before this time.
    fn is_frozen_before(&self, at_ms: u64) -> bool {
        self.target
            .ancestry
            .snapshot_ms
            .is_some_and(|ms| ms < at_ms)
    }

    /// Removes the messages and values up to an offset, and the topic too if nothing can be newer.
    async fn clear(&self, row: &TopicRow, through: u64, at_ms: u64) -> Result<Changes, Failure> {
        if self.is_dry_run && through > 0 {
            self.cleared.borrow_mut().insert(row.name.clone());
        }
        let values = self.values(row).await?;
        let is_old = through > 0
            || (self.is_frozen_before(at_ms)
                && self.plan.created.get(row.name.as_str()) < Some(&at_ms));
        // In a cluster that serves clients, a message or a device could arrive between this check and the deletion.
        let is_closed =
            self.target.ancestry.is_held || (row.end.is_some() && row.push_after.is_none());
        let mut is_whole =
            is_old && is_closed && values.iter().all(|(offset, _)| *offset <= through);
        // An ephemeral topic is stored only if it has rules of its own.
        is_whole &= row.class == Class::Durable || row.own != Default::default();
        if is_whole {
            self.walk(row, through, |message| {
                is_whole = is_announcement(message);
                is_whole
            })
            .await?;
        }
        if is_whole {
            let epoch = (row.class == Class::Durable).then_some(row.epoch);
            return match self
                .change(async |admin| admin.delete(&row.name, epoch).await)
                .await
            {
                Err(error) if !is_refusal(&error, Code::TopicNotFound) => Err(error.into()),
                Ok(()) | Err(_) => Ok(vec!["the topic".to_owned()]),
            };
        }
        let old = values.iter().filter(|(offset, _)| *offset <= through);
        let old = Vec::from_iter(old.map(|(offset, _)| at(row, *offset)));
        self.delete_positions(&row.name, &old, false).await?;
        let mut changes = self.trim_row(row, through).await?;
        changes.extend(counted(old.len() as u64, "value"));
        if !changes.is_empty() {
            changes.push("but the topic stays, because it may be in use again".to_owned());
        }
        Ok(changes)
    }

    pub(super) async fn erase_tenant(
        &self,
        tenant: &TenantName,
        at_ms: u64,
    ) -> Result<Changes, Failure> {
        let (mut cleared, mut missing) = (0, self.target.missing.clone());
        // Deleting a room deletes its events, so they come first.
        for pattern in tenant.events().iter().chain([tenant.topics()]) {
            let mut topics = Topics::new(self.client, Some(pattern))
                .with_events()
                .without_missing(&missing);
            while let Some(rows) = topics.next_page().await? {
                for rows in rows.chunks(super::CONCURRENT_STEPS) {
                    let erase = async |row| {
                        let through = self.older_offset(row, at_ms).await?;
                        self.clear(row, through, at_ms).await
                    };
                    let all = futures_util::future::try_join_all(
                        rows.iter().map(|row| Box::pin(erase(row))),
                    )
                    .await?;
                    cleared += all.iter().filter(|changes| !changes.is_empty()).count() as u64;
                }
            }
            missing = topics.missing();
        }
        missing.require_none("topics may be left")?;
        self.delete_forgotten(tenant.topics(), at_ms).await?;
        let mut changes = counted(cleared, "topic");
        if cleared > 0 && !self.target.ancestry.is_held {
            changes.push("which stay without their old messages".to_owned());
        }
        Ok(changes)
    }

    /// Forgotten topics have neither messages nor times, so they are deleted only if all must be older.
    pub(super) async fn delete_forgotten(
        &self,
        pattern: &TopicPattern,
        at_ms: u64,
    ) -> Result<(), Failure> {
        if self.is_frozen_before(at_ms) {
            self.target
                .missing
                .require_none("forgotten topics may be left")?;
            self.change(async |admin| admin.finish_deletion(pattern).await)
                .await?;
        }
        Ok(())
    }
}
