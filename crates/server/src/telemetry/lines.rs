//! A log writer that never blocks or fails. Lines go into a bounded queue, and a dedicated thread
//! writes them. Lines that cannot be queued or written are dropped and counted.

use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use fanfare_host::Counter;
use parking_lot::{Condvar, Mutex};
use tracing_subscriber::fmt::MakeWriter;

/// Maximum number of queued bytes. Further lines are dropped, so that a stalled reader cannot stall
/// the node.
const MAX_QUEUED_BYTES: usize = 1 << 20;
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
        let mut queue = self.0.queue.lock();
        if queue.bytes.len() + text.len() > MAX_QUEUED_BYTES {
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

impl<'a> MakeWriter<'a> for LineWriter {
    type Writer = Self;

    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}

impl Write for LineWriter {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.put(text);
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const TEST_TIMEOUT: Duration = Duration::from_secs(60);

    /// The outcome of one write to the fake stream. After the last one, the stream accepts
    /// everything.
    enum WriteOutcome {
        Accepts(usize),
        Fails(io::ErrorKind),
        /// Blocks until the test sends a message.
        Blocks(mpsc::Receiver<()>),
    }

    struct Stream {
        outcomes: std::vec::IntoIter<WriteOutcome>,
        read: Arc<Mutex<String>>,
    }

    impl Write for Stream {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            let taken = match self.outcomes.next() {
                Some(WriteOutcome::Accepts(bytes)) => bytes.min(text.len()),
                Some(WriteOutcome::Fails(kind)) => return Err(kind.into()),
                Some(WriteOutcome::Blocks(resume)) => {
                    resume.recv().ok();
                    text.len()
                }
                None => text.len(),
            };
            let text = std::str::from_utf8(&text[..taken]).unwrap();
            self.read.lock().push_str(text);
            Ok(taken)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn lines(outcomes: Vec<WriteOutcome>) -> (LineWriter, Arc<Mutex<String>>, mpsc::Receiver<u64>) {
        let read = Arc::new(Mutex::new(String::new()));
        let stream = Stream {
            outcomes: outcomes.into_iter(),
            read: Arc::clone(&read),
        };
        let (report, reported) = mpsc::channel();
        let lines = LineWriter::spawn(stream, move |lost| report.send(lost).unwrap()).unwrap();
        (lines, read, reported)
    }

    #[test]
    fn lost_lines_are_counted_and_reported_once_writing_works_again() {
        let full = || WriteOutcome::Fails(io::ErrorKind::StorageFull);
        let (lines, read, reported) = lines(vec![full(), full()]);
        for line in ["one\n", "two\nand more of it\n", "three\n"] {
            lines.put(line.as_bytes());
            lines.flush(TEST_TIMEOUT);
        }
        assert_eq!(lines.lost(), 3);
        assert_eq!(*read.lock(), "three\n");
        assert_eq!(reported.recv_timeout(TEST_TIMEOUT), Ok(3));
    }

    #[test]
    fn a_partly_written_line_does_not_corrupt_the_next() {
        let full = WriteOutcome::Fails(io::ErrorKind::StorageFull);
        let (lines, read, _reports) = lines(vec![WriteOutcome::Accepts(2), full]);
        lines.put(b"one\n");
        lines.flush(TEST_TIMEOUT);
        lines.put(b"two\n");
        lines.flush(TEST_TIMEOUT);
        assert_eq!(*read.lock(), "on\ntwo\n");
        assert_eq!(lines.lost(), 1);
    }

    #[test]
    fn a_stalled_reader_does_not_block_logging() {
        let (resume, blocked) = mpsc::channel();
        let (lines, read, reported) = lines(vec![WriteOutcome::Blocks(blocked)]);
        let line = [b'x'; 1023].iter().chain(b"\n").copied();
        let line: Vec<u8> = line.collect();
        let many = 3 * MAX_QUEUED_BYTES / line.len();
        for _ in 0..many {
            lines.put(&line);
        }
        lines.flush(Duration::from_millis(1));
        let lost = lines.lost();
        assert!(lost >= (many / 3) as u64, "{lost} of {many}");
        resume.send(()).unwrap();
        assert_eq!(reported.recv_timeout(TEST_TIMEOUT), Ok(lost));
        lines.flush(TEST_TIMEOUT);
        let read = read.lock().lines().count() as u64;
        assert_eq!(read + lost, many as u64);
    }
}
