//! What the log of a fanfare cluster does for each message, according to the nodes' metrics.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use crate::engine::STALL;

/// The sums over all nodes at one moment.
#[derive(Default)]
pub struct Counters {
    messages: f64,
    entries: f64,
    syncs: f64,
}

impl Counters {
    /// Asks the nodes that have these ops ports.
    pub fn read(ports: &[u16]) -> io::Result<Self> {
        let mut sums = Self::default();
        for &port in ports {
            let mut node = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
            node.set_read_timeout(Some(STALL))?;
            // With HTTP/1.0, the body has no chunks, and ends with the connection.
            node.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
            let mut text = String::new();
            node.read_to_string(&mut text)?;
            sums.messages += value(&text, "fanfare_batched_drafts_total")?;
            sums.entries += value(&text, "fanfare_batches_total")?;
            sums.syncs += value(&text, "fanfare_log_sync_seconds_count")?;
        }
        Ok(sums)
    }

    /// Returns the log entries and syncs for each message since `before`, if any was logged.
    pub fn since(&self, before: &Self) -> Vec<(String, f64)> {
        let messages = self.messages - before.messages;
        if messages == 0.0 {
            return Vec::new();
        }
        vec![
            ("entries".into(), (self.entries - before.entries) / messages),
            ("syncs".into(), (self.syncs - before.syncs) / messages),
        ]
    }
}

fn value(metrics: &str, name: &str) -> io::Result<f64> {
    let parse = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    let found = metrics.lines().find_map(parse);
    found.ok_or_else(|| io::Error::other(format!("a node has no metric {name}")))
}
