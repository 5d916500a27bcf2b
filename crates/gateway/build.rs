//! Embeds the sources of the JavaScript client, which the gateway serves unchanged. The directory
//! is scanned, so that a new file cannot be forgotten.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

const SOURCES: &str = "../../clients/js/src";

#[expect(
    clippy::disallowed_methods,
    reason = "a build script reads the sources and writes its output"
)]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed={SOURCES}");
    let root = Path::new(SOURCES).canonicalize()?;
    let mut files = Vec::new();
    find(&root, &mut files)?;
    files.sort();
    let mut rows = String::new();
    for file in files {
        let mut hasher = DefaultHasher::new();
        hasher.write(&std::fs::read(&file)?);
        let name = file.strip_prefix(&root)?.to_string_lossy();
        let name = name.replace(MAIN_SEPARATOR, "/");
        let tag = format!("\"{:016x}\"", hasher.finish());
        write!(
            rows,
            "Script {{ name: {name:?}, tag: {tag:?}, text: include_str!({file:?}) }},"
        )?;
    }
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("no OUT_DIR")?);
    std::fs::write(out.join("scripts.rs"), format!("&[{rows}]"))?;
    Ok(())
}

fn find(dir: &Path, files: &mut Vec<PathBuf>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            find(&path, files)?;
        } else if path.extension() == Some(OsStr::new("js")) {
            files.push(path);
        }
    }
    Ok(())
}
