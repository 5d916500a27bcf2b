//! Keys that tokens are checked with, from where the configuration names them.

mod follow;
mod issuer;

use std::path::Path;
use std::sync::Arc;

use fanfare_edge::token::{BadKey, Keys, Templates, TokenRules};
use fanfare_host::{Clock, Connector, Disk, Open, TlsConnector};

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

/// Reads all keys that are named but those of `auth.jwks_url`, and says what was passed over in them.
pub fn read(auth: &Auth, disk: &dyn Disk) -> Result<(Keys, Vec<String>), Unusable> {
    let mut passed = Vec::new();
    let mut keys = Keys::default();
    if !auth.secret.0.is_empty() {
        let secret = Keys::secrets(&auth.secret.0);
        let told = |why: BadKey| Unusable::of("auth.secret", why.to_string());
        keys = keys.and(secret.map_err(told)?);
    }
    let file = |key, path: &Path, read: &mut dyn FnMut(&str) -> Result<Keys, String>| {
        if path.as_os_str().is_empty() {
            return Ok(Keys::default());
        }
        let text = text_of(disk, path);
        let found = text.and_then(|text| read(&text));
        found.map_err(|why| Unusable::of_file(key, path, why))
    };
    let told = |why: BadKey| why.to_string();
    let secrets = file("auth.secret_file", &auth.secret_file, &mut |text| {
        if text.lines().any(|line| line == DEV_SECRET) {
            return Err(format!("a line {KNOWN_TO_ALL}"));
        }
        Keys::secrets(text).map_err(told)
    })?;
    let issuer = file("auth.public_key_file", &auth.public_key_file, &mut |text| {
        Keys::public(text).map_err(told)
    })?;
    let set = file("auth.jwks_file", &auth.jwks_file, &mut |text| {
        let (keys, others) = Keys::set(text).map_err(told)?;
        passed.extend(others);
        Ok(keys)
    })?;
    Ok((keys.and(secrets).and(issuer).and(set), passed))
}

/// True if there is a file of secrets without any.
fn is_emptied(auth: &Auth, disk: &dyn Disk) -> bool {
    let path = &auth.secret_file;
    !path.as_os_str().is_empty() && text_of(disk, path).is_ok_and(|text| Keys::is_emptied(&text))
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
    let from = Endpoint::new(&auth.jwks_url, TlsConnector::new(connector));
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

pub(crate) fn text_of(disk: &dyn Disk, path: &Path) -> Result<String, String> {
    let read = || {
        let file = disk.open(path, Open::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?.min(LARGEST + 1)).unwrap_or(0)];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    };
    let bytes = read().map_err(|why: std::io::Error| why.to_string())?;
    if bytes.len() as u64 > LARGEST {
        return Err("it is larger than 256 KiB".to_owned());
    }
    text::read(&bytes).map_err(|why| why.to_string())
}

/// What a configuration asks of tokens.
pub fn rules(auth: &Auth) -> TokenRules {
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let Allowed {
        subscribe,
        publish,
        history,
        presence,
    } = auth.user.clone();
    TokenRules {
        claim: auth.claim.clone(),
        issuer: given(&auth.issuer),
        audience: given(&auth.audience),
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
    use fanfare_host::RealDisk;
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
