//! Hashes the sources of this crate. Replicas that were built with the same hash apply a log in the
//! same way.

use std::hash::{DefaultHasher, Hasher as _};
use std::io;
use std::path::{Path, PathBuf};

const SOURCES: [&str; 2] = ["src", "../types/src"];

fn main() -> io::Result<()> {
    let mut files = Vec::new();
    for dir in SOURCES {
        println!("cargo:rerun-if-changed={dir}");
        find(Path::new(dir), &mut files)?;
    }
    files.sort();
    let mut hasher = DefaultHasher::new();
    for file in files {
        hasher.write(&read(&file)?);
    }
    println!("cargo:rustc-env=FANFARE_RULES={}", hasher.finish().max(1));
    Ok(())
}

fn find(dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            find(&path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}

#[expect(
    clippy::disallowed_methods,
    reason = "a build script reads the sources"
)]
fn read(file: &Path) -> io::Result<Vec<u8>> {
    std::fs::read(file)
}
