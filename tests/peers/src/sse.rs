//! A stream of Server-Sent Events, with or without chunks around it.

use crate::http::{Body, Head};
use crate::session::{Carry, Session, Sink};

pub struct Sse {
    request: String,
    /// Known once the head is read.
    chunked: Option<bool>,
    /// Bytes left in the current chunk, its line end included.
    chunk: usize,
    carry: Carry,
    id: Vec<u8>,
}

impl Sse {
    /// `resume` is the id of the last event that was seen.
    pub fn new(path: &str, resume: Option<&str>) -> Self {
        let last = resume
            .map(|id| format!("Last-Event-ID: {id}\r\n"))
            .unwrap_or_default();
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n{last}\r\n"
        );
        Self {
            request,
            chunked: None,
            chunk: 0,
            carry: Carry::default(),
            id: Vec::new(),
        }
    }
}

/// Uses whole lines: `data:` is a message, `id:` the position.
fn lines(id: &mut Vec<u8>, buf: &[u8], sink: &mut Sink<'_>) -> usize {
    let mut used = 0;
    while let Some(len) = memchr::memchr(b'\n', &buf[used..]) {
        let line = &buf[used..used + len];
        if let Some(data) = line.strip_prefix(b"data:") {
            sink.message(data.strip_prefix(b" ").unwrap_or(data));
        } else if let Some(value) = line.strip_prefix(b"id:") {
            id.clear();
            id.extend_from_slice(value.trim_ascii());
        }
        used += len + 1;
    }
    used
}

impl Session for Sse {
    fn open(&mut self, out: &mut Vec<u8>, _sink: &mut Sink<'_>) {
        out.extend_from_slice(self.request.as_bytes());
    }

    fn feed(&mut self, buf: &[u8], _out: &mut Vec<u8>, sink: &mut Sink<'_>) -> usize {
        let mut used = 0;
        let chunked = match self.chunked {
            Some(chunked) => chunked,
            None => {
                let Some(head) = Head::parse(buf) else {
                    return 0;
                };
                if head.status != 200 {
                    sink.fail(buf);
                    return buf.len();
                }
                sink.ready();
                used = head.len;
                *self.chunked.insert(head.body == Body::Chunked)
            }
        };
        if !chunked {
            return used + lines(&mut self.id, &buf[used..], sink);
        }
        while used < buf.len() {
            if self.chunk == 0 {
                let Some(len) = memchr::memchr(b'\n', &buf[used..]) else {
                    break;
                };
                let digits = std::str::from_utf8(&buf[used..used + len]).unwrap_or_default();
                used += len + 1;
                match usize::from_str_radix(digits.trim(), 16) {
                    Ok(size) if size > 0 => self.chunk = size + 2,
                    _ => sink.fail(b"the stream ended"),
                }
            }
            // The chunk's closing line end is skipped, the rest belongs to the stream.
            let take = self.chunk.min(buf.len() - used);
            let data = take.min(self.chunk.saturating_sub(2));
            self.carry.pour(&buf[used..used + data], |bytes| {
                lines(&mut self.id, bytes, sink)
            });
            used += take;
            self.chunk -= take;
        }
        used
    }

    fn position(&self) -> Option<String> {
        (!self.id.is_empty()).then(|| String::from_utf8_lossy(&self.id).into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meter::write_stamp;
    use crate::session::Collect;

    #[test]
    fn events_in_any_split() {
        let mut payload = vec![b'.'; 300];
        write_stamp(&mut payload, 0, 1);
        let event = [b"id: 7:1\ndata: ".as_slice(), &payload, b"\n\n"].concat();
        let plain = [b"HTTP/1.1 200 OK\r\n\r\n: hi\n\n".as_slice(), &event].concat();
        let chunk =
            |bytes: &[u8]| [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
        let head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n".to_vec();
        let chunked = [head, chunk(&event[..20]), chunk(&event[20..])].concat();
        for stream in [plain, chunked] {
            for step in [1, 3, 50, 5000] {
                let (mut session, mut collect) = (Sse::new("/", None), Collect::default());
                collect.drip(&mut session, &stream, step);
                assert_eq!(
                    (collect.status.ready, collect.meter.delivered),
                    (true, 1),
                    "step {step}"
                );
                assert_eq!(session.position().as_deref(), Some("7:1"));
            }
        }
    }
}
