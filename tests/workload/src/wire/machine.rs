//! The machine that a test's clients run on: the real one, or a simulated one while the test's
//! thread has it.

use std::cell::RefCell;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use fanfare_client::{Client, Endpoints, Machine};
use fanfare_host::{
    Clock, Connector as _, Listener, Stream, TcpConnector, TcpListener, TlsConnector, simulated,
};
use tokio::net::TcpSocket;

/// The receive buffer of a narrow connection.
const NARROW: u32 = 4 << 10;
/// What a node lets the kernel buffer for a client.
const UNSENT: usize = 64 << 10;

thread_local! {
    static SIMULATED: RefCell<Option<(simulated::Machine, Arc<dyn Clock>)>> =
        const { RefCell::new(None) };
}

/// Runs `work` with all clients of this thread on a simulated machine.
pub async fn simulate<T>(
    machine: simulated::Machine,
    clock: Arc<dyn Clock>,
    work: impl Future<Output = T>,
) -> T {
    SIMULATED.set(Some((machine, clock)));
    let result = work.await;
    SIMULATED.set(None);
    result
}

fn simulated() -> Option<simulated::Machine> {
    SIMULATED.with_borrow(|set| set.as_ref().map(|(machine, _)| machine.clone()))
}

/// Returns true inside [`simulate`].
pub fn is_simulated() -> bool {
    simulated().is_some()
}

/// Returns this machine for the client library.
pub fn current() -> Machine {
    match SIMULATED.with_borrow(Clone::clone) {
        Some((machine, clock)) => Machine {
            connector: Arc::new(TlsConnector::new(Arc::new(machine))),
            clock,
            ..Machine::real()
        },
        None => Machine::real(),
    }
}

/// Returns the library's client for these addresses of client ports.
pub fn client(edges: &[impl AsRef<str>]) -> Result<Client> {
    let url = |edge: &_| format!("http://{}", AsRef::as_ref(edge));
    let urls: Vec<String> = edges.iter().map(url).collect();
    Ok(Client::with(current(), Endpoints::read(&urls, &[])?))
}

/// Opens a connection.
pub async fn connect(address: &str) -> Result<Stream> {
    let connecting = match simulated() {
        Some(machine) => machine.connect(address),
        None => TcpConnector.connect(address),
    };
    let stream = connecting.await;
    stream.with_context(|| format!("connecting to {address}"))
}

/// Opens a connection with a small receive buffer, which fills quickly unless it is read.
pub async fn connect_narrow(address: &str) -> Result<Stream> {
    if let Some(machine) = simulated() {
        let narrow = machine.with_buffer(NARROW as usize + UNSENT);
        return Ok(narrow.connect(address).await?);
    }
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(NARROW)?;
    Ok(socket.connect(address.parse()?).await?.into())
}

/// Listens on a free port of the loopback address.
pub async fn listen() -> Result<Box<dyn Listener>> {
    let address = "127.0.0.1:0";
    Ok(match simulated() {
        Some(machine) => machine.listen(address.parse()?)?,
        None => Box::new(TcpListener::bind(address).await?),
    })
}
