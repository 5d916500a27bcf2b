//! The Web Push key of a dev cluster. It is kept, because a browser's subscription works only with
//! the key that it was made for.

use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use fanfare_host::system;
use fanfare_outbound::push::SigningKey;

use crate::config::WebPush;

/// Unless `web` names a key, points it to the one in `dir`, which is created on first use.
pub fn provide_push_key(web: &mut WebPush, dir: &Path) -> Result<()> {
    if !web.key_file.as_os_str().is_empty() {
        return Ok(());
    }
    web.key_file = dir.join("push-key.pem");
    create_if_empty(&web.key_file)
        .with_context(|| format!("cannot create {}", web.key_file.display()))
}

fn create_if_empty(path: &Path) -> Result<()> {
    let mut file = system::options_with_mode(0o600)
        .append(true)
        .create(true)
        .open(path)?;
    if file.metadata()?.len() == 0 {
        let pem = SigningKey::generate_pem().context("no key could be generated")?;
        file.write_all(pem.as_bytes())?;
        file.sync_all()?;
    }
    Ok(())
}
