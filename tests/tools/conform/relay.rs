//! A proxy between clients and real nodes. It can reset connections mid-frame, delay or drop data,
//! respond for a node that is down, block individual transports, and limit request sizes.

use std::time::Duration;

use anyhow::Result;
use fanfare_tests::port::free_port;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

/// A fault applied to all open connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Delivers `after` more bytes to the client, then resets.
    Cut { after: usize },
    /// Pauses traffic for this long.
    Delay(Duration),
    /// Drops traffic in both directions for this long, then resets.
    Swallow(Duration),
}

/// How new connections are treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionPolicy {
    Forward,
    /// Responds like a proxy whose upstream is down.
    BadGateway,
    /// Resets requests whose path has this prefix.
    Blocked(&'static str),
    /// Nothing listens, so a client knows that it has sent nothing.
    Down,
}

/// The largest request line and body that are passed on, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    pub(super) url: usize,
    pub(super) body: usize,
}

impl Limits {
    const NONE: Self = Self {
        url: usize::MAX,
        body: usize::MAX,
    };

    /// The status with which a proxy refuses the request that these bytes begin, if they begin one.
    fn refusal(self, bytes: &[u8]) -> Option<&'static str> {
        if !bytes.starts_with(b"GET /") && !bytes.starts_with(b"POST /") {
            return None;
        }
        let text = String::from_utf8_lossy(bytes);
        let mut head = text.lines().take_while(|line| !line.is_empty());
        if head.next()?.len() > self.url {
            return Some("414 URI Too Long");
        }
        let mut headers = head.filter_map(|line| line.split_once(':'));
        let (_, length) = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length"))?;
        (length.trim().parse::<usize>().ok()? > self.body).then_some("413 Content Too Large")
    }
}

/// How long `Fault::Cut` waits for its remaining bytes.
const CUT_TIMEOUT: Duration = Duration::from_millis(300);
/// After a refusal, the rest of the request is read for at most this long.
const LINGER: Duration = Duration::from_secs(10);

/// A proxy with one address for each node.
pub(super) struct Relay {
    urls: Vec<String>,
    connection_policy: watch::Sender<ConnectionPolicy>,
    limits: watch::Sender<Limits>,
    faults: watch::Sender<Option<Fault>>,
    _listening: Vec<AbortOnDropHandle<()>>,
}

impl Relay {
    pub(super) async fn open(nodes: &[String]) -> Result<Self> {
        let connection_policy = watch::Sender::new(ConnectionPolicy::Forward);
        let limits = watch::Sender::new(Limits::NONE);
        let faults = watch::Sender::new(None);
        let (mut urls, mut listening) = (Vec::new(), Vec::new());
        for node in nodes {
            let port = free_port()?;
            let mut listener = TcpListener::bind(("127.0.0.1", port)).await?;
            urls.push(format!("http://127.0.0.1:{port}"));
            let (node, faults) = (node.clone(), faults.clone());
            let (mut connection_policy, limits) =
                (connection_policy.subscribe(), limits.subscribe());
            let accepting = async move {
                while let Ok((open, client)) = accept(listener, &mut connection_policy).await {
                    listener = open;
                    let (node, faults) = (node.clone(), faults.subscribe());
                    let (now, limits) = (*connection_policy.borrow(), *limits.borrow());
                    // Connection errors are for the client to handle.
                    tokio::spawn(async move {
                        drop(proxy_connection(client, &node, now, limits, faults).await)
                    });
                }
            };
            listening.push(AbortOnDropHandle::new(tokio::spawn(accepting)));
        }
        Ok(Self {
            urls,
            connection_policy,
            limits,
            faults,
            _listening: listening,
        })
    }

    pub(super) fn urls(&self) -> &[String] {
        &self.urls
    }

    /// Sets how new connections are treated.
    pub(super) fn set_connection_policy(&self, connection_policy: ConnectionPolicy) {
        self.connection_policy.send_replace(connection_policy);
    }

    /// Sets the limits for new connections.
    pub(super) fn set_limits(&self, limits: Limits) {
        self.limits.send_replace(limits);
    }

    /// Applies a fault to the open connections.
    pub(super) fn inject_fault(&self, fault: Fault) {
        self.faults.send_replace(Some(fault));
    }
}

/// Waits for a connection. The port is closed while the policy is `Down`, so the listener may be a
/// new one.
async fn accept(
    mut listener: TcpListener,
    connection_policy: &mut watch::Receiver<ConnectionPolicy>,
) -> Result<(TcpListener, TcpStream)> {
    let address = listener.local_addr()?;
    loop {
        let accepted = tokio::select! { biased;
            down = connection_policy.wait_for(|now| *now == ConnectionPolicy::Down) => down.map(|_| None)?,
            accepted = listener.accept() => Some(accepted),
        };
        if let Some(accepted) = accepted {
            return Ok((listener, accepted?.0));
        }
        drop(listener);
        connection_policy
            .wait_for(|now| *now != ConnectionPolicy::Down)
            .await?;
        listener = TcpListener::bind(address).await?;
    }
}

/// Responds with a proxy's page.
async fn refuse(mut client: TcpStream, status: &str) -> Result<()> {
    let page = format!("<h1>{status}</h1>\n");
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/html\r\nContent-Length: {}",
        page.len()
    );
    let response = format!("{head}\r\nConnection: close\r\n\r\n{page}");
    client.write_all(response.as_bytes()).await?;
    client.shutdown().await?;
    // Closing with unread bytes would reset the connection, and the response would be lost.
    timeout(LINGER, tokio::io::copy(&mut client, &mut tokio::io::sink())).await??;
    Ok(())
}

/// Carries bytes between a client and a node until either ends, or a fault ends them.
async fn proxy_connection(
    mut client: TcpStream,
    node: &str,
    connection_policy: ConnectionPolicy,
    limits: Limits,
    mut faults: watch::Receiver<Option<Fault>>,
) -> Result<()> {
    client.set_nodelay(true)?;
    let mut buffer = vec![0; 16 << 10];
    let read = client.read(&mut buffer).await?;
    let first_bytes = &buffer[..read];
    match connection_policy {
        ConnectionPolicy::Forward => {}
        ConnectionPolicy::BadGateway => return refuse(client, "502 Bad Gateway").await,
        ConnectionPolicy::Down => return Ok(client.set_zero_linger()?),
        ConnectionPolicy::Blocked(path) => {
            let line = first_bytes
                .split(|byte| *byte == b'\r')
                .next()
                .unwrap_or_default();
            if line
                .split(|byte| *byte == b' ')
                .nth(1)
                .is_some_and(|at| at.starts_with(path.as_bytes()))
            {
                return Ok(client.set_zero_linger()?);
            }
        }
    }
    if let Some(status) = limits.refusal(first_bytes) {
        return refuse(client, status).await;
    }
    let connected = TcpStream::connect(node).await;
    let Ok(mut server) = connected else {
        // Reset, as if the node's port had refused the connection.
        return Ok(client.set_zero_linger()?);
    };
    server.set_nodelay(true)?;
    server.write_all(first_bytes).await?;
    let mut back = vec![0; 16 << 10];
    loop {
        tokio::select! { biased;
            changed = faults.changed() => {
                changed?;
                let fault = *faults.borrow_and_update();
                match fault {
                    None => continue,
                    Some(Fault::Delay(time)) => {
                        sleep_until(Instant::now() + time).await;
                        continue;
                    }
                    Some(Fault::Cut { after }) => {
                        let last = forward_last_bytes(&mut client, &mut server, after);
                        drop(timeout(CUT_TIMEOUT, last).await);
                    }
                    Some(Fault::Swallow(time)) => {
                        let lost = discard_traffic(&mut client, &mut server);
                        drop(timeout(time, lost).await);
                    }
                }
                return Ok(client.set_zero_linger()?);
            }
            read = client.read(&mut buffer) => match read? {
                0 => return Ok(()),
                read => match limits.refusal(&buffer[..read]) {
                    Some(status) => return refuse(client, status).await,
                    None => server.write_all(&buffer[..read]).await?,
                },
            },
            read = server.read(&mut back) => match read {
                Ok(0) => return Ok(client.shutdown().await?),
                Ok(read) => client.write_all(&back[..read]).await?,
                // The node was killed.
                Err(_) => return Ok(client.set_zero_linger()?),
            },
        }
    }
}

/// Forwards up to `left` more bytes to the client.
async fn forward_last_bytes(
    client: &mut TcpStream,
    server: &mut TcpStream,
    mut left: usize,
) -> Result<()> {
    let mut buffer = vec![0; 4 << 10];
    while left > 0 {
        let read = server.read(&mut buffer).await?;
        anyhow::ensure!(read > 0, "the node ended it first");
        let passed = read.min(left);
        client.write_all(&buffer[..passed]).await?;
        left -= passed;
    }
    // A reset discards unread data, so give the client time to read it.
    sleep_until(Instant::now() + Duration::from_millis(10)).await;
    Ok(())
}

/// Reads and discards data from both sides.
async fn discard_traffic(client: &mut TcpStream, server: &mut TcpStream) -> Result<()> {
    let (mut up, mut down) = (vec![0; 4 << 10], vec![0; 4 << 10]);
    loop {
        let read = tokio::select! {
            read = client.read(&mut up) => read?,
            read = server.read(&mut down) => read?,
        };
        if read == 0 {
            // The other side must not see the connection close.
            std::future::pending::<()>().await;
        }
    }
}
