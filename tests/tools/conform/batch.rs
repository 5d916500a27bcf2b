//! Drafts received by POST, each treated as a `publish` frame (protocol section 3).

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::door::MockRequest;
use super::json::without;

/// A request with its drafts. The response is sent once every draft has a result.
pub(super) struct Batch {
    visit: Option<MockRequest>,
    /// The number of the first draft.
    first: u64,
    responses: Vec<Option<Value>>,
    /// Whether this is a single message, with its fields in the URL and headers.
    single: bool,
}

impl Batch {
    /// Reads a request; its drafts are numbered from `first` on.
    pub(super) fn read(visit: MockRequest, first: u64) -> Result<(Self, Vec<Value>)> {
        let single = visit.uri.path() == "/v1/publish";
        let mut drafts = match single {
            true => vec![single_draft(&visit)],
            false => {
                let lines = visit.body.split(|byte| *byte == b'\n');
                let lines = lines.filter(|line| !line.trim_ascii().is_empty());
                let read = lines.map(|line| {
                    let text = || format!("no JSON: {}", String::from_utf8_lossy(line));
                    serde_json::from_slice(line).with_context(text)
                });
                read.collect::<Result<Vec<Value>>>()?
            }
        };
        let token = visit.header("authorization").strip_prefix("Bearer ");
        for (id, draft) in (first..).zip(&mut drafts) {
            draft["type"] = json!("publish");
            draft["id"] = json!(id);
            if let Some(token) = token {
                draft["token"] = json!(token);
            }
        }
        let batch = Self {
            visit: Some(visit),
            first,
            responses: vec![None; drafts.len()],
            single,
        };
        Ok((batch, drafts))
    }

    /// The number after its last draft.
    pub(super) fn end(&self) -> u64 {
        self.first + self.responses.len() as u64
    }

    /// Returns whether the request contains this draft.
    pub(super) fn holds(&self, id: u64) -> bool {
        (self.first..self.end()).contains(&id)
    }

    /// Resets the request's connection.
    pub(super) fn reset(&self) {
        if let Some(visit) = &self.visit {
            visit.close_handle.reset();
        }
    }

    /// Sets a draft's result, an `ack` or an `error`. The last result triggers the response.
    pub(super) fn respond(&mut self, id: u64, frame: &Value) {
        let index = id - self.first;
        let members = without(frame, &["type", "id"]);
        if let Ok(at) = usize::try_from(index)
            && let Some(response) = self.responses.get_mut(at)
        {
            *response = Some(match frame["type"] == "ack" {
                true => json!({"index": index, "ack": members}),
                false => json!({"index": index, "error": members}),
            });
        }
        let Some(responses) = self.responses.iter().cloned().collect::<Option<Vec<_>>>() else {
            return;
        };
        let Some(visit) = self.visit.take() else {
            return;
        };
        match (self.single, &responses[0]) {
            (true, one) if one["ack"].is_object() => {
                visit.respond_with(200, "application/json", one["ack"].to_string());
            }
            (true, one) => visit.refuse(&one["error"]),
            (false, _) => {
                let lines = responses.iter().map(|line| format!("{line}\n"));
                visit.respond_with(200, "application/x-ndjson", lines.collect::<String>());
            }
        }
    }
}

/// The draft of `POST /v1/publish`.
fn single_draft(visit: &MockRequest) -> Value {
    let content_type = visit.header("content-type");
    let text = || json!(String::from_utf8_lossy(&visit.body));
    let data = match content_type.contains("json") {
        true => serde_json::from_slice(&visit.body).unwrap_or_else(|_| text()),
        false => text(),
    };
    let mut draft = json!({"data": data, "content_type": content_type});
    let options = ["end", "set", "unset", "expect_value", "author"];
    for name in ["topic", "event", "ack", "expect"]
        .into_iter()
        .chain(options)
    {
        if let Some(value) = visit.query(name).first() {
            draft[name] = json!(value);
        }
    }
    let tags = visit.query("tag");
    let tags = tags.iter().filter_map(|tag| tag.split_once(':'));
    for (name, value) in tags {
        draft["tags"][name] = json!(value);
    }
    let key = visit.header("idempotency-key").trim_matches('"');
    if !key.is_empty() {
        draft["key"] = json!(key);
    }
    if let Ok(age) = visit.header("idempotency-age").parse::<u64>() {
        draft["key_age_ms"] = json!(age);
    }
    draft
}
