//! A hand-written HTTP/1.1 client that behaves like simple clients do: it sends the whole request
//! before it reads the response, and it reuses the connection.

use anyhow::{Context as _, Result, ensure};
use fanfare_host::Stream;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use super::machine::connect;

/// A connection.
pub struct Plain {
    stream: BufReader<Stream>,
    host: String,
}

/// A response.
#[derive(Clone, Debug)]
pub struct Reply {
    /// Status.
    pub status: u16,
    /// The status line and headers, as received.
    pub head: String,
    /// The body, without transfer framing.
    pub body: String,
}

impl Reply {
    /// True if no other request may follow.
    pub fn closes(&self) -> bool {
        self.head.to_lowercase().contains("\r\nconnection: close")
    }
}

impl Plain {
    /// Connects.
    pub async fn open(address: &str) -> Result<Self> {
        let stream = BufReader::new(connect(address).await?);
        let host = address.to_owned();
        Ok(Self { stream, host })
    }

    /// Sends `METHOD PATH` with headers (each with its line end) and a body, then reads.
    pub async fn request(&mut self, what: &str, headers: &str, body: &[u8]) -> Result<Reply> {
        self.begin(what, headers, body.len()).await?;
        self.stream.write_all(body).await.context("sending")?;
        self.next_response().await
    }

    /// Sends a request head with this content length. A `Host` in `headers` replaces the default.
    pub async fn begin(&mut self, what: &str, headers: &str, length: usize) -> Result<()> {
        let own = match headers.to_lowercase().contains("host:") {
            true => String::new(),
            false => format!("Host: {}\r\n", self.host),
        };
        let head = format!("{what} HTTP/1.1\r\n{own}{headers}Content-Length: {length}\r\n\r\n");
        self.stream
            .write_all(head.as_bytes())
            .await
            .context("sending a head")
    }

    /// Sends bytes as they are.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.write_all(bytes).await.context("sending")
    }

    /// Reads one response. `100 Continue` counts as a response.
    pub async fn next_response(&mut self) -> Result<Reply> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let read = self.stream.read_line(&mut head).await.context("reading")?;
            ensure!(read > 0, "closed after {head:?}");
        }
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        let status = status.with_context(|| format!("no status: {head}"))?;
        let lower = head.to_lowercase();
        let body = match lower.split_once("\r\ncontent-length: ") {
            _ if status == 100 => Vec::new(),
            Some((_, rest)) => {
                let length = rest.split("\r\n").next().unwrap_or_default().parse()?;
                self.exactly(length).await?
            }
            None if lower.contains("\r\ntransfer-encoding: chunked") => self.chunks().await?,
            None => Vec::new(),
        };
        let body = String::from_utf8(body)?;
        Ok(Reply { status, head, body })
    }

    async fn exactly(&mut self, length: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.stream
            .read_exact(&mut bytes)
            .await
            .context("reading a body")?;
        Ok(bytes)
    }

    async fn chunks(&mut self) -> Result<Vec<u8>> {
        let mut whole = Vec::new();
        loop {
            let mut size = String::new();
            self.stream.read_line(&mut size).await?;
            let size = usize::from_str_radix(size.trim(), 16).context("no chunk")?;
            whole.extend(self.exactly(size).await?);
            self.exactly(2).await?;
            if size == 0 {
                return Ok(whole);
            }
        }
    }
}
