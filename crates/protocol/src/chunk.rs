//! Chunked transfer encoding (RFC 9112, 7.1), for HTTP/1.1 responses of unknown length.

use std::io::Write as _;

use bytes::Bytes;

/// The last chunk, which ends a response.
pub const LAST: &[u8] = b"0\r\n\r\n";
/// The terminator of each chunk.
pub const END: &[u8] = b"\r\n";
/// The maximum size of a chunk header: the length in hexadecimal, and CRLF.
const HEAD: usize = 18;

/// Appends `bytes` as one chunk. They must not be empty, because an empty chunk ends the response.
pub fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    // Writing to a Vec cannot fail.
    write!(out, "{:x}\r\n", bytes.len()).ok();
    out.extend_from_slice(bytes);
    out.extend_from_slice(END);
}

/// Encodes the bytes that the given closure appends as one chunk. Returns no bytes if it appends
/// nothing.
pub fn of(put: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut out = vec![0; HEAD];
    put(&mut out);
    let length = out.len() - HEAD;
    if length == 0 {
        return Bytes::new();
    }
    let head = format!("{length:x}\r\n");
    let begin = HEAD - head.len();
    out[begin..HEAD].copy_from_slice(head.as_bytes());
    out.extend_from_slice(END);
    Bytes::from(out).slice(begin..)
}

#[cfg(test)]
mod tests;
