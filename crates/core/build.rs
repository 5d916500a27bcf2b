//! Hashes the code that applies log entries. Replicas that were built with the same hash apply a log
//! in the same way.

use std::hash::{DefaultHasher, Hasher as _};
use std::io;
use std::path::{Path, PathBuf};

const SOURCES: [&str; 2] = ["src", "../types/src"];
/// The modules that no replicated code imports, which `tests/tests/house` checks. A new module is
/// hashed until it is listed here, because a hash that covers too little lets a leader discard a
/// healthy replica of another build.
const UNREPLICATED: [&str; 4] = [
    "src/edge",
    "src/shards/lasting",
    "src/shards/leader",
    "src/shards/outbox",
];

fn main() -> io::Result<()> {
    let mut files = Vec::new();
    for dir in SOURCES {
        find(Path::new(dir), &mut files)?;
    }
    files.sort();
    let mut hasher = DefaultHasher::new();
    for file in files {
        // Watching a directory would include its tests. A new file is noticed through the `mod` line
        // in its parent.
        println!("cargo:rerun-if-changed={}", file.display());
        hasher.write(read(&file)?.as_bytes());
    }
    println!("cargo:rustc-env=FANFARE_RULES={}", hasher.finish().max(1));
    Ok(())
}

fn find(dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if !is_replicated(&path.with_extension("")) {
            continue;
        }
        if path.is_dir() {
            find(&path, files)?;
        } else if path.extension().is_some_and(|kind| kind == "rs") {
            files.push(path);
        }
    }
    Ok(())
}

fn is_replicated(module: &Path) -> bool {
    let name = module.to_string_lossy();
    let is_test = name.ends_with("tests") || name.ends_with("testing");
    !is_test && !UNREPLICATED.iter().any(|other| module == Path::new(other))
}

#[expect(
    clippy::disallowed_methods,
    reason = "a build script reads the sources"
)]
fn read(file: &Path) -> io::Result<String> {
    std::fs::read_to_string(file)
}
