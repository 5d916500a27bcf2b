//! Lists and measures the files of a node, which may delete some of them meanwhile.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Result;

/// Returns `None` for a file that a running node has deleted meanwhile.
pub fn unless_deleted<T>(result: io::Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// Returns all files below a directory, sorted by path.
pub fn all(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in unless_deleted(fs::read_dir(dir))?.into_iter().flatten() {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(all(&path)?);
        } else {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Like `all`, for the files that have one of these extensions.
pub fn with_extensions(dir: &Path, extensions: &[&str]) -> Result<Vec<PathBuf>> {
    let mut found = all(dir)?;
    found.retain(|path| {
        let own = path.extension().and_then(|own| own.to_str());
        own.is_some_and(|own| extensions.contains(&own))
    });
    Ok(found)
}

/// Returns the total length of these files.
pub fn size(paths: &[PathBuf]) -> Result<u64> {
    let mut sum = 0;
    for path in paths {
        sum += unless_deleted(fs::metadata(path))?.map_or(0, |file| file.len());
    }
    Ok(sum)
}
