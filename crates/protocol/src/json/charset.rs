//! Decides whether a payload is UTF-8 text. Its content type may declare another charset, whose
//! bytes can be valid UTF-8 by coincidence and still mean other characters.

use encoding_rs::{Encoding, UTF_8};
use fanfare_types::message::ContentType;

/// Returns the payload as text, if it is UTF-8.
pub fn utf8<'a>(content_type: &ContentType, payload: &'a [u8]) -> Option<&'a str> {
    let text = std::str::from_utf8(payload).ok()?;
    // JSON is always UTF-8, whatever charset is declared (RFC 8259, 8.1).
    let declared = declared(content_type.as_str()).filter(|_| !content_type.is_json());
    let means_it = declared.is_none_or(|label| means_utf8(label, text));
    means_it.then_some(text)
}

fn declared(content_type: &str) -> Option<&str> {
    let mut parameters = content_type.split(';').skip(1);
    parameters.find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        let ours = name.trim().eq_ignore_ascii_case("charset");
        ours.then(|| value.trim().trim_matches('"'))
    })
}

fn means_utf8(label: &str, text: &str) -> bool {
    if label.eq_ignore_ascii_case("utf-8") {
        return true;
    }
    // Python writes charset names with underscores.
    let label = label.replace('_', "-");
    match Encoding::for_label(label.as_bytes()) {
        Some(encoding) if encoding == UTF_8 => true,
        // Real text in a single-byte charset is valid UTF-8 only if it is ASCII. Otherwise the
        // sender has declared the wrong charset.
        Some(encoding) => {
            encoding.is_single_byte() || (encoding.is_ascii_compatible() && text.is_ascii())
        }
        None => false,
    }
}

#[cfg(test)]
mod tests;
