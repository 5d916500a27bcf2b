//! An in-memory network of machines that listen, connect and lose power.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::pipe::End;
use crate::{Connector, Listener, Stream};

/// How many bytes each direction of a connection holds, about as many as two TCP sockets.
const BUFFER: usize = 256 << 10;
/// How many connections may wait to be accepted.
const BACKLOG: usize = 1 << 16;
const FIRST_EPHEMERAL_PORT: u16 = 49_152;

type Accepted = (End, SocketAddr);

/// A network with its own addresses, so that tests need not share ports. Clones are the same
/// network.
#[derive(Clone)]
pub struct Network {
    latency: Duration,
    ports: Arc<Mutex<Ports>>,
}

#[derive(Default)]
struct Ports {
    listeners: BTreeMap<SocketAddr, mpsc::Sender<Accepted>>,
    assigned: u16,
}

impl Ports {
    fn ephemeral(&mut self) -> u16 {
        self.assigned = (self.assigned + 1) % (u16::MAX - FIRST_EPHEMERAL_PORT);
        FIRST_EPHEMERAL_PORT + self.assigned
    }
}

impl Network {
    /// Creates a network on which bytes take `latency` to arrive. Without a latency, two tasks that
    /// keep answering each other would keep paused time from advancing.
    #[must_use]
    pub fn new(latency: Duration) -> Self {
        let ports = Arc::default();
        Self { latency, ports }
    }

    /// Adds a machine whose connections come from the loopback address.
    #[must_use]
    pub fn machine(&self) -> Machine {
        self.machine_at(Ipv4Addr::LOCALHOST.into())
    }

    /// Adds a machine whose connections come from `ip`.
    #[must_use]
    pub fn machine_at(&self, ip: IpAddr) -> Machine {
        Machine {
            network: self.clone(),
            ip,
            buffer: BUFFER,
            sockets: Arc::default(),
        }
    }
}

/// A machine on a [`Network`]. Clones share their sockets.
#[derive(Clone)]
pub struct Machine {
    network: Network,
    ip: IpAddr,
    buffer: usize,
    sockets: Arc<Mutex<Sockets>>,
}

/// What a power cut must close.
#[derive(Default)]
struct Sockets {
    is_off: bool,
    listening: Vec<SocketAddr>,
    ends: Vec<Weak<End>>,
}

impl Machine {
    /// Returns this machine with another buffer size for the connections that it opens.
    #[must_use]
    pub fn with_buffer(&self, buffer: usize) -> Self {
        Self {
            buffer,
            ..self.clone()
        }
    }

    /// Listens on `address`, or on a free port if its port is 0.
    pub fn listen(&self, mut address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        let mut ports = self.network.ports.lock();
        if address.port() == 0 {
            address.set_port(ports.ephemeral());
        }
        if ports.listeners.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (sender, waiting) = mpsc::channel(BACKLOG);
        ports.listeners.insert(address, sender);
        self.sockets.lock().listening.push(address);
        Ok(Box::new(Bound {
            machine: self.clone(),
            address,
            waiting: waiting.into(),
        }))
    }

    /// Closes all listeners and connections, and refuses new connections. Tasks that still run on
    /// this machine can no longer be observed from the network.
    pub fn power_off(&self) {
        let off = Sockets {
            is_off: true,
            ..Sockets::default()
        };
        let sockets = std::mem::replace(&mut *self.sockets.lock(), off);
        for address in &sockets.listening {
            self.network.ports.lock().listeners.remove(address);
        }
        for end in sockets.ends.iter().filter_map(Weak::upgrade) {
            end.close();
        }
    }

    fn own(&self, end: End) -> Stream {
        let end = Arc::new(end);
        let mut sockets = self.sockets.lock();
        if sockets.ends.len() == sockets.ends.capacity() {
            sockets.ends.retain(|end| end.strong_count() > 0);
        }
        sockets.ends.push(Arc::downgrade(&end));
        Stream::new(end)
    }

    fn open(&self, to: SocketAddr) -> io::Result<Stream> {
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let mut ports = self.network.ports.lock();
        let listener = ports.listeners.get(&to).cloned().ok_or_else(refused)?;
        if self.sockets.lock().is_off {
            return Err(refused());
        }
        let from = SocketAddr::new(self.ip, ports.ephemeral());
        let (mut near, mut far) = End::pair(self.buffer, self.network.latency);
        (near.address, far.address) = (Some(from), Some(to));
        listener.try_send((far, from)).map_err(|_| refused())?;
        Ok(self.own(near))
    }
}

fn parse(address: &str) -> io::Result<SocketAddr> {
    let numeric = address.replacen("localhost:", "127.0.0.1:", 1);
    let unknown = |_| io::Error::new(io::ErrorKind::NotFound, format!("no such host: {address}"));
    numeric.parse().map_err(unknown)
}

impl Connector for Machine {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let (machine, to) = (self.clone(), parse(address));
        async move {
            // A refusal takes time, too, so that a loop of attempts lets paused time advance.
            tokio::time::sleep(machine.network.latency).await;
            machine.open(to?)
        }
        .boxed()
    }

    fn resolve(&self, address: &str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        std::future::ready(parse(address).map(|address| vec![address])).boxed()
    }
}

struct Bound {
    machine: Machine,
    address: SocketAddr,
    waiting: tokio::sync::Mutex<mpsc::Receiver<Accepted>>,
}

impl Listener for Bound {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        async {
            let mut waiting = self.waiting.lock().await;
            while let Some((end, from)) = waiting.recv().await {
                if !self.machine.sockets.lock().is_off {
                    return Ok((self.machine.own(end), from));
                }
            }
            std::future::pending().await
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl Drop for Bound {
    fn drop(&mut self) {
        let mut ports = self.machine.network.ports.lock();
        let mut sockets = self.machine.sockets.lock();
        // After a power cut, the address may belong to another machine.
        if !sockets.is_off {
            sockets.listening.retain(|own| *own != self.address);
            ports.listeners.remove(&self.address);
        }
    }
}
