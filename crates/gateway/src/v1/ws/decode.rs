//! Translates client frames into the edge's commands.

use std::convert::Infallible;
use std::time::Duration;

use fanfare_edge::session::{BadCommand, Command, Hello, TopicStart};
use fanfare_protocol::json::client_frame::{BadFrame, ClientFrame};

use super::wire::WsWire;
use crate::older_library::EndNotice;
use crate::socket::pace::{PaceVerdict, too_many};
use crate::socket::{Incoming, Link, Protocol};

/// Passes each frame to the session, which has all the state of this protocol.
pub(super) struct Decoder;

impl Protocol for Decoder {
    type Wire = WsWire;
    type Done = Infallible;

    const WAKES: bool = false;

    fn receive(&mut self, link: &mut Link<'_, Self>, message: Incoming) {
        let mut limits = link.gateway().limits();
        let (limit, text) = match message {
            Incoming::Data(text) => (limits.frame.max(text.len()), text),
            // The beginning is parsed, so that the error can have the frame's id.
            Incoming::TooLarge { start, limit } => (limit, start),
            Incoming::Binary => return link.reject(bad_command(BadFrame::binary())),
        };
        limits.frame = limit;
        if text.len() > limits.payload {
            limits.payload = link.gateway().limits_for(&link.handle().grants()).payload;
        }
        let frame = ClientFrame::read(&text, &limits);
        if let Ok(ClientFrame::Hello(hello)) = &frame {
            link.handle().with_wire(|wire| {
                wire.end_notice.get_or_insert(EndNotice::for_hello(hello));
            });
        }
        let (counted, id) = match &frame {
            Ok(ClientFrame::Publish { .. }) => (0, None),
            Ok(frame) => (1, frame.id()),
            Err(bad) => (1, bad.id),
        };
        match (link.count(counted), frame) {
            (PaceVerdict::Fine, Ok(frame)) => link.submit(command(frame)),
            (PaceVerdict::Fine, Err(bad)) => link.reject(bad_command(*bad)),
            (verdict, _) => link.reject(BadCommand {
                id,
                refusal: too_many(),
                fatal: verdict == PaceVerdict::Over,
            }),
        }
    }

    fn done(&mut self, _: &mut Link<'_, Self>, done: Infallible) {
        match done {}
    }
}

fn command(frame: ClientFrame) -> Command {
    match frame {
        ClientFrame::Hello(hello) => Command::Hello(Hello {
            id: hello.id,
            token: hello.token.map(|token| token.expose().to_owned()),
            cursor: hello.cursor,
            heartbeat: hello.heartbeat_ms.map(Duration::from_millis),
            cursors: hello.cursors,
            name: hello.client,
        }),
        ClientFrame::Subscribe(subscribe) => Command::Subscribe {
            id: subscribe.id,
            start: TopicStart {
                topic: subscribe.topic,
                from: subscribe.from,
                min_position: subscribe.min_position,
            },
            cursor: subscribe.cursor,
        },
        ClientFrame::Unsubscribe { id, topic } => Command::Unsubscribe { id, topic },
        ClientFrame::SubscribePattern {
            id,
            pattern,
            cursor,
        } => Command::SubscribePattern {
            id,
            pattern,
            cursor,
        },
        ClientFrame::UnsubscribePattern { id, pattern } => {
            Command::UnsubscribePattern { id, pattern }
        }
        ClientFrame::Publish {
            id,
            draft,
            in_order,
        } => Command::Publish {
            id,
            draft,
            in_order,
        },
        ClientFrame::Join { id, join } => Command::Join { id, join },
        ClientFrame::Leave { id, topic } => Command::Leave { id, topic },
        ClientFrame::Refresh { id, token } => Command::Refresh {
            id,
            token: token.expose().to_owned(),
        },
        ClientFrame::Ping { id } => Command::Ping { id },
    }
}

fn bad_command(BadFrame { id, refusal, fatal }: BadFrame) -> BadCommand {
    BadCommand { id, refusal, fatal }
}
