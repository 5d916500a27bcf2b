//! One connection or poll through which a user is present in a room. It speaks the wire protocol
//! directly, so that it controls how the connection ends, and records what it does.

use std::time::Duration;

use fanfare_checker::{Event, Parting};
use fanfare_core::presence::Join;
use fanfare_host::{Connector as _, Stream};
use fanfare_protocol::json::client_frame::{ClientFrame, Hello};
use fanfare_protocol::json::server_frame::ServerFrame;
use fanfare_protocol::presence::member_data;
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::clock::now;
use crate::net::SimConnector;
use crate::place::EDGE;
use crate::users::{User, get};

/// The timeout for a node's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time within which the member of a silent WebSocket must be removed (C31).
const SILENCE_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Transport {
    Ws,
    Sse,
    Poll,
}

/// How a WebSocket ends. An SSE stream is always just closed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ending {
    Leave,
    Close,
    FallSilent,
}

/// One user's stay in a room through one node.
pub(crate) struct Connection<'a> {
    user: &'a User<'a>,
    node: &'a str,
    session: String,
    until: Duration,
    ending: Ending,
}

type Socket = WebSocketStream<Stream>;

impl<'a> Connection<'a> {
    pub(crate) fn new(user: &'a User, node: &'a str, until: Duration, ending: Ending) -> Self {
        Self {
            user,
            node,
            session: format!("{}/{}", user.name, user.users.events.op()),
            until,
            ending,
        }
    }

    /// Runs the visit until its time is up or the node ends it.
    pub(crate) async fn run(self, transport: Transport) {
        if let Transport::Poll = transport {
            return self.poll().await;
        }
        let connecting = SimConnector.connect(&format!("{}:{EDGE}", self.node));
        let Ok(Ok(stream)) = timeout(RESPONSE_TIMEOUT, connecting).await else {
            return;
        };
        let how = match transport {
            Transport::Ws => self.socket(stream).await,
            Transport::Sse | Transport::Poll => self.stream(stream).await,
        };
        self.parted(how.unwrap_or(Parting::Closed));
    }

    fn record(&self, event: impl FnOnce(String, String) -> Event) {
        let User { name, room, .. } = self.user;
        let event = event(self.session.clone(), room.to_string());
        self.user.users.events.record(name, event);
    }

    fn joined(&self) {
        self.record(|session, topic| Event::Joined { session, topic });
    }

    fn parted(&self, how: Parting) {
        self.record(|session, topic| Event::Parted {
            session,
            topic,
            how,
        });
    }

    /// Builds and records the next join, usually with data that is unique in the run.
    fn join(&self) -> Join {
        let user = self.user;
        let member = (!user.is_guest).then(|| user.name.clone());
        let data = (member.is_some() && user.below(4) > 0).then(|| {
            let (users, filling) = (user.users, user.users.plan.member_data);
            format!("1{:0filling$}", users.events.op())
        });
        // A string of digits needs only its quotes escaped in a URL.
        let data = data.map(|digits| format!("\"{digits}\""));
        let join = Join {
            topic: user.room.clone(),
            member: member.as_ref().map(|id| id.parse().expect("an id")),
            guest: user.is_guest,
            data: data.as_ref().map(|json| member_data(json).expect("JSON")),
            data_age_ms: 0,
        };
        let node = self.node.to_owned();
        self.record(|session, topic| Event::Join {
            session,
            topic,
            node,
            member,
            data,
        });
        join
    }

    /// Builds and records the next join as a URL query.
    fn query(&self) -> String {
        let join = self.join();
        let who = (join.member).map_or("guest=true".to_owned(), |id| format!("member={id}"));
        let data = join.data.map(|data| data.as_str().replace('"', "%22"));
        let data = data.map_or(String::new(), |data| format!("&data={data}"));
        format!("join={}&{who}{data}", join.topic)
    }

    async fn time_is_over(&self) {
        let users = self.user.users;
        users.linger(self.until.saturating_sub(now())).await;
    }

    async fn poll(&self) {
        let user = self.user;
        let stay = [0, 18, 20][user.below(3) as usize];
        let path = format!("/v1/poll?{}&stay={stay}", self.query());
        let answer = get(&user.machine, self.node, &path).await;
        if answer.is_some() {
            self.joined();
        }
        let stay_ms = stay * 1_000;
        self.parted(Parting::Polled { stay_ms });
        sleep(user.up_to(10_000)).await;
    }

    /// Runs the visit over SSE. Returns `None` if it ended early.
    async fn stream(&self, mut stream: Stream) -> Option<Parting> {
        let (query, node) = (self.query(), self.node);
        let request = format!("GET /v1/sse?{query} HTTP/1.1\r\nHost: {node}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut first = String::new();
        while !first.contains("\n\n") {
            first += &timeout(RESPONSE_TIMEOUT, read_chunk(&mut stream))
                .await
                .ok()??;
        }
        (first.starts_with("HTTP/1.1 200") && !first.contains("$disconnect")).then_some(())?;
        self.joined();
        let ends = async { while read_chunk(&mut stream).await.is_some() {} };
        tokio::select! { biased;
            () = ends => None,
            () = self.time_is_over() => Some(Parting::Closed),
        }
    }

    /// Runs the visit over a WebSocket. Returns `None` if it ended early.
    async fn socket(&self, stream: Stream) -> Option<Parting> {
        let url = format!("ws://{}:{EDGE}/v1/ws", self.node);
        let config = WebSocketConfig::default().read_buffer_size(1 << 10);
        let opened = client_async_with_config(url, stream, Some(config));
        let (mut socket, _) = timeout(RESPONSE_TIMEOUT, opened).await.ok()?.ok()?;
        send(&mut socket, ClientFrame::Hello(Hello::default())).await?;
        self.send_join(&mut socket).await?;
        self.joined();
        loop {
            let changes_data = self.user.users.linger(self.user.up_to(12_000));
            tokio::select! { biased;
                _ = receive(&mut socket) => return None,
                () = self.time_is_over() => break,
                () = changes_data => self.send_join(&mut socket).await?,
            }
        }
        match self.ending {
            Ending::Close => Some(Parting::Closed),
            Ending::Leave => {
                self.record(|session, topic| Event::Leave { session, topic });
                let topic = self.user.room.clone();
                let answer = ask(&mut socket, ClientFrame::Leave { id: 2, topic }).await?;
                matches!(answer, ServerFrame::Left(_)).then_some(Parting::Left)
            }
            Ending::FallSilent => {
                // Keep the socket open without answering pings.
                std::mem::forget(socket);
                let within_ms = SILENCE_MS;
                Some(Parting::Silent { within_ms })
            }
        }
    }

    async fn send_join(&self, socket: &mut Socket) -> Option<()> {
        let join = self.join();
        let answer = ask(socket, ClientFrame::Join { id: 1, join }).await?;
        matches!(answer, ServerFrame::Joined { .. }).then_some(())
    }
}

/// Reads the next chunk of an SSE stream. Returns `None` if the stream has ended, even if its
/// connection stays open. A node that is not ready also ends it this way, with status 200.
async fn read_chunk(stream: &mut Stream) -> Option<String> {
    let mut buffer = [0; 4_096];
    let read = stream.read(&mut buffer).await.ok()?;
    let text = String::from_utf8_lossy(&buffer[..read]).into_owned();
    (read > 0 && !text.contains("$disconnect")).then_some(text)
}

async fn send(socket: &mut Socket, frame: ClientFrame<String>) -> Option<()> {
    let mut json = Vec::new();
    frame.put(&mut json);
    let text = String::from_utf8(json).expect("JSON is text");
    socket.send(Message::text(text)).await.ok()
}

async fn ask(socket: &mut Socket, frame: ClientFrame<String>) -> Option<ServerFrame> {
    send(socket, frame).await?;
    timeout(RESPONSE_TIMEOUT, receive(socket)).await.ok()?
}

/// Returns the next frame other than a welcome or heartbeat, or `None` if the socket has closed.
async fn receive(socket: &mut Socket) -> Option<ServerFrame> {
    loop {
        if let Message::Text(text) = socket.next().await?.ok()? {
            match ServerFrame::read(text.as_bytes()).expect("a frame can be read") {
                ServerFrame::Welcome(_) | ServerFrame::Heartbeat => {}
                other => return Some(other),
            }
        }
    }
}
