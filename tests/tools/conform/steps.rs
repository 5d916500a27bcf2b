//! What the steps of a transcript do.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::door::{Kind, MockRequest};
use super::json::{positions, substitute, text, without};
use super::link::Link;
use super::player::{Player, timeout_of};
use super::script::{self, step_of};
use super::spelling::subscribed;
use super::websocket::ReceivedFrame;

/// The lifetime of a connection that is closed soon after it opens.
const SHORT_LIFETIME: Duration = Duration::from_millis(30);
/// The error page of a proxy whose upstream is down.
const PROXY_ERROR_PAGE: &str =
    "<html><body><h1>Sorry</h1><p>{\"code\":\"no problem\"}</p></body></html>";

impl Player<'_> {
    pub(super) async fn step(&mut self, step: &Value) -> Result<()> {
        match step_of(step)? {
            "app" => self.command(step).await?,
            "expect" => self.expect_all(step).await?,
            "serve" => self.serve(step).await?,
            "send" => self.send(step)?,
            "text" => {
                let text = step["text"].as_str().context("`text` is no text")?;
                self.link(step, None)?.send_text(text)?;
            }
            "ack" => self.ack(step)?,
            "error" => {
                let mut frame = without(step, &["error"]);
                frame["type"] = json!("error");
                self.respond(text(step, "error"), frame)?;
            }
            "reply" => self.respond(text(step, "reply"), without(step, &["reply"]))?,
            "page" => self.respond_with_page(step["page"].as_str().unwrap_or_default(), step)?,
            "saw" => {
                let count = step["count"].as_u64().unwrap_or(1);
                for number in 1..=count {
                    self.saw(&numbered(step, number)).await?;
                }
            }
            "cut" => self.cut(step)?,
            "stall" => self.link(step, None)?.stall(),
            "door" => self.door(step).await?,
            "quiet" => {
                let time = step["quiet"].as_u64().context("`quiet` is a number")?;
                self.until(Duration::from_millis(time), |_| Ok(None::<()>))
                    .await?;
                self.assert_nothing_else().await?;
            }
            other => bail!("`{other}` does nothing"),
        }
        self.since = Instant::now();
        Ok(())
    }

    /// `app`: a command for the driver; with `count`, several of them.
    async fn command(&mut self, step: &Value) -> Result<()> {
        let count = step["count"].as_u64();
        for number in 1..=count.unwrap_or(1) {
            let mut command = without(step, &["app", "count"]);
            command["do"] = step["app"].clone();
            if count.is_some() {
                command["as"] = json!(format!("{}{number}", text(step, "as")));
                if command["data"].is_null() {
                    command["data"] = json!(number);
                }
            }
            self.driver.send_command(&command).await?;
        }
        Ok(())
    }

    async fn expect_all(&mut self, step: &Value) -> Result<()> {
        let count = step["count"].as_u64();
        for number in 1..=count.unwrap_or(1) {
            let received = self.expect(&self.resolved(step, number)?).await?;
            if let Some(name) = step["as"].as_str() {
                let name = match count {
                    None => name.to_owned(),
                    Some(_) => format!("{name}{number}"),
                };
                self.named.insert(name, received);
            }
        }
        Ok(())
    }

    /// Substitutes members of earlier frames for `$NAME.MEMBER` in a step.
    fn resolved(&self, step: &Value, number: u64) -> Result<Value> {
        let mut step = numbered(step, number);
        let members = step["expect"].as_object_mut().context("no object")?;
        for value in members.values_mut() {
            let place = value
                .as_str()
                .and_then(|text| text.strip_prefix('$')?.split_once('.'));
            if let Some((name, member)) = place {
                *value = self.frame_named(name)?.frame[member].clone();
            }
        }
        Ok(step)
    }

    /// `serve`: expects a `subscribe` and responds to it.
    async fn serve(&mut self, step: &Value) -> Result<()> {
        let mut request = step.clone();
        request["expect"] = json!({"type": "subscribe", "topic": step["serve"]});
        if step["from"].is_string() {
            request["expect"]["from"] = step["from"].clone();
        }
        let received = self.expect(&request).await?;
        let from = &received.frame["from"];
        let is_position = |text: &str| text.parse::<fanfare_client::Position>().is_ok();
        let start = match from.as_str().is_some_and(is_position) {
            true => from,
            false => &step["start"],
        };
        let mut response = subscribed(&step["serve"], &step["head"], start);
        if let Some(id) = received.frame.get("id") {
            response["id"] = id.clone();
        }
        let link = self
            .links
            .get_mut(received.link)
            .context("no connection is open")?;
        link.send(&response)
    }

    /// `send`: a frame, or several at once.
    fn send(&mut self, step: &Value) -> Result<()> {
        let frames = match &step["send"] {
            Value::Array(frames) => frames.clone(),
            frame => vec![frame.clone()],
        };
        for mut frame in frames {
            if frame["items"].is_array() {
                frame["items"] = script::items(&frame["items"])?;
                frame["type"] = json!("items");
            }
            let topic = frame["topic"]
                .as_str()
                .or(frame["items"][0]["topic"].as_str());
            let topic = topic.map(ToOwned::to_owned);
            if frame["type"] == "subscribed" {
                if frame.get("class").is_none() {
                    frame["class"] = json!("durable");
                }
                let request = topic.as_ref().and_then(|topic| self.subscribes.get(topic));
                if let Some(id) = request.and_then(|received| received.frame.get("id")) {
                    frame["id"] = id.clone();
                }
            }
            let link = self.link(step, topic.as_deref())?;
            if let Some(bytes) = step["cut_after"].as_u64() {
                link.cut_after(bytes);
            }
            link.send(&frame)?;
        }
        Ok(())
    }

    /// `ack`: acknowledges a draft, or `count` consecutive drafts.
    fn ack(&mut self, step: &Value) -> Result<()> {
        let name = text(step, "ack");
        let Some(count) = step["count"].as_u64() else {
            return self.respond(name, ack(step, text(step, "position")));
        };
        let (epoch, offsets) = positions(text(step, "position"))?;
        for number in 0..count {
            let position = format!("{epoch}-{}", offsets.start() + number);
            self.respond(&format!("{name}{}", number + 1), ack(step, &position))?;
        }
        Ok(())
    }

    fn respond(&mut self, name: &str, mut frame: Value) -> Result<()> {
        let request = self.frame_named(name)?;
        frame["topic"] = request.frame["topic"].clone();
        frame["id"] = request.frame["id"].clone();
        let (link, id) = (
            request.link,
            request.frame["id"].as_u64().unwrap_or_default(),
        );
        let mut batches = self.batches.iter_mut();
        if let Some(open) = self.links.get_mut(link) {
            if open.kind != Kind::Ws {
                // A request is refused as a whole.
                self.frames.retain(|received| received.link != link);
            }
            return open.send(&frame);
        }
        let batch = batches.find(|batch| batch.holds(id));
        batch
            .context("no request holds this draft")?
            .respond(id, &frame);
        Ok(())
    }

    /// `saw`: a line of the driver; several if `position` is a list or a range.
    async fn saw(&mut self, step: &Value) -> Result<()> {
        let positions = match &step["position"] {
            Value::Array(list) => list.clone(),
            Value::String(range) if range.contains("..") => {
                let (epoch, offsets) = positions(range)?;
                offsets
                    .map(|offset| json!(format!("{epoch}-{offset}")))
                    .collect()
            }
            _ => return self.saw_one(step).await,
        };
        for position in positions {
            let mut one = step.clone();
            one["position"] = position;
            self.saw_one(&one).await?;
        }
        Ok(())
    }

    async fn saw_one(&mut self, step: &Value) -> Result<()> {
        let limit = timeout_of(step);
        let is_status = step["saw"] == "status";
        let ignored = ["within_ms", "after_ms", "count"];
        let found = self.until(limit, |player| {
            let wanted = |line: &Value| {
                let same = |name: &str| step.get(name).is_none_or(|value| line[name] == *value);
                // Intermediate statuses are ignored.
                same("saw")
                    && same("as")
                    && (!is_status || script::difference(step, line, &ignored).is_none())
            };
            let at = player.lines.iter().position(wanted);
            let found = at.map(|at| player.lines.remove(at));
            if found.is_some() && is_status {
                let until = at.unwrap_or_default();
                let mut number = 0;
                player.lines.retain(|line| {
                    number += 1;
                    number > until || line["saw"] != "status"
                });
            }
            Ok(found)
        });
        let line = found.await?;
        let line = line.with_context(|| format!("the driver did not say it within {limit:?}"))?;
        if let Some(why) = script::difference(step, &line, &ignored) {
            bail!("{why}\n  came: {line}");
        }
        self.check_not_early(step)
    }

    /// `cut`: `reset`, `end`, or a close code.
    fn cut(&mut self, step: &Value) -> Result<()> {
        if step["cut"] == "posts" {
            for batch in self.batches.drain(..) {
                batch.reset();
            }
            return Ok(());
        }
        let link = self.link(step, None)?;
        match &step["cut"] {
            Value::Number(code) => {
                let code = u16::try_from(code.as_u64().unwrap_or_default())?;
                link.close(code, text(step, "reason"));
            }
            how if how == "end" => link.cut(false),
            how if how == "reset" => link.cut(true),
            other => bail!("what kind of cut is {other}?"),
        }
        Ok(())
    }

    /// `door`: sets how new requests are treated, at one address (`at`) or at all of them.
    async fn door(&mut self, step: &Value) -> Result<()> {
        let only = (step["at"] == "last").then_some(self.address);
        for (at, door) in self.listeners.iter_mut().enumerate() {
            if only.is_some_and(|only| only != at) {
                continue;
            }
            match &step["door"] {
                Value::String(state) if state == "closed" => door.close().await,
                Value::String(state) if state == "open" => {
                    self.rules.retain(|(there, _), _| *there != at);
                    door.open().await?;
                }
                Value::Object(rules) => {
                    for kind in [Kind::Ws, Kind::Sse, Kind::Poll, Kind::Publish] {
                        match rules.get(kind.as_str()).or(rules.get("all")) {
                            Some(rule) if rule == "open" => {
                                drop(self.rules.remove(&(at, kind.as_str())))
                            }
                            Some(rule) => {
                                drop(self.rules.insert((at, kind.as_str()), rule.clone()))
                            }
                            None => {}
                        }
                    }
                }
                other => bail!("what kind of door is {other}?"),
            }
        }
        Ok(())
    }

    /// Applies a `door` rule to a request instead of serving it.
    pub(super) fn apply_override(&mut self, visit: MockRequest, rule: &Value) -> Result<()> {
        let close_handle = std::sync::Arc::clone(&visit.close_handle);
        let opened = |visit| {
            let (mute, _) = mpsc::unbounded_channel::<ReceivedFrame>();
            let mut link = Link::accept(usize::MAX, visit, &mute);
            link.open();
            link
        };
        match rule {
            Value::Number(status) => {
                let status = status
                    .as_u64()
                    .and_then(|status| u16::try_from(status).ok());
                visit.respond_with(status.unwrap_or(502), "text/html", PROXY_ERROR_PAGE);
            }
            // A node sends the error after the upgrade, because browsers hide rejected handshakes.
            rule if visit.kind == Kind::Ws && rule["code"].is_string() => {
                let (mut link, mut frame) = (opened(visit), rule.clone());
                frame["type"] = json!("disconnect");
                link.send(&frame)?;
                self.parked.push(link);
            }
            Value::Object(_) => visit.refuse(rule),
            // The connection stays open without a response.
            rule if rule == "silent" => self.silent.push(visit),
            // The stream opens but delivers nothing, as behind a buffering proxy.
            rule if rule == "mute" => {
                let mut link = opened(visit);
                link.stall();
                self.parked.push(link);
            }
            rule if rule == "dies" => {
                self.parked.push(opened(visit));
                tokio::spawn(async move {
                    sleep(SHORT_LIFETIME).await;
                    close_handle.end();
                });
            }
            _ => close_handle.reset(),
        }
        Ok(())
    }
}

/// Substitutes a number for each `#` in a step.
fn numbered(value: &Value, number: u64) -> Value {
    substitute(value, &|text| match text {
        "#" => json!(number),
        text => json!(text.replace('#', &number.to_string())),
    })
}

fn ack(step: &Value, position: &str) -> Value {
    json!({
        "type": "ack", "position": position, "class": "durable", "reached": "durable",
        "duplicate": step["duplicate"].as_bool().unwrap_or(false), "dedup": {"remaining_ms": 100_000},
    })
}
