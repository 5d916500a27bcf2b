//! The driver for the baseline, [`crate::raw_server`], which sends no acknowledgements. Its
//! subscribers are the same as those of Nchan.

use crate::session::{Session, Sink};
use crate::websocket::{TEXT, WebSocket};

pub fn publisher() -> Box<dyn Session> {
    Box::new(WebSocket::new("/pub", "", TEXT, Publisher))
}

struct Publisher;

impl Session for Publisher {
    fn feed(&mut self, buf: &[u8], _out: &mut Vec<u8>, _sink: &mut Sink<'_>) -> usize {
        buf.len()
    }

    fn publish(&mut self, topic: &str, payload: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(topic.as_bytes());
        out.push(b'\n');
        out.extend_from_slice(payload);
    }
}
