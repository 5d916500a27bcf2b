//! The Centrifugo driver: users with the Protobuf protocol, and the HTTP and gRPC APIs.
//!
//! A user's channels are in its token, so one command and one signature subscribe to all of them,
//! and recover them.

use crate::grpc::Grpc;
use crate::http;
use crate::keys;
use crate::protobuf::{self, Value, field, number_field, varint};
use crate::session::{Session, Sink};
use crate::tokens::{self, SECRET};
use crate::user::{Feed, Shared};
use crate::websocket::{BINARY, WebSocket};

pub fn connect(user: Shared) -> Box<dyn Session> {
    let header = "Sec-WebSocket-Protocol: centrifuge-protobuf\r\n";
    Box::new(WebSocket::new(
        "/connection/websocket",
        header,
        BINARY,
        Connection(user),
    ))
}

struct Connection(Shared);

/// The fields of a `Command`, and those of a `Reply`.
const CONNECT: u8 = 4;
const PRESENCE: u8 = 8;
const ID: usize = 1;
const ERROR: usize = 2;
const PUSH: usize = 4;
const CONNECTED: usize = 5;
const MEMBERS: usize = 9;

/// Appends a `Command`. Each kind is sent once, so it serves as the id.
fn command(out: &mut Vec<u8>, kind: u8, request: &[u8]) {
    let mut command = Vec::new();
    number_field(&mut command, 1, kind.into());
    field(&mut command, kind, request);
    varint(out, command.len());
    out.extend(command);
}

/// Reads a `Publication`: its data (field 4) and offset (6).
fn deliver(feed: &mut Feed, publication: &[u8], sink: &mut Sink<'_>) -> Option<()> {
    let data = protobuf::bytes(publication, 4).next()?;
    feed.deliver(protobuf::number(publication, 6), data, sink)
}

/// Reads a `SubscribeResult`: its epoch (field 6), publications (7), `recovered` (8) and offset (9).
fn on_subscribed(feed: &mut Feed, result: &[u8], sink: &mut Sink<'_>) -> Option<()> {
    let (epoch, offset) = (
        protobuf::bytes(result, 6).next()?,
        protobuf::number(result, 9),
    );
    if feed.epoch.is_empty() {
        feed.move_to(epoch, offset);
    } else if protobuf::number(result, 8) == 0 {
        feed.skip_to(epoch, offset);
    }
    protobuf::bytes(result, 7).try_for_each(|publication| deliver(feed, publication, sink))
}

impl Connection {
    /// Returns `None` if the reply ends the connection.
    fn on_reply(&self, reply: &[u8], out: &mut Vec<u8>, sink: &mut Sink<'_>) -> Option<()> {
        let mut user = self.0.borrow_mut();
        match protobuf::fields(reply).find(|field| field.0 != ID) {
            // An empty reply is a ping, and an empty command its pong.
            None => out.push(0),
            // The channel (field 2) comes before a publication (4), a join (5) or a leave (6).
            Some((PUSH, Value::Bytes(push))) => {
                let mut fields = protobuf::fields(push);
                match (fields.next()?, fields.next()?) {
                    ((2, Value::Bytes(channel)), (4, Value::Bytes(publication))) => {
                        deliver(user.feed(channel)?, publication, sink)?
                    }
                    (_, (5 | 6, _)) => {}
                    _ => return None,
                }
            }
            // Field 6 maps channels to their results.
            Some((CONNECTED, Value::Bytes(result))) => {
                for entry in protobuf::bytes(result, 6) {
                    let feed = user.feed(protobuf::bytes(entry, 1).next()?)?;
                    on_subscribed(feed, protobuf::bytes(entry, 2).next()?, sink)?;
                }
                if user.room.is_none() {
                    sink.ready();
                }
            }
            Some((MEMBERS, Value::Bytes(members))) if user.is_among(members) => sink.ready(),
            Some(_) => return None,
        }
        Some(())
    }
}

impl Session for Connection {
    fn open(&mut self, out: &mut Vec<u8>, _sink: &mut Sink<'_>) {
        let user = self.0.borrow();
        let mut claims = format!(r#""channels":{}"#, user.topics());
        if user.room.is_some() {
            claims += &format!(r#","info":{}"#, user.profile());
        }
        let mut request = Vec::new();
        field(&mut request, 1, tokens::sign(&user.id, &claims).as_bytes());
        for feed in user.feeds.iter().filter(|feed| !feed.epoch.is_empty()) {
            let (mut entry, mut position) = (Vec::new(), Vec::new());
            number_field(&mut position, 3, 1); // recover
            field(&mut position, 6, &feed.epoch);
            number_field(&mut position, 7, feed.offset);
            field(&mut entry, 1, feed.topic.as_bytes());
            field(&mut entry, 2, &position);
            field(&mut request, 3, &entry);
        }
        command(out, CONNECT, &request);
        if let Some(room) = &user.room {
            request.clear();
            field(&mut request, 1, room.as_bytes());
            command(out, PRESENCE, &request);
        }
    }

    fn feed(&mut self, buf: &[u8], out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let mut rest = buf;
        while let Some((reply, after)) = protobuf::split_delimited(rest) {
            if self.on_reply(reply, out, sink).is_none() {
                sink.fail(reply);
            }
            rest = after;
        }
        buf.len() - rest.len()
    }
}

pub fn http() -> Box<dyn Session> {
    // Without the second header, an error has the status 200.
    let headers = format!("X-API-Key: {SECRET}\r\nX-Centrifugo-Error-Mode: transport\r\n");
    http::publisher(move |topic, payload, out| {
        let key = keys::hex();
        let body = [
            br#"{"channel":""#,
            topic.as_bytes(),
            br#"","idempotency_key":""#,
            key.as_bytes(),
            br#"","data":""#,
            payload,
            br#""}"#,
        ];
        http::post(out, "/api/publish", &headers, &body.concat());
    })
}

/// Publishes in batches, whose commands Centrifugo runs in parallel or one after the other.
pub fn grpc(is_parallel: bool) -> Box<dyn Session> {
    let call = Grpc::batching(
        "/centrifugal.centrifugo.api.CentrifugoApi/Batch",
        Batch { is_parallel },
    );
    Box::new(call.with_authorization(format!("apikey {SECRET}")))
}

/// Writes the fields of a `BatchRequest`, and reads a `BatchResponse`.
struct Batch {
    is_parallel: bool,
}

impl Session for Batch {
    fn feed(&mut self, buf: &[u8], _out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        for reply in protobuf::bytes(buf, 1) {
            match protobuf::bytes(reply, ERROR).next() {
                Some(error) => sink.fail(error),
                None => sink.ack(),
            }
        }
        buf.len()
    }

    fn publish(&mut self, topic: &str, payload: &[u8], out: &mut Vec<u8>) {
        if out.is_empty() {
            number_field(out, 2, self.is_parallel.into());
        }
        let (mut request, mut command) = (Vec::new(), Vec::new());
        field(&mut request, 1, topic.as_bytes());
        field(&mut request, 2, payload);
        field(&mut request, 6, keys::uuid().as_bytes());
        field(&mut command, 4, &request);
        field(out, 1, &command);
    }

    fn pipeline(&self) -> usize {
        1024 // as on a stream of fanfare
    }
}
