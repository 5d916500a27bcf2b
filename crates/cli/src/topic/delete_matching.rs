//! `fanfare topic delete PATTERN`: deletes all topics that match a pattern, with their presence events
//! and their push registrations.

use fanfare_client::{AdminError, Class, Code, DeviceQuery, TopicPattern, TopicRow};
use futures_util::{StreamExt as _, stream};
use serde_json::json;

use crate::ask::{count, require_confirmation};
use crate::connection::RetryingAdmin;
use crate::failure::{Failure, is_refusal};
use crate::missing::MissingShards;
use crate::output;
use crate::progress::Progress;
use crate::scan::Topics;

/// How many topics are deleted at once.
const CONCURRENT_DELETES: usize = 32;

/// A number of topics, and of their messages. Messages that were deleted singly are included.
#[derive(Default)]
pub struct Totals {
    topics: u64,
    /// How many of the topics have messages.
    losing: u64,
    messages: u64,
    values: u64,
    /// The number of rooms that have presence events.
    rooms: u64,
    /// The number of topics that were not deleted, because their epoch changed after they were listed.
    changed: u64,
    missing: MissingShards,
}

impl Totals {
    /// Counts a topic that was found for `pattern`.
    fn add(&mut self, row: &TopicRow, pattern: &TopicPattern) {
        if row.info.name.is_events() && !pattern.is_events() {
            self.rooms += 1;
            return;
        }
        self.topics += 1;
        self.losing += u64::from(row.retained() > 0);
        self.messages += row.retained();
        self.values += row.values;
    }

    pub fn describe(&self) -> String {
        let topics = count(self.topics, "topic");
        let mut text = format!("{topics} with {}", count(self.messages, "message"));
        if self.values > 0 {
            text += &format!(" and {}", count(self.values, "value"));
        }
        if !self.missing.is_empty() {
            text += &format!(" (not counting {})", self.missing);
        }
        match self.rooms {
            0 => text,
            rooms => format!("{text} and the presence events of {}", count(rooms, "room")),
        }
    }

    fn is_empty(&self) -> bool {
        self.topics == 0 && self.rooms == 0
    }
}

/// Returns the patterns to walk over: that of the presence events, and `pattern` itself. The events
/// need their own, because a room without messages is in no list of topics.
fn with_events(pattern: &TopicPattern) -> Vec<TopicPattern> {
    let events = format!("$events.{pattern}").parse().ok();
    let events = events.filter(|_| !pattern.is_events());
    events.into_iter().chain([pattern.clone()]).collect()
}

pub async fn run(
    client: &RetryingAdmin,
    pattern: &TopicPattern,
    yes: bool,
    is_json: bool,
) -> Result<(), Failure> {
    // The names could exceed memory, so they are counted first and then listed again.
    let mut totals = Totals::default();
    if !yes {
        totals = count_matching(client, pattern).await?;
    }
    if !totals.is_empty() {
        require_confirmation(&format!("this deletes {}", totals.describe())).await?;
    }
    if yes || !totals.is_empty() {
        // The confirmation did not cover the topics of missing shards.
        totals = Totals {
            missing: totals.missing,
            ..Totals::default()
        };
        let deleted = delete_matching(client, pattern, &mut totals).await;
        if deleted.is_err() && !totals.is_empty() {
            let done = totals.describe();
            output::note(&format!("stopped after deleting {done}: run this again"));
        }
        deleted?;
        end_registrations(client, pattern, &mut totals.missing).await?;
        if totals.missing.is_empty() {
            finish(client, pattern).await?;
        } else {
            // This does its work on the other shards, and then fails for those that are reported below.
            drop(client.admin.finish_deletion(pattern).await);
        }
    }
    let json = json!({
        "pattern": pattern.as_str(), "topics": totals.topics, "presence_rooms": totals.rooms,
        "dropped": { "topics": totals.losing, "messages": totals.messages },
    });
    let text = format!("deleted {}", totals.describe());
    output::result(is_json, totals.missing.mark(json), text)?;
    totals.missing.require_none("matching topics may be left")?;
    match totals.changed {
        0 => Ok(()),
        changed => Err(Failure::Unsuccessful(format!(
            "left {} that had been recreated or repaired meanwhile: run this again",
            count(changed, "topic")
        ))),
    }
}

pub async fn count_matching(
    client: &RetryingAdmin,
    pattern: &TopicPattern,
) -> Result<Totals, AdminError> {
    let (mut totals, mut progress) = (Totals::default(), Progress::start(&client.clock));
    for listed in with_events(pattern) {
        let mut topics = Topics::new(client, Some(&listed))
            .with_events()
            .without_missing(&totals.missing);
        while let Some(rows) = topics.next_page().await? {
            rows.iter().for_each(|row| totals.add(row, pattern));
            progress.update(|| format!("found {}", totals.describe()));
        }
        totals.missing.add(topics.missing().iter());
    }
    Ok(totals)
}

async fn delete_matching(
    client: &RetryingAdmin,
    pattern: &TopicPattern,
    totals: &mut Totals,
) -> Result<(), AdminError> {
    let mut progress = Progress::start(&client.clock);
    for listed in with_events(pattern) {
        let mut topics = Topics::new(client, Some(&listed))
            .with_events()
            .without_missing(&totals.missing);
        while let Some(rows) = topics.next_page().await? {
            let is_partial = !topics.missing().is_empty();
            let deletions = stream::iter(&rows).map(|row| async move {
                // With the epoch, a repeated attempt cannot delete a topic that was created again.
                // That of an ephemeral topic also changes with its leader.
                let epoch = (row.info.rules.class == Class::Durable).then_some(row.info.head.epoch);
                let name = &row.info.name;
                let deleted = client.call(async |admin| {
                    let deleted = admin.delete(name, epoch).await;
                    // Its presence events may be in a missing shard, for which a retry would wait in vain.
                    // If the topic itself is gone, this ends the attempts with `topic_not_found`.
                    if is_partial
                        && deleted
                            .as_ref()
                            .is_err_and(|why| is_refusal(why, Code::OutcomeUnknown))
                    {
                        admin.topic(name).await?;
                    }
                    deleted
                });
                (row, deleted.await)
            });
            let mut deletions = deletions.buffer_unordered(CONCURRENT_DELETES);
            while let Some((row, deleted)) = deletions.next().await {
                match deleted {
                    Err(error) if is_refusal(&error, Code::ExpectationFailed) => {
                        totals.changed += 1
                    }
                    Err(error) if !is_refusal(&error, Code::TopicNotFound) => return Err(error),
                    // An attempt whose response was lost may have deleted the topic.
                    Ok(()) | Err(_) => totals.add(row, pattern),
                }
                progress.update(|| format!("deleted {}", totals.describe()));
            }
        }
        totals.missing.add(topics.missing().iter());
    }
    Ok(())
}

/// Forgotten topics are in no list, but keep their ends, and nodes may still cache their messages.
async fn finish(client: &RetryingAdmin, pattern: &TopicPattern) -> Result<(), AdminError> {
    let nodes = match client
        .call(async |admin| admin.finish_deletion(pattern).await)
        .await
    {
        Ok(missed) if missed.is_empty() => return Ok(()),
        Ok(missed) => missed.join(", "),
        Err(AdminError::Refused(why)) if why.problem.code.as_str() == "unsupported" => {
            "the nodes".to_owned()
        }
        Err(error) => return Err(error),
    };
    output::note(&format!(
        "warning: expired messages may remain cached on {nodes}: run this again once every node is up and upgraded"
    ));
    Ok(())
}

/// Devices can also follow topics that are in no list, because they are unused or forgotten.
async fn end_registrations(
    client: &RetryingAdmin,
    pattern: &TopicPattern,
    missing: &mut MissingShards,
) -> Result<(), AdminError> {
    let mut query = DeviceQuery::default();
    query.allow_partial = !missing.is_empty();
    query.topics = vec![pattern.clone()];
    loop {
        let removed = client.admin.remove_devices(&query).await;
        query.page_token = match removed {
            Ok(page) => {
                missing.add(page.missing_shards);
                page.next_page_token
            }
            // The node or the feature level is too old, and deleting topics must still work.
            Err(AdminError::Refused(why))
                if why.problem.retry_after_ms.is_none()
                    && matches!(why.problem.code.known(), None | Some(Code::NotReady)) =>
            {
                None
            }
            Err(error) => return Err(error),
        };
        if query.page_token.is_none() {
            return Ok(());
        }
    }
}
