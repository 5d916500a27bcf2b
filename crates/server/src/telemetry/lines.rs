//! A log writer that never blocks or fails. Lines go into a bounded queue, and a dedicated thread
//! writes them. Lines that cannot be queued or written are dropped and counted.

use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use fanfare_edge::audit;
use fanfare_host::Counter;
use parking_lot::{Condvar, Mutex};
use tracing_subscriber::fmt::MakeWriter;

/// Maximum number of queued bytes. Further lines are dropped, so that a stalled reader cannot stall
/// the node.
const MAX_QUEUED_BYTES: usize = 1 << 20;
/// Audit lines are queued up to this size, because a restore needs them, and other lines come in storms.
const MAX_QUEUED_AUDIT_BYTES: usize = 8 << 20;
/// Delay before retrying a write to a full non-blocking pipe.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// A handle to the queue of one output stream. Clones share the queue.
#[derive(Clone)]
pub(super) struct LineWriter(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
    lost: Counter,
}

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    /// Whether the thread is still writing bytes that it took from the queue.
    writing: bool,
}

impl LineWriter {
    /// Starts the thread that writes to `out`. When writing works again after a loss, the thread
    /// calls `report_loss` with the number of dropped lines.
    pub(super) fn spawn(
        out: impl Write + Send + 'static,
        report_loss: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Self> {
        let lines = Self(Arc::new(Shared {
            queue: Mutex::default(),
            changed: Condvar::new(),
            lost: Counter::default(),
        }));
        let shared = Arc::clone(&lines.0);
        let write = move || shared.write_all(out, report_loss);
        thread::Builder::new()
            .name("stderr".to_owned())
            .spawn(write)?;
        Ok(lines)
    }

    /// Queues whole lines, or counts them as lost if the queue is full.
    pub(super) fn put(&self, text: &[u8]) {
        self.put_within(text, MAX_QUEUED_BYTES);
    }

    fn put_within(&self, text: &[u8], max_bytes: usize) {
        let mut queue = self.0.queue.lock();
        if queue.bytes.len() + text.len() > max_bytes {
            return self.0.lost.add(count(text));
        }
        queue.bytes.extend_from_slice(text);
        drop(queue);
        self.0.changed.notify_all();
    }

    /// Returns the number of dropped lines.
    pub(super) fn lost(&self) -> u64 {
        self.0.lost.get()
    }

    /// Waits until the queue has been written, but no longer than `within`.
    pub(super) fn flush(&self, within: Duration) {
        let busy = |queue: &mut Queue| queue.writing || !queue.bytes.is_empty();
        let mut queue = self.0.queue.lock();
        // A timeout is ignored, because there is nowhere to report it.
        self.0.changed.wait_while_for(&mut queue, busy, within);
    }
}

impl Shared {
    fn take(&self) -> Vec<u8> {
        let mut queue = self.queue.lock();
        queue.writing = false;
        self.changed.notify_all();
        let idle = |queue: &mut Queue| queue.bytes.is_empty();
        self.changed.wait_while(&mut queue, idle);
        queue.writing = true;
        std::mem::take(&mut queue.bytes)
    }

    fn write_all(&self, mut out: impl Write, report_loss: impl Fn(u64)) {
        let (mut torn, mut reported_lost) = (false, 0);
        loop {
            let text = self.take();
            // Terminate a partly written line, so that it does not corrupt the next one.
            let at_line_start = !torn || write(&mut out, b"\n").is_empty();
            let left = match at_line_start {
                true => write(&mut out, &text),
                false => &text,
            };
            let written = text.len() - left.len();
            if written > 0 {
                torn = text.get(written - 1) != Some(&b'\n');
            }
            self.lost.add(count(left));
            let lost = self.lost.get();
            if left.is_empty() && lost > reported_lost {
                report_loss(lost - reported_lost);
                reported_lost = lost;
            }
        }
    }
}

/// Writes as much as possible, and returns the rest.
fn write<'a>(out: &mut impl Write, mut text: &'a [u8]) -> &'a [u8] {
    while !text.is_empty() {
        match out.write(text) {
            Ok(0) => break,
            Ok(taken) => text = text.get(taken..).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // Another process that shares the pipe has made it non-blocking.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => thread::sleep(RETRY_DELAY),
            Err(_) => break,
        }
    }
    text
}

fn count(text: &[u8]) -> u64 {
    text.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// Queues the text of one event.
pub(super) struct EventWriter<'a> {
    lines: &'a LineWriter,
    is_audit: bool,
}

impl<'a> MakeWriter<'a> for LineWriter {
    type Writer = EventWriter<'a>;

    fn make_writer(&'a self) -> EventWriter<'a> {
        EventWriter {
            lines: self,
            is_audit: false,
        }
    }

    fn make_writer_for(&'a self, event: &tracing::Metadata<'_>) -> EventWriter<'a> {
        EventWriter {
            lines: self,
            is_audit: event.target() == audit::TARGET,
        }
    }
}

impl Write for EventWriter<'_> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        match str::from_utf8(text) {
            Ok(text) if !self.is_audit && text.contains(audit::TARGET) => {
                self.lines.put(audit::escape_target(text).as_bytes())
            }
            Ok(_) | Err(_) if self.is_audit => self.lines.put_within(text, MAX_QUEUED_AUDIT_BYTES),
            Ok(_) | Err(_) => self.lines.put(text),
        }
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
