//! Acts as the server of one transcript, step by step, and verifies what the client and its
//! application do.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::batch::Batch;
use super::door::{Kind, MockListener, MockRequest};
use super::driver::Driver;
use super::json::{millis, text};
use super::link::Link;
use super::script::{self, Script};
use super::socket::{Pieces, Splitter};
use super::spelling;
use super::websocket::ReceivedFrame;

/// The timeout of a step, long enough for a busy machine. Transcripts set their own if it matters.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a driver may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to watch for unexpected activity after the last step.
const FINAL_QUIET_PERIOD: Duration = Duration::from_millis(60);
/// The link number of drafts received by POST.
const BY_POST: usize = usize::MAX;

pub(super) fn timeout_of(step: &Value) -> Duration {
    millis(step, "within_ms").unwrap_or(STEP_TIMEOUT)
}

/// How a transcript is played.
#[derive(Clone, Debug)]
pub(super) struct PlayOptions {
    pub(super) driver: String,
    /// The client's only transport, or `None` if the client chooses.
    pub(super) over: Option<Kind>,
    pub(super) pieces: Pieces,
    /// The driver prints the status.
    pub(super) reports_status: bool,
}

/// The result of playing a transcript.
pub(super) struct Played {
    /// The number of bytes that the server sent, which gives the possible split points.
    pub(super) sent: u64,
    pub(super) took: Duration,
}

/// Plays a transcript. An error describes the expected and the actual behaviour.
pub(super) async fn play(script: &Script, options: &PlayOptions) -> Result<Played> {
    let began = Instant::now();
    let splitter = Arc::new(Splitter::new(options.pieces));
    let mut player = Player::new(script, options, &splitter).await?;
    if options.reports_status {
        player.begin().await?;
    }
    for (number, step) in (1..).zip(&script.steps) {
        let played = player.step(step).await;
        played.with_context(|| {
            let rest = player.unread();
            format!("step {number}, {step}{rest}")
        })?;
    }
    player.assert_nothing_else().await?;
    Ok(Played {
        sent: splitter.sent(),
        took: began.elapsed(),
    })
}

pub(super) struct Player<'a> {
    script: &'a Script,
    over: Option<Kind>,
    pub(super) driver: Driver,
    pub(super) listeners: Vec<MockListener>,
    /// Overrides by address and request kind. Without one, the server responds normally.
    pub(super) rules: BTreeMap<(usize, &'static str), Value>,
    pub(super) links: Vec<Link>,
    /// Links that the transcript does not mention. They are closed with the player.
    pub(super) parked: Vec<Link>,
    pub(super) batches: Vec<Batch>,
    pages: BTreeMap<u64, MockRequest>,
    /// Requests that never get a response.
    pub(super) silent: Vec<MockRequest>,
    /// Frames and lines that no step has consumed yet.
    pub(super) frames: Vec<ReceivedFrame>,
    pub(super) lines: Vec<Value>,
    pub(super) named: BTreeMap<String, ReceivedFrame>,
    /// The latest `subscribe` of each topic, and the `hello` of each link.
    pub(super) subscribes: BTreeMap<String, ReceivedFrame>,
    hellos: BTreeMap<usize, Value>,
    /// Whether the driver has reported that its client is closed, after which it may exit.
    closed: bool,
    next: u64,
    visits: mpsc::UnboundedReceiver<MockRequest>,
    frame_rx: mpsc::UnboundedReceiver<ReceivedFrame>,
    line_rx: mpsc::UnboundedReceiver<Value>,
    frame_tx: mpsc::UnboundedSender<ReceivedFrame>,
    /// The index of the address that the client used last.
    pub(super) address: usize,
    /// When the last step was over.
    pub(super) since: Instant,
}

impl<'a> Player<'a> {
    async fn new(
        script: &'a Script,
        options: &PlayOptions,
        splitter: &Arc<Splitter>,
    ) -> Result<Self> {
        let (visit, visits) = mpsc::unbounded_channel();
        let (frame_tx, frame_rx) = mpsc::unbounded_channel();
        let (line_tx, line_rx) = mpsc::unbounded_channel();
        let mut listeners = Vec::new();
        for at in 0..script.addresses {
            listeners.push(MockListener::open_new(at, splitter, &visit).await?);
        }
        let driver = Driver::start(&options.driver, line_tx)?;
        let mut connect = json!({"do": "connect"});
        connect["urls"] = listeners.iter().map(MockListener::url).collect();
        if let Some(over) = options.over {
            connect["transports"] = json!([over.as_str()]);
        }
        for (name, value) in &script.connect {
            connect[name] = value.clone();
        }
        driver.send_command(&connect).await?;
        Ok(Self {
            script,
            over: options.over,
            driver,
            listeners,
            rules: BTreeMap::new(),
            links: Vec::new(),
            parked: Vec::new(),
            batches: Vec::new(),
            pages: BTreeMap::new(),
            silent: Vec::new(),
            frames: Vec::new(),
            lines: Vec::new(),
            named: BTreeMap::new(),
            subscribes: BTreeMap::new(),
            hellos: BTreeMap::new(),
            closed: false,
            next: 1 << 32,
            visits,
            frame_rx,
            line_rx,
            frame_tx,
            address: 0,
            since: Instant::now(),
        })
    }

    /// Waits until the driver has created its client, so that startup time counts against no step.
    async fn begin(&mut self) -> Result<()> {
        let started = self
            .until(START_TIMEOUT, |player| {
                Ok((!player.lines.is_empty()).then_some(()))
            })
            .await?;
        started.with_context(|| {
            format!(
                "no status after `connect` within {START_TIMEOUT:?}{}",
                self.unread()
            )
        })?;
        self.since = Instant::now();
        Ok(())
    }

    /// Processes client and driver events until `pick` returns a value. Returns `None` on timeout.
    pub(super) async fn until<T>(
        &mut self,
        limit: Duration,
        mut pick: impl FnMut(&mut Self) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(found) = pick(self)? {
                return Ok(Some(found));
            }
            let ended = self.closed && self.line_rx.is_closed() && self.line_rx.is_empty();
            tokio::select! { biased;
                visit = self.visits.recv() => self.on_request(visit.context("no door")?)?,
                received = self.frame_rx.recv() => self.on_client_frame(received.context("no link")?)?,
                line = self.line_rx.recv(), if !ended => match line {
                    Some(line) => {
                        self.closed |= line["saw"] == "closed";
                        self.lines.push(line);
                    }
                    None if self.closed => {}
                    None => bail!("the driver has ended"),
                },
                () = sleep_until(deadline) => return Ok(None),
            }
        }
    }

    /// Waits for the first frame with the expected type and, if one is given, topic.
    pub(super) async fn expect(&mut self, step: &Value) -> Result<ReceivedFrame> {
        let wanted = &step["expect"];
        let limit = timeout_of(step) + millis(step, "after_ms").unwrap_or_default();
        let same = |received: &ReceivedFrame, name: &str| {
            wanted
                .get(name)
                .is_none_or(|value| *value == received.frame[name])
        };
        let found = self
            .until(limit, |player| {
                let frames = &player.frames;
                let at = frames
                    .iter()
                    .position(|one| same(one, "type") && same(one, "topic"));
                Ok(at.map(|at| player.frames.remove(at)))
            })
            .await?;
        let received = found.with_context(|| format!("it did not come within {limit:?}"))?;
        if let Some(why) = script::difference(wanted, &received.frame, &[]) {
            bail!("{why}\n  came: {}", received.frame);
        }
        self.check_not_early(step)?;
        if let Some(link) = self.links.get(received.link) {
            let other = link.at != self.address;
            ensure!(
                other || step["at"] != "other",
                "it came to the same address again"
            );
            self.address = link.at;
        }
        if let Some(over) = step["over"].as_str() {
            let there = self
                .links
                .get(received.link)
                .map_or("post", |link| link.kind.as_str());
            ensure!(there == over, "it came over {there}");
        }
        Ok(received)
    }

    /// Fails if the step's `after_ms` has not passed since the previous step.
    pub(super) fn check_not_early(&self, step: &Value) -> Result<()> {
        let (waited, least) = (self.since.elapsed(), millis(step, "after_ms"));
        ensure!(Some(waited) >= least, "it came after {waited:?} already");
        Ok(())
    }

    /// Returns the frame that an earlier step has named with `as`.
    pub(super) fn frame_named(&self, name: &str) -> Result<&ReceivedFrame> {
        let frame = self.named.get(name);
        frame.with_context(|| format!("nothing came that is named `{name}`"))
    }

    /// Accepts a request, or applies the override that the transcript has set.
    fn on_request(&mut self, visit: MockRequest) -> Result<()> {
        ensure!(
            visit.query("token").is_empty(),
            "a token is in the URL: {}",
            visit.uri
        );
        if !self.listeners[visit.at].is_open() {
            // The request used an older connection, and a server that is down responds on none.
            visit.close_handle.reset();
            return Ok(());
        }
        if let Some(rule) = self.rules.get(&(visit.at, visit.kind.as_str())).cloned() {
            return self.apply_override(visit, &rule);
        }
        match visit.kind {
            Kind::Publish => {
                let (batch, drafts) = Batch::read(visit, self.next)?;
                self.next = batch.end();
                self.batches.push(batch);
                let link = BY_POST;
                self.frames.extend(
                    drafts
                        .into_iter()
                        .map(|frame| ReceivedFrame { link, frame }),
                );
            }
            Kind::Other => bail!("nothing is at {}", visit.uri),
            Kind::Poll if self.is_page(&visit) => {
                let value = |name| visit.query(name).first().cloned();
                let frame = json!({
                    "type": "page", "id": self.next, "topic": value("topic"), "from": value("from"),
                    "limit": value("limit"), "min_position": value("min_position"),
                });
                self.frames.push(ReceivedFrame {
                    link: BY_POST,
                    frame,
                });
                self.pages.insert(self.next, visit);
                self.next += 1;
            }
            Kind::Ws => {
                // This token applies until `hello` carries another one.
                if let Some(token) = visit.header("authorization").strip_prefix("Bearer ") {
                    self.hellos
                        .insert(self.links.len(), json!({"token": token}));
                }
                let link = Link::accept(self.links.len(), visit, &self.frame_tx);
                self.links.push(link);
            }
            Kind::Sse | Kind::Poll => self.on_stream_or_poll(visit)?,
        }
        Ok(())
    }

    /// Handles a stream or poll request. It inherits the topic state of an earlier request.
    fn on_stream_or_poll(&mut self, mut visit: MockRequest) -> Result<()> {
        let number = self.links.len();
        // Some clients have a request for all topics, others one for each.
        for link in self.links.iter_mut().rev() {
            match link.continue_with_poll(visit) {
                None => return Ok(()),
                Some(other) => visit = other,
            }
        }
        let subscribe_frames = spelling::subscribe_frames(&visit);
        let earlier = |link: &Link| link.kind != Kind::Ws && link.has_any(&subscribe_frames);
        let before = self.links.iter().rposition(earlier);
        if let Some(before) = before {
            // The new request replaces the subscriptions of the earlier one.
            self.frames.retain(|received| received.link != before);
        }
        let unsent = before.map(|before| self.links[before].take_unsent_items());
        let mut link = Link::accept(number, visit, &self.frame_tx);
        for frame in subscribe_frames {
            let received = ReceivedFrame {
                link: number,
                frame,
            };
            match before.and_then(|before| self.links[before].resumable_position(&received.frame)) {
                Some(at) => {
                    link.resume(&received.frame, at)?;
                    let topic = text(&received.frame, "topic");
                    self.subscribes.insert(topic.to_owned(), received);
                }
                None => {
                    link.on_subscribe(&received.frame);
                    drop(self.frame_tx.send(received));
                }
            }
        }
        if let Some(items) = unsent.filter(|items| !items.is_empty()) {
            link.send(&json!({"type": "items", "items": items}))?;
        }
        self.links.push(link);
        Ok(())
    }

    /// Returns whether this poll reads a page: it does not wait, and is not how the client
    /// subscribes.
    fn is_page(&self, visit: &MockRequest) -> bool {
        // `min_position` waits for a write, not for what comes next.
        let waits = !visit.query("wait").is_empty() && visit.query("min_position").is_empty();
        let mut steps = self.script.steps.iter();
        let pages = steps.any(|step| step["expect"]["type"] == "page");
        !waits && (pages || matches!(self.over, Some(Kind::Ws | Kind::Sse)))
    }

    fn on_client_frame(&mut self, mut received: ReceivedFrame) -> Result<()> {
        let kind = text(&received.frame, "type").to_owned();
        match kind.as_str() {
            "hello" => {
                let hello = &received.frame;
                let mut welcome = json!({
                    "type": "welcome", "id": hello["id"], "session": "s-1", "node": "n1",
                    "heartbeat_ms": hello["heartbeat_ms"].as_u64().unwrap_or(15_000),
                    "limits": {"max_topics": 100, "max_frame": 262_144, "max_payload": 65_536, "in_flight": 64},
                    "features": ["in_order"],
                });
                for (name, value) in &self.script.welcome {
                    welcome[name] = value.clone();
                }
                self.links[received.link].send(&welcome)?;
                let mut hello = hello.clone();
                let earlier = self.hellos.get(&received.link);
                if let (None, Some(earlier)) = (hello.get("token"), earlier) {
                    hello["token"] = earlier["token"].clone();
                }
                self.hellos.insert(received.link, hello);
            }
            "subscribe" => {
                let hello = self.hellos.get(&received.link);
                spelling::resolve_start(&mut received.frame, hello);
                if let Some(token) = hello.and_then(|hello| hello.get("token")) {
                    received.frame["token"] = token.clone();
                }
                let topic = text(&received.frame, "topic").to_owned();
                self.subscribes.insert(topic, received.clone());
            }
            "ping" => {
                let pong = json!({"type": "pong", "id": received.frame["id"]});
                // A stalled link sends no pong.
                drop(self.links[received.link].send(&pong));
            }
            "unsubscribe" => {
                let (id, topic) = (&received.frame["id"], &received.frame["topic"]);
                let left = json!({"type": "unsubscribed", "id": id, "topic": topic});
                drop(self.links[received.link].send(&left));
            }
            _ => {}
        }
        self.frames.push(received);
        Ok(())
    }

    /// Responds to a page request.
    pub(super) fn respond_with_page(&mut self, name: &str, response: &Value) -> Result<()> {
        let received = self.frame_named(name)?;
        let id = received.frame["id"].as_u64().unwrap_or_default();
        let topic = text(&received.frame, "topic").to_owned();
        let visit = self.pages.remove(&id).context("it was answered before")?;
        let items = script::items(&response["items"])?;
        let mut about =
            json!({"class": "durable", "answer": "recovered", "head": response["head"]});
        about["from"] = response["from"].clone();
        let more = response["more"].as_bool().unwrap_or(false);
        let body = json!({"topics": {topic: about}, "items": items, "more": more, "cursor": ""});
        visit.respond_with(200, "application/json", body.to_string());
        Ok(())
    }

    /// Returns the link that a step refers to: the named one, else the topic's, else the last one.
    pub(super) fn link(&mut self, step: &Value, topic: Option<&str>) -> Result<&mut Link> {
        let named = step["to"].as_str().map(|name| self.frame_named(name));
        let number = match (
            named.transpose()?,
            topic.and_then(|topic| self.subscribes.get(topic)),
        ) {
            (Some(received), _) | (None, Some(received)) => received.link,
            (None, None) => self.links.len().saturating_sub(1),
        };
        self.links.get_mut(number).context("no connection is open")
    }

    /// Describes the unconsumed frames and lines, for error messages.
    fn unread(&self) -> String {
        let mut text = String::new();
        for received in self.frames.iter().take(12) {
            write!(text, "\n  also from the client: {}", received.frame).expect("memory");
        }
        for line in self.lines.iter().take(12) {
            write!(text, "\n  also from the driver: {line}").expect("memory");
        }
        let errors = self.driver.errors();
        if !errors.is_empty() {
            write!(text, "\n  its standard error:\n{errors}").expect("memory");
        }
        text
    }

    /// Fails if any significant frame or line is left unconsumed.
    pub(super) async fn assert_nothing_else(&mut self) -> Result<()> {
        self.until(FINAL_QUIET_PERIOD, |_| Ok(None::<()>)).await?;
        let received = self.frames.iter().find(|one| {
            let kind = text(&one.frame, "type");
            !matches!(
                kind,
                "hello" | "ping" | "unsubscribe" | "closed" | "refresh"
            )
        });
        if let Some(received) = received {
            bail!("the client also sent {}{}", received.frame, self.unread());
        }
        let line = self.lines.iter().find(|line| {
            let kind = line["saw"].as_str().unwrap_or_default();
            !matches!(kind, "ready" | "status" | "closed" | "done")
                || line["code"].is_string() && kind == "done"
        });
        if let Some(line) = line {
            bail!("the application also saw {line}{}", self.unread());
        }
        Ok(())
    }
}
