//! Translates client frames into the edge's commands.

use std::time::Duration;

use fanfare_edge::session::{BadCommand, Command, Hello, TopicStart};
use fanfare_protocol::json::client_frame::{BadFrame, ClientFrame};

pub(super) fn command(frame: ClientFrame) -> Command {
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

pub(super) fn bad_command(BadFrame { id, refusal, fatal }: BadFrame) -> BadCommand {
    BadCommand { id, refusal, fatal }
}
