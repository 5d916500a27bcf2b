//! The baseline server: one thread that encodes each published message once as a WebSocket frame,
//! writes it to each subscriber with one `send`, and does nothing else.

use std::collections::HashMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;

use rustix::event::epoll::{self, EventFlags};

use crate::engine::{wait, watch};
use crate::http::Head;
use crate::websocket::{TEXT, frame, parse_frame};

enum Kind {
    New,
    Subscriber,
    Publisher,
}

struct Client {
    stream: TcpStream,
    kind: Kind,
    read: Vec<u8>,
    /// What the socket did not take yet.
    pending: Vec<u8>,
}

struct Server {
    epoll: OwnedFd,
    clients: Vec<Client>,
    topics: HashMap<Vec<u8>, Vec<usize>>,
}

const LISTENER: u64 = u64::MAX;

/// Serves until it is killed.
pub fn run(port: u16) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    listener.set_nonblocking(true)?;
    // The standard library's backlog is 128; connecting thousands at once wants more.
    rustix::net::listen(&listener, 4096)?;
    let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    watch(&epoll, &listener, LISTENER, EventFlags::IN)?;
    let mut server = Server {
        epoll,
        clients: Vec::new(),
        topics: HashMap::new(),
    };
    let mut events = Vec::with_capacity(1024);
    let mut buf = vec![0; 64 * 1024];
    loop {
        wait(&server.epoll, &mut events, None)?;
        for event in events.drain(..) {
            let (token, flags) = (event.data.u64(), event.flags);
            if token == LISTENER {
                server.accept(&listener)?;
                continue;
            }
            if flags.contains(EventFlags::OUT) {
                server.clients[token as usize].send(&[]);
            }
            if flags != EventFlags::OUT {
                server.read(token as usize, &mut buf);
            }
        }
    }
}

impl Client {
    /// Sends the pending bytes and then these, and buffers what the socket does not accept. The
    /// buffer of a disconnected client only grows, which is acceptable in a short run.
    fn send(&mut self, bytes: &[u8]) {
        if !self.pending.is_empty() {
            self.pending.extend_from_slice(bytes);
            let sent = self.stream.write(&self.pending).unwrap_or(0);
            self.pending.drain(..sent);
        } else if !bytes.is_empty() {
            let sent = self.stream.write(bytes).unwrap_or(0);
            self.pending.extend_from_slice(&bytes[sent..]);
        }
    }
}

impl Server {
    fn accept(&mut self, listener: &TcpListener) -> io::Result<()> {
        while let Ok((stream, _)) = listener.accept() {
            stream.set_nonblocking(true)?;
            stream.set_nodelay(true)?;
            let flags = EventFlags::IN | EventFlags::OUT | EventFlags::ET;
            watch(&self.epoll, &stream, self.clients.len() as u64, flags)?;
            self.clients.push(Client {
                stream,
                kind: Kind::New,
                read: Vec::new(),
                pending: Vec::new(),
            });
        }
        Ok(())
    }

    fn read(&mut self, index: usize, buf: &mut [u8]) {
        loop {
            let client = &mut self.clients[index];
            match client.stream.read(buf) {
                Ok(len) if len > 0 => client.read.extend_from_slice(&buf[..len]),
                Err(why) if why.kind() == ErrorKind::WouldBlock => return,
                _ => {
                    self.topics
                        .values_mut()
                        .for_each(|list| list.retain(|&each| each != index));
                    return;
                }
            }
            match client.kind {
                Kind::New => {
                    let Some(head) = Head::parse(&client.read) else {
                        continue;
                    };
                    let path = client
                        .read
                        .split(|&byte| byte == b' ')
                        .nth(1)
                        .unwrap_or_default();
                    client.kind = match path.strip_prefix(b"/sub/") {
                        Some(topic) => {
                            self.topics.entry(topic.to_vec()).or_default().push(index);
                            Kind::Subscriber
                        }
                        None => Kind::Publisher,
                    };
                    client.read.drain(..head.len);
                    // The client of this tool does not check the accept key.
                    client.send(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n");
                }
                Kind::Publisher => {
                    let data = std::mem::take(&mut client.read);
                    let used = self.publish(&data);
                    self.clients[index].read.extend_from_slice(&data[used..]);
                }
                Kind::Subscriber => client.read.clear(),
            }
        }
    }

    /// Delivers the complete frames of `data` (each a topic, a line end and a payload) and returns
    /// their length. Their masking keys are zero.
    fn publish(&mut self, data: &[u8]) -> usize {
        let (mut used, mut out) = (0, Vec::with_capacity(4096));
        while let Some((_, start, end)) = parse_frame(&data[used..]) {
            let message = &data[used + start..used + end];
            used += end;
            let Some(len) = memchr::memchr(b'\n', message) else {
                continue;
            };
            out.clear();
            frame(&mut out, TEXT, false, &message[len + 1..]);
            for &index in self.topics.get(&message[..len]).into_iter().flatten() {
                self.clients[index].send(&out);
            }
        }
        used
    }
}
