//! Encodes everything but runs for each carrier: responses, gaps, heartbeats and the end of a
//! session. Each call appends whole frames, events or lines.

use fanfare_types::code::Code;
use fanfare_types::end::EndReason;
use fanfare_types::gap::Gap;
use fanfare_types::name::TopicName;
use fanfare_types::receipt::Refusal;

use crate::json::server_frame::{ServerFrame, Subscribed, Unsubscribed};
use crate::json::{Received, ReceivedGap};
use crate::run::Carrier;
use crate::{html, sse, ws};

impl Carrier {
    /// Appends a frame. SSE omits the responses to commands, which only a WebSocket can send.
    pub fn put(self, out: &mut Vec<u8>, frame: &ServerFrame) {
        match self {
            Self::Ws => {
                // The Ping makes the client respond, and the text frame is needed because pages
                // cannot see Pings.
                if *frame == ServerFrame::Heartbeat {
                    ws::put_ping(out);
                }
                ws::put_text_with(out, |out| frame.put(out));
                if let ServerFrame::Disconnect(end) = frame {
                    ws::put_close_of(out, end.code.known().unwrap_or(Code::Internal));
                }
            }
            Self::Sse | Self::Html => put_event(out, frame),
            Self::Tail => {
                frame.put(out);
                out.push(b'\n');
            }
        }
    }

    /// Appends the end of a topic. SSE has `cursor`, the session's, as the `id` of the event.
    pub fn put_end(
        self,
        out: &mut Vec<u8>,
        id: Option<u64>,
        topic: &TopicName,
        end: EndReason,
        cursor: &str,
    ) {
        let why = Some(Refusal::topic_ended(end));
        let frame = ServerFrame::Unsubscribed(Unsubscribed::new(id, topic.clone(), why));
        match self {
            Self::Ws | Self::Tail => self.put(out, &frame),
            Self::Sse | Self::Html => {
                let mut data = Vec::new();
                frame.put(&mut data);
                sse::put_event(out, Some(cursor), Some(sse::UNSUBSCRIBED), &data);
            }
        }
    }

    /// Appends a gap. `cursor` is the session's cursor after it, if the client expects one: always
    /// with one topic, and with several at the end of a write (on a WebSocket, only with
    /// `hello.cursors`).
    pub fn put_gap(self, out: &mut Vec<u8>, topic: &TopicName, gap: &Gap, cursor: Option<&str>) {
        let item = ReceivedGap::new(topic.clone(), gap);
        let mut data = Vec::new();
        match self {
            Self::Ws => {
                let items = vec![Received::Gap(item)];
                let cursor = cursor.map(str::to_owned);
                return self.put(out, &ServerFrame::Items { items, cursor });
            }
            Self::Tail => {
                item.put(out, cursor);
                return out.push(b'\n');
            }
            Self::Sse => item.put(&mut data, None),
            Self::Html => html::put_gap(&mut data, topic, gap),
        }
        sse::put_event(out, cursor, Some(sse::GAP), &data);
    }
}

/// Appends a frame as an event, with its cursor as the `id` and its reconnect delay as `retry`.
fn put_event(out: &mut Vec<u8>, frame: &ServerFrame) {
    let mut data = Vec::new();
    if let ServerFrame::Subscribed(subscribed) = frame {
        let without_cursor = Subscribed {
            cursor: None,
            ..subscribed.clone()
        };
        ServerFrame::Subscribed(without_cursor).put(&mut data);
        let id = subscribed.cursor.as_deref();
        sse::put_event(out, id, Some(sse::SUBSCRIBED), &data);
    } else if let ServerFrame::Disconnect(end) = frame {
        if let Some(ms) = end.retry_after_ms {
            sse::put_retry_line(out, ms);
        }
        frame.put(&mut data);
        sse::put_event(out, end.cursor.as_deref(), Some(sse::DISCONNECT), &data);
    } else if *frame == ServerFrame::Heartbeat {
        sse::put_heartbeat(out);
    }
}

#[cfg(test)]
mod tests;
