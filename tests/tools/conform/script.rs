//! Transcripts: conversations of a client with a server, and what its application sees
//! (`clients/conformance/README.md`).

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value, json};

use super::door::Kind;
use super::json::{positions, substitute, text, without};

/// One conversation.
#[derive(Clone, Debug)]
pub(super) struct Script {
    pub(super) name: String,
    /// The names of the design and protocol rules that it tests.
    pub(super) rules: Vec<String>,
    /// The transports that it is played over, each in turn. With `None` the client chooses.
    pub(super) over: Vec<Option<Kind>>,
    /// The features that a client needs for it: a transport, or `shared`.
    pub(super) needs: Vec<String>,
    /// How many addresses the server has.
    pub(super) addresses: usize,
    /// Further members of the driver's `connect`.
    pub(super) connect: Map<String, Value>,
    /// Members of `welcome` that differ from those of a real node.
    pub(super) welcome: Map<String, Value>,
    pub(super) steps: Vec<Value>,
}

/// The step types. A step's first member gives its type.
const STEPS: [&str; 14] = [
    "app", "expect", "serve", "send", "text", "ack", "error", "reply", "page", "saw", "cut",
    "stall", "door", "quiet",
];

/// Reads the transcripts of a folder, by the names of their files.
pub(super) fn read_all(folder: &Path) -> Result<Vec<Script>> {
    let entries = std::fs::read_dir(folder);
    let entries = entries.with_context(|| format!("no transcripts in {}", folder.display()))?;
    let paths = entries.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|end| end == "json"));
    paths.sort();
    let mut scripts = Vec::new();
    for path in paths {
        let text = std::fs::read(&path)?;
        let read = || {
            let all: Vec<Value> = serde_json::from_slice(&text)?;
            let each = all.iter().map(each).collect::<Result<Vec<_>>>()?;
            each.iter()
                .flatten()
                .map(Script::read)
                .collect::<Result<Vec<_>>>()
        };
        scripts.extend(read().with_context(|| path.display().to_string())?);
    }
    Ok(scripts)
}

/// Expands `each` into one transcript per row, substituting the row's members for `@NAME`.
fn each(script: &Value) -> Result<Vec<Value>> {
    let Some(rows) = script["each"].as_array() else {
        return Ok(vec![script.clone()]);
    };
    let mut out = Vec::new();
    for row in rows {
        let row = row.as_object().context("a row of `each` is no object")?;
        let mut one = substitute(&without(script, &["each"]), &|text| {
            let given = text.strip_prefix('@').and_then(|name| row.get(name));
            given.cloned().unwrap_or_else(|| json!(text))
        });
        let words = row.values().filter(|value| !value.is_object());
        let words: Vec<String> = words
            .map(|value| value.to_string().replace('"', ""))
            .collect();
        one["name"] = json!(format!("{}: {}", text(script, "name"), words.join(" ")));
        out.push(one);
    }
    Ok(out)
}

/// The optional client features that `--without` accepts.
pub(super) const OPTIONAL_FEATURES: [&str; 3] = ["shared", "status", "refresh"];

impl Script {
    fn read(value: &Value) -> Result<Self> {
        let name = value["name"]
            .as_str()
            .context("a transcript without a name")?;
        Self::members(value, name).with_context(|| format!("transcript `{name}`"))
    }

    /// Removes the status steps, for a client that does not report its connection status.
    pub(super) fn without_status(&mut self) {
        self.steps.retain(|step| step["saw"] != "status");
    }

    /// Returns the transcript as a basic client plays it, if it applies to one. Such a client reports
    /// neither a status nor a backlog, and promises no reaction times.
    pub(super) fn into_basic(mut self) -> Option<Self> {
        if !self.rules.iter().any(|rule| rule == "basic") {
            return None;
        }
        self.over = vec![Some(Kind::Poll)];
        self.without_status();
        for step in &mut self.steps {
            *step = without(step, &["backlog", "within_ms"]);
        }
        Some(self)
    }

    fn members(value: &Value, name: &str) -> Result<Self> {
        let known = [
            "name",
            "rules",
            "over",
            "needs",
            "addresses",
            "connect",
            "welcome",
            "steps",
        ];
        let members = value.as_object().context("no object")?;
        for member in members.keys() {
            ensure!(known.contains(&member.as_str()), "what is `{member}`?");
        }
        let texts = |member: &str| {
            let texts = value[member].as_array().into_iter().flatten();
            texts.filter_map(Value::as_str).map(ToOwned::to_owned)
        };
        let over = texts("over").map(|name| {
            Ok(match name.as_str() {
                "ws" => Some(Kind::Ws),
                "sse" => Some(Kind::Sse),
                "poll" => Some(Kind::Poll),
                "any" => None,
                other => bail!("no transport `{other}`"),
            })
        });
        let mut over = over.collect::<Result<Vec<_>>>()?;
        if over.is_empty() {
            over = vec![Some(Kind::Ws), Some(Kind::Sse), Some(Kind::Poll)];
        }
        let needs: Vec<String> = texts("needs").collect();
        for need in &needs {
            let known = OPTIONAL_FEATURES.contains(&need.as_str())
                || ["ws", "sse", "poll"].contains(&need.as_str());
            ensure!(known, "it cannot need `{need}`");
        }
        let object = |member: &str| value[member].as_object().cloned().unwrap_or_default();
        let steps = value["steps"].as_array().context("no `steps`")?.clone();
        for step in &steps {
            step_of(step)?;
        }
        Ok(Self {
            name: name.to_owned(),
            rules: texts("rules").collect(),
            over,
            needs,
            addresses: value["addresses"].as_u64().map_or(Ok(1), usize::try_from)?,
            connect: object("connect"),
            welcome: object("welcome"),
            steps,
        })
    }
}

/// Returns the type of a step.
pub(super) fn step_of(step: &Value) -> Result<&'static str> {
    let found = STEPS.iter().find(|name| step.get(**name).is_some());
    found
        .copied()
        .with_context(|| format!("what does this step do? {step}"))
}

/// Expands the item shorthand: `news 7-42 hi` is one message, and `news 7-1..50` is fifty.
pub(super) fn items(of: &Value) -> Result<Value> {
    let mut out = Vec::new();
    for item in of.as_array().context("`items` is no array")? {
        let Some(text) = item.as_str() else {
            out.push(whole(item));
            continue;
        };
        let mut words = text.splitn(3, ' ');
        let mut word = || words.next().with_context(|| format!("no item: `{text}`"));
        let (topic, place) = (word()?, word()?);
        let data = word().ok();
        let (epoch, offsets) = positions(place)?;
        for offset in offsets {
            let data = data.map_or_else(|| offset.to_string(), ToOwned::to_owned);
            out.push(whole(&json!({
                "type": "message", "topic": topic, "position": format!("{epoch}-{offset}"),
                "content_type": "text/plain; charset=utf-8", "data": data,
            })));
        }
    }
    Ok(out.into())
}

/// Fills in the members that every item must have.
fn whole(item: &Value) -> Value {
    let mut whole = item.clone();
    if whole["reason"].is_string() {
        whole["type"] = json!("gap");
        if whole.get("missed").is_none() {
            whole["missed"] = Value::Null;
        }
    } else if whole.get("time").is_none() {
        whole["time"] = json!("2026-03-01T10:15:30.123Z");
        if whole.get("type").is_none() {
            whole["type"] = json!("message");
        }
        if whole.get("content_type").is_none() {
            whole["content_type"] = json!("application/json");
        }
    }
    whole
}

/// Describes the members of `found` that differ from `wanted`. `null` requires absence.
pub(super) fn difference(wanted: &Value, found: &Value, ignored: &[&str]) -> Option<String> {
    let members = wanted.as_object()?.iter();
    let mut members = members.filter(|(name, _)| !ignored.contains(&name.as_str()));
    members.find_map(|(name, value)| {
        let there = found.get(name).unwrap_or(&Value::Null);
        // `*` matches any value that is present.
        let fits = there == value || (value == "*" && !there.is_null());
        (!fits).then(|| format!("`{name}` is {there}, expected {value}"))
    })
}
