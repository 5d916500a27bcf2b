//! Decodes text from files and stdin, including byte order marks and UTF-16. All text input passes
//! through this module.

use std::io;
use std::path::Path;

use bytes::{Buf as _, Bytes, BytesMut};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
pub use fanfare_server::text::{DecodeError, read};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The number of bytes read at a time.
const READ_SIZE: usize = 64 << 10;
/// The minimum free space in the buffer before a read.
const MIN_SPARE_CAPACITY: usize = 4 << 10;
/// The maximum line length, which is far above the largest payload that a node accepts.
const MAX_LINE_BYTES: usize = 16 << 20;

/// Reads and decodes the text file at `path`.
#[expect(clippy::disallowed_methods, reason = "not node storage")]
pub fn file(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    read(&bytes).map_err(|why| why.to_string())
}

/// Returns the value of an environment variable, unless it is missing or blank.
#[expect(
    clippy::disallowed_methods,
    reason = "a flag would expose a token to other users of the machine"
)]
pub fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok();
    value.filter(|value| !value.trim().is_empty())
}

/// Converts a payload that starts with a byte order mark to UTF-8 without the mark. Other payloads
/// are unchanged.
pub fn payload(bytes: Vec<u8>) -> Bytes {
    match Encoding::for_bom(&bytes) {
        Some(_) => read(&bytes).map_or_else(|_| bytes.into(), Bytes::from),
        None => bytes.into(),
    }
}

/// Returns the decoding error of a payload that looks like text but is not valid UTF-8.
pub fn encoding_error(payload: &[u8]) -> Option<DecodeError> {
    // Images and archives contain control characters, and text in a legacy encoding does not.
    let control = |byte: &u8| *byte < b' ' && !b"\t\n\x0c\r\x1b".contains(byte);
    match read(payload) {
        Err(why @ DecodeError::Nul { .. }) => Some(why),
        Err(why @ DecodeError::Byte { .. }) if !payload.iter().any(control) => Some(why),
        Err(DecodeError::Byte { .. } | DecodeError::Broken) | Ok(_) => None,
    }
}

/// Reads lines as they arrive, without their line endings.
pub struct Lines<R> {
    input: R,
    encoding: InputEncoding,
    /// Input that was read but not yet returned. Lines are slices of this buffer.
    ready: BytesMut,
    at_eof: bool,
}

/// The encoding of an input, as detected from its first bytes.
enum InputEncoding {
    /// Not detected yet.
    Unread,
    /// Lines are returned unchanged.
    Plain,
    Utf16(Box<Decoder>),
}

impl<R: AsyncRead + Unpin> Lines<R> {
    /// Reads lines of text. A byte order mark selects the encoding, and is removed.
    pub fn text(input: R) -> Self {
        Self::new(input, InputEncoding::Unread)
    }

    /// Reads lines of arbitrary bytes.
    pub fn bytes(input: R) -> Self {
        Self::new(input, InputEncoding::Plain)
    }

    fn new(input: R, encoding: InputEncoding) -> Self {
        Self {
            input,
            encoding,
            ready: BytesMut::with_capacity(READ_SIZE),
            at_eof: false,
        }
    }

    /// Returns the next line, or `None` at the end. Cancel safe.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let mut searched = 0;
        loop {
            if !matches!(self.encoding, InputEncoding::Unread) {
                let end = self.ready[searched..].iter().position(|b| *b == b'\n');
                if let Some(end) = end {
                    return Ok(Some(line_of(self.ready.split_to(searched + end + 1))));
                }
                searched = self.ready.len();
                if self.at_eof {
                    let last = self.ready.split();
                    return Ok((!last.is_empty()).then(|| line_of(last)));
                }
                if searched > MAX_LINE_BYTES {
                    return Err(io::Error::other("a line is longer than 16 MiB"));
                }
            }
            self.read().await?;
        }
    }

    async fn read(&mut self) -> io::Result<()> {
        if let InputEncoding::Utf16(decoder) = &mut self.encoding {
            let mut piece = vec![0; READ_SIZE];
            let read = self.input.read(&mut piece).await?;
            self.at_eof = read == 0;
            return decode(decoder, &piece[..read], self.at_eof, &mut self.ready);
        }
        self.ready.reserve(MIN_SPARE_CAPACITY);
        self.at_eof = self.input.read_buf(&mut self.ready).await? == 0;
        if matches!(self.encoding, InputEncoding::Unread)
            && let Some((encoding, mark)) = encoding(&self.ready, self.at_eof)
        {
            self.encoding = encoding;
            self.ready.advance(mark);
            if let InputEncoding::Utf16(decoder) = &mut self.encoding {
                let begun = self.ready.split();
                decode(decoder, &begun, self.at_eof, &mut self.ready)?;
            }
        }
        Ok(())
    }
}

fn decode(decoder: &mut Decoder, piece: &[u8], last: bool, to: &mut BytesMut) -> io::Result<()> {
    let room = decoder.max_utf8_buffer_length_without_replacement(piece.len());
    let mut text = String::with_capacity(room.unwrap_or_default());
    match decoder.decode_to_string_without_replacement(piece, &mut text, last) {
        (DecoderResult::InputEmpty, _) => to.extend_from_slice(text.as_bytes()),
        (DecoderResult::OutputFull | DecoderResult::Malformed(..), _) => {
            return Err(io::Error::other(DecodeError::Broken.to_string()));
        }
    }
    Ok(())
}

/// Detects the encoding and the length of its byte order mark. Returns `None` if more input is
/// needed.
fn encoding(start: &[u8], at_eof: bool) -> Option<(InputEncoding, usize)> {
    const MARKS: [&[u8]; 3] = [b"\xEF\xBB\xBF", b"\xFF\xFE", b"\xFE\xFF"];
    match Encoding::for_bom(start) {
        Some((encoding, mark)) if encoding == UTF_8 => Some((InputEncoding::Plain, mark)),
        Some((encoding, mark)) => {
            let decoder = encoding.new_decoder_without_bom_handling();
            Some((InputEncoding::Utf16(Box::new(decoder)), mark))
        }
        None if !at_eof && MARKS.iter().any(|mark| mark.starts_with(start)) => None,
        None => Some((InputEncoding::Plain, 0)),
    }
}

fn line_of(line: BytesMut) -> Bytes {
    let line = line.freeze();
    let end = line.strip_suffix(b"\n").unwrap_or(&line);
    let end = end.strip_suffix(b"\r").unwrap_or(end).len();
    line.slice(..end)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    const WORDS: &str = "grüße\r\n{\"a\": 1}\n\nlast Ċ";

    /// Returns the same text in each supported encoding.
    fn saved() -> Vec<Vec<u8>> {
        let units = |text: &str, order: fn(u16) -> [u8; 2]| -> Vec<u8> {
            let marked = format!("\u{feff}{text}");
            marked.encode_utf16().flat_map(order).collect()
        };
        vec![
            WORDS.as_bytes().to_vec(),
            format!("\u{feff}{WORDS}").into_bytes(),
            units(WORDS, u16::to_le_bytes),
            units(WORDS, u16::to_be_bytes),
        ]
    }

    #[test]
    fn the_byte_order_mark_selects_the_encoding() {
        for bytes in saved() {
            assert_eq!(read(&bytes).as_deref(), Ok(WORDS));
            assert_eq!(payload(bytes), WORDS);
        }
    }

    #[test]
    fn invalid_text_is_reported_with_its_line() {
        let error_of = |bytes: &[u8]| read(bytes).unwrap_err().to_string();
        let latin = error_of(b"a = 1\nb = \"gr\xFC\xDFe\"\n");
        assert_eq!(
            latin,
            "line 2 has the byte 0xFC, which is not UTF-8: save the file as UTF-8"
        );
        assert!(error_of(b"a\0=\0").contains("UTF-16 without a byte order mark"));
        assert!(error_of(b"\xFF\xFEa").contains("it is not UTF-16"));
    }

    #[test]
    fn legacy_text_is_an_encoding_error_but_an_image_is_not() {
        assert_eq!(encoding_error("grüße".as_bytes()), None);
        assert_eq!(encoding_error(b"\x89PNG\r\n\x1A\n\x01\x02"), None);
        assert!(matches!(
            encoding_error(b"gr\xFC\xDFe"),
            Some(DecodeError::Byte { .. })
        ));
        assert!(matches!(
            encoding_error(b"h\0i\0"),
            Some(DecodeError::Nul { .. })
        ));
        assert_eq!(payload(b"\x89PNG".to_vec()), b"\x89PNG"[..]);
    }

    async fn lines(mut lines: Lines<impl AsyncRead + Unpin>) -> Vec<Bytes> {
        let mut out = Vec::new();
        while let Some(line) = lines.next().await.unwrap() {
            out.push(line);
        }
        out
    }

    #[tokio::test]
    async fn lines_are_the_same_for_any_encoding_and_chunking() {
        let wanted = ["grüße", "{\"a\": 1}", "", "last Ċ"];
        for bytes in saved() {
            assert_eq!(lines(Lines::text(&bytes[..])).await, wanted);
            // Deliver one byte at a time, which splits byte order marks and characters.
            let (mut there, here) = tokio::io::duplex(1);
            let one_by_one = async move {
                there.write_all(&bytes).await.unwrap();
            };
            let (got, ()) = tokio::join!(lines(Lines::text(here)), one_by_one);
            assert_eq!(got, wanted);
        }
        let marked = b"\xEF\xBB\xBFa\nb\xFF\n";
        assert_eq!(
            lines(Lines::bytes(&marked[..])).await,
            [&b"\xEF\xBB\xBFa"[..], b"b\xFF"]
        );
        assert_eq!(lines(Lines::text(&b"\xEF"[..])).await, [&b"\xEF"[..]]);
    }

    #[tokio::test]
    async fn lines_from_one_chunk_share_their_buffer() {
        let mut lines = Lines::text(&b"one\ntwo\nthree\n"[..]);
        let one = lines.next().await.unwrap().unwrap();
        let two = lines.next().await.unwrap().unwrap();
        assert_eq!(two.as_ptr(), one.as_ptr().wrapping_add(4));
    }

    #[tokio::test]
    async fn a_short_first_line_is_returned_immediately() {
        let (mut there, here) = tokio::io::duplex(64);
        let mut lines = Lines::text(here);
        there.write_all(b"a\n").await.unwrap();
        assert_eq!(lines.next().await.unwrap().unwrap(), "a");
    }
}
