//! Keys that tokens are checked with, from where the configuration names them.

mod follow;
mod issuer;
mod proxy;
mod requests;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fanfare_edge::token::{Keys, Templates, TokenRules};
use fanfare_host::{Clock, Connector, Disk};

use crate::config::{Allowed, Auth, Problem, Source};
use crate::text;

pub(crate) use follow::of;
use issuer::Endpoint;
pub(crate) use issuer::check_url;

/// The secret of `fanfare dev`, where nobody gives another: good for trying things out, and refused by
/// `serve`.
pub const DEV_SECRET: &str = "the-secret-of-fanfare-dev-that-everybody-knows";

/// Why nodes of one's own do not take it.
pub(crate) const KNOWN_TO_ALL: &str =
    "is the one of `fanfare dev`, which everybody knows: `openssl rand -hex 32` creates another";

/// Most bytes of a file of keys.
const LARGEST: u64 = 256 << 10;

/// What is wrong with a key, by the configuration's own name for it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{key}`{file}: {why}")]
pub struct Unusable {
    key: &'static str,
    /// ` (PATH)`, if it is a file.
    file: String,
    why: String,
}

impl Unusable {
    fn of(key: &'static str, why: impl Into<String>) -> Self {
        let (file, why) = (String::new(), why.into());
        Self { key, file, why }
    }

    pub(crate) fn of_file(key: &'static str, path: &Path, why: String) -> Self {
        let file = format!(" ({})", path.display());
        Self { key, file, why }
    }
}

impl From<Unusable> for Problem {
    fn from(bad: Unusable) -> Self {
        let Unusable { key, file, why } = bad;
        let what = match file.trim_start() {
            "" => why,
            file => format!("{file}: {why}"),
        };
        Self {
            key: key.to_owned(),
            what,
            source: Source::Default,
        }
    }
}

/// A file of keys that the configuration names.
#[derive(Clone)]
struct KeyFile {
    setting: &'static str,
    path: PathBuf,
    format: Format,
}

#[derive(Clone, Copy)]
enum Format {
    Secrets,
    Pem,
    Set,
}

/// The contents of a [`KeyFile`].
enum Found {
    /// Nothing but white space and comments.
    Empty,
    /// Its keys, and those of a set that were skipped. A set may have no usable key.
    Keys(Keys, Vec<String>),
}

impl KeyFile {
    fn all(auth: &Auth) -> impl Iterator<Item = Self> {
        let all = [
            ("auth.secret_file", &auth.secret_file, Format::Secrets),
            ("auth.public_key_file", &auth.public_key_file, Format::Pem),
            ("auth.jwks_file", &auth.jwks_file, Format::Set),
        ];
        let named = all
            .into_iter()
            .filter(|(_, path, _)| !path.as_os_str().is_empty());
        named.map(|(setting, path, format)| Self {
            setting,
            path: path.clone(),
            format,
        })
    }

    fn unusable(&self, why: &dyn Display) -> Unusable {
        Unusable::of_file(self.setting, &self.path, why.to_string())
    }

    fn read(&self, disk: &dyn Disk) -> Result<Found, Unusable> {
        let text = match self.format {
            Format::Pem => pem_of(disk, &self.path),
            Format::Secrets | Format::Set => text_of(disk, &self.path),
        };
        let text = text.map_err(|why| self.unusable(&why))?;
        if Keys::is_emptied(&text) {
            return Ok(Found::Empty);
        }
        let found = match self.format {
            Format::Secrets if text.lines().any(|line| line == DEV_SECRET) => {
                return Err(self.unusable(&format_args!("a line {KNOWN_TO_ALL}")));
            }
            Format::Secrets => Keys::secrets(&text).map(|keys| (keys, Vec::new())),
            Format::Pem => Keys::public(&text).map(|keys| (keys, Vec::new())),
            Format::Set => Keys::set(&text),
        };
        let (keys, skipped) = found.map_err(|why| self.unusable(&why))?;
        Ok(Found::Keys(keys, skipped))
    }

    /// At the start, a file without a usable key is a mistake. Later it means that the keys were withdrawn.
    fn read_at_start(&self, disk: &dyn Disk) -> Result<(Keys, Vec<String>), Unusable> {
        match (self.read(disk)?, self.format) {
            (Found::Empty, Format::Secrets) => Err(self.unusable(&"it contains no secret")),
            (Found::Empty, Format::Pem | Format::Set) => Err(self.unusable(&"it is empty")),
            (Found::Keys(keys, skipped), _) if keys.is_empty() => {
                Err(self.unusable(&no_usable_key(&skipped)))
            }
            (Found::Keys(keys, skipped), _) => Ok((keys, skipped)),
        }
    }
}

fn no_usable_key(skipped: &[String]) -> String {
    match skipped {
        [] => "it has no keys".to_owned(),
        _ => format!("none of its keys can be used: {}", skipped.join("; ")),
    }
}

/// The key of `auth.secret`, if that is set.
fn secret(auth: &Auth) -> Result<Keys, Unusable> {
    if auth.secret.0.is_empty() {
        return Ok(Keys::default());
    }
    Keys::secrets(&auth.secret.0).map_err(|why| Unusable::of("auth.secret", why.to_string()))
}

/// Reads all keys that are named but those of `auth.jwks_url`, and says what was passed over in them.
pub fn read(auth: &Auth, disk: &dyn Disk) -> Result<(Keys, Vec<String>), Unusable> {
    let (mut keys, mut passed) = (secret(auth)?, Vec::new());
    for file in KeyFile::all(auth) {
        let (more, skipped) = file.read_at_start(disk)?;
        keys = keys.and(more);
        passed.extend(skipped);
    }
    Ok((keys, passed))
}

/// The same, and those that an issuer publishes, fetched now.
pub async fn read_all(
    auth: &Auth,
    disk: &dyn Disk,
    clock: &dyn Clock,
    connector: Arc<dyn Connector>,
) -> Result<(Keys, Vec<String>), Unusable> {
    let (keys, mut passed) = read(auth, disk)?;
    if auth.jwks_url.is_empty() {
        return Ok((keys, passed));
    }
    let unusable = |why: String| Unusable::of("auth.jwks_url", why);
    let from = Endpoint::new(&auth.jwks_url, issuer::connector(&auth.jwks_url, connector));
    let from = from.map_err(|why| unusable(why.to_owned()))?;
    let (published, others) = from.fetch(clock).await.map_err(unusable)?;
    passed.extend(others);
    Ok((keys.and(published), passed))
}

/// The secrets that tokens are issued with, as [`fanfare_edge::token::Claims::sign`] takes them; `None`: there
/// are none.
pub fn secrets(auth: &Auth, disk: &dyn Disk) -> Result<Option<String>, Unusable> {
    if !auth.secret.0.is_empty() {
        return Ok(Some(auth.secret.0.clone()));
    }
    if auth.secret_file.as_os_str().is_empty() {
        return Ok(None);
    }
    let file = &auth.secret_file;
    let text = text_of(disk, file).map(Some);
    text.map_err(|why| Unusable::of_file("auth.secret_file", file, why))
}

fn bytes_of(disk: &dyn Disk, path: &Path) -> Result<Vec<u8>, String> {
    let bytes = disk.read_configured(path, LARGEST + 1);
    let bytes = bytes.map_err(|why| why.to_string())?;
    match bytes.len() as u64 > LARGEST {
        true => Err("it is larger than 256 KiB".to_owned()),
        false => Ok(bytes),
    }
}

fn text_of(disk: &dyn Disk, path: &Path) -> Result<String, String> {
    text::read(&bytes_of(disk, path)?).map_err(|why| why.to_string())
}

/// The text of a file that should be in PEM format.
pub(crate) fn pem_of(disk: &dyn Disk, path: &Path) -> Result<String, String> {
    text::read_pem(&bytes_of(disk, path)?)
}

/// What a configuration asks of tokens.
pub fn rules(auth: &Auth) -> TokenRules {
    let Allowed {
        subscribe,
        publish,
        history,
        presence,
    } = auth.user.clone();
    TokenRules {
        claim: auth.claim.clone(),
        subject_claim: auth.subject_claim.clone(),
        issuers: auth.issuer.0.clone(),
        audiences: auth.audience.0.clone(),
        clock_skew: auth.clock_skew,
        max_lifetime: auth.max_lifetime,
        user: Templates {
            subscribe,
            publish,
            history,
            presence,
        },
    }
}

#[cfg(test)]
mod tests {
    use fanfare_host::{Open, RealDisk};
    use tempfile::TempDir;

    use super::*;
    use crate::config::Hidden;

    #[test]
    fn secrets_are_read_however_their_file_was_saved() {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("secrets.txt");
        let auth = Auth {
            secret_file: path.clone(),
            ..Auth::default()
        };
        let (old, new) = ("o".repeat(32), "n".repeat(32));
        let read_as = |bytes: &[u8]| {
            // Replaced, as editors do.
            drop(RealDisk.remove(&path));
            let file = RealDisk.open(&path, Open::Create).unwrap();
            file.write_all_at(bytes, 0).unwrap();
            read(&auth, &RealDisk).map(|(keys, _)| keys)
        };
        let plain = read_as(format!("{new}\n{old}\n").as_bytes()).unwrap();
        let marked = format!("\u{feff}{new}\r\n\r\n{old}\r\n");
        assert!(plain.is_same(&read_as(marked.as_bytes()).unwrap()));
        let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(plain.is_same(&read_as(&wide).unwrap()));
        let why = read_as(b"short\n").unwrap_err().to_string();
        assert!(
            why.contains("`auth.secret_file` (")
                && why.contains("line 1: a secret must have at least 32 bytes")
        );
        let why = read_as(format!("{new} \n").as_bytes()).unwrap_err();
        assert!(
            why.to_string()
                .contains("must not begin or end with a space"),
            "{why}"
        );
    }

    #[test]
    fn the_secret_that_everybody_knows_is_none_in_a_file_either() {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("secrets");
        let file = RealDisk.open(&path, Open::Create).unwrap();
        let text = format!("{}\n{DEV_SECRET}\n", "s".repeat(32));
        file.write_all_at(text.as_bytes(), 0).unwrap();
        let auth = Auth {
            secret_file: path,
            ..Auth::default()
        };
        let why = read(&auth, &RealDisk).map(drop).unwrap_err().to_string();
        assert!(why.contains("which everybody knows"), "{why}");
    }

    #[test]
    fn a_secret_in_a_pipe_is_read_to_its_end_and_kept() {
        use std::io::Write as _;
        use std::os::fd::AsRawFd as _;

        let secret = "s".repeat(32);
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(secret.as_bytes()).unwrap();
        drop(writer);
        let auth = Auth {
            secret_file: format!("/dev/fd/{}", reader.as_raw_fd()).into(),
            ..Auth::default()
        };
        for _ in 0..2 {
            let (keys, _) = read(&auth, &RealDisk).unwrap();
            assert!(keys.is_same(&Keys::secrets(&secret).unwrap()));
        }
    }

    #[test]
    fn a_file_that_is_not_there_is_named() {
        let auth = Auth {
            secret: Hidden(DEV_SECRET.to_owned()),
            public_key_file: "/nowhere/issuer.pem".into(),
            ..Auth::default()
        };
        let why = read(&auth, &RealDisk).unwrap_err().to_string();
        assert!(
            why.starts_with("`auth.public_key_file` (/nowhere/issuer.pem): "),
            "{why}"
        );
    }
}
