//! The subscriber and publisher drivers for each kind of server, by name.

mod centrifugo;
mod fanfare;
mod fanfare_user;
mod nats;
mod nchan;
mod raw;
mod redis;

use crate::session::Session;
use crate::sse::Sse;
use crate::user::Shared;
use nats::Via;

/// Makes a subscriber of a topic, from a position (see [`Session::position`]) or from now on.
pub type Subscriber = fn(&str, Option<&str>) -> Box<dyn Session>;
/// Makes a connection that publishes.
pub type Publisher = fn() -> Box<dyn Session>;
/// Makes a connection of a user, which has a token and resumes from its positions.
pub type Client = fn(Shared) -> Box<dyn Session>;

pub const CLIENTS: &[(&str, Client)] = &[
    ("fanfare", fanfare_user::connect),
    ("centrifugo", centrifugo::connect),
];

pub const SUBSCRIBERS: &[(&str, Subscriber)] = &[
    ("fanfare-ws", fanfare::websocket),
    ("fanfare-sse", |topic, resume| {
        Box::new(Sse::new(&format!("/v1/sse?topic={topic}"), resume))
    }),
    ("fanfare-longpoll", |topic, resume| {
        fanfare::poll(topic, "&wait=25", resume)
    }),
    ("fanfare-poll", |topic, resume| {
        fanfare::poll(topic, "", resume)
    }),
    ("nchan-ws", |topic, _| nchan::websocket(topic)),
    ("nchan-ws-ids", nchan::websocket_with_ids),
    ("nchan-sse", |topic, resume| {
        Box::new(Sse::new(&format!("/sub/{topic}"), resume))
    }),
    ("nchan-longpoll", |topic, resume| {
        nchan::poll(format!("/sub/{topic}"), resume)
    }),
    ("nchan-poll", |topic, resume| {
        nchan::poll(format!("/poll/{topic}"), resume)
    }),
    ("nats", |topic, _| nats::subscriber(Via::Tcp, topic, None)),
    ("nats-ws", |topic, _| {
        nats::subscriber(Via::WebSocket, topic, None)
    }),
    ("nats-js", |topic, resume| {
        nats::subscriber(Via::JetStream, topic, resume)
    }),
    // The stream in `servers/nats-stream.json` republishes what it has stored to these subjects.
    ("nats-republished", |topic, _| {
        nats::subscriber(Via::Tcp, &format!("out.{topic}"), None)
    }),
    ("redis", |topic, _| redis::subscriber(topic)),
    ("raw", |topic, _| nchan::websocket(topic)),
];

pub const PUBLISHERS: &[(&str, Publisher)] = &[
    ("fanfare-http", fanfare::http),
    ("fanfare-http-token", fanfare::http_with_token),
    ("fanfare-grpc", fanfare::grpc),
    ("fanfare-grpc-token", fanfare::grpc_with_token),
    ("centrifugo-http", centrifugo::http),
    ("centrifugo-grpc", || centrifugo::grpc(false)),
    ("centrifugo-grpc-parallel", || centrifugo::grpc(true)),
    ("nchan", nchan::publisher),
    ("nats", || nats::publisher(Via::Tcp)),
    ("nats-js", || nats::publisher(Via::JetStream)),
    ("redis", redis::publisher),
    ("raw", raw::publisher),
];
