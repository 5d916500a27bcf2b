//! A subscriber that reads more slowly than is published, over a real socket.

use anyhow::{Result, ensure};
use fanfare_host::Stream;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http;
use fanfare_tests::wire::machine;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::{expect_status, metric, post_batch};

/// Messages of a batch, and bytes of each.
const BATCH: u64 = 50;
const PAYLOAD: usize = 1_000;
/// The reader consumes one part in `PART` of what is published.
const PART: u64 = 4;
/// The bytes buffered between the node and a reader: in the sockets, and in the session's queue
/// plus one run of up to a page.
const BUFFERED_BYTES: u64 = 384 << 10;

/// A stream of lines that is read only on demand.
struct Reader {
    stream: Stream,
    seen: String,
}

impl Reader {
    async fn open(edge: &str, topic: &str) -> Result<Self> {
        let mut stream = machine::connect_narrow(edge).await?;
        let request = format!("GET /v1/tail?topic={topic} HTTP/1.1\r\nhost: {edge}\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut reader = Self {
            stream,
            seen: String::new(),
        };
        while !reader.seen.contains("\"subscribed\"") {
            reader.take(1).await?;
        }
        Ok(reader)
    }

    /// Reads exactly `bytes` bytes.
    async fn take(&mut self, bytes: u64) -> Result<()> {
        let mut read = vec![0; usize::try_from(bytes)?];
        self.stream.read_exact(&mut read).await?;
        self.seen.push_str(std::str::from_utf8(&read)?);
        Ok(())
    }

    /// Returns the offset of the last complete position read since the previous call, if any.
    fn last(&mut self) -> Option<u64> {
        let (_, rest) = self.seen.rsplit_once("\"position\":\"")?;
        let (position, _) = rest.split_once('"')?;
        let offset = position.split_once('-')?.1.parse().ok();
        self.seen.clear();
        offset
    }
}

#[test]
fn a_slow_reader_of_a_conflating_topic_gets_the_newest() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let rules = pb::Rules {
            slow: pb::Slow::Conflate.into(),
            slow_lag: Some(10),
            ..Default::default()
        };
        cluster.put_rule("prices", rules).await?;
        let edge = &cluster.node(0).edge;
        http::publish(edge, "prices", "first").await?;
        let mut reader = Reader::open(edge, "prices").await?;
        let line = format!(
            "{{\"topic\":\"prices\",\"data\":\"{}\"}}\n",
            "x".repeat(PAYLOAD)
        );
        let batch = line.repeat(usize::try_from(BATCH)?);
        let mut head = 1;
        let mut oldest = 0;
        // Publish far more than the kernel would buffer.
        for _ in 0..250 {
            let response = post_batch(edge, None, &batch).await?;
            expect_status(&response, 200)?;
            head += BATCH;
            reader.take(line.len() as u64 * BATCH / PART).await?;
            if let Some(at) = reader.last() {
                oldest = oldest.max(head - at);
            }
        }
        // This many messages were published while the buffered bytes were read.
        let max_age = BUFFERED_BYTES * PART / PAYLOAD as u64;
        ensure!(
            oldest < max_age,
            "{oldest} messages old, of at most {max_age}"
        );
        ensure!(oldest > 0, "nothing was read");
        let gaps = metric(cluster.ops(0), "fanfare_gaps_total").await?;
        ensure!(gaps > 0.0, "no gap reported the skipped messages");
        Ok(())
    })
}
