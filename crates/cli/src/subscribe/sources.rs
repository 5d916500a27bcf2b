//! The subscribers of `fanfare sub`: one for all its topics, and one for each pattern.

use std::collections::BTreeMap;

use fanfare_client::{
    Endpoints, Event, Machine, Message, PatternEvent, PatternItem, PatternProgress,
    PatternSubscriber, Progress, ReceivedMessage, Since, Stopped, SubscribeOptions, Subscriber,
    TopicPattern, Transport,
};
use fanfare_core::cursor::Cursor;
use fanfare_core::seek::StartAt;
use futures_util::future::{FutureExt as _, select_all};

use crate::args::Subscribe;
use crate::cursor_file::Saved;
use crate::failure::{Failure, or_usage_error};
use crate::output;

/// Each pattern takes a connection.
const MAX_PATTERNS: usize = 16;

pub fn is_pattern(name: &str) -> bool {
    name.contains(['*', '>'])
}

/// Parses the patterns among the arguments with their starts, and verifies that the flags suit them.
pub fn patterns(args: &Subscribe) -> Result<Vec<(TopicPattern, StartAt)>, Failure> {
    let wrong = |why: &str| Err(Failure::Usage(why.to_owned()));
    let mut patterns = Vec::new();
    for (index, name) in args
        .topics
        .iter()
        .enumerate()
        .filter(|(_, name)| is_pattern(name))
    {
        let syntax = "in a pattern, `*` replaces a whole segment of a topic and `>` the last one, as in 'orders.*.paid' or 'orders.>'";
        let pattern: TopicPattern =
            or_usage_error(&format!("TOPIC `{name}`"), name.parse().map_err(|_| syntax))?;
        let mut others = args.topics[..index].iter().chain(&args.topics[index + 1..]);
        if let Some(other) =
            others.find(|other| other.parse().is_ok_and(|other| pattern.overlaps(&other)))
        {
            return wrong(&format!(
                "TOPIC: `{name}` and `{other}` overlap, so messages would be printed twice"
            ));
        }
        let start = start_of(args, index, &pattern)?;
        patterns.push((pattern, start));
    }
    let has_latest = patterns.iter().any(|row| row.1 == Since::Latest.into());
    match patterns.len() {
        0 => Ok(patterns),
        count if count > MAX_PATTERNS => wrong(&format!(
            "TOPIC: at most {MAX_PATTERNS} patterns; use a wider one"
        )),
        _ if args.until_head && has_latest && args.cursor_file.is_none() => wrong(
            "--until-head: a pattern starts at its head, unless you give --from or --cursor-file",
        ),
        _ if args.until_head && super::is_all_grpc(args) => {
            wrong("--until-head: this reads a pattern with polls, so use --url instead of gRPC")
        }
        _ => Ok(patterns),
    }
}

/// Returns the start of the pattern that is the argument at `index`. Beside topics, a pattern has one
/// only if `--from` is given once for each argument.
fn start_of(args: &Subscribe, index: usize, pattern: &TopicPattern) -> Result<StartAt, Failure> {
    let from = match args.from.as_slice() {
        each if each.len() == args.topics.len() => &each[index],
        [all] if args.topics.iter().all(|name| is_pattern(name)) => all,
        _ => return Ok(Since::Latest.into()),
    };
    let from = or_usage_error("--from", fanfare_client::parse_start(from))?;
    let checked = Cursor::default().start_pattern(pattern, from);
    or_usage_error("--from", checked.map_err(|why| why.detail))?;
    Ok(from)
}

/// Warns about patterns that cannot resume, because the cursor file was saved for other names.
pub fn warn_about_new_patterns(patterns: &[(TopicPattern, StartAt)], saved: &Saved) {
    let only_cursor = saved
        .topics
        .cursor()
        .map(Progress::after)
        .unwrap_or_default();
    if saved.patterns.is_empty() && saved.topics == only_cursor {
        return;
    }
    for (pattern, from) in patterns {
        if *from == Since::Latest.into() && !saved.patterns.contains_key(pattern) {
            output::note(&format!(
                "warning: the cursor file has no cursor for `{pattern}`, so it starts at its next message"
            ));
        }
    }
}

/// An event of any subscriber.
pub enum SourceEvent {
    /// An event of the topics, or one of a pattern that is handled in the same way.
    Common(Event),
    Pattern(TopicPattern, PatternEvent),
}

enum Source {
    Topics(Box<Subscriber>),
    Pattern(TopicPattern, Box<PatternSubscriber>),
}

impl Source {
    async fn next(&mut self) -> Result<SourceEvent, Stopped> {
        let (pattern, event) = match self {
            Self::Topics(subscriber) => return subscriber.next().await.map(SourceEvent::Common),
            Self::Pattern(pattern, subscriber) => (pattern, subscriber.next().await?),
        };
        Ok(SourceEvent::Common(match event {
            PatternEvent::Item(PatternItem::Message(delivery)) => Event::Message(ReceivedMessage {
                topic: delivery.topic,
                message: Message {
                    position: delivery.position,
                    wall_ms: delivery.time_ms,
                    content: delivery.content,
                },
            }),
            PatternEvent::Item(PatternItem::Gap(gap)) => Event::Gap(gap),
            PatternEvent::Resuming { why, after } => Event::Resuming { why, after },
            PatternEvent::Attached { .. }
            | PatternEvent::Item(_)
            | PatternEvent::Advanced { .. }
            | _ => {
                return Ok(SourceEvent::Pattern(pattern.clone(), event));
            }
        }))
    }
}

/// Merges the events of all subscribers.
pub struct Sources {
    sources: Vec<Source>,
    /// The content of the cursor file, including entries that this run does not use.
    saved: Saved,
}

impl Sources {
    pub fn new(
        machine: &Machine,
        endpoints: &Endpoints,
        mut options: SubscribeOptions,
        patterns: Vec<(TopicPattern, StartAt)>,
        mut saved: BTreeMap<TopicPattern, PatternProgress>,
        until_head: bool,
    ) -> Result<Self, Failure> {
        let mut sources = Vec::new();
        if !options.topics.is_empty() {
            let subscriber = Subscriber::new(machine.clone(), endpoints.clone(), options.clone());
            sources.push(Source::Topics(Box::new(subscriber)));
        } else if saved.is_empty()
            && let Some(cursor) = options.progress.cursor()
            && options.progress == Progress::after(cursor)
            && let Ok(progress) = cursor.parse::<PatternProgress>()
        {
            // The file has only a cursor, which was copied from another client.
            saved.extend(
                patterns
                    .iter()
                    .map(|(pattern, _)| (pattern.clone(), progress.clone())),
            );
            options.progress = Progress::default();
        }
        if until_head {
            // Only a poll reports that a pattern has no more items.
            options.transports = vec![Transport::Poll];
        }
        for (pattern, from) in patterns {
            let progress = saved.get(&pattern).cloned().unwrap_or_default();
            let (machine, endpoints) = (machine.clone(), endpoints.clone());
            let mut subscriber = PatternSubscriber::new(
                machine,
                endpoints,
                pattern.clone(),
                progress,
                options.clone(),
            );
            or_usage_error("--from", subscriber.start_at(from))?;
            sources.push(Source::Pattern(pattern, Box::new(subscriber)));
        }
        let saved = Saved {
            topics: options.progress,
            patterns: saved,
        };
        Ok(Self { sources, saved })
    }

    /// Returns the next event. Cancel safe.
    pub async fn next(&mut self) -> Result<SourceEvent, Stopped> {
        let (event, index) = match self.sources.as_mut_slice() {
            [] => return Err(Stopped::NoTopics),
            [only] => return only.next().await,
            all => {
                let (event, index, _) =
                    select_all(all.iter_mut().map(|source| source.next().boxed())).await;
                (event, index)
            }
        };
        // The source goes to the back, so that a busy one cannot starve the others.
        self.sources.rotate_left(index + 1);
        event
    }

    /// Marks the last event as processed.
    pub fn processed(&mut self) {
        match self.sources.last_mut() {
            Some(Source::Topics(subscriber)) => subscriber.processed(),
            Some(Source::Pattern(_, subscriber)) => subscriber.processed(),
            None => {}
        }
    }

    /// Continues with the patterns alone. The positions of the topics are still saved.
    pub fn drop_topics(&mut self) {
        self.progress();
        self.sources
            .retain(|source| matches!(source, Source::Pattern(..)));
    }

    /// Returns what to save in the cursor file.
    pub fn progress(&mut self) -> &Saved {
        for source in &self.sources {
            match source {
                Source::Topics(subscriber) => self.saved.topics = subscriber.progress().clone(),
                Source::Pattern(_, subscriber) if subscriber.progress().cursor().is_none() => {}
                Source::Pattern(pattern, subscriber) => {
                    self.saved
                        .patterns
                        .insert(pattern.clone(), subscriber.progress().clone());
                }
            }
        }
        &self.saved
    }
}
