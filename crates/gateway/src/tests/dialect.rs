//! Tests of what dialects share, with a minimal one whose commands are words.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::name::TopicPattern;
use fanfare_edge::EdgeRun;
use fanfare_edge::session::{Event, Flush, Target, Wire};
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::Message;

use super::*;
use crate::router::Routes;
use crate::socket::{Closed, Endpoint, Frames, Incoming, Link, Protocol, SocketWire, put_close};
use crate::{Gateway, HttpRouter};

static ENDPOINT: Endpoint = Endpoint {
    transport: "words",
    subprotocols: &[],
    max_message: 32,
    binary: true,
    put_refusal: |out, why| put_close(out, 4100, why.code.as_str()),
};

/// Echoes each word. `slow` and `exclusive` take a second.
struct Echo(mpsc::Sender<Closed>);

impl Protocol for Echo {
    type Wire = EchoWire;
    type Done = Bytes;

    fn receive(&mut self, link: &mut Link<'_, Self>, message: Incoming) {
        let Incoming::Data(mut word) = message else {
            return self.done(link, "too large".into());
        };
        if let Some(space) = word.iter().position(|byte| *byte == b' ') {
            link.unread(word.split_off(space).slice(1..));
        }
        let delayed = async |word| {
            tokio::time::sleep(Duration::from_secs(1)).await;
            word
        };
        match &*word {
            b"slow" => link.spawn(delayed(word)),
            b"exclusive" => link.spawn_exclusive(delayed(word)),
            _ => self.done(link, word),
        }
    }

    fn done(&mut self, link: &mut Link<'_, Self>, word: Bytes) {
        let mut frame = Vec::new();
        crate::socket::put_text(&mut frame, |out| out.extend(word));
        link.handle().write(|wire| wire.0.push(frame.into()));
    }

    fn closed(&mut self, how: Closed) {
        self.0.try_send(how).unwrap();
    }
}

struct EchoWire(Frames);

impl SocketWire for EchoWire {
    fn frames(&mut self) -> &mut Frames {
        &mut self.0
    }
}

impl Wire for EchoWire {
    fn queue_run(&mut self, _: &Target<'_>, _: &Arc<EdgeRun>, _: Range<u32>) -> u32 {
        unreachable!("there are no subscriptions")
    }

    fn queue_gap(&mut self, _: &Target<'_>, _: &Gap) -> bool {
        unreachable!("there are no subscriptions")
    }

    fn queue_pattern_gap(&mut self, _: &TopicPattern, _: GapReason, _: &str) -> bool {
        unreachable!("there are no subscriptions")
    }

    fn send(&mut self, event: Event) {
        if let Event::Disconnect { why, .. } = event {
            self.0.close(4100, why.code.as_str());
        }
    }

    fn flush(&mut self) -> (bool, Flush) {
        self.0.flush()
    }

    fn has_room(&self) -> bool {
        self.0.has_room()
    }

    fn queued_bytes(&self) -> usize {
        self.0.queued_bytes()
    }
}

/// Serves the dialect at `/words`, and returns how each of its connections ends.
fn serve(fixture: &mut Fixture, gateway: &Gateway) -> mpsc::Receiver<Closed> {
    let (sender, endings) = mpsc::channel(8);
    let mut routes = Routes::new(gateway);
    routes.add("/words", ENDPOINT.route(), move |call, _| {
        ready(Ok(ENDPOINT.accept(&call, Echo(sender.clone()), EchoWire)))
    });
    fixture.router = HttpRouter::new(routes);
    fixture.allow_waiting(5);
    endings
}

async fn start(change: impl FnOnce(&mut Config)) -> (Fixture, mpsc::Receiver<Closed>) {
    let mut fixture = Fixture::with(change).await;
    let gateway = fixture.gateway.clone();
    let endings = serve(&mut fixture, &gateway);
    (fixture, endings)
}

async fn close_of(mut socket: Socket) -> String {
    match socket.next().await {
        Some(Message::Close(Some(close))) => format!("{} {}", close.code, close.reason),
        other => panic!("not a Close: {other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn only_exclusive_work_delays_the_next_command() {
    let (fixture, _endings) = start(|_| ()).await;
    let mut socket = Socket::open(&fixture, "/words").await;
    socket.message(Message::binary("exclusive a slow b")).await;
    socket.message(Message::binary(vec![0xff; 5_000])).await;
    socket.message(Message::text("c")).await;
    for word in ["exclusive", "a", "b", "too large", "c", "slow"] {
        assert_eq!(socket.next().await, Some(Message::text(word)));
    }
    drop(socket);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_protocol_learns_how_its_connection_ends() {
    let (fixture, mut endings) = start(|_| ()).await;
    drop(Socket::open(&fixture, "/words").await);
    assert_eq!(endings.recv().await, Some(Closed::Cut));

    let mut socket = Socket::open(&fixture, "/words").await;
    socket.message(Message::Close(None)).await;
    assert_eq!(socket.next().await, Some(Message::Close(None)));
    assert_eq!(endings.recv().await, Some(Closed::ByClient));

    let socket = Socket::open(&fixture, "/words").await;
    assert_eq!(endings.recv().await, Some(Closed::ByServer));
    assert_eq!(close_of(socket).await, "4100 hello_timeout");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_take_a_client_says_so_after_the_upgrade() {
    let (mut fixture, _endings) = start(|config| config.edge.sessions.sessions = 1).await;
    let refusal = async |fixture: &Fixture| close_of(Socket::open(fixture, "/words").await).await;
    let first = Socket::open(&fixture, "/words").await;
    assert_eq!(refusal(&fixture).await, "4100 overloaded");
    drop(first);
    fixture.edge.drain(Duration::ZERO).await;
    assert_eq!(refusal(&fixture).await, "4100 draining");

    let Config { http, edge } = Config::default();
    serve(
        &mut fixture,
        &crate::testing::gateway(http, &edge, || Ok(())),
    );
    assert_eq!(refusal(&fixture).await, "4100 not_ready");
    assert_eq!(get(&fixture, "/words").await.status, 503);
    fixture.close().await;
}
