//! `fanfare restore`: publishes the output of `fanfare backup` or `fanfare sub --json`, skipping
//! messages that already exist.

mod topic_state;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_client::{
    AdminError, Code, ContentType, Draft, Pending, Position, PublishOptions, Publisher, Received,
    ReceivedMessage, RuleChange, RuleLayer, TopicName, TopicPattern,
};
use fanfare_core::rule::RuleTable;
use serde_json::{Value, json};
use tokio::io::AsyncRead;

use crate::args::Restore;
use crate::ask::count;
use crate::connection::RetryingAdmin;
use crate::failure::{Failure, is_refusal, or_usage_error};
use crate::text::Lines;
use crate::{backup, connection, output, token, topic};
use topic_state::{Decision, TopicState};

/// Maximum number of unacknowledged messages.
const MAX_PENDING: usize = 256;
/// Interval between notes about a stall.
const STALL_NOTE_INTERVAL: Duration = Duration::from_secs(5);
/// Number of messages at each end of a topic that are compared with the backup.
const COMPARED_MESSAGES: u32 = 100;

pub fn run(args: &Restore) -> Result<(), Failure> {
    let endpoints = connection::endpoints(&args.connection)?;
    let only = args.topic.iter().map(|raw| topic::pattern(raw));
    let only = only.collect::<Result<_, _>>()?;
    connection::run_admin(&args.connection, async |machine, admin| {
        let by = machine.tokens.token(false).await;
        let clock = machine.clock.clone();
        let publisher = Publisher::start(machine, endpoints.clone(), PublishOptions::default());
        // Retry through any outage.
        publisher.insist(true);
        let limit = Duration::MAX;
        let by = by.as_ref().and_then(|token| token::subject(token.expose()));
        let mut run = Run {
            table: backup::table(&admin).await?,
            args,
            only,
            by,
            client: RetryingAdmin {
                admin,
                clock,
                limit,
            },
            publisher,
            topics: BTreeMap::new(),
            pending: VecDeque::new(),
        };
        let read = if args.file == "-" {
            run.read(Lines::text(tokio::io::stdin())).await
        } else {
            let file = or_usage_error(&args.file, tokio::fs::File::open(&args.file).await)?;
            run.read(Lines::text(file)).await
        };
        if read.is_err() {
            // After a read error, wait only for the messages in flight, not for the end of an
            // outage.
            run.publisher.insist(false);
        }
        while !run.pending.is_empty() {
            run.outcome().await;
        }
        if read.is_err() && run.topics.is_empty() {
            return read;
        }
        // Also report the messages that were restored before an unreadable line.
        let ended = run.end();
        read.and(ended)
    })
}

/// The state and the results of restoring one topic.
#[derive(Default)]
struct Row {
    state: TopicState,
    /// Messages that were already published.
    there: u64,
    /// How many of those have since expired under the topic's retention rules.
    gone: u64,
    restored: u64,
    /// Messages that were skipped, for example because the topic has other messages or no room.
    left: u64,
    why: Option<Decision>,
    /// The error, if a publish failed or the topic could not be created.
    failed: Option<String>,
    /// The first and the last new position.
    at: Option<(Position, Position)>,
    /// True if a retried message was stored after a later one.
    mixed: bool,
}

struct Run<'a> {
    args: &'a Restore,
    /// The topics to restore. If empty, all are restored.
    only: Vec<TopicPattern>,
    /// The subject of this command's token, which becomes the author of the messages.
    by: Option<Arc<str>>,
    client: RetryingAdmin,
    publisher: Publisher,
    table: RuleTable,
    topics: BTreeMap<TopicName, Row>,
    pending: VecDeque<(TopicName, Pending)>,
}

impl Run<'_> {
    async fn read(&mut self, mut lines: Lines<impl AsyncRead + Unpin>) -> Result<(), Failure> {
        let mut number = 0;
        loop {
            let Some(line) = or_usage_error(&self.args.file, lines.next().await)? else {
                return Ok(());
            };
            number += 1;
            if line.trim_ascii().is_empty() {
                continue;
            }
            let text = String::from_utf8_lossy(&line);
            let read = Received::read(&text);
            let read = read.map_err(|e| Failure::Usage(unreadable(number, &line, &e)))?;
            match read {
                Received::Message(message) => self.message(message).await?,
                Received::Gap(gap) => {
                    let missed = match gap.missed {
                        Some(missed) => count(missed, "message"),
                        None => "messages".to_owned(),
                    };
                    output::note(&format!(
                        "{}: {missed} after {} had already expired when the backup was made",
                        gap.topic, gap.from
                    ));
                }
                Received::Other(kind) => {
                    let json = serde_json::from_str(&text).unwrap_or_default();
                    match self.rules(&kind, &json).await {
                        Err(Failure::Usage(why)) => {
                            return Err(Failure::Usage(format!("line {number}: {why}")));
                        }
                        done => done?,
                    }
                }
            }
        }
    }

    /// Restores the rules on a `rules` or `topic` line, unless that would drop existing messages.
    /// Existing rules are kept, because they may have been changed on purpose.
    async fn rules(&mut self, kind: &str, line: &Value) -> Result<(), Failure> {
        let text = |name: &str| line[name].as_str().unwrap_or_default();
        match kind {
            "rules" if !self.only.is_empty() => {}
            "rules" => {
                let pattern = or_usage_error("`pattern`", text("pattern").parse())?;
                let rules = topic::rules_of(&line["rules"]);
                let mut existing = self.table.patterns();
                match existing.find(|(have, _)| **have == pattern) {
                    Some((_, have)) if have == rules => return Ok(()),
                    Some((_, have)) => {
                        let text = format!("{pattern}: keeps its current rules: {have}");
                        output::note(&text);
                        return Ok(());
                    }
                    None => {}
                }
                drop(existing);
                let change = RuleChange::Pattern(pattern.clone(), Some(rules.clone()));
                let impact = self
                    .client
                    .call(async |admin| admin.weigh_rules(&change).await);
                let impact = match impact.await {
                    Ok(impact) => Some(impact),
                    // Older nodes do not support this call.
                    Err(AdminError::Refused(_)) => None,
                    Err(error) => return Err(error.into()),
                };
                if impact.is_none_or(|impact| impact.messages > 0) {
                    let drops = impact.map_or_else(
                        || "an unknown number of messages".to_owned(),
                        topic::describe_dropped,
                    );
                    output::note(&format!(
                        "{pattern}: its rules ({rules}) are not restored, because they would drop {drops}. To set them \
                         anyway, use `fanfare topic set`"
                    ));
                    return Ok(());
                }
                let put = self
                    .client
                    .call(async |admin| admin.put_pattern(&pattern, &rules).await);
                put.await?;
                let _fits = self.table.put(pattern, rules);
            }
            "topic" => {
                let name: TopicName = or_usage_error("`topic`", text("topic").parse())?;
                if !self.is_wanted(&name) {
                    return Ok(());
                }
                let own = topic::rules_of(&line["own"]).rules;
                let made = self
                    .client
                    .call(async |admin| admin.create(&name, &own).await);
                match made.await {
                    Ok(_) => {}
                    Err(error) if is_refusal(&error, Code::TopicExists) => {
                        output::note(&format!("{name}: keeps its current rules: {error}"));
                    }
                    // Under different rules, the topic might not retain the same messages.
                    Err(AdminError::Refused(server_error)) => {
                        let why = format!("it cannot be created as it was: {server_error}");
                        self.topics.entry(name).or_default().failed = Some(why);
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            other => {
                let why = format!("`fanfare backup` does not write lines of type `{other}`");
                return Err(Failure::Usage(why));
            }
        }
        Ok(())
    }

    fn is_wanted(&self, name: &TopicName) -> bool {
        let only = &self.only;
        only.is_empty() || only.iter().any(|pattern| pattern.matches(name))
    }

    async fn message(&mut self, mut message: ReceivedMessage) -> Result<(), Failure> {
        let name = message.topic.clone();
        if !self.is_wanted(&name) {
            return Ok(());
        }
        if !self.topics.contains_key(&name) {
            let row = Row {
                state: self.read_state(&name).await?,
                ..Row::default()
            };
            self.topics.insert(name.clone(), row);
        }
        // Set the author first, because it counts towards the size of the message.
        message.message.content.sign(self.by.clone());
        let row = self.topics.entry(name.clone()).or_default();
        let decision = row.state.decide(&message, self.args.append);
        match decision {
            Decision::Present => row.there += 1,
            Decision::Expired => (row.there, row.gone) = (row.there + 1, row.gone + 1),
            Decision::Missing if row.failed.is_some() => row.left += 1,
            Decision::Missing => {
                let mut draft = Draft::new(name.clone(), ContentType::default(), Bytes::new());
                draft.content = message.message.content;
                let taken = self.publisher.submit(draft).await;
                let taken = taken.map_err(|e| Failure::Unsuccessful(e.to_string()))?;
                self.pending.push_back((name, taken));
                while self.pending.len() >= MAX_PENDING {
                    self.outcome().await;
                }
            }
            Decision::Conflict | Decision::NoRoom => {
                row.left += 1;
                row.why = Some(decision);
            }
        }
        Ok(())
    }

    async fn outcome(&mut self) {
        let Some((name, mut pending)) = self.pending.pop_front() else {
            return;
        };
        let mut quiet = 0;
        let outcome = loop {
            tokio::select! { biased;
                outcome = pending.outcome() => break outcome,
                () = self.client.clock.sleep(STALL_NOTE_INTERVAL) => {
                    quiet += STALL_NOTE_INTERVAL.as_secs();
                    let why = self.publisher.trouble();
                    let why = why.unwrap_or_else(|| "no node has responded yet".to_owned());
                    output::note(&format!("still waiting after {quiet} s: {why}"));
                }
            }
        };
        let row = self.topics.entry(name).or_default();
        match outcome {
            Ok(acked) => {
                row.restored += 1;
                if let Some(at) = acked.position {
                    let (first, last) = row.at.unwrap_or((at, at));
                    row.mixed |= at < last;
                    row.at = Some((first.min(at), last.max(at)));
                }
            }
            Err(error) => {
                row.left += 1;
                row.failed.get_or_insert(error.to_string());
            }
        }
    }

    /// Reads the state of a topic before anything is restored to it.
    async fn read_state(&self, name: &TopicName) -> Result<TopicState, AdminError> {
        let row = self
            .client
            .call(async |admin| topic::optional(admin.topic_row(name).await));
        let Some(row) = row.await? else {
            let rules = self.table.resolve(name, &RuleLayer::default());
            return Ok(TopicState::empty(&rules));
        };
        let (rules, head, retained) = (&row.info.rules, row.info.head, row.retained());
        if retained == 0 {
            return Ok(TopicState::empty(rules));
        }
        let mut state = TopicState::held(rules, head, retained, row.info.bytes);
        let first = row.info.start.before();
        let mut last = first;
        last.offset.0 = head
            .offset
            .0
            .saturating_sub(COMPARED_MESSAGES.into())
            .max(first.offset.0);
        for after in [first, last] {
            let read = self
                .client
                .call(async |admin| admin.read(name, after, COMPARED_MESSAGES).await);
            let (items, _) = read.await?;
            for item in items {
                if let Received::Message(message) = item {
                    state.record(&message);
                }
            }
        }
        Ok(state)
    }

    /// Reports the result for each topic.
    fn end(self) -> Result<(), Failure> {
        let (mut restored, mut there, mut gone, mut left, mut mixed) = (0, 0, 0, 0, 0);
        for (name, row) in &self.topics {
            // If no message could be compared with the topic's contents, report them as skipped.
            let unsure = row.there > 0 && row.restored == 0 && !row.state.is_verified();
            let (here, missing) = match unsure {
                true => (0, row.left + row.there),
                false => (row.there, row.left),
            };
            restored += row.restored;
            there += here;
            gone += row.gone.min(here);
            left += missing;
            if self.args.json {
                let at = row
                    .at
                    .map(|(first, last)| [first.to_string(), last.to_string()]);
                let line = json!({
                    "topic": name.as_str(), "restored": row.restored, "there": here,
                    "gone": row.gone.min(here), "left": missing, "positions": at,
                });
                output::line(&line.to_string())?;
            } else if let Some((first, last)) = row.at {
                let messages = count(row.restored, "message");
                output::line(&format!("{name}: {messages}, now {first} to {last}"))?;
            }
            if missing > 0 || row.failed.is_some() {
                output::note(&format!("{name}: {}", skipped_note(name, row, missing)));
            }
            if row.mixed {
                mixed += 1;
                output::note(&format!(
                    "{name}: an outage has changed the order of the messages. Delete the topic and run this again"
                ));
            }
        }
        let topics = count(self.topics.len() as u64, "topic");
        output::note(&format!(
            "{} of {topics} restored, {there} already there",
            count(restored, "message")
        ));
        if gone > 0 {
            output::note(&format!("{gone} of them have expired since"));
        }
        let has = |wanted: &&TopicPattern| self.topics.keys().any(|name| wanted.matches(name));
        if let Some(wanted) = self.only.iter().find(|wanted| !has(wanted)) {
            let why = format!("the backup has no topic that matches `--topic {wanted}`");
            return Err(Failure::Unsuccessful(why));
        }
        let failed = self.topics.values().filter(|row| row.failed.is_some());
        let why = match (left, failed.count(), mixed) {
            (0, 0, 0) => return Ok(()),
            (0, 0, mixed) => format!("{} out of order", count(mixed, "topic")),
            (0, failed, _) => format!("{} skipped", count(failed as u64, "topic")),
            (left, _, _) => format!("{} skipped", count(left, "message")),
        };
        Err(Failure::Unsuccessful(why))
    }
}

/// Formats the error for an unreadable line, with a hint if the file is compressed.
fn unreadable(number: u64, line: &[u8], why: &dyn fmt::Display) -> String {
    match line {
        [0x1f, 0x8b, ..] if number == 1 => {
            "the file is compressed: use `zcat FILE | fanfare restore`".to_owned()
        }
        _ => format!("line {number}: {why}"),
    }
}

/// Explains why messages were skipped, and what to do about it.
fn skipped_note(name: &TopicName, row: &Row, missing: u64) -> String {
    let messages = count(missing, "message");
    if let Some(why) = &row.failed {
        return format!("{messages} skipped: {why}");
    }
    match row.why {
        Some(Decision::NoRoom) => format!(
            "{messages} skipped: its rules leave no room. Raise them with `fanfare topic set {name} \
             --retain-count … --retain-bytes …`, and run this again"
        ),
        Some(Decision::Conflict | Decision::Present | Decision::Expired | Decision::Missing)
        | None => format!(
            "{messages} skipped: the topic has other messages. `--append --topic {name}` adds the backup after them"
        ),
    }
}
