//! Recognizes the refusals of S3 servers that a command acts on. `object_store` has them only as text.

use std::io;

use fanfare_snapshot::ARCHIVED;
use object_store::Error;

/// Precedes the status and the body of a response. The URL comes earlier, and may have any word.
pub const STATUS: &str = "status code: ";

fn has_any(response: &str, words: &[&str]) -> bool {
    let response = response.to_ascii_lowercase();
    words.iter().any(|word| response.contains(word))
}

fn response(error: &Error) -> String {
    error
        .to_string()
        .split_once(STATUS)
        .unwrap_or_default()
        .1
        .to_owned()
}

/// Returns true if a status and its body say that there is no room. Each server has its own code.
pub fn is_full(response: &str) -> bool {
    has_any(
        response,
        &[
            "quotaexceeded",
            "quota exceeded",
            "storagefull",
            "insufficientstorage",
            "insufficient storage",
            "storage cap exceeded",
        ],
    )
}

pub fn wants_checksum(error: &Error) -> bool {
    has_any(
        &response(error),
        &["content-md5", "contentmd5", "checksum", "object lock"],
    )
}

pub fn convert(error: Error) -> io::Error {
    let response = response(&error);
    if matches!(error, Error::NotFound { .. }) {
        io::Error::new(io::ErrorKind::NotFound, error)
    } else if is_full(&response) {
        io::Error::new(io::ErrorKind::QuotaExceeded, error)
    } else if response.contains("InvalidObjectState") {
        let why = "it is in an archive storage class (InvalidObjectState). Remove the bucket's \
                   rule that archives files, and have the provider bring them back";
        io::Error::new(ARCHIVED, why)
    } else {
        io::Error::other(error)
    }
}
