//! A session of the mock server on any transport. It exchanges WebSocket-style frames with the
//! player and translates them for each transport (protocol sections 4 to 6).

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Result, bail};
use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::door::{BodyPart, Kind, MockRequest};
use super::json::text;
use super::socket::CloseHandle;
use super::spelling::{events, subscribe_frames, subscribed};
use super::websocket::{ReceivedFrame, WsCommand, run_websocket};

enum LinkTransport {
    Ws(mpsc::UnboundedSender<WsCommand>),
    Sse(Events),
    Poll(Box<Polls>),
}

/// An event stream. Its headers are sent with the first event, so it can be rejected until then.
enum Events {
    Requested(Box<MockRequest>),
    Open(mpsc::UnboundedSender<BodyPart>),
    Over,
}

/// One session.
pub(super) struct Link {
    pub(super) kind: Kind,
    /// The index of the address that received it.
    pub(super) at: usize,
    pub(super) close_handle: Arc<CloseHandle>,
    transport: LinkTransport,
    /// The position of each topic after the last item sent.
    positions: BTreeMap<String, Position>,
    /// The requested start of each topic, until something is sent for it.
    requested_starts: BTreeMap<String, Value>,
    stalled: bool,
    /// Whether the session was ended, so that the client's next poll starts a new one.
    over: bool,
}

/// The data not yet sent to a polling client, and its pending poll.
#[derive(Default)]
struct Polls {
    waiting: Option<MockRequest>,
    topics: BTreeMap<String, Value>,
    /// The client's position in each topic after the last response.
    client_positions: BTreeMap<String, Position>,
    items: Vec<Value>,
    /// Whether a response is due, with or without items.
    due: bool,
    /// An error to send instead of the response.
    refusal: Option<Value>,
    /// The number of bytes of the next response to deliver before the connection is reset.
    cut_after: Option<u64>,
}

impl Link {
    /// Accepts a request as the session with this number.
    pub(super) fn accept(
        number: usize,
        mut visit: MockRequest,
        frame_tx: &mpsc::UnboundedSender<ReceivedFrame>,
    ) -> Self {
        let (kind, at, close_handle) = (visit.kind, visit.at, Arc::clone(&visit.close_handle));
        let transport = match kind {
            Kind::Ws => {
                let (commands, command_rx) = mpsc::unbounded_channel();
                let upgrade = visit.upgrade.take().expect("a WebSocket upgrades");
                visit.accept_upgrade();
                let frame_tx = frame_tx.clone();
                tokio::spawn(run_websocket(
                    upgrade,
                    number,
                    Arc::clone(&close_handle),
                    command_rx,
                    frame_tx,
                ));
                LinkTransport::Ws(commands)
            }
            Kind::Sse => LinkTransport::Sse(Events::Requested(Box::new(visit))),
            Kind::Poll | Kind::Publish | Kind::Other => LinkTransport::Poll(Box::new(Polls {
                waiting: Some(visit),
                ..Polls::default()
            })),
        };
        Self {
            kind,
            at,
            close_handle,
            transport,
            positions: BTreeMap::new(),
            requested_starts: BTreeMap::new(),
            stalled: false,
            over: false,
        }
    }

    /// Accepts a poll that continues from this session's position. Returns any other request.
    pub(super) fn continue_with_poll(&mut self, visit: MockRequest) -> Option<MockRequest> {
        let LinkTransport::Poll(polls) = &mut self.transport else {
            return Some(visit);
        };
        let frames = subscribe_frames(&visit);
        let same = |frame: &Value| {
            let at = polls.client_positions.get(text(frame, "topic"));
            at.is_some_and(|at| frame["from"] == at.to_string())
        };
        if self.over || frames.len() != polls.client_positions.len() || !frames.iter().all(same) {
            return Some(visit);
        }
        self.close_handle = Arc::clone(&visit.close_handle);
        polls.waiting = Some(visit);
        self.flush();
        None
    }

    /// Whether one of these `subscribe`s is for a topic of this session.
    pub(super) fn has_any(&self, frames: &[Value]) -> bool {
        let has = |frame: &Value| {
            let topic = text(frame, "topic");
            self.positions.contains_key(topic) || self.requested_starts.contains_key(topic)
        };
        frames.iter().any(has)
    }

    /// Returns the position of a topic that a new request from the same client asks for again, as
    /// when it adds a topic to its URL. Returns `None` if this session did not send that position.
    pub(super) fn resumable_position(&self, frame: &Value) -> Option<Position> {
        let topic = text(frame, "topic");
        let positions = match &self.transport {
            LinkTransport::Poll(polls) => &polls.client_positions,
            LinkTransport::Ws(_) | LinkTransport::Sse(_) => &self.positions,
        };
        let at = positions.get(topic).filter(|_| !self.over)?;
        let from = &frame["from"];
        let same = *from == at.to_string() || self.requested_starts.get(topic) == Some(from);
        same.then_some(*at)
    }

    /// Takes the items that no poll has received. The next poll gets them, whatever its topics.
    pub(super) fn take_unsent_items(&mut self) -> Vec<Value> {
        match &mut self.transport {
            LinkTransport::Poll(polls) if !self.over => std::mem::take(&mut polls.items),
            _ => Vec::new(),
        }
    }

    /// Continues a topic from an earlier request.
    pub(super) fn resume(&mut self, frame: &Value, at: Position) -> Result<()> {
        let head = json!(at.to_string());
        let from = if frame["from"] == head {
            &head
        } else {
            &Value::Null
        };
        let confirmation = subscribed(&frame["topic"], &head, from);
        self.update_positions(&confirmation);
        match &mut self.transport {
            // This is sent with the next items.
            LinkTransport::Poll(polls) => {
                let topic = text(frame, "topic");
                polls.topics.insert(topic.to_owned(), confirmation);
                Ok(())
            }
            LinkTransport::Ws(_) | LinkTransport::Sse(_) => self.send(&confirmation),
        }
    }

    /// Sends a server's frame.
    pub(super) fn send(&mut self, frame: &Value) -> Result<()> {
        if self.stalled {
            bail!("this connection is silent, as the transcript says");
        }
        let cursors = self.apply_and_get_cursors(frame);
        let cursor = self.cursor();
        let kind = text(frame, "type");
        match &mut self.transport {
            LinkTransport::Ws(commands) => {
                let mut frame = frame.clone();
                if matches!(kind, "subscribed" | "items") {
                    frame["cursor"] = json!(cursor);
                }
                drop(commands.send(WsCommand::Text(frame.to_string())));
                if kind == "disconnect" {
                    let name = text(&frame, "code");
                    let number = Code::by_name(name).and_then(Code::ws).unwrap_or(1011);
                    drop(commands.send(WsCommand::Close(number, name.to_owned())));
                }
            }
            LinkTransport::Sse(stream) => {
                let is_temporary =
                    matches!(frame["advice"].as_str(), Some("retry_later" | "reroute"));
                match std::mem::replace(stream, Events::Over) {
                    Events::Requested(visit) if kind == "error" && !is_temporary => {
                        self.over = true;
                        visit.refuse(frame);
                        return Ok(());
                    }
                    Events::Requested(_) | Events::Open(_) if kind == "error" => {
                        bail!("an event stream says `disconnect`, not `error`");
                    }
                    open => *stream = open,
                }
                stream.send(events(frame, &cursors));
                if kind == "disconnect" {
                    *stream = Events::Over;
                    self.over = true;
                }
            }
            LinkTransport::Poll(polls) => match kind {
                "subscribed" => {
                    let topic = text(frame, "topic").to_owned();
                    // A client that is behind gets this together with the items.
                    polls.due |= frame["from"].is_null() || frame["from"] == frame["head"];
                    polls.topics.insert(topic, frame.clone());
                }
                "items" => {
                    let items = frame["items"].as_array().cloned().unwrap_or_default();
                    polls.items.extend(items);
                    polls.due = true;
                }
                "unsubscribed" if frame["end"].is_string() => {
                    if let Some(status) = polls.topics.get_mut(text(frame, "topic")) {
                        status["end"] = frame["end"].clone();
                        polls.due = true;
                    }
                }
                "disconnect" | "error" => polls.refusal = Some(frame.clone()),
                _ => {}
            },
        }
        self.flush();
        Ok(())
    }

    /// Sends a text as it is, on a WebSocket.
    pub(super) fn send_text(&mut self, text: &str) -> Result<()> {
        match &mut self.transport {
            LinkTransport::Ws(commands) => drop(commands.send(WsCommand::Text(text.to_owned()))),
            LinkTransport::Sse(stream) => stream.send(text.to_owned()),
            LinkTransport::Poll(_) => bail!("a poll has no text of its own"),
        }
        Ok(())
    }

    /// Closes with a code. Over HTTP, the response ends.
    pub(super) fn close(&mut self, code: u16, reason: &str) {
        self.over = true;
        match &mut self.transport {
            LinkTransport::Ws(commands) => {
                drop(commands.send(WsCommand::Close(code, reason.to_owned())))
            }
            LinkTransport::Sse(stream) => *stream = Events::Over,
            LinkTransport::Poll(polls) => polls.waiting = None,
        }
    }

    /// Closes the connection after the data already sent, with a reset or as an exiting process
    /// would.
    pub(super) fn cut(&mut self, resets: bool) {
        self.over = true;
        match &self.transport {
            LinkTransport::Ws(commands) if !self.stalled => {
                drop(commands.send(WsCommand::Cut { resets }))
            }
            LinkTransport::Sse(Events::Open(bits)) if !self.stalled => {
                drop(bits.send(BodyPart::Cut { resets }));
            }
            _ => self.close_handle.close_now(resets),
        }
    }

    /// Resets the connection after `bytes` more bytes have been delivered.
    pub(super) fn cut_after(&mut self, bytes: u64) {
        match &mut self.transport {
            // The next poll may use another connection.
            LinkTransport::Poll(polls) => polls.cut_after = Some(bytes),
            LinkTransport::Ws(_) | LinkTransport::Sse(_) => self.close_handle.reset_after(bytes),
        }
    }

    /// Lets the client see that it is connected, without sending a frame.
    pub(super) fn open(&mut self) {
        if let LinkTransport::Sse(stream) = &mut self.transport {
            stream.open();
        }
    }

    /// Records the requested start of a topic.
    pub(super) fn on_subscribe(&mut self, frame: &Value) {
        let topic = text(frame, "topic");
        self.requested_starts
            .insert(topic.to_owned(), frame["from"].clone());
    }

    /// Stops sending and reading.
    pub(super) fn stall(&mut self) {
        self.stalled = true;
        if let LinkTransport::Ws(commands) = &self.transport {
            drop(commands.send(WsCommand::Stall));
        }
    }

    /// Applies a frame and returns the cursor after each of its items, or the single cursor of any
    /// other frame. With several topics only the last item has a cursor, as in a real node's
    /// events.
    fn apply_and_get_cursors(&mut self, frame: &Value) -> Vec<String> {
        let Some(items) = frame["items"].as_array() else {
            self.update_positions(frame);
            return vec![self.cursor()];
        };
        let mut cursors = Vec::new();
        for (number, item) in (1..).zip(items) {
            self.update_positions(&json!({"items": [item]}));
            let has_one = self.positions.len() == 1 || number == items.len();
            cursors.push(if has_one {
                self.cursor()
            } else {
                String::new()
            });
        }
        cursors
    }

    /// Updates the topic positions from this frame.
    fn update_positions(&mut self, frame: &Value) {
        let parse_position =
            |text: &Value| text.as_str().and_then(|text| text.parse::<Position>().ok());
        if frame["type"] == "subscribed"
            && let Some(topic) = frame["topic"].as_str()
            && let Some(at) =
                parse_position(&frame["from"]).or_else(|| parse_position(&frame["head"]))
        {
            self.positions.insert(topic.to_owned(), at);
        }
        for item in frame["items"].as_array().into_iter().flatten() {
            let topic = text(item, "topic");
            self.requested_starts.remove(topic);
            let Some(at) =
                parse_position(&item["position"]).or_else(|| parse_position(&item["to"]))
            else {
                continue;
            };
            let highest = self.positions.entry(topic.to_owned()).or_insert(at);
            *highest = match item["reason"] == "position_ahead" {
                true => at,
                false => at.max(*highest),
            };
        }
    }

    fn cursor(&self) -> String {
        let mut cursor = Cursor::default();
        for (topic, at) in &self.positions {
            if let Ok(topic) = topic.parse::<TopicName>() {
                cursor.set(topic.hash64(), *at);
            }
        }
        cursor.to_string()
    }

    /// Responds to the pending poll if there is anything to send.
    fn flush(&mut self) {
        let cursor = self.cursor();
        let LinkTransport::Poll(polls) = &mut self.transport else {
            return;
        };
        if self.stalled || !(polls.due || polls.refusal.is_some()) {
            return;
        }
        let Some(visit) = polls.waiting.take() else {
            return;
        };
        // A node responds once it has attached all topics of a poll.
        let attached = |frame: &Value| {
            let topic = text(frame, "topic");
            polls.topics.contains_key(topic)
        };
        if polls.refusal.is_none() && !subscribe_frames(&visit).iter().all(attached) {
            polls.waiting = Some(visit);
            return;
        }
        if let Some(refusal) = polls.refusal.take() {
            self.over = true;
            return visit.refuse(&refusal);
        }
        polls.due = false;
        if let Some(bytes) = polls.cut_after.take() {
            visit.close_handle.reset_after(bytes);
        }
        let items = std::mem::take(&mut polls.items);
        let response =
            json!({"topics": polls.topics, "items": items, "more": false, "cursor": cursor});
        visit.respond_with(200, "application/json", response.to_string());
        polls.client_positions.clone_from(&self.positions);
        // The next poll continues from here.
        for (topic, status) in &mut polls.topics {
            let at = self.positions.get(topic).map(ToString::to_string);
            status["answer"] = json!("recovered");
            status["from"] = json!(at);
            status["head"] = json!(at);
        }
    }
}

impl Events {
    fn open(&mut self) {
        *self = match std::mem::replace(self, Self::Over) {
            Self::Requested(visit) => Self::Open(visit.stream("text/event-stream")),
            other => other,
        };
    }

    fn send(&mut self, text: String) {
        self.open();
        if let Self::Open(bits) = self {
            drop(bits.send(BodyPart::Data(text.into())));
        }
    }
}
