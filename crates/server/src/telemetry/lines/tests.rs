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
