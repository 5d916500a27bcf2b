//! The URLs of `POST /v1/publish` and `POST /v1/publish/batch`.

use std::time::Duration;

use fanfare_types::message::{Ack, DraftOptions, EventName, OptionTexts, Tags};
use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use fanfare_types::receipt::Refusal;

use super::{SingleParameters, pairs, unknown};
use crate::field::{publish_topic, read_ack, read_expectation, read_expected_value, refused};

const PUBLISH: &[&str] = &[
    "topic",
    "ack",
    "event",
    "tag",
    "expect",
    "end",
    "set",
    "unset",
    "expect_value",
    "author",
    "timeout",
];
const BATCH: &[&str] = &["timeout"];

/// The query of a publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishQuery {
    pub topic: TopicName,
    pub ack: Ack,
    pub event: Option<EventName>,
    pub tags: Tags,
    pub expect: Option<Position>,
    pub options: DraftOptions,
    /// The server's deadline, 1–30 s. Default: 5 s.
    pub timeout: Duration,
}

impl PublishQuery {
    /// Default of `timeout`.
    pub const TIMEOUT: Duration = Duration::from_secs(5);

    /// Reads the query of `POST /v1/publish`.
    pub fn read(query: &str) -> Result<Self, Refusal> {
        Self::of(query).map_err(Refusal::as_publish)
    }

    /// Reads the query of `POST /v1/publish/batch`, which has only a timeout.
    pub fn read_batch(query: &str) -> Result<Duration, Refusal> {
        let read = || {
            let mut given = SingleParameters::default();
            for pair in pairs(query) {
                match pair? {
                    (name, value) if name == "timeout" => given.put(name, value)?,
                    (name, _) => return Err(unknown(&name, BATCH)),
                }
            }
            timeout(&given)
        };
        read().map_err(Refusal::as_publish)
    }

    fn of(query: &str) -> Result<Self, Refusal> {
        let mut given = SingleParameters::default();
        let mut tags = Vec::new();
        for pair in pairs(query) {
            let (name, value) = pair?;
            match &*name {
                "tag" => match value.split_once(':') {
                    Some((key, value)) => tags.push((key.to_owned(), value.to_owned())),
                    None => return Err(refused("tag", "must be KEY:VALUE")),
                },
                _ if PUBLISH.contains(&&*name) => given.put(name, value)?,
                _ => return Err(unknown(&name, PUBLISH)),
            }
        }
        let topic = given.get("topic").ok_or_else(|| {
            refused(
                "topic",
                "name the topic in the URL (`?topic=NAME`); the body is the payload",
            )
        })?;
        Ok(Self {
            topic: publish_topic(topic)?,
            ack: given.get("ack").map_or(Ok(Ack::Committed), read_ack)?,
            event: given
                .get("event")
                .map(|text| text.parse().map_err(|why| refused("event", why)))
                .transpose()?,
            tags: Tags::new(tags).map_err(|why| refused("tag", why))?,
            expect: given.get("expect").map(read_expectation).transpose()?,
            options: options(&given)?,
            timeout: timeout(&given)?,
        })
    }
}

fn options(given: &SingleParameters<'_>) -> Result<DraftOptions, Refusal> {
    let expect_value = given.get("expect_value").map(read_expected_value);
    let texts = OptionTexts {
        end: given.get("end"),
        set: given.get("set"),
        unset: given.get("unset"),
        expect_value: expect_value.transpose()?,
        author: given.get("author"),
    };
    Ok(texts.parse()?)
}

fn timeout(given: &SingleParameters<'_>) -> Result<Duration, Refusal> {
    let seconds = given.seconds("timeout", 1, 30)?;
    Ok(seconds.map_or(PublishQuery::TIMEOUT, Duration::from_secs))
}
