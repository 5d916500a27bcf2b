//! `fanfare sub`: prints messages and gaps to stdout, and connection events to stderr. The cursor
//! file is saved after items are printed.

mod ends;
mod joins;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;
use std::time::{Duration, UNIX_EPOCH};

use fanfare_client::{
    AnswerKind, Attached, Client, Code, Event, Item, PatternEvent, PatternItem, Progress, Received,
    ReceivedMessage, Stopped, SubscribeOptions, TopicEnd, TopicPattern, Transport,
};
use fanfare_core::end::KEEPALIVE;
use fanfare_core::gap::Since;
use fanfare_core::limit::MAX_TOPICS;
use fanfare_core::message::Content;
use fanfare_core::name::TopicName;
use fanfare_core::position::{Offset, Position};
use fanfare_core::seek::StartAt;
use fanfare_server::config::Edge;
use futures_util::future::FutureExt as _;

use self::ends::Ends;
use self::sources::{SourceEvent, Sources, is_pattern};
use crate::args::Subscribe;
use crate::cursor_file::CursorFile;
use crate::failure::{Failure, or_usage_error};
use crate::port::Port;
use crate::{connection, output, table};

pub fn run(args: Subscribe) -> Result<(), Failure> {
    let endpoints = connection::endpoints(&args.connection)?;
    let patterns = sources::patterns(&args)?;
    let (mut options, starts) = options(&args)?;
    let join_request = joins::JoinRequest::read(&args.joins)?;
    let token = args.connection.token.clone();
    connection::run_authenticated(&token, async move |machine| {
        let mut cursor_file = CursorFile::at(args.cursor_file.clone());
        let saved = cursor_file.load().await?;
        sources::warn_about_new_patterns(&patterns, &saved);
        options.progress = saved.topics;
        for (topic, since) in options.topics.iter().zip(starts) {
            set_start_if_unset(&mut options.progress, topic, since);
        }
        let endpoints = connection::prefer_responsive(&machine, endpoints).await;
        let (port, addresses) = match is_all_grpc(&args) {
            true => (Port::Grpc, endpoints.grpc.clone()),
            false => (Port::Http, endpoints.edges.clone()),
        };
        let client = Client::with(machine.clone(), endpoints.clone())
            .transports(options.transports.clone())
            .timeout(connection::CONNECT_TIMEOUT);
        let mut subscriber = Sources::new(
            &machine,
            &endpoints,
            options,
            patterns,
            saved.patterns,
            args.until_head,
        )?;
        let failed = |error| connection::failed(&args.connection, port, error);
        let printed = match join_request.join(&client).await {
            Ok(memberships) => tokio::select! { biased;
                why = joins::ended(&memberships) => Err(failed(why)),
                printed = print(&args, &mut subscriber, &mut cursor_file), if !args.topics.is_empty() => printed,
            },
            Err(error) => Err(failed(error)),
        };
        // Save the position of what was printed, however the command ended.
        let saved = cursor_file.save(subscriber.progress());
        port.explain(&machine, &addresses, printed).await?;
        saved
    })
}

/// Sets the start position of a topic, unless it already has a saved position.
fn set_start_if_unset(progress: &mut Progress, topic: &TopicName, start: StartAt) {
    let since = match start {
        StartAt::Since(since) => since,
        StartAt::Time(wall_ms) => {
            return progress.on_wanted_time(topic, UNIX_EPOCH + Duration::from_millis(wall_ms));
        }
    };
    match since.position() {
        Some(_) if progress.holds(topic) || progress.has_start(topic) => {}
        Some(position) => progress.on_attached(topic, position),
        None => progress.on_wanted(topic, since),
    }
}

fn is_all_grpc(args: &Subscribe) -> bool {
    args.transport.iter().all(|transport| transport == "grpc")
}

/// Parses the subscription options. Also returns each topic's start position, if `--from` was given
/// once per topic or is a time.
fn options(args: &Subscribe) -> Result<(SubscribeOptions, Vec<StartAt>), Failure> {
    let wrong = |why: &str| Err(Failure::Usage(why.to_owned()));
    let mut topics: Vec<TopicName> = Vec::new();
    for name in args.topics.iter().filter(|name| !is_pattern(name)) {
        if name.starts_with('.') {
            // The shell has probably expanded `$members` as a variable.
            return Err(Failure::Usage(format!(
                "TOPIC `{name}`: a topic does not begin with `.`; if you meant '$members{name}', put it in single quotes"
            )));
        }
        if name.ends_with('.') {
            // The shell has probably taken `>` as a redirection.
            return wrong(&format!(
                "TOPIC `{name}`: a topic does not end with `.`; if you meant '{name}>', put it in single quotes"
            ));
        }
        let topic = name.parse::<TopicName>().map_err(|why| why.explain(name));
        let topic = or_usage_error(&format!("TOPIC `{name}`"), topic)?;
        if topics.contains(&topic) {
            return wrong(&format!("TOPIC: `{name}` is given twice"));
        }
        topics.push(topic);
    }
    if topics.len() > MAX_TOPICS {
        return wrong(&format!(
            "TOPIC: at most {MAX_TOPICS} topics; split them across several commands"
        ));
    }
    let transports = args.transport.iter().map(|name| name.parse());
    let transports: Vec<Transport> =
        or_usage_error("--transport", transports.collect::<Result<_, _>>())?;
    let from = args
        .from
        .iter()
        .map(|from| fanfare_client::parse_start(from));
    let mut from: Vec<StartAt> = or_usage_error("--from", from.collect::<Result<_, _>>())?;
    if from.len() == args.topics.len() {
        let mut names = args.topics.iter();
        from.retain(|_| names.next().is_some_and(|name| !is_pattern(name)));
    }
    let (from, starts) = match from.as_slice() {
        [one] if one.position().is_some() && topics.len() > 1 => {
            return wrong(
                "--from: a position belongs to one topic; give --from once for each topic, in the same order",
            );
        }
        [StartAt::Since(since)] => (*since, Vec::new()),
        [time] => (Since::Latest, vec![*time; topics.len()]),
        each if each.len() != topics.len() => {
            return wrong(
                "--from: give it once for all topics, or once for each, in the same order",
            );
        }
        each => (Since::Latest, each.to_vec()),
    };
    let options = SubscribeOptions {
        from,
        transports,
        first_contact: Some(connection::CONNECT_TIMEOUT),
        ..SubscribeOptions::new(topics)
    };
    Ok((options, starts))
}

async fn print(
    args: &Subscribe,
    subscriber: &mut Sources,
    cursor_file: &mut CursorFile,
) -> Result<(), Failure> {
    let mut left = args.count;
    let mut heads = Heads::new(args);
    let mut begun = BTreeSet::new();
    let patterns = args.topics.iter().filter(|name| is_pattern(name)).count();
    let mut ends = Ends::new(args.topics.len() - patterns);
    let terminal = std::io::stderr().is_terminal();
    while left != Some(0) && !heads.reached() {
        let event = next(subscriber, cursor_file).await?;
        let event = match event.map_err(|why| stopped(args, why))? {
            SourceEvent::Common(event) => event,
            SourceEvent::Pattern(pattern, event) => {
                print_pattern_event(&pattern, &event, args.json, terminal)?;
                subscriber.processed();
                cursor_file.processed();
                if let PatternEvent::Attached { .. } = event {
                    cursor_file.attached();
                } else if let PatternEvent::Advanced { caught_up: true } = event {
                    heads.patterns.remove(pattern.as_str());
                }
                continue;
            }
        };
        let item = match event {
            Event::Message(message) if is_keepalive(&message.message.content) => {
                heads.at(&message.topic, message.message.position);
                subscriber.processed();
                cursor_file.processed();
                continue;
            }
            Event::Message(message) => {
                left = left.map(|n| n - 1);
                Received::Message(message)
            }
            Event::Gap(gap) => Received::Gap(gap),
            Event::Attached(attached) => {
                if terminal {
                    output::note(&attached_note(&attached));
                }
                heads.attached(&attached);
                begun.insert(attached.topic);
                subscriber.processed();
                cursor_file.attached();
                continue;
            }
            // Fail if a topic is refused before it is attached. If that happens later, print a note
            // and continue.
            Event::TopicEnded(end) if end.end().is_none() && !begun.contains(&end.topic) => {
                return Err(refused(args, end));
            }
            Event::TopicEnded(end) => {
                output::note(&ends.record(&end));
                heads.ended(&end.topic);
                cursor_file.processed();
                match ends.result() {
                    Some(_) if patterns > 0 => subscriber.drop_topics(),
                    Some(result) if !heads.reached() => return result,
                    Some(_) | None => {}
                }
                continue;
            }
            Event::Resuming { why, after } => {
                let after = after.as_secs_f64();
                let why = why.to_string();
                let why = match why.strip_prefix("http_") {
                    Some(status) => {
                        format!("HTTP {status} from a proxy or another server, not from fanfare")
                    }
                    None => why,
                };
                output::note(&format!("{why}; reconnecting in {after:.1} s"));
                continue;
            }
        };
        if cursor_file.lacks_a_topic() {
            cursor_file.save(subscriber.progress())?;
        }
        output::line(&line(&item, args.json))?;
        heads.passed(&item);
        subscriber.processed();
        cursor_file.processed();
    }
    Ok(())
}

/// Returns true for a message that only keeps its topic open.
fn is_keepalive(Content { meta, .. }: &Content) -> bool {
    let event = meta.event.as_ref();
    event.is_some_and(|event| event.as_str() == KEEPALIVE) && meta.action().is_none()
}

/// Prints the start of a pattern, or a gap that names no topic.
fn print_pattern_event(
    pattern: &TopicPattern,
    event: &PatternEvent,
    json: bool,
    terminal: bool,
) -> Result<(), Failure> {
    if let PatternEvent::Attached {
        recovered,
        leaves_out,
    } = event
    {
        if terminal {
            let start = if *recovered { "recovered" } else { "latest" };
            output::note(&format!("{pattern}: {start}"));
        }
        for rule in leaves_out {
            output::note(&format!(
                "{pattern}: leaves out the ephemeral topics of `{rule}`"
            ));
        }
    }
    let PatternEvent::Item(item @ PatternItem::PatternGap(gap)) = event else {
        return Ok(());
    };
    if !json {
        return output::line(&item.to_string());
    }
    let mut out = Vec::new();
    gap.put(&mut out, None);
    output::line(&String::from_utf8_lossy(&out))
}

/// Tracks `--until-head`: the head that each topic had when it was first attached.
struct Heads {
    wanted: bool,
    /// Topics that have not reached their head yet. `None` until the topic is attached.
    left: BTreeMap<TopicName, Option<Position>>,
    /// Patterns that have not caught up yet.
    patterns: BTreeSet<String>,
}

impl Heads {
    fn new(args: &Subscribe) -> Self {
        let topics = args.topics.iter().filter_map(|name| name.parse().ok());
        Self {
            wanted: args.until_head,
            left: topics.map(|topic| (topic, None)).collect(),
            patterns: args
                .topics
                .iter()
                .filter(|name| is_pattern(name))
                .cloned()
                .collect(),
        }
    }

    fn reached(&self) -> bool {
        self.wanted && self.left.is_empty() && self.patterns.is_empty()
    }

    fn attached(&mut self, attached: &Attached) {
        if let Some(head) = self.left.get_mut(&attached.topic) {
            head.get_or_insert(attached.head);
        }
        // The gap must be printed before the command exits.
        if attached.answer.known() == Some(AnswerKind::Gap) {
            return;
        }
        // Do not wait for a topic that has never had a message.
        let is_empty = attached.head.offset == Offset(0);
        let from = attached.from.filter(|_| !is_empty);
        self.at(&attached.topic, from.unwrap_or(attached.head));
    }

    fn passed(&mut self, item: &Received) {
        match item {
            Received::Message(message) => self.at(&message.topic, message.message.position),
            Received::Gap(gap) => self.at(&gap.topic, gap.to),
            Received::Other(_) => {}
        }
    }

    fn at(&mut self, topic: &TopicName, position: Position) {
        let head = self.left.get(topic).copied().flatten();
        if head.is_some_and(|head| position >= head) {
            self.left.remove(topic);
        }
    }

    fn ended(&mut self, topic: &TopicName) {
        self.left.remove(topic);
    }
}

/// Returns the next event. Saves the progress before waiting, and after each full batch.
async fn next(
    subscriber: &mut Sources,
    cursor_file: &mut CursorFile,
) -> Result<Result<SourceEvent, Stopped>, Failure> {
    if cursor_file.save_is_due() {
        cursor_file.save(subscriber.progress())?;
    }
    if cursor_file.has_unsaved_progress() {
        if let Some(event) = subscriber.next().now_or_never() {
            return Ok(event);
        }
        cursor_file.save(subscriber.progress())?;
    }
    Ok(subscriber.next().await)
}

fn refused(args: &Subscribe, end: TopicEnd) -> Failure {
    let TopicEnd {
        topic,
        code,
        detail,
    } = end;
    let Some(code) = code else {
        return Failure::Unsuccessful(format!("`{topic}` ended: {detail}"));
    };
    if code.known() == Some(Code::LimitExceeded) && args.topics.len() > Edge::default().max_topics {
        return Failure::Usage(format!(
            "TOPIC: {detail}; split the topics across several commands, or raise \
             `edge.max_topics`"
        ));
    }
    Failure::Refused {
        code: code.as_str().to_owned(),
        detail: format!("`{topic}`: {detail}"),
    }
}

fn stopped(args: &Subscribe, why: Stopped) -> Failure {
    match why {
        Stopped::Told(server_error) => connection::refused(&server_error),
        Stopped::NoTopics => Failure::Unsuccessful("all topics have ended".to_owned()),
        Stopped::NoAddress(Transport::Grpc) => {
            Failure::Usage("--transport grpc requires --grpc with an address".to_owned())
        }
        Stopped::NoAddress(_) => Failure::Usage("--url: an address is needed".to_owned()),
        Stopped::Unreachable(why) => match is_all_grpc(args) {
            true => connection::unreachable("--grpc", &args.connection.grpc, &why),
            false => connection::unreachable("--url", &args.connection.url, &why),
        },
    }
}

fn attached_note(attached: &Attached) -> String {
    let (topic, response, head) = (&attached.topic, &attached.answer, attached.head);
    match attached.from {
        Some(from) => format!("{topic}: {response} from {from}, head {head}"),
        None => format!("{topic}: {response}, head {head}"),
    }
}

/// Formats a message or a gap.
pub fn line(item: &Received, json: bool) -> String {
    if json {
        let mut out = Vec::new();
        item.put(&mut out);
        return table::escape_for_terminal(&String::from_utf8_lossy(&out));
    }
    match item {
        Received::Message(ReceivedMessage { topic, message }) => {
            let payload = payload(&message.content);
            let action = message.content.meta.action();
            let action = action.map(|action| format!(" [{} {}]", action.member(), action.text()));
            let action = action.unwrap_or_default();
            format!("{} {topic} {payload}{action}", message.position)
        }
        Received::Gap(gap) => Item::Gap(gap.clone()).to_string(),
        Received::Other(kind) => format!("-- {kind}"),
    }
}

/// Formats a payload on one line, with control characters escaped.
pub fn payload(content: &Content) -> String {
    let bytes = &content.payload;
    let Ok(text) = std::str::from_utf8(bytes) else {
        let content_type = content.meta.content_type.as_str();
        return format!("[{content_type}, {} bytes]", bytes.len());
    };
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\t' => out.push(c),
            c if c.is_control() => out.extend(c.escape_default()),
            c if c.is_ascii() => out.push(c),
            c => out.push_str(&table::escape_for_terminal(c.encode_utf8(&mut [0; 4]))),
        }
    }
    out
}

#[cfg(test)]
mod tests;
