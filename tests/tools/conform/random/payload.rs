//! Payloads that carry the id of their message, and how they are written in commands, lines and responses.

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fanfare_checker::{Position, digest};
use serde_json::{Value, json};

use crate::application::{Draft, Stored, Topic};

/// The largest payload that the nodes accept.
pub(super) const MAX_PAYLOAD: usize = 64 << 10;

/// The type of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Text,
    Json,
    Bytes,
}

/// A message of a scenario. Its content is made when it is published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) id: String,
    pub(super) topic: Topic,
    pub(super) form: Form,
    /// The bytes of its payload, unless its id needs more.
    pub(super) size: usize,
}

impl Message {
    /// The message as the checker knows it, and as a line of a batch.
    pub(super) fn make(&self) -> (Draft, Value) {
        let Self {
            id, topic, size, ..
        } = self;
        let mut line = json!({"topic": topic.name});
        let start = format!("{id} ");
        let room = size.saturating_sub(start.len());
        match self.form {
            Form::Text => {
                // These characters take more room in JSON than in the payload.
                let odd = "é\"\n";
                let (times, rest) = (room / odd.len(), room % odd.len());
                line["data"] = json!(start + &odd.repeat(times) + &"x".repeat(rest));
            }
            Form::Json => {
                let empty = json!({"id": id, "pad": ""}).to_string().len();
                line["data"] = json!({"id": id, "pad": "x".repeat(size.saturating_sub(empty))});
            }
            Form::Bytes => {
                let bytes: Vec<u8> = start
                    .bytes()
                    .chain((0..=u8::MAX).rev().cycle().take(room))
                    .collect();
                line["data_base64"] = json!(BASE64.encode(bytes));
            }
        }
        let draft = Draft {
            id: id.clone(),
            topic: topic.clone(),
            digest: digest_of(&line),
            oversized: *size > MAX_PAYLOAD,
        };
        (draft, line)
    }
}

/// Reads a message that a driver or a node has written.
pub(super) fn read(item: &Value) -> Result<Stored> {
    let text = match item["data_base64"].as_str() {
        Some(bytes) => String::from_utf8_lossy(&BASE64.decode(bytes)?).into_owned(),
        None => item["data"]
            .as_str()
            .or(item["data"]["id"].as_str())
            .unwrap_or_default()
            .to_owned(),
    };
    Ok(Stored {
        id: text.split(' ').next().unwrap_or_default().to_owned(),
        topic: item["topic"]
            .as_str()
            .context("a message without a topic")?
            .to_owned(),
        offset: position(&item["position"])?.offset,
        digest: digest_of(item),
        by: item["by"].as_str().unwrap_or_default().to_owned(),
    })
}

pub(super) fn position(value: &Value) -> Result<Position> {
    let text = value.as_str().context("a position is missing")?;
    text.parse().map_err(anyhow::Error::msg)
}

/// Covers the type too, so that bytes that arrive as text are noticed.
fn digest_of(item: &Value) -> u64 {
    let content = match (&item["data_base64"], &item["data"]) {
        (Value::String(bytes), _) => format!("bytes {bytes}"),
        (_, Value::String(text)) => format!("text {text}"),
        (_, value) => format!("json {value}"),
    };
    digest(content.as_bytes())
}
