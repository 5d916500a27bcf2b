//! `fanfare restore`: publishes the output of `fanfare backup` or `fanfare sub --json`, skipping
//! messages that already exist.

mod report;
mod topic_state;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_client::{
    AdminError, Code, ContentType, Draft, EventName, Pending, PublishOptions, Publisher, Received,
    ReceivedMessage, RuleChange, RuleLayer, TopicName, TopicPattern,
};
use fanfare_core::rule::RuleTable;
use serde_json::Value;
use tokio::io::AsyncRead;

use crate::args::Restore;
use crate::ask::count;
use crate::connection::RetryingAdmin;
use crate::failure::{Failure, is_refusal, or_usage_error};
use crate::progress::Progress;
use crate::text::Lines;
use crate::{backup, connection, output, token, topic};
use report::{Report, Row};
use topic_state::{Decision, TopicState};

/// Maximum number of unacknowledged messages.
const MAX_PENDING: usize = 256;
/// The same after a payload above the usual limit, so that a node's queue for a shard holds them.
const MAX_PENDING_LARGE: usize = 4;
/// Interval between notes about a stall.
const STALL_NOTE_INTERVAL: Duration = Duration::from_secs(5);
/// Number of messages at each end of a topic that are compared with the backup.
const COMPARED_MESSAGES: u32 = 100;
/// When this many topics, or fingerprints of their messages, are in memory, those topics are
/// reported and forgotten. A backup has each topic in one piece, and the output of `fanfare sub`
/// mixes far fewer.
const MAX_OPEN_TOPICS: usize = 50_000;
const MAX_FINGERPRINTS: usize = 1_000_000;

pub fn run(args: &Restore) -> Result<(), Failure> {
    let endpoints = connection::endpoints(&args.connection)?;
    let only = args.topic.iter().map(|raw| topic::pattern(raw));
    let only: Vec<_> = only.collect::<Result<_, _>>()?;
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
            unmatched: only.clone(),
            only,
            progress: Progress::start(&clock),
            by,
            client: RetryingAdmin {
                admin,
                clock,
                limit,
            },
            publisher,
            topics: BTreeMap::new(),
            fingerprints: 0,
            messages: 0,
            report: Report::default(),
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
        if read.is_err() && run.topics.is_empty() && run.report.topics == 0 {
            return read;
        }
        // Also report the messages that were restored before an unreadable line.
        let ended = run.end().await;
        read.and(ended)
    })
}

struct Run<'a> {
    args: &'a Restore,
    /// The topics to restore. If empty, all are restored.
    only: Vec<TopicPattern>,
    /// Those of `only` that no reported topic has matched.
    unmatched: Vec<TopicPattern>,
    /// The subject of this command's token, which becomes the author of the messages.
    by: Option<Arc<str>>,
    client: RetryingAdmin,
    publisher: Publisher,
    table: RuleTable,
    /// The topics that have not been reported yet, and the number of fingerprints that they hold.
    topics: BTreeMap<TopicName, Row>,
    fingerprints: usize,
    /// The number of messages that have been read.
    messages: u64,
    report: Report,
    progress: Progress,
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
            self.progress.update(|| {
                let topics = count(self.report.topics + self.topics.len() as u64, "topic");
                format!("read {} of {topics}", count(self.messages, "message"))
            });
            let text = String::from_utf8_lossy(&line);
            let read = Received::read(&text);
            let read = read.map_err(|e| Failure::Usage(unreadable(number, &line, &e)))?;
            match read {
                Received::Message(message) => self.message(message).await?,
                Received::Gap(gap) if gap.reason.is_deleted() => {
                    if self.is_wanted(&gap.topic) {
                        self.report.deleted += gap.missed.unwrap_or(1);
                    }
                }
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

    /// Restores the rules on a line that has no message, unless that would drop existing messages.
    /// Existing rules are kept, because they may have been changed on purpose.
    async fn rules(&mut self, kind: &str, line: &Value) -> Result<(), Failure> {
        let text = |name: &str| line[name].as_str().unwrap_or_default();
        match kind {
            "rules" | "defaults" if !self.only.is_empty() => {}
            "defaults" => {
                let rules = topic::rules_of(&line["rules"]).rules;
                topic::defaults::restore(&self.client, &mut self.table.defaults, rules).await?;
            }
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
                        self.make_room().await?;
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
        // Only a node can publish `$deleted`, and the position that it names does not survive a
        // restore.
        let event = message.message.content.meta.event.as_ref();
        let is_announcement = event.is_some_and(|event| event.as_str() == EventName::DELETED);
        if is_announcement || !self.is_wanted(&name) {
            return Ok(());
        }
        self.messages += 1;
        if !self.topics.contains_key(&name) {
            self.make_room().await?;
            let row = Row {
                state: self.read_state(&name).await?,
                ..Row::default()
            };
            self.fingerprints += row.state.fingerprints();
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
                let max_pending = match draft.content.payload.len() > fanfare_core::limit::PAYLOAD {
                    true => MAX_PENDING_LARGE,
                    false => MAX_PENDING,
                };
                let taken = self.publisher.submit(draft).await;
                let taken = taken.map_err(|e| Failure::Unsuccessful(e.to_string()))?;
                self.pending.push_back((name, taken));
                while self.pending.len() >= max_pending {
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
        for mut after in [first, last] {
            let end = head
                .offset
                .0
                .min(after.offset.0 + u64::from(COMPARED_MESSAGES));
            // A page ends early at a deleted message, or if the messages are large.
            while after.epoch == head.epoch && after.offset.0 < end {
                let limit = u32::try_from(end - after.offset.0).unwrap_or(COMPARED_MESSAGES);
                let read = self
                    .client
                    .call(async |admin| admin.read(name, after, limit).await);
                let (items, next) = read.await?;
                for item in items {
                    if let Received::Message(message) = item {
                        state.record(&message);
                    }
                }
                if next <= after {
                    break;
                }
                after = next;
            }
            if end == head.offset.0 {
                break;
            }
        }
        Ok(state)
    }

    /// Keeps memory bounded before another topic is opened.
    async fn make_room(&mut self) -> Result<(), Failure> {
        match self.topics.len() >= MAX_OPEN_TOPICS || self.fingerprints >= MAX_FINGERPRINTS {
            true => self.close_topics().await,
            false => Ok(()),
        }
    }

    /// Waits for the messages in flight, reports the result of each open topic, and forgets it.
    async fn close_topics(&mut self) -> Result<(), Failure> {
        while !self.pending.is_empty() {
            self.outcome().await;
        }
        self.fingerprints = 0;
        for (name, row) in std::mem::take(&mut self.topics) {
            self.unmatched.retain(|wanted| !wanted.matches(&name));
            self.report.add(&name, &row, self.args.json)?;
        }
        Ok(())
    }

    /// Reports the remaining topics, and the sums.
    async fn end(mut self) -> Result<(), Failure> {
        self.close_topics().await?;
        let result = self.report.finish();
        match self.unmatched.first() {
            Some(wanted) => Err(Failure::Unsuccessful(format!(
                "the backup has no topic that matches `--topic {wanted}`"
            ))),
            None => result,
        }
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
