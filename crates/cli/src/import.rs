//! `fanfare config import`: converts a configuration of Centrifugo, and prints or writes the result.

mod channels;
mod draft;
mod leftovers;
mod notes;
mod options;
mod proxies;
mod server;
mod syntax;
mod tokens;

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use fanfare_host::{Rng, SystemRng};
use serde_json::{Value, json};

use crate::args::ImportCentrifugo;
use crate::failure::{Failure, or_usage_error};
use crate::{output, text};
use draft::{Draft, Imported};
use notes::Kind;
use options::Options;
use proxies::Proxies;

const CONFIG_FILE: &str = "fanfare.toml";
const RULES_FILE: &str = "rules.toml";
const KEY_FILE: &str = "token-key.pem";

/// What the conversion needs besides the file.
pub struct Request<'a> {
    /// The major version of Centrifugo, if the user has named it.
    version: Option<u8>,
    /// Whether files are written, so that the configuration may refer to one.
    writes_files: bool,
    rng: &'a dyn Rng,
}

pub fn centrifugo(args: &ImportCentrifugo) -> Result<(), Failure> {
    let request = Request {
        version: args.from_version,
        writes_files: args.out.is_some(),
        rng: &SystemRng,
    };
    let imported = text::file(&args.file)
        .and_then(|text| syntax::parse(&args.file, &text))
        .and_then(|root| convert(&root, &request));
    let imported = or_usage_error(&args.file.display().to_string(), imported)?;
    if let Some(dir) = &args.out {
        write(dir, &imported)?;
    }
    if args.json {
        let (config, rules) = (&imported.config, &imported.rules);
        let object = json!({ "config": config, "rules": rules, "notes": imported.notes.json() });
        return output::line(&object.to_string());
    }
    match &args.out {
        Some(dir) => output::line(&next_steps(dir))?,
        None => output::text(&imported.as_one_file())?,
    }
    output::note(&format!("\n{}", imported.notes.lines().join("\n")));
    Ok(())
}

fn convert(root: &Value, request: &Request<'_>) -> Result<Imported, String> {
    let mut options = Options::new(root, request.version)?;
    let mut draft = Draft::default();
    server::convert(&mut options, &mut draft);
    tokens::convert(&mut options, &mut draft, request);
    let mut proxies = Proxies::read(&mut options, &mut draft);
    channels::convert(&mut options, &mut draft, &mut proxies);
    proxies.convert(&mut options, &mut draft);
    server::explain_anonymous_access(&mut draft);
    leftovers::explain(&mut options, &mut draft);
    options.check()?;
    draft.notes.add(
        Kind::ToDo,
        "CENTRIFUGO_* variables and flags",
        "They override Centrifugo's file, and were not read. If they set more than secrets, add \
         that to the file and import it again.",
    );
    draft.finish()
}

/// Writes all files or, if one of them exists, none.
#[expect(clippy::disallowed_methods, reason = "not node storage")]
fn write(dir: &Path, imported: &Imported) -> Result<(), Failure> {
    let mut files = vec![
        (dir.join(CONFIG_FILE), &imported.config),
        (dir.join(RULES_FILE), &imported.rules),
    ];
    if let Some(key) = &imported.public_key {
        files.push((dir.join(KEY_FILE), key));
    }
    if let Some((path, _)) = files.iter().find(|(path, _)| path.exists()) {
        let path = path.display();
        let why = format!("{path} exists: remove it, or choose another directory with --out");
        return Err(Failure::Usage(why));
    }
    or_usage_error(&dir.display().to_string(), fs::create_dir_all(dir))?;
    for (path, text) in files {
        let mode = if path.ends_with(CONFIG_FILE) {
            0o600
        } else {
            0o644
        };
        or_usage_error(&path.display().to_string(), create(&path, text, mode))?;
    }
    Ok(())
}

fn create(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    let mut file = options.write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())
}

fn next_steps(dir: &Path) -> String {
    format!(
        "wrote {CONFIG_FILE} and {RULES_FILE} to {}\n\
         In that directory, start a node, and apply the rules before the first message:\n  \
         fanfare serve --single-node --config {CONFIG_FILE}\n  \
         export FANFARE_TOKEN=$(fanfare token issue me --admin --config {CONFIG_FILE})\n  \
         fanfare topic apply {RULES_FILE}",
        dir.display()
    )
}

#[cfg(test)]
mod tests;
