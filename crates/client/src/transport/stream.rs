//! An answer that does not end: an event stream, or a tail of lines of JSON.

use std::collections::VecDeque;

use fanfare_protocol::json::server_frame::ServerFrame;
use fanfare_protocol::ndjson::Lines;
use fanfare_protocol::sse::{Parser, SseItem};
use hyper::body::Incoming;

use super::url::{self, Route};
use super::{SessionEvent, SessionRequest, malformed, session_event};
use crate::endpoint::Address;
use crate::http::{Http, piece};
use crate::machine::Machine;
use crate::told::Ending;

/// Most bytes of an event: a payload of the largest limit, as JSON.
const MAX_EVENT: usize = 16 << 20;

/// What cuts the body into events.
enum Cutter {
    Events(Parser),
    Lines(Lines),
}

pub(crate) struct Body {
    body: Incoming,
    cutter: Cutter,
    heard: VecDeque<Result<SessionEvent, Ending>>,
    /// Of an event stream that joins, until that is whole.
    first: Option<FirstEvent>,
}

/// Finds the empty line that ends the first event. Until then the stream may turn out to be a refusal, since those
/// that may pass have the status 200 here.
#[derive(Default)]
struct FirstEvent {
    after_newline: bool,
}

impl FirstEvent {
    fn ends_in(&mut self, piece: &[u8]) -> bool {
        let bytes = piece.iter().filter(|byte| **byte != b'\r');
        let mut newlines = bytes.map(|byte| *byte == b'\n');
        newlines.any(|newline| std::mem::replace(&mut self.after_newline, newline) && newline)
    }
}

/// Opens an event stream, or a `tail`.
pub(super) async fn open(
    machine: &Machine,
    address: Address,
    wanted: &SessionRequest,
    tail: bool,
) -> Result<Body, Ending> {
    let (route, cutter) = match tail {
        true => (Route::Tail, Cutter::Lines(Lines::new(MAX_EVENT))),
        false => (Route::Sse, Cutter::Events(Parser::new(MAX_EVENT))),
    };
    let request = url::get(route, wanted, wanted.cursor.as_deref())?;
    let body = Http::new(machine.clone(), address).open(request).await?;
    let joins = wanted.join.is_some();
    // A join that is refused has no `tail`.
    let joined = (joins && tail).then_some(Ok(SessionEvent::Joined));
    Ok(Body {
        body,
        cutter,
        heard: joined.into_iter().collect(),
        first: (joins && !tail).then(FirstEvent::default),
    })
}

impl Body {
    pub(super) async fn next(&mut self) -> Result<SessionEvent, Ending> {
        loop {
            if let Some(heard) = self.heard.pop_front() {
                return heard;
            }
            let piece = piece(&mut self.body).await?;
            let heard = &mut self.heard;
            let cut = match &mut self.cutter {
                Cutter::Lines(lines) => lines.push(&piece, |line| {
                    let frame = ServerFrame::read(line).map_err(malformed);
                    heard.push_back(frame.and_then(session_event));
                }),
                Cutter::Events(parser) => {
                    let mut items = Vec::new();
                    let cut = parser.push(&piece, &mut items);
                    heard.extend(items.into_iter().map(said));
                    cut
                }
            };
            cut.map_err(malformed)?;
            let is_first = self.first.take_if(|first| first.ends_in(&piece)).is_some();
            if is_first && heard.iter().all(Result::is_ok) {
                heard.push_front(Ok(SessionEvent::Joined));
            }
        }
    }
}

fn said(item: SseItem) -> Result<SessionEvent, Ending> {
    match item {
        SseItem::Event(event) => session_event(event.into_frame().map_err(malformed)?),
        // When to come back is decided by advice, not by the stream's `retry`.
        SseItem::Comment | SseItem::Retry(_) => Ok(SessionEvent::Alive),
    }
}
