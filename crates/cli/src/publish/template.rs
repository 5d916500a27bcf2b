//! Builds the drafts of `fanfare pub` from its flags, and reads their payloads from an argument, a
//! file or stdin.

use std::io::IsTerminal as _;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_client::{Spelled as _, is_json};
use fanfare_core::end::{EndReason, KEEPALIVE};
use fanfare_core::message::{
    Ack, Action, BadOption, Content, ContentType, Draft, DraftOptions, Key, Meta, OptionTexts, Tags,
};
use fanfare_core::name::TopicName;
use tokio::io::Stdin;

use crate::args::{MessageOptions, Publish};
use crate::failure::{Failure, or_usage_error};
use crate::text::{self, Lines};

/// The fields that all drafts of a command share.
pub(super) struct Template {
    draft: Draft,
    pub(super) named_type: Option<ContentType>,
    key: Option<String>,
    /// True if the message number is appended to the key.
    numbered: bool,
    /// Only the last message gets this.
    end: Option<EndReason>,
    /// The number of messages, unless they are the lines of stdin.
    count: Option<u64>,
}

/// Returns the argument DATA, or its default.
fn data(args: &Publish) -> &str {
    let MessageOptions { end, unset, .. } = &args.options;
    // An end cannot be undone, so input that may be waiting in a pipe is published before it.
    let is_empty = unset.is_some() || (end.is_some() && std::io::stdin().is_terminal());
    let default = if is_empty { "" } else { "-" };
    args.data.as_deref().unwrap_or(default)
}

fn read_options(flags: &MessageOptions) -> Result<DraftOptions, Failure> {
    let texts = OptionTexts {
        end: flags.end.as_deref(),
        set: flags.set.as_deref(),
        unset: flags.unset.as_deref(),
        expect_value: flags.expect_value,
        author: flags.author.as_deref(),
    };
    texts.parse().map_err(|BadOption { field, why }| {
        Failure::Usage(format!("--{}: {why}", field.replace('_', "-")))
    })
}

impl Template {
    pub(super) fn read(args: &Publish) -> Result<Self, Failure> {
        let wrong = |why: &str| Err(Failure::Usage(why.to_owned()));
        let is_invalid = |rate: f64| !rate.is_finite() || rate <= 0.0;
        if args.rate.is_some_and(is_invalid) {
            return wrong("--rate: must be above 0");
        }
        let stdin = data(args) == "-";
        if stdin && args.count != 1 {
            return wrong(
                "--count: cannot be used with standard input, where each line is one message",
            );
        }
        let pair = |tag: &String| match tag.split_once(':') {
            Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
            None => Err(Failure::Usage(format!(
                "--tag: expected KEY:VALUE, not `{tag}`"
            ))),
        };
        let tags: Vec<_> = args.tags.iter().map(pair).collect::<Result<_, _>>()?;
        let event = args.event.as_ref().map(|event| event.parse()).transpose();
        let meta = Meta {
            content_type: ContentType::default(),
            event: or_usage_error("--event", event)?,
            tags: or_usage_error("--tag", Tags::new(tags))?,
        };
        let named = args.content_type.as_ref().map(|named| named.parse());
        let topic = args.topic.parse::<TopicName>();
        let topic = or_usage_error("TOPIC", topic.map_err(|why| why.explain(&args.topic)))?;
        let mut draft = Draft::new(topic, ContentType::default(), Bytes::new());
        draft.content.meta = Arc::new(meta);
        draft.ack = Ack::spelled(&args.ack).unwrap_or_default();
        draft.set_options(read_options(&args.options)?);
        let end = draft.content.meta.end();
        if end.is_some() {
            set_end(&mut draft, None);
        }
        let template = Self {
            draft,
            named_type: or_usage_error("--type", named.transpose())?,
            key: args.key.clone(),
            numbered: stdin || args.count > 1,
            end,
            count: (!stdin).then_some(args.count),
        };
        // Validate the longest possible key now, so that the command does not fail halfway.
        let longest = if stdin { u64::MAX } else { args.count };
        template.key_of(longest)?;
        Ok(template)
    }

    /// Returns true if each line of stdin is a message.
    pub(super) fn reads_lines(&self) -> bool {
        self.count.is_none()
    }

    /// Returns true unless `--type` names something other than UTF-8 text or JSON.
    pub(super) fn is_text(&self) -> bool {
        self.named_type.as_ref().is_none_or(|named| {
            let spelled = named.as_str().to_ascii_lowercase();
            let utf8 = !spelled.contains("charset") || spelled.contains("utf-8");
            (named.is_json() || named.is_text()) && utf8
        })
    }

    /// Returns the idempotency key of message `number`, counting from 1.
    fn key_of(&self, number: u64) -> Result<Option<Key>, Failure> {
        let Some(key) = &self.key else {
            return Ok(None);
        };
        let text = match self.numbered {
            true => format!("{key}-{number}"),
            false => key.clone(),
        };
        or_usage_error("--key", Key::new(Bytes::from(text))).map(Some)
    }

    pub(super) fn draft(&self, number: u64, payload: Bytes) -> Result<Draft, Failure> {
        let mut draft = self.draft.clone();
        let content_type = match &self.named_type {
            Some(named) => named.clone(),
            None => guess(&payload),
        };
        draft.content.meta = Arc::new(Meta {
            content_type,
            ..(*self.draft.content.meta).clone()
        });
        draft.content.payload = payload;
        draft.key = self.key_of(number)?;
        if self.end.is_some() && self.count == Some(number) {
            set_end(&mut draft, self.end);
        }
        Ok(draft)
    }

    /// Returns a keepalive, which has none of the key, tags and options of the lines.
    pub(super) fn keepalive(&self) -> Result<Draft, Failure> {
        let payload = Bytes::new();
        let meta = Meta {
            content_type: guess(&payload),
            event: Some(or_usage_error("keepalive", KEEPALIVE.parse())?),
            tags: Tags::default(),
        };
        let mut draft = Draft::new(self.draft.topic.clone(), ContentType::default(), payload);
        draft.content.meta = Arc::new(meta);
        Ok(draft)
    }

    /// Returns the empty message that ends the topic after the lines of stdin, if it should end.
    pub(super) fn after_lines(&self, number: u64) -> Result<Option<Draft>, Failure> {
        let Some(end) = self.end.filter(|_| self.reads_lines()) else {
            return Ok(None);
        };
        let mut draft = self.draft(number, Bytes::new())?;
        set_end(&mut draft, Some(end));
        // The type, event and tags describe the lines.
        let options = draft.options().clone();
        draft.content = Content::empty(Action::End(end));
        draft.set_options(options);
        Ok(Some(draft))
    }
}

fn set_end(draft: &mut Draft, end: Option<EndReason>) {
    let mut options = draft.options().clone();
    options.action = end.map(Action::End);
    draft.set_options(options);
}

/// Detects the content type of a payload: JSON, UTF-8 text or bytes.
fn guess(payload: &[u8]) -> ContentType {
    let name = match std::str::from_utf8(payload) {
        Ok(_) if is_json(payload) => ContentType::JSON,
        Ok(_) => ContentType::TEXT,
        Err(_) => ContentType::BYTES,
    };
    name.parse().unwrap_or_default()
}

/// The source of the payloads.
pub(super) enum Source {
    Repeated { payload: Bytes, left: u64 },
    Lines(Lines<Stdin>),
}

impl Source {
    pub(super) async fn open(args: &Publish, is_text: bool) -> Result<Self, Failure> {
        let payload = match data(args) {
            "-" => {
                let stdin = tokio::io::stdin();
                return Ok(Self::Lines(match is_text {
                    true => Lines::text(stdin),
                    false => Lines::bytes(stdin),
                }));
            }
            data => match data.strip_prefix('@') {
                None => Bytes::from(data.to_owned()),
                Some(path) => {
                    let bytes = or_usage_error(path, tokio::fs::read(path).await)?;
                    match is_text {
                        true => text::payload(bytes),
                        false => bytes.into(),
                    }
                }
            },
        };
        let left = args.count;
        Ok(Self::Repeated { payload, left })
    }

    /// Returns the next payload, or `None` at the end. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        match self {
            Self::Repeated { left: 0, .. } => Ok(None),
            Self::Repeated { payload, left } => {
                *left -= 1;
                Ok(Some(payload.clone()))
            }
            Self::Lines(lines) => or_usage_error("standard input", lines.next().await),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::usage_error;
    use crate::testing::args;

    fn keys(line: &[&str]) -> Vec<String> {
        let template = Template::read(&args(line)).unwrap();
        let keys = (1..=2).filter_map(|number| template.key_of(number).unwrap());
        let text = |key: Key| String::from_utf8(key.as_bytes().to_vec()).unwrap();
        keys.map(text).collect()
    }

    #[test]
    fn several_messages_have_numbered_keys() {
        assert_eq!(
            keys(&["news", "x", "--key", "goal", "--count", "2"]),
            ["goal-1", "goal-2"]
        );
        assert_eq!(keys(&["news", "-", "--key", "goal"]), ["goal-1", "goal-2"]);
        assert_eq!(keys(&["news", "x", "--key", "goal"]), ["goal", "goal"]);
        assert!(
            keys(&["news", "x"]).is_empty(),
            "the publisher generates a key"
        );
    }

    #[test]
    fn a_content_type_is_guessed_from_the_bytes() {
        assert_eq!(guess(br#"{"a": 1}"#).as_str(), ContentType::JSON);
        assert_eq!(guess(b"hello").as_str(), ContentType::TEXT);
        assert_eq!(guess(b"").as_str(), ContentType::TEXT);
        assert_eq!(guess(b"\xff\xd8").as_str(), ContentType::BYTES);
        let template = Template::read(&args(&["news", "{}", "--type", "text/plain"])).unwrap();
        let draft = template.draft(1, Bytes::from_static(b"{}")).unwrap();
        assert_eq!(draft.content.meta.content_type.as_str(), "text/plain");
    }

    #[test]
    fn only_the_last_message_ends_the_topic() {
        let flags = ["--end", "done", "--author", "anna", "--event", "word"];
        let template = |line: &[&str]| Template::read(&args(&[line, &flags[..]].concat())).unwrap();
        let end_of = |template: &Template, number| {
            let draft = template.draft(number, Bytes::new()).unwrap();
            assert_eq!(draft.options().author.as_deref(), Some("anna"));
            draft.content.meta.end()
        };
        let twice = template(&["run.1", "x", "--count", "2"]);
        assert_eq!(end_of(&twice, 1), None);
        assert_eq!(end_of(&twice, 2), Some(EndReason::Done));
        assert!(twice.after_lines(3).unwrap().is_none());

        let lines = template(&["run.1", "-", "--type", "application/json"]);
        assert_eq!(end_of(&lines, 1), None);
        let last = lines.after_lines(2).unwrap().unwrap();
        assert_eq!(last.content, Content::empty(Action::End(EndReason::Done)));
        assert_eq!(last.options().author.as_deref(), Some("anna"));
    }

    #[test]
    fn removing_a_value_needs_no_data() {
        assert_eq!(data(&args(&["board", "--unset", "a"])), "");
        assert_eq!(data(&args(&["board", "--set", "a"])), "-");
    }

    #[test]
    fn wrong_usage_names_the_flag() {
        let long = "k".repeat(127);
        for (line, flag) in [
            (&["a b", "x"][..], "TOPIC"),
            (&["news", "x", "--event", "open"], "--event"),
            (&["news", "x", "--tag", "lang"], "--tag"),
            (&["news", "x", "--type", "json"], "--type"),
            (&["news", "x", "--rate", "0"], "--rate"),
            (&["news", "x", "--end", "over"], "--end"),
            (&["news", "x", "--set", "a b"], "--set"),
            (&["news", "x", "--set", "a", "--unset", "a"], "--unset"),
            (&["news", "x", "--expect-value", "7-1"], "--expect-value"),
            (&["news", "x", "--author", ""], "--author"),
            (&["news", "-", "--count", "2"], "--count"),
            (&["news", "x", "--count", "10", "--key", &long], "--key"),
        ] {
            let text = usage_error(Template::read(&args(line)));
            assert!(text.starts_with(flag), "{text}");
        }
    }

    #[tokio::test]
    async fn data_is_published_count_times() {
        let mut source = Source::open(&args(&["news", "hi", "--count", "2"]), true)
            .await
            .unwrap();
        assert_eq!(source.next().await.unwrap().unwrap(), "hi");
        assert_eq!(source.next().await.unwrap().unwrap(), "hi");
        assert!(source.next().await.unwrap().is_none());
        let missing = Source::open(&args(&["news", "@/nowhere/x"]), true).await;
        assert!(matches!(missing, Err(Failure::Usage(text)) if text.starts_with("/nowhere/x")));
    }
}
