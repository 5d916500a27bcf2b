//! What a transport must be able to say, and how far it has come with it. A wire never waits.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Gap, Resumed};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::Span;
use fanfare_core::rule::Html;
use fanfare_protocol::chunk;
use fanfare_protocol::json::server_frame::{Disconnect, ServerFrame, Subscribed};
use fanfare_protocol::run::{Carrier, EncodedRun, Format};

use crate::relay::EdgeRun;

/// What a session says besides items.
#[derive(Clone, Debug)]
pub(crate) enum SessionEvent {
    /// The answer to an attachment, and the session's cursor from here on.
    Subscribed {
        id: Option<u64>,
        topic: TopicName,
        resumed: Resumed,
        cursor: Option<String>,
    },
    Heartbeat,
    /// The last word; what follows on the wire is its own way to end.
    Disconnect {
        why: Refusal,
        cursor: Option<String>,
    },
    /// What only a WebSocket is told: elsewhere nobody asks for anything.
    Answer(ServerFrame),
}

impl SessionEvent {
    /// The code of a refusal.
    pub(super) fn code(&self) -> Option<Code> {
        match self {
            Self::Disconnect { why, .. } => Some(why.code),
            Self::Answer(ServerFrame::Error { problem, .. }) => problem.code.known(),
            Self::Answer(ServerFrame::Unsubscribed(end) | ServerFrame::Left(end)) => {
                end.code.as_ref()?.known()
            }
            Self::Subscribed { .. } | Self::Heartbeat | Self::Answer(_) => None,
        }
    }

    /// As a stream says it.
    pub(crate) fn said(&self, carrier: Carrier) -> Bytes {
        let mut out = Vec::new();
        self.put(&mut out, carrier);
        out.into()
    }

    /// The same, appended.
    pub(crate) fn put(&self, out: &mut Vec<u8>, carrier: Carrier) {
        match self {
            Self::Subscribed {
                id,
                topic,
                resumed,
                cursor,
            } => {
                let subscribed = Subscribed::new(*id, topic.clone(), resumed, cursor.clone());
                carrier.put(out, &ServerFrame::Subscribed(subscribed));
            }
            Self::Heartbeat => carrier.put(out, &ServerFrame::Heartbeat),
            Self::Disconnect { why, cursor } => {
                let end = Disconnect::new(why, cursor.clone());
                carrier.put(out, &ServerFrame::Disconnect(end));
            }
            Self::Answer(frame) => carrier.put(out, frame),
        }
    }
}

/// Whose items they are, and what their cursor is made of.
pub(crate) struct Place<'a> {
    pub(crate) topic: &'a TopicName,
    pub(crate) hash: u64,
    pub(crate) html: Html,
    /// The session's cursor is that of this topic alone: what it is sent can be shared whole.
    pub(crate) solo: bool,
    /// It follows no other topic, so it is told a cursor with all that it gets. There may be places of topics in it
    /// that were refused.
    pub(crate) alone: bool,
    /// Where the session stands before these items.
    pub(crate) cursor: &'a mut Cursor,
}

impl Place<'_> {
    /// The session's cursor once the topic stands at `position`.
    pub(crate) fn cursor_at(&self, position: Position) -> String {
        let mut cursor = self.cursor.clone();
        cursor.set(self.hash, position);
        cursor.to_string()
    }

    /// A run as sessions like this one share it.
    pub(crate) fn encoded<'r>(&self, run: &'r EdgeRun, carrier: Carrier) -> &'r EncodedRun {
        let format = Format {
            carrier,
            one_topic: self.solo,
            chunked: false,
        };
        run.encoded(format, self.html)
    }

    /// Some messages of a run as a stream of events or lines has them, in chunks of HTTP/1.1 if `chunked`.
    pub(crate) fn streamed(
        &self,
        run: &EdgeRun,
        carrier: Carrier,
        range: Range<usize>,
        chunked: bool,
    ) -> Bytes {
        let cursor = |at| self.cursor_at(at);
        match (self.solo, chunked) {
            (true, _) => {
                let format = Format {
                    carrier,
                    one_topic: true,
                    chunked,
                };
                run.encoded(format, self.html).part(range)
            }
            (false, false) => self.encoded(run, carrier).part_with(range, &cursor),
            (false, true) => {
                let encoded = self.encoded(run, carrier);
                chunk::of(|out| encoded.put_part_with(out, range, &cursor))
            }
        }
    }
}

/// How far a wire has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flush {
    /// All that was said is with the transport.
    Clear,
    /// Some of it waits: the pump must see to it.
    Waits,
    /// The other end is gone.
    Broken,
}

/// One transport's way to say things.
pub(crate) trait Wire: Send + 'static {
    /// Takes messages of `run`, those of `range`, which is not empty, from the first on; says how many.
    fn run(&mut self, place: &Place<'_>, span: &Span, run: &Arc<EdgeRun>, range: Range<u32>)
    -> u32;
    /// Takes a gap, or says no.
    fn gap(&mut self, place: &Place<'_>, gap: &Gap) -> bool;
    /// Takes what is no item. It is always taken: it is bounded by requests and time.
    fn say(&mut self, event: &SessionEvent);
    /// Moves on what it can. True in the first place: some bytes went.
    fn flush(&mut self) -> (bool, Flush);

    /// True if it takes more items now.
    fn has_room(&self) -> bool;

    /// Bytes that the transport has not taken yet.
    fn waiting(&self) -> usize;

    /// True if who pumps should look although nothing waits: a poll ends with its first item.
    fn has_news(&self) -> bool {
        false
    }
}
