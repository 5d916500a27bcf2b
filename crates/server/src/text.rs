//! Decodes text files as editors save them. A byte order mark selects UTF-8 or UTF-16 and is
//! removed. Any other encoding is reported rather than guessed.

use encoding_rs::{Encoding, UTF_8};

const FIX: &str = "save the file as UTF-8";

/// The reason why bytes could not be decoded as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// An invalid UTF-8 byte, and its 1-based line.
    #[error("line {line} has the byte 0x{byte:02X}, which is not UTF-8: {FIX}")]
    Byte { line: usize, byte: u8 },
    /// A NUL character, as in UTF-16 without a byte order mark.
    #[error("line {line} has a NUL character, as in UTF-16 without a byte order mark: {FIX}")]
    Nul { line: usize },
    /// A UTF-16 byte order mark followed by invalid UTF-16.
    #[error("it begins with a byte order mark for UTF-16, but it is not UTF-16: {FIX}")]
    Broken,
}

impl DecodeError {
    /// Returns the error with its line number increased by `before`.
    pub fn after(self, before: usize) -> Self {
        match self {
            Self::Byte { line, byte } => Self::Byte {
                line: line.saturating_add(before),
                byte,
            },
            Self::Nul { line } => Self::Nul {
                line: line.saturating_add(before),
            },
            Self::Broken => self,
        }
    }
}

/// Decodes the contents of a file.
pub fn read(bytes: &[u8]) -> Result<String, DecodeError> {
    let text = match Encoding::for_bom(bytes) {
        Some((form, mark)) if form != UTF_8 => {
            let text = form.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
            text.ok_or(DecodeError::Broken)?.into_owned()
        }
        marked => {
            let bytes = &bytes[marked.map_or(0, |(_, mark)| mark)..];
            let text = std::str::from_utf8(bytes).map_err(|error| {
                let (before, rest) = bytes.split_at(error.valid_up_to());
                DecodeError::Byte {
                    line: line(before),
                    byte: rest.first().copied().unwrap_or_default(),
                }
            })?;
            text.to_owned()
        }
    };
    match text.find('\0') {
        Some(at) => Err(DecodeError::Nul {
            line: line(&text.as_bytes()[..at]),
        }),
        None => Ok(text),
    }
}

/// Decodes a certificate or key file. If it is in a binary format instead of PEM, the error says
/// how to convert it.
pub fn read_pem(bytes: &[u8]) -> Result<String, String> {
    // Both formats start with an ASN.1 sequence (0x30) and its length. PKCS#12 continues with its
    // version, the integer 3.
    read(bytes).map_err(|why| match bytes {
        [0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x80, 2, 1, 3, ..] => {
            "it is a PKCS#12 file (.p12, .pfx), not PEM: `openssl pkcs12 -in FILE -nodes -out server.pem` \
             converts it to one file with the certificates and the key"
                .to_owned()
        }
        [0x30, ..] => {
            "it is in the binary DER format, not PEM: convert a certificate with `openssl x509 -inform der -in \
             FILE -out cert.pem`, or a key with `openssl pkey -inform der -in FILE -out key.pem` (add `-pubin` \
             for a public key)"
                .to_owned()
        }
        _ => why.to_string(),
    })
}

/// Returns the 1-based line of the position that follows `before`.
pub(crate) fn line(before: &[u8]) -> usize {
    before.iter().filter(|byte| **byte == b'\n').count() + 1
}
