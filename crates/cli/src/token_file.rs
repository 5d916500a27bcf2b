//! Reads a token from a file that another process renews. The file is read whenever a token is
//! needed. If a node rejects a token after accepting one, the next may be about to be written.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fanfare_client::{Secret, Tokens};
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;

use crate::{output, text};

/// How long to wait for a new token.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(30);

/// A token source that rereads a file.
pub struct TokenFile {
    path: PathBuf,
    last: Arc<Mutex<LastToken>>,
}

struct LastToken {
    token: Secret,
    /// A node has accepted a token of this file, so the client will wait for the next one.
    accepted: bool,
    /// True once the user has been told that this token was rejected.
    reported: bool,
}

impl TokenFile {
    /// Creates the source. `token` is the current content of the file.
    pub fn new(path: PathBuf, token: Secret) -> Self {
        let last = LastToken {
            token,
            accepted: false,
            reported: false,
        };
        Self {
            path,
            last: Arc::new(Mutex::new(last)),
        }
    }
}

impl Tokens for TokenFile {
    fn token(&self, renew: bool) -> BoxFuture<'static, Option<Secret>> {
        let (path, last) = (self.path.clone(), self.last.clone());
        async move {
            let read = read(&path).await;
            let mut last = last.lock();
            // A missing or empty file is probably being replaced, and does not mean that the user
            // has signed out.
            if let Some(token) = read.filter(|token| *token != last.token) {
                (last.token, last.reported) = (token, false);
            } else if renew && last.accepted && !std::mem::replace(&mut last.reported, true) {
                let shown = path.display();
                output::note(&format!(
                    "the token in {shown} was refused: waiting up to {RENEWAL_TIMEOUT:?} for a new one if it is no longer valid"
                ));
            }
            Some(last.token.clone())
        }
        .boxed()
    }

    fn taken(&self) {
        self.last.lock().accepted = true;
    }

    fn retry_limit(&self) -> Option<Duration> {
        Some(RENEWAL_TIMEOUT)
    }
}

async fn read(path: &Path) -> Option<Secret> {
    let bytes = tokio::fs::read(path).await.ok()?;
    secret(&text::read(&bytes).ok()?).ok()
}

/// Extracts the credential from a pasted header, variable or JSON string.
pub fn bare(raw: &str) -> &str {
    let quotes = ['"', '\''];
    let mut rest = raw.trim_start_matches('\u{feff}').trim();
    rest = rest.trim_matches(quotes).trim();
    for before in ["authorization:", "bearer "] {
        let head = rest.get(..before.len());
        if head.is_some_and(|head| head.eq_ignore_ascii_case(before)) {
            rest = rest[before.len()..].trim();
        }
    }
    rest.trim_matches(quotes)
}

/// Parses a token from the contents of a file or an environment variable.
pub fn secret(text: &str) -> Result<Secret, String> {
    match bare(text) {
        "" => Err("it is empty".to_owned()),
        json if json.starts_with('{') => Err(
            "it is JSON: only the token itself belongs there, as `jq -r .token` prints it"
                .to_owned(),
        ),
        token if token.chars().all(|c| c.is_ascii_graphic()) => Ok(Secret::new(token)),
        _ => Err("a token is ASCII text without spaces".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[expect(clippy::disallowed_methods, reason = "a test has no node")]
    fn write(path: &Path, token: &str) {
        std::fs::write(path, token).unwrap();
    }

    async fn token(file: &TokenFile, renew: bool) -> String {
        file.token(renew).await.unwrap().expose().to_owned()
    }

    #[tokio::test]
    async fn the_last_token_is_used_while_the_file_is_being_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let file = TokenFile::new(path.clone(), Secret::new("old"));
        assert_eq!(token(&file, false).await, "old", "it is missing");
        write(&path, "");
        assert_eq!(token(&file, true).await, "old", "it is empty");
        write(&path, "new\r\n");
        assert_eq!(token(&file, true).await, "new");
    }
}
